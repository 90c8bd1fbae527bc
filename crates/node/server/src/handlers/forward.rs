//! Forwards requests to the active controller, and returns its response.

use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use cluster_link::ControllerLinkError;
use tokio::time::Instant;
use wire::messages::{RequestKind, ResponseKind};

use crate::context::NodeContext;

/// The timeout for requests without one of their own, which is the default of Kafka's clients.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The upper bound of a request's timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// The lower bound, so that a request with a timeout of 0 still gets a response that is available at once.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// Before a retry on this node, while it is between leading and following.
const RETRY_BACKOFF: Duration = Duration::from_millis(25);

/// Forwards a request to the active controller.
pub async fn handle(context: Arc<NodeContext>, ctx: RequestContext, request: RequestKind) -> ResponseKind {
    let deadline = Instant::now() + timeout(&request);
    let forwarded = context.controllers.forward(&ctx, request.clone(), deadline).await;
    forwarded.unwrap_or_else(|error| forwarding_failed(&context, &ctx, &request, &error))
}

/// Sends a request to the leader of the metadata quorum. While that is this node, which may change during the
/// request, `local` handles it: the link would deliver it to the controller loop, which does not handle these
/// APIs.
pub async fn to_quorum_leader<F: Future<Output = Option<ResponseKind>>>(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &RequestKind,
    local: impl Fn() -> F,
) -> ResponseKind {
    let (link, deadline) = (&context.controllers, Instant::now() + timeout(request));
    loop {
        let forwarded = tokio::select! {
            biased;
            () = link.wait_until_local() => None,
            forwarded = link.forward(ctx, request.clone(), deadline) => Some(forwarded),
        };
        if let Some(forwarded) = forwarded {
            return forwarded.unwrap_or_else(|error| forwarding_failed(context, ctx, request, &error));
        }
        if let Some(response) = local().await {
            return response;
        }
        if Instant::now() >= deadline {
            return forwarding_failed(context, ctx, request, &ControllerLinkError::NotController);
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

fn forwarding_failed(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &RequestKind,
    error: &ControllerLinkError,
) -> ResponseKind {
    tracing::info!(node = %context.node, api = ctx.api_key, %error, "cannot forward a request to the controller");
    wire::errors::reject(request, ctx.version, error.code(), Some(&error.to_string()))
}

fn timeout(request: &RequestKind) -> Duration {
    let requested = match request {
        RequestKind::CreateTopics(request) => request.timeout_ms,
        RequestKind::DeleteTopics(request) => request.timeout_ms,
        RequestKind::CreatePartitions(request) => request.timeout_ms,
        RequestKind::AlterPartitionReassignments(request) => request.timeout_ms,
        RequestKind::ListPartitionReassignments(request) => request.timeout_ms,
        RequestKind::ElectLeaders(request) => request.timeout_ms,
        RequestKind::UpdateFeatures(request) => request.timeout_ms,
        RequestKind::AddRaftVoter(request) => request.timeout_ms,
        _ => return TIMEOUT_DEFAULT,
    };
    let requested = Duration::from_millis(u64::try_from(requested).unwrap_or(0));
    requested.clamp(TIMEOUT_MIN, TIMEOUT_MAX)
}
