//! The request and the precondition that the comparisons of replicas share.

use std::time::Duration;

use cluster_link::{BrokerConnections, call_node};
use model::{LeaderEpoch, NodeId};
use private_rpc::operations::PrivateOperation;
use tokio::time::timeout;
use wire::api::ListenerKind;

use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;

/// The peer may read two segments.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the response of `peer`, or `None` after any failure.
pub(super) async fn call_peer<O: PrivateOperation>(
    plane: &PlaneState,
    (peers, peer): (&BrokerConnections, NodeId),
    request: O,
) -> Option<O::Response> {
    let sending = async {
        let published = plane.options.published.get();
        let connection = peers.connection(&published.image, peer).await.ok()?;
        call_node(&connection, ListenerKind::Broker, request, REQUEST_TIMEOUT).await.ok()?.result.ok()
    };
    timeout(REQUEST_TIMEOUT, Box::pin(sending)).await.ok()?
}

/// Returns the leader epoch of a replica that is in the ISR of that epoch.
pub(super) fn epoch_in_isr(
    plane: &PlaneState,
    partition: &Partition,
    state: &PartitionState,
) -> Option<LeaderEpoch> {
    let (epoch, published) = (state.replica.leader_epoch()?, plane.options.published.get());
    let registration = published.image.partition(partition.key.0, partition.key.1)?;
    (registration.leader_epoch == epoch && registration.isr.contains(&plane.options.node)).then_some(epoch)
}
