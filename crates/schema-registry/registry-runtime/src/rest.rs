//! Serves the REST API, and the requests that other brokers send for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::Offset;
use private_rpc::diagnosis::RegistryResponse;
use private_rpc::operations::ReadRegistryLog;
use registry::RegistryErrorCode::{BadRequest, Forwarding, NoLeader, Storage, Timeout};
use registry::{
    Access, ClientFields, HttpResponse, Permission, ReadOutcome, ReadRequest, RegistryError, Request,
    Resource, Response, WriteRequest,
};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use crate::caller::{AuditOutcome, AuditedAction, Caller, RestCall};
use crate::catch_up::RETRY_BACKOFF;
use crate::state::{Position, Replayed, Result, SchemaRegistry};
use crate::topic;

/// The time for which a request waits for a leader. It covers a failover, and is below the 10 s of Confluent's Go client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The time for which a request waits for a current image, if an older one gives a valid response too.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// A larger body is parsed on a blocking thread.
const INLINE_BODY_BYTES_MAX: usize = 16 << 10;
/// The route of `kastle schemas check`.
const CHECK_PATH: &str = "/kastle/check";

impl SchemaRegistry {
    /// Serves a client's request.
    pub async fn handle(self: &Arc<Self>, call: RestCall, caller: Arc<dyn Caller>) -> HttpResponse {
        let call = Arc::new(call);
        let served = self.stop.run_until_cancelled(Box::pin(self.serve(&call, &caller))).await;
        let mut served = served.unwrap_or_else(|| Err(Forwarding.error("the broker is stopping")));
        if let Err(error) = &mut served
            && error.code == Storage
        {
            error.message = self.with_topic_advice(std::mem::take(&mut error.message)).await;
        }
        let response = served.unwrap_or_else(|error| {
            if let Some(access) = &error.denied {
                let detail = format!("{} {} needs {access}", call.method, call.path());
                caller.audit(
                    AuditedAction { operation: "ReadSchemas", subject: String::new(), detail },
                    AuditOutcome::Denied,
                );
            }
            HttpResponse::new(Err(error), call.fields)
        });
        self.count_response(response.status);
        response
    }

    /// Counts a response for the metrics.
    pub fn count_response(&self, status: u16) {
        self.responses[usize::from(status >= 400) + usize::from(status >= 500)].add(1);
    }

    /// Decides the write that another broker forwards for `caller`. An error means that nothing has changed.
    pub async fn handle_forwarded(
        self: &Arc<Self>,
        call: RestCall,
        caller: Arc<dyn Caller>,
    ) -> Result<RegistryResponse> {
        let call = Arc::new(call);
        match self.parse(&call).await {
            Ok(Request::Write(request)) => self.write(Arc::new(request), call.fields, caller).await,
            _ => Err(BadRequest.error("the forwarded request is not a write")),
        }
    }

    /// Serves another broker's read of the log.
    pub async fn handle_log_read(self: &Arc<Self>, request: ReadRegistryLog) -> Result<RegistryResponse> {
        let ReadRegistryLog { topic_id: topic, offset, last_epoch } = request;
        let from = Position { topic, offset: Offset::new(offset.max(0)), last_epoch };
        let read = self.stop.run_until_cancelled(self.read_log(from)).await;
        read.unwrap_or_else(|| Err(NoLeader.error("the broker is stopping")))
    }

    /// Confirms the end of the log to another broker.
    pub async fn handle_end_query(&self) -> Result<RegistryResponse> {
        Box::pin(self.confirm_end()).await.map(Position::to_response)
    }

    async fn serve(self: &Arc<Self>, call: &Arc<RestCall>, caller: &Arc<dyn Caller>) -> Result<HttpResponse> {
        if call.method == "GET" && call.path() == CHECK_PATH {
            return Box::pin(self.check(caller.as_ref())).await;
        }
        let response = match self.parse(call).await? {
            Request::Read(request) => return self.read(Arc::new(request), call.fields, caller).await,
            Request::Write(request) => return Box::pin(self.forward(Arc::new(request), call, caller)).await,
            Request::ClusterId => Response::cluster_id(
                self.options.cluster.as_str(),
                &self.options.config.schema_registry.group,
            ),
            Request::ServerVersion => Response::server_version(self.options.release, "unknown"),
        };
        Ok(HttpResponse::new(Ok(response), call.fields))
    }

    async fn parse(&self, call: &Arc<RestCall>) -> Result<Request> {
        if call.body.len() <= INLINE_BODY_BYTES_MAX {
            return call.parse();
        }
        let call = call.clone();
        self.compute(move || call.parse()).await
    }

