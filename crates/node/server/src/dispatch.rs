//! Routes each request to its handler, according to the API table (`wire::api`).

use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use bytes::Bytes;
use model::ErrorCode;
use net::{Chunk, HandlerResult, Reply};
use wire::api::{Api, ListenerKind, Service};
use wire::messages::{FetchRequest, RequestKind};
use wire::server::Body;

use crate::audit::PendingChange;
use crate::context::NodeContext;
use crate::handlers;

/// Handles a request that arrived on one of this node's listeners.
pub async fn dispatch(
    context: &Arc<NodeContext>,
    ctx: RequestContext,
    correlation_id: i32,
    body: Body,
) -> HandlerResult {
    match body {
        Body::Message(request) => {
            let change = PendingChange::begin(&context.audit, &context.published, &ctx, &request);
            let response = match ctx.peer.listener.kind {
                _ if is_token_request(&request) && ctx.peer.connection.impersonator().is_some() => {
                    let code = ErrorCode::DelegationTokenRequestNotAllowed;
                    HandlerResult::message(wire::errors::reject(&request, ctx.version, code, None))
                }
                ListenerKind::Broker => dispatch_broker(context, ctx, request).await,
                ListenerKind::Controller => handlers::handle_on_controller(context, ctx, *request),
            };
            match change {
                Some(change) => change.record_outcome(response),
                None => response,
            }
        }
        Body::Quorum(body) => dispatch_quorum(context, &ctx, body),
        Body::UnsupportedApiVersions => {
            let mut frame = Vec::new();
            wire::response::unsupported_api_versions(correlation_id, ctx.peer.listener.kind, &mut frame);
            HandlerResult::Now(Reply::Frame(frame))
        }
    }
}

/// Returns an empty Fetch response to a throttled consumer.
pub async fn throttled_fetch(
    context: &Arc<NodeContext>,
    ctx: &RequestContext,
    request: FetchRequest,
) -> HandlerResult {
    match &context.broker {
        Some(broker) => broker.data.handle_throttled_fetch(ctx, request).await,
        None => HandlerResult::Now(Reply::Close("this node is not a broker")),
    }
}

/// Whether a request manages delegation tokens. Without an authorizer any client may impersonate a user, and must not
/// obtain that user's credentials.
fn is_token_request(request: &RequestKind) -> bool {
    matches!(
        request,
        RequestKind::CreateDelegationToken(_)
            | RequestKind::RenewDelegationToken(_)
            | RequestKind::ExpireDelegationToken(_)
            | RequestKind::DescribeDelegationToken(_)
    )
}

async fn dispatch_broker(
    context: &Arc<NodeContext>,
    ctx: RequestContext,
    request: Box<RequestKind>,
) -> HandlerResult {
    let Some(broker) = &context.broker else {
        return HandlerResult::Now(Reply::Close("this node is not a broker"));
    };
    match Api::of_number(ctx.api_key).map(|api| api.service) {
        Some(Service::Records) => broker.data.handle(ctx, request).await,
        Some(Service::Groups) => broker.groups.handle(&ctx, *request),
        Some(Service::Transactions) => broker.transactions.handle(&ctx, *request),
        Some(Service::ShareStates) => broker.shares.handle(&ctx, *request),
        Some(Service::Node) => handlers::handle_on_broker(context, ctx, *request),
        // Only a node that started on ZooKeeper reads a request that is not in the table.
        Some(Service::Controller) | None if let Some(queue) = &context.zookeeper => {
            handlers::zookeeper::handle(context, queue, ctx, *request, handlers::handle_forwarded)
        }
        Some(Service::Controller) => handlers::handle_forwarded(context, ctx, *request),
        None => HandlerResult::Now(Reply::Close("unsupported API")),
    }
}

fn dispatch_quorum(context: &Arc<NodeContext>, ctx: &RequestContext, body: Bytes) -> HandlerResult {
    let Some(controller) = context.controller.get() else {
        return HandlerResult::Now(Reply::Close("this node is not a controller"));
    };
    if !ctx.authorize(Operation::ClusterAction, Resource::CLUSTER) {
        tracing::warn!(?ctx, "quorum request denied: the principal lacks ClusterAction");
        return HandlerResult::Now(Reply::Close("the principal lacks ClusterAction on the cluster"));
    }
    let (quorum, api_key) = (controller.quorum.clone(), ctx.api_key);
    HandlerResult::Later(Box::pin(async move {
        match quorum.handle_rpc(api_key, body).await {
            Ok(response) => Reply::Body(vec![Chunk::Bytes(response.into())]),
            Err(_) => Reply::Close("the node's quorum has stopped"),
        }
    }))
}
