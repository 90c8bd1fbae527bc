//! Receives another node's clock, and returns the cluster's time.

use private_rpc::operations::{ClusterTime, ExchangeClocks, OperationResult};
use wire::api::ListenerKind;

use super::{NodeCall, NodeHandler};
use crate::clock_exchange::{registered_brokers, registered_peers};

impl NodeHandler for ExchangeClocks {
    async fn handle(self, NodeCall { context, ctx }: NodeCall) -> OperationResult<ClusterTime> {
        let peers = match ctx.peer.listener.kind {
            ListenerKind::Controller => registered_peers(&context).await,
            ListenerKind::Broker => registered_brokers(&context, &context.published.get().image),
        };
        Ok(context.node_clock.handle_request(&self, peers.as_ref()))
    }
}
