//! Handles the requests on a controller listener that the controller loop decides.

use std::sync::Arc;

use auth::RequestContext;
use model::ErrorCode;
use wire::messages::{RequestKind, ResponseKind};

use crate::context::NodeContext;

/// Sends the request to the controller loop.
pub async fn handle(context: Arc<NodeContext>, ctx: RequestContext, request: RequestKind) -> ResponseKind {
    let response = match context.controller.get() {
        Some(controller) => controller.handle.decide(ctx.clone(), request.clone()).await.ok(),
        None => None,
    };
    response.unwrap_or_else(|| wire::errors::reject(&request, ctx.version, ErrorCode::NotController, None))
}
