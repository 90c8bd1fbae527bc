//! Whatever only the active controller can answer: sent there, and its answer given back.

use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use membership::LinkError;
use tokio::time::Instant;
use wire::messages::{RequestKind, ResponseKind};

use crate::context::Context;

/// For requests that name no timeout of their own: what Kafka's clients wait for by default.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The longest timeout of a request that is believed.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// The shortest: a client that will not wait still gets the controller's answer if it is at hand.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// Before a retry on this node, while it is between leading and following.
const RETRY_BACKOFF: Duration = Duration::from_millis(25);

/// Asks the active controller.
pub async fn handle(context: Arc<Context>, asker: RequestContext, request: RequestKind) -> ResponseKind {
    let deadline = Instant::now() + timeout(&request);
    let forwarded = context.controllers.forward(&asker, request.clone(), deadline).await;
    forwarded.unwrap_or_else(|error| failed(&context, &asker, &request, &error))
}

/// Asks the leader of the metadata quorum. While that is this node, which it may become or cease to be during the
/// request, `local` handles it: the controller loop, where the link would deliver it, does not know these requests.
pub async fn to_quorum_leader<F: Future<Output = Option<ResponseKind>>>(
    context: &Context,
    ctx: &RequestContext,
    request: &RequestKind,
    local: impl Fn() -> F,
) -> ResponseKind {
    let (link, deadline) = (&context.controllers, Instant::now() + timeout(request));
    loop {
        let forwarded = tokio::select! {
            biased;
            () = link.until_here() => None,
            forwarded = link.forward(ctx, request.clone(), deadline) => Some(forwarded),
        };
        if let Some(forwarded) = forwarded {
            return forwarded.unwrap_or_else(|error| failed(context, ctx, request, &error));
        }
        if let Some(response) = local().await {
            return response;
        }
        if Instant::now() >= deadline {
            return failed(context, ctx, request, &LinkError::NotController);
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

fn failed(context: &Context, ctx: &RequestContext, request: &RequestKind, error: &LinkError) -> ResponseKind {
    tracing::info!(node = %context.node, api = ctx.api_key, %error, "a request was not forwarded");
    wire::errors::refuse(request, ctx.version, error.code(), Some(&error.to_string()))
}

fn timeout(request: &RequestKind) -> Duration {
    let asked = match request {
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
    let asked = Duration::from_millis(u64::try_from(asked).unwrap_or(0));
    asked.clamp(TIMEOUT_MIN, TIMEOUT_MAX)
}
