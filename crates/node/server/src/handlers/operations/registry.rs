//! Serves the operations of the schema registry: those of clients, and those between brokers.

use auth::{Operation, RequestContext, Resource};
use model::ErrorCode;
use private_rpc::diagnosis::{RegistryFacts, RegistryResponse};
use private_rpc::operations::{
    CallRegistry, CheckRegistryGroup, ConfirmRegistryEnd, ForwardRegistryWrite, OperationError,
    OperationResult, ReadRegistryEpoch, ReadRegistryLog, RegistryEpoch,
};
use registry_runtime::{HttpResponse, RegistryError};

use super::{BrokerCall, BrokerHandler};
use crate::console_peers;
use crate::context::NodeContext;
use crate::schema_registry::caller;

impl BrokerHandler for CallRegistry {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<RegistryResponse> {
        let (registry, peer) = (&call.broker.registry, &call.ctx.peer);
        if !registry.is_enabled() {
            return Err(OperationError::Unsupported);
        }
        let caller = caller(call.context.clone(), peer.principal.clone(), peer.address.ip().to_canonical());
        let HttpResponse { status, body } = registry.handle(self.request.into(), caller).await;
        Ok(RegistryResponse { status: status.cast_signed(), body: body.into(), ..Default::default() })
    }
}

impl BrokerHandler for ForwardRegistryWrite {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<RegistryResponse> {
        // ClusterAction alone must not let a client write as another principal.
        let verified = Box::pin(console_peers::verify_node(call.context, self.sender)).await;
        verified.map_err(|reason| (ErrorCode::ClusterAuthorizationFailed, reason))?;
        let caller =
            caller(call.context.clone(), self.user.into(), console_peers::parse_address(&self.address)?);
        call.broker.registry.handle_forwarded(self.request.into(), caller).await.map_err(not_served)
    }
}

impl BrokerHandler for ReadRegistryLog {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<RegistryResponse> {
        call.broker.registry.handle_log_read(self).await.map_err(not_served)
    }
}

impl BrokerHandler for ConfirmRegistryEnd {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<RegistryResponse> {
        call.broker.registry.handle_end_query().await.map_err(not_served)
    }
}

impl BrokerHandler for ReadRegistryEpoch {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<RegistryEpoch> {
        Ok(call.broker.registry.known_epoch())
    }
}

impl BrokerHandler for CheckRegistryGroup {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<bool> {
        call.broker.registry.has_members(&self.group).await.map_err(not_served)
    }
}

/// Returns the registry's facts, if this node is a broker.
pub(super) async fn facts(context: &NodeContext, ctx: &RequestContext) -> Option<RegistryFacts> {
    let is_visible = |name: &str| ctx.authorize_silently(Operation::Describe, Resource::topic(name));
    Some(context.broker.as_ref()?.registry.facts(is_visible).await)
}

/// The request has changed nothing, so the other broker may retry it.
fn not_served(error: RegistryError) -> OperationError {
    OperationError::Failed(ErrorCode::NotLeaderOrFollower, error.message)
}
