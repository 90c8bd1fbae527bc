//! Collects and joins the responses of the shards that a request was submitted to.
//!
//! At this point each part of the request has run or is queued. A response mostly waits for its records to be
//! committed, so joining happens in the asynchronous stage, unless all responses are already there.

use std::sync::Arc;

use auth::RequestContext;
use coordinator::{Caller, ClientInfo, ShardRequest};
use futures_util::FutureExt;
use model::{ErrorCode, Uuid};
use net::{HandlerResult, Reply};
use tokio::sync::oneshot;
use wire::messages::{RequestKind, ResponseKind, text};

use crate::runtime::shard_runtime::{self, ShardResult};

/// The response to one part of a request.
#[allow(
    clippy::large_enum_variant,
    reason = "most requests have one part, whose response is ready immediately"
)]
pub enum PendingResponse {
    /// The part was submitted to a shard.
    Waiting {
        /// The request, which is needed to build an error response.
        call: Arc<ShardRequest>,
        /// Receives the shard's response.
        receiver: oneshot::Receiver<ShardResult>,
        /// The error code to return if the shard is unloaded first.
        unloaded_error: ErrorCode,
    },
    /// The response is ready.
    Ready(ResponseKind),
}

impl PendingResponse {
    /// Waits for the shard that owns the request's key.
    pub fn one((call, receiver): (Arc<ShardRequest>, oneshot::Receiver<ShardResult>)) -> Self {
        Self::Waiting { call, receiver, unloaded_error: ErrorCode::NotCoordinator }
    }

    /// Waits for one shard of a request that went to all of them. If that shard is unloaded it contributes
    /// nothing, because its new coordinator reports its contents.
    pub fn one_of_all((call, receiver): (Arc<ShardRequest>, oneshot::Receiver<ShardResult>)) -> Self {
        Self::Waiting { call, receiver, unloaded_error: ErrorCode::None }
    }
}

/// A coordinator's functions for building responses.
#[derive(Clone, Copy)]
pub struct ResponseBuilder {
    /// Builds an error response for one of the coordinator's requests.
    pub error_response: fn(&RequestKind, i16, ErrorCode) -> Option<ResponseKind>,
    /// Merges the response to one part into that of another.
    pub join: fn(&mut ResponseKind, ResponseKind),
}

impl ResponseBuilder {
    /// Returns an error response for a whole request.
    pub fn reject(&self, request: &RequestKind, version: i16, code: ErrorCode) -> ResponseKind {
        (self.error_response)(request, version, code).expect("the request belongs to this coordinator")
    }

    /// Joins the responses to the parts of a request, immediately if all are ready.
    pub fn gather(
        self,
        mut pending: Vec<PendingResponse>,
        finish: impl FnOnce(ResponseKind) -> ResponseKind + Send + 'static,
    ) -> HandlerResult {
        let mut all_ready = true;
        for part in &mut pending {
            let PendingResponse::Waiting { call, receiver, unloaded_error } = part else { continue };
            let result = match receiver.try_recv() {
                Ok(result) => result,
                Err(oneshot::error::TryRecvError::Closed) => Err(*unloaded_error),
                Err(oneshot::error::TryRecvError::Empty) => {
                    all_ready = false;
                    continue;
                }
            };
            *part = PendingResponse::Ready(self.response(call, result));
        }
        let joining = async move { Reply::message(finish(self.join_all(pending).await)) };
        if all_ready {
            return HandlerResult::Now(joining.now_or_never().expect("all responses are ready"));
        }
        HandlerResult::Later(Box::pin(joining))
    }

    /// Waits for the responses to the parts of a request and joins them. There must be at least one part.
    pub async fn join_all(self, pending: Vec<PendingResponse>) -> ResponseKind {
        let mut joined: Option<ResponseKind> = None;
        for part in pending {
            let response = match part {
                PendingResponse::Ready(response) => response,
                PendingResponse::Waiting { call, receiver, unloaded_error } => {
                    self.response(&call, receiver.await.unwrap_or(Err(unloaded_error)))
                }
            };
            match &mut joined {
                None => joined = Some(response),
                Some(joined) => (self.join)(joined, response),
            }
        }
        joined.expect("a request has at least one part")
    }

    fn response(&self, call: &ShardRequest, result: ShardResult) -> ResponseKind {
        result.unwrap_or_else(|code| self.reject(&call.request, call.caller.version, code))
    }
}

/// Wraps a request for a shard. The shard runtime assigns the token.
pub fn call(ctx: &RequestContext, random_id: Uuid, request: RequestKind) -> ShardRequest {
    let client = ClientInfo {
        id: text(ctx.client_id.as_deref().unwrap_or_default()),
        // Java's format for an address without a host name.
        host: text(&format!("/{}", ctx.peer.host())),
    };
    let caller = Caller { token: shard_runtime::NO_TOKEN, version: ctx.version };
    ShardRequest { caller, client, round_trip: ctx.peer.connection.round_trip(), random_id, request }
}
