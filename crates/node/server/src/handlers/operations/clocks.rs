//! Receives another node's clock, and returns the cluster's time.

use private_rpc::operations::{ClusterTime, ExchangeClocks, OperationResult};

use super::{NodeCall, NodeHandler};
use crate::clock_exchange::registered_peers;

impl NodeHandler for ExchangeClocks {
    async fn handle(self, call: NodeCall) -> OperationResult<ClusterTime> {
        let peers = registered_peers(&call.context).await;
        Ok(call.context.node_clock.handle_request(&self, peers.as_ref()))
    }
}