    async fn read(
        self: &Arc<Self>,
        request: Arc<ReadRequest>,
        fields: ClientFields,
        caller: &Arc<dyn Caller>,
    ) -> Result<HttpResponse> {
        use ReadRequest as R;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let is_static = matches!(*request, R::Root | R::SchemaTypes);
        let is_immutable = is_static || matches!(*request, R::SchemaById { .. } | R::SchemaByGuid { .. });
        let is_quick = is_static
            || matches!(*request, R::SchemaById { format: None, .. } | R::SchemaByGuid { format: None, .. });
        let evaluate = |replayed: Arc<Replayed>| {
            let (request, caller) = (request.clone(), caller.clone());
            let work = move || {
                let ReadOutcome { result, needs_catch_up } =
                    registry::read(&replayed.image, &request, &|it| caller.permits(it));
                (result.map(|response| HttpResponse::new(Ok(response), fields)), needs_catch_up)
            };
            async move { if is_quick { work() } else { self.compute(work).await } }
        };
        let empty = || Arc::new(Replayed::new(self.empty_image()));
        if let Some(loaded) = self.loaded().or_else(|| is_static.then(empty)) {
            // A client behind a load balancer expects to read its own writes, but must not fail with the leader.
            let is_immutable = is_immutable && !registry::may_belong_to_new_context(&loaded.image, &request);
            if !is_immutable && !self.is_lagging.load(Ordering::Relaxed) {
                match self.catch_up(Instant::now() + REFRESH_TIMEOUT).await {
                    Ok(current) => return evaluate(current).await.0,
                    Err(_) => self.is_lagging.store(true, Ordering::Relaxed),
                }
            }
            if let (result, false) = evaluate(loaded).await {
                return result;
            }
        }
        evaluate(self.catch_up(deadline).await?).await.0
    }

    /// Has the leader decide a write. Only a registration is repeated when its outcome is unknown, because a repeated
    /// delete could hit another version.
    async fn forward(
        self: &Arc<Self>,
        request: Arc<WriteRequest>,
        call: &RestCall,
        caller: &Arc<dyn Caller>,
    ) -> Result<HttpResponse> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let is_repeatable = matches!(*request, WriteRequest::Register { .. });
        loop {
            let sent = self.send_write(&request, call, caller).await;
            let may_retry = match &sent {
                Ok(response) => is_repeatable && is_timeout(response),
                Err(error) => error.code == NoLeader || (is_repeatable && error.code == Forwarding),
            };
            if may_retry && Instant::now() < deadline {
                sleep(RETRY_BACKOFF).await;
                continue;
            }
            let response = sent.map_err(|error| match error.code {
                Forwarding => {
                    Forwarding.error(format_args!("the write may or may not have taken effect: {error}"))
                }
                _ => error,
            })?;
            if response.offset > 0 {
                // A deleted ID must not resolve on this broker after the response.
                drop(timeout(REFRESH_TIMEOUT, self.replayed_to(Position::of(&response))).await);
            }
            let body = String::from_utf8_lossy(&response.body).into_owned();
            return Ok(HttpResponse { status: response.status.unsigned_abs(), body });
        }
    }

    async fn send_write(
        self: &Arc<Self>,
        request: &Arc<WriteRequest>,
        call: &RestCall,
        caller: &Arc<dyn Caller>,
    ) -> Result<RegistryResponse> {
        Box::pin(self.ensure_topic()).await?;
        let leader = topic::leadership(&self.options.published.get().image)?;
        if leader.node == self.options.config.node_id {
            return self.write(request.clone(), call.fields, caller.clone()).await;
        }
        let request = caller.forwarded(call.to_request());
        self.while_leading(leader, self.send((&self.connections.writes, leader.node), request)).await
    }

    /// Reports the problems of the stored schemas.
    async fn check(self: &Arc<Self>, caller: &dyn Caller) -> Result<HttpResponse> {
        let access = Access { permission: Permission::DescribeConfigs, resource: Resource::Cluster };
        if !caller.permits(&access) {
            return Err(RegistryError::denied(access));
        }
        let replayed = self.catch_up(Instant::now() + REQUEST_TIMEOUT).await?;
        let read_only_reason = self.check_writable().await.err().map(|error| error.message);
        let deleted = (replayed.start_offset > 0).then(|| {
            format!(
                "the first {} offsets of _schemas were deleted, so schemas may be missing; if another registry still has them in \
                 memory, import it into another cluster, such as `kastle dev`, before you stop it, and then import that one here",
                replayed.start_offset
            )
        });
        let loss = self.loss().await.into_iter().chain(deleted);
        let report = self.compute(move || {
            let image = &replayed.image;
            let stored = registry::findings(image);
            let findings: Vec<String> = loss.chain(stored.iter().map(ToString::to_string)).collect();
            let (versions, ids) = (image.version_count(), image.id_count());
            json!({ "versions": versions, "ids": ids, "read_only_reason": read_only_reason, "findings": findings })
        });
        Ok(HttpResponse { status: 200, body: report.await.to_string() })
    }
}

fn is_timeout(response: &RegistryResponse) -> bool {
    let body = || serde_json::from_slice::<serde_json::Value>(&response.body).unwrap_or_default();
    response.status == 500 && body()["error_code"] == Timeout as u16
}
