//! Helpers that present the metadata to a client on one listener, shared by several handlers.

use auth::{Operation, RequestContext, Resource};
use metadata::{BrokerRegistration, DIRECTORY_UNASSIGNED, Image, PartitionRegistration};
use model::NodeId;
use wire::messages::BrokerId;

/// Returns the bit field of the principal's authorized cluster operations, or 0 without Describe permission.
pub fn cluster_operations(ctx: &RequestContext) -> i32 {
    match ctx.authorize_silently(Operation::Describe, Resource::CLUSTER) {
        true => ctx.authorized_operations(Resource::CLUSTER),
        false => 0,
    }
}

/// Returns the address of `broker` on `listener`.
pub fn endpoint<'a>(broker: &'a BrokerRegistration, listener: &str) -> Option<(&'a str, u16)> {
    let found = broker.listeners.iter().find(|candidate| candidate.name == listener)?;
    Some((&found.host, found.port))
}

/// Returns the replicas that are unavailable: on a fenced broker, on one without `listener`, or in an offline
/// log directory.
pub fn offline_replicas(image: &Image, partition: &PartitionRegistration, listener: &str) -> Vec<NodeId> {
    let online = |node: &NodeId| {
        let broker = image.broker(*node).filter(|broker| !broker.fenced);
        let directory = partition.directory(*node).unwrap_or(DIRECTORY_UNASSIGNED);
        broker.is_some_and(|broker| broker.has_online_dir(directory) && endpoint(broker, listener).is_some())
    };
    partition.replicas.iter().copied().filter(|node| !online(node)).collect()
}

/// Converts node ids to their wire type.
pub fn wire_ids(nodes: &[NodeId]) -> Vec<BrokerId> {
    nodes.iter().map(|node| BrokerId(node.get())).collect()
}
