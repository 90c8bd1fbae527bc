//! Serves the private operations of nodes and brokers, which `private_rpc::operations` declares.
//!
//! The modules below implement [`NodeHandler`] or [`BrokerHandler`] for each request. A handler runs only if the principal
//! has the declared permission.
//!
//! Apart from taking samples, all work is done on request, so that diagnosis costs an undisturbed node nothing.

mod access;
mod clocks;
mod facts;
mod integrity;
mod load;
mod log;
mod mirrors;
mod probe;
mod recent_log;
mod records;
mod registry;
mod repair;
mod restored_retention;
mod statistics;
mod summary;
mod transactions;
mod trash;

use std::sync::Arc;

use auth::RequestContext;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use model::ErrorCode;
use net::{HandlerResult, Reply};
use private_rpc::call::Incoming;
use private_rpc::operations::{
    AnyRequest, AnyResponse, Dispatch, OperationError, OperationReply, OperationResult, PrivateOperation,
    Rejection, Responder, Site,
};

use crate::context::{BrokerComponents, NodeContext};
pub use facts::{release, set_release};

/// The handler of an operation of [`Site::Node`].
trait NodeHandler: PrivateOperation {
    fn handle(self, call: NodeCall) -> impl Future<Output = OperationResult<Self::Response>> + Send;
}

/// The handler of an operation of [`Site::Broker`].
trait BrokerHandler: PrivateOperation {
    fn handle(self, call: BrokerCall<'_>) -> impl Future<Output = OperationResult<Self::Response>> + Send;
}

/// The node that handles a request, and the request's context.
struct NodeCall {
    context: Arc<NodeContext>,
    ctx: RequestContext,
}

/// The same on a broker.
#[derive(Clone, Copy)]
struct BrokerCall<'a> {
    context: &'a Arc<NodeContext>,
    broker: &'a BrokerComponents,
    ctx: &'a RequestContext,
}

type PendingResponse<'a> = BoxFuture<'a, OperationResult<AnyResponse>>;

/// Handles the operation that a DescribeCluster request carries.
pub fn handle(context: Arc<NodeContext>, ctx: RequestContext, incoming: &Incoming<'_>) -> HandlerResult {
    let (encoding, request) = (incoming.encoding, incoming.decode());
    HandlerResult::Later(Box::pin(async move {
        let cluster_id = context.cluster.as_str().to_owned();
        let responder = Some(Responder {
            node_id: context.node.get(),
            listener: ctx.peer.listener.name.clone(),
            time: context.clock.wall().get(),
        });
        let result = async { perform(context, ctx, request?).await }.await;
        Reply::message(encoding.respond(OperationReply { cluster_id, responder, result }))
    }))
}

async fn perform(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: AnyRequest,
) -> OperationResult<AnyResponse> {
    let (site, change) = (request.kind().site(), trash::AuditedRequest::of(&request));
    let request = request.authorize(&ctx, &context.config.inter_broker_listener);
    if let (Err(denial), Some(change)) = (&request, change) {
        change.begin(&context, &ctx).finish(Some(denial.code()));
    }
    let request = request?;
    let response: PendingResponse<'_> = match (site, &context.broker) {
        (Site::Broker, Some(broker)) => {
            request.dispatch_on_broker(BrokerCall { context: &context, broker, ctx: &ctx })?
        }
        (Site::Broker, None) => {
            let message = "A controller does not serve this request. Connect to a broker.";
            return Err(OperationError::Failed(ErrorCode::UnsupportedVersion, message.to_owned()));
        }
        _ => request.dispatch_on_node(NodeCall { context: context.clone(), ctx: ctx.clone() })?,
    };
    response.await
}

impl NodeCall {
    /// Runs a handler that blocks on the file system or on locks.
    async fn blocking<T: Send + 'static>(
        self,
        work: impl FnOnce(&NodeContext, &RequestContext) -> Result<T, Rejection> + Send + 'static,
    ) -> OperationResult<T> {
        let blocking = self.context.blocking.clone();
        Ok(blocking.run(move || work(&self.context, &self.ctx)).await?)
    }
}

impl<'a, O: NodeHandler> Dispatch<O, PendingResponse<'a>> for NodeCall {
    fn dispatch(self, request: O) -> PendingResponse<'a> {
        Box::pin(request.handle(self).map_ok(O::wrap_response))
    }
}

impl<'a, O: BrokerHandler> Dispatch<O, PendingResponse<'a>> for BrokerCall<'a> {
    fn dispatch(self, request: O) -> PendingResponse<'a> {
        Box::pin(request.handle(self).map_ok(O::wrap_response))
    }
}
