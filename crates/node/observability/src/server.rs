//! HTTP/1.1 server for metrics, health checks and the web console, and on another listener for the schema registry.
//!
//! Metrics and health checks accept GET and HEAD, and close the connection. The console's connections are
//! persistent, and its requests can occupy at most half of all connections.
//!
//! A liveness probe is always accepted. At the connection limit an older connection is closed to make room, and
//! `/livez` waits for nothing that other requests hold: all other handlers run on another runtime, because they take
//! the node's locks.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use net::Stream;
use net::stalls::monitored;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::task::AbortOnDropHandle;

use crate::application::{HttpApplication, HttpBody, HttpPeer};
use crate::connection::{Activity, HalfClosable, Phase, TrackedBody};
use crate::endpoints::{EndpointResponse, Endpoints};
use crate::listener::{HttpAcceptor, HttpSecurity};

/// Largest request line and headers. Browsers send the cookies of every other service on the same host.
const REQUEST_BYTES_MAX: usize = 32 << 10;
/// Limit on concurrent password checks. Each failed one takes [`FAILED_AUTHENTICATION_DELAY`], which bounds
/// the rate of guesses.
const AUTHENTICATIONS_MAX: usize = 16;
/// Limit on `/metrics` responses in memory at once: each can be tens of megabytes.
const SCRAPES_MAX: usize = 8;
/// Pause after a failed accept, so that the loop does not spin.
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);
/// Delay before a wrong password is rejected, to slow down guessing. Kafka's listeners wait as long.
const FAILED_AUTHENTICATION_DELAY: Duration = Duration::from_millis(100);
/// Needs no authentication: it reveals nothing, and liveness probes seldom have a password.
const PUBLIC_PATH: &str = "/livez";
/// The application's first page. Load balancers probe this path by default, so it is treated like a health check.
const ROOT_PATH: &str = "/";

/// Serves connections until the future is dropped. Handlers run on `workers`.
pub async fn serve(
    acceptor: HttpAcceptor,
    endpoints: Option<Arc<Endpoints>>,
    application: Option<Box<dyn HttpApplication>>,
    workers: Handle,
) {
    let HttpAcceptor { mut listener, security, key, .. } = acceptor;
    let limit = connections_max();
    let handler = Arc::new(HttpHandler {
        key,
        security,
        endpoints,
        application,
        workers,
        application_requests: Arc::new(Semaphore::new(limit / 2)),
        scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)),
        authentications: Semaphore::new(AUTHENTICATIONS_MAX),
    });
    let mut tasks = JoinSet::new();
    let mut open = VecDeque::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(stream) => {
                    evict_if_full(&mut open, limit);
                    let activity = Activity::new();
                    let task = tasks.spawn(handler.clone().serve(stream, activity.clone()));
                    open.push_back(HttpConnection { task, activity });
                    // Lets the new connection read its request before a burst of others can replace it.
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on {key}");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            },
            Some(ended) = tasks.join_next() => match ended {
                // A panic closes only its own connection, as with Kafka clients.
                Err(error) if error.is_panic() => {
                    tracing::error!(%error, "closed a connection on {key}: its handler panicked");
                }
                _ => {}
            }
        }
    }
}

/// Limit on open connections: a small part of the file descriptors that neither logs nor Kafka clients may use.
fn connections_max() -> usize {
    (disk::descriptors::connections_max() / 16).clamp(16, 512)
}

struct HttpConnection {
    task: AbortHandle,
    activity: Activity,
}

/// At the limit, closes one connection: the oldest idle one, or else the application's oldest, or else the oldest.
fn evict_if_full(open: &mut VecDeque<HttpConnection>, limit: usize) {
    open.retain(|connection| !connection.task.is_finished());
    if open.len() < limit {
        return;
    }
    let oldest = |phases: &[Phase]| open.iter().position(|it| phases.contains(&it.activity.phase()));
    let index = oldest(&[Phase::New, Phase::Idle]).or_else(|| oldest(&[Phase::Application]));
    open.remove(index.unwrap_or(0)).expect("the limit is above zero").task.abort();
}

struct HttpHandler {
    /// The config key of the listener.
    key: &'static str,
    security: HttpSecurity,
    endpoints: Option<Arc<Endpoints>>,
    application: Option<Box<dyn HttpApplication>>,
    workers: Handle,
    application_requests: Arc<Semaphore>,
    scrapes: Arc<Semaphore>,
    authentications: Semaphore,
}

impl HttpHandler {
    async fn serve(self: Arc<Self>, stream: Box<dyn Stream>, activity: Activity) {
        let peer = stream.peer_addr().ip();
        tokio::select! {
            result = Box::pin(self.exchange(stream, &activity)) => if let Err(error) = result {
                tracing::debug!(%peer, %error, "connection on {} failed", self.key);
            },
            () = activity.timed_out() => tracing::debug!(%peer, "connection on {} timed out", self.key),
        }
    }

