//! The requests that a broker handles differently while it runs on ZooKeeper, during a live migration.

use std::sync::Arc;

use auth::RequestContext;
use cluster_link::{ControllerHandle, VersionedImage};
use model::ErrorCode;
use net::{HandlerResult, Reply};
use wire::api::ZOOKEEPER_APIS;
use wire::messages::{BrokerId, RequestKind};

use crate::context::NodeContext;

/// Handles a request for the controller service, or a control request.
///
/// A node that has switched responds as one that never ran on ZooKeeper does.
pub fn handle(
    context: &Arc<NodeContext>,
    broker_requests: &ControllerHandle,
    ctx: RequestContext,
    request: RequestKind,
    otherwise: fn(&Arc<NodeContext>, RequestContext, RequestKind) -> HandlerResult,
) -> HandlerResult {
    if ZOOKEEPER_APIS.iter().any(|api| api.key == ctx.api_key) {
        let queue = broker_requests.clone();
        return HandlerResult::Later(Box::pin(async move {
            match queue.decide(ctx, request).await {
                Ok(response) => Reply::message(response),
                Err(_) => Reply::Close("this node cannot handle a request of ZooKeeper mode now"),
            }
        }));
    }
    let versioned = context.published.get();
    let Some(view) = &versioned.zookeeper else { return otherwise(context, ctx, request) };
    let reject =
        |code, message| HandlerResult::message(wire::errors::reject(&request, ctx.version, code, message));
    match request {
        // Every broker creates the topics that are created automatically, so the link would accept this.
        RequestKind::CreateTopics(_) if view.controller != Some(context.node) => {
            reject(ErrorCode::NotController, None)
        }
        RequestKind::DescribeQuorum(_) | RequestKind::AddRaftVoter(_) | RequestKind::RemoveRaftVoter(_) => {
            let message =
                "The cluster still runs on ZooKeeper, and has no quorum before `kastle migrate switch`.";
            reject(ErrorCode::UnsupportedVersion, Some(message))
        }
        _ => otherwise(context, ctx, request),
    }
}

/// Returns the broker to which clients must send requests for the controller. Without ZooKeeper, any broker forwards
/// them, so each names itself.
pub fn controller_id(context: &NodeContext, versioned: &VersionedImage) -> BrokerId {
    let controller = versioned.zookeeper.as_ref().map_or(Some(context.node), |view| view.controller);
    BrokerId(controller.map_or(-1, |node| node.get()))
}