    async fn exchange(self: &Arc<Self>, stream: Box<dyn Stream>, activity: &Activity) -> io::Result<()> {
        let address = stream.peer_addr().ip().to_canonical();
        let (stream, certificates) = self.security.handshake(stream).await.inspect_err(|error| {
            tracing::info!(peer = %address, %error, "TLS handshake failed on {}", self.key);
        })?;
        let peer = HttpPeer { address, certificates };
        let (read, write) = stream.split()?;
        let read = HalfClosable { read, activity: activity.clone() };
        let service = service_fn(|request: Request<Incoming>| {
            let path = request.uri().path();
            let is_delegated = self.application.as_ref().is_some_and(|it| it.serves(request.method(), path));
            // The phase must be set before hyper reads again.
            let is_probe = !is_delegated || path == ROOT_PATH;
            activity.enter(if is_probe { Phase::Monitoring } else { Phase::Idle });
            let is_inline = path == PUBLIC_PATH;
            let (this, peer, activity) = (self.clone(), peer.clone(), activity.clone());
            let handling = Box::pin(async move {
                match this.application.as_deref().filter(|_| is_delegated) {
                    Some(application) => this.delegate(application, request, peer, &activity).await,
                    None => this.respond(request, peer.address).await,
                }
            });
            async move {
                if is_inline {
                    return Ok(handling.await);
                }
                let task = AbortOnDropHandle::new(self.workers.spawn(monitored("an HTTP request", handling)));
                task.await.inspect_err(|error| {
                    if error.is_panic() {
                        tracing::error!(%error, "closed a connection on {}: its handler panicked", self.key);
                    }
                })
            }
        });
        let connection = http1::Builder::new()
            .title_case_headers(true)
            .max_buf_size(REQUEST_BYTES_MAX)
            .serve_connection(TokioIo::new(tokio::io::join(read, write)), service);
        connection.await.map_err(io::Error::other)
    }

    async fn delegate(
        &self,
        application: &dyn HttpApplication,
        mut request: Request<Incoming>,
        peer: HttpPeer,
        activity: &Activity,
    ) -> Response<HttpBody> {
        if self.security.has_users() {
            // The application must not mistake the monitoring password for credentials of the cluster.
            let authorization = request.headers_mut().remove(AUTHORIZATION);
            if !self.authenticate(authorization.as_ref().map(HeaderValue::as_bytes), peer.address).await {
                return unauthorized();
            }
        }
        if activity.phase() == Phase::Monitoring {
            let mut response = application.respond(request, peer).await;
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            return response;
        }
        let permit = self.application_requests.clone().acquire_owned().await.ok();
        activity.enter(Phase::Application);
        let response = application.respond(request, peer).await;
        response.map(|body| TrackedBody { body, activity: activity.clone(), _permit: permit }.boxed_unsync())
    }

    /// For HEAD, hyper sends the headers of the response and drops its body.
    async fn respond(&self, request: Request<Incoming>, peer: IpAddr) -> Response<HttpBody> {
        let (request, _) = request.into_parts();
        if !matches!(request.method, Method::GET | Method::HEAD) {
            let mut response =
                response(EndpointResponse::text(StatusCode::METHOD_NOT_ALLOWED, "use GET or HEAD\n"), ());
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        let Some(endpoints) = &self.endpoints else {
            return response(EndpointResponse::text(StatusCode::NOT_FOUND, "not found\n"), ());
        };
        let path = request.uri.path();
        let authorization = request.headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
        if path != PUBLIC_PATH && !self.authenticate(authorization, peer).await {
            return unauthorized();
        }
        let permit = match path {
            "/metrics" => self.scrapes.clone().acquire_owned().await.ok(),
            _ => None,
        };
        response(endpoints.handle(path, request.uri.query().unwrap_or_default()).await, permit)
    }

    async fn authenticate(&self, authorization: Option<&[u8]>, peer: IpAddr) -> bool {
        let _permit = self.authentications.acquire().await;
        let is_authenticated = self.security.is_authenticated(authorization);
        if !is_authenticated && authorization.is_some() {
            tracing::warn!(%peer, "authentication failed on http.listener: wrong name or password");
            tokio::time::sleep(FAILED_AUTHENTICATION_DELAY).await;
        }
        is_authenticated
    }
}

fn unauthorized() -> Response<HttpBody> {
    let text = "authentication required: use a name and password from http.listener.users\n";
    let mut response = response(EndpointResponse::text(StatusCode::UNAUTHORIZED, text), ());
    // Makes browsers prompt for a password.
    response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"kastle\""));
    response
}

/// Builds the last response of a connection. It holds `permit` until its body is sent.
fn response(content: EndpointResponse, permit: impl Send + 'static) -> Response<HttpBody> {
    struct Body<P> {
        text: String,
        _permit: P,
    }
    impl<P> AsRef<[u8]> for Body<P> {
        fn as_ref(&self) -> &[u8] {
            self.text.as_bytes()
        }
    }
    let body = Full::new(Bytes::from_owner(Body { text: content.text, _permit: permit }));
    let mut response = Response::new(body.map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = content.status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content.content_type));
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use tokio::task::JoinSet;

    use super::{HttpConnection, evict_if_full};
    use crate::connection::Activity;
    use crate::connection::Phase::{self, Application, Idle, Monitoring, New};

    /// The phase of each open connection, oldest first, and which one is closed at a limit of three.
    async fn check(phases: &[Phase], closed: Option<usize>) {
        let mut tasks = JoinSet::new();
        let connect = |&phase: &Phase| {
            let activity = Activity::new();
            activity.enter(phase);
            HttpConnection { task: tasks.spawn(std::future::pending::<()>()), activity }
        };
        let mut open: VecDeque<_> = phases.iter().map(connect).collect();
        let ids: Vec<_> = open.iter().map(|connection| connection.task.id()).collect();
        evict_if_full(&mut open, 3);
        assert_eq!(open.len(), phases.len().min(2));
        if let Some(closed) = closed {
            let aborted =
                tasks.join_next().await.expect("there are tasks").expect_err("the tasks never finish");
            assert_eq!(aborted.id(), ids[closed], "{phases:?}");
        }
    }

    #[tokio::test]
    async fn at_the_limit_the_oldest_idle_connection_is_closed_before_any_busy_one() {
        check(&[New, New], None).await;
        check(&[Monitoring, New, New], Some(1)).await;
        check(&[Application, Idle, New], Some(1)).await;
        check(&[Monitoring, Monitoring, Application], Some(2)).await;
        check(&[Monitoring, Monitoring, Monitoring], Some(0)).await;
    }
}
