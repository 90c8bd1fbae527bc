//! Decides whether a gap after a segment without a digest is damage.
//!
//! Kafka's cleaner can leave the same files as a lost segment. So a gap is damage only if another replica has records in
//! it, which also gives the repair a source.

use std::ops::Range;
use std::time::Duration;

use cluster_link::{BrokerConnections, call_node};
use futures_util::future::join_all;
use log::integrity::Integrity;
use model::{NodeId, Offset};
use private_rpc::operations::{ReadForRepair, RepairRange};
use records::batch::Batches;
use tokio::time::timeout;
use wire::api::ListenerKind;

use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether `gap` is known damage, or another replica has records in it.
pub(super) async fn is_damage(plane: &PlaneState, partition: &Partition, gap: Range<Offset>) -> bool {
    if partition.peek().log.as_ref().is_some_and(|log| log.integrity(gap.clone()) == Integrity::Damaged) {
        return true;
    }
    let start = partition.peek().log.as_ref().map_or(gap.start, |log| log.start_offset().max(gap.start));
    let (published, key) = (plane.options.published.get(), partition.key);
    let mut peers =
        published.image.partition(key.0, key.1).map(|it| it.replicas.to_vec()).unwrap_or_default();
    peers.retain(|node| *node != plane.options.node);
    let query = |node: NodeId| timeout(QUERY_TIMEOUT, has_records(plane, key, node, start..gap.end));
    let is_lost = join_all(peers.into_iter().map(query)).await.contains(&Ok(Some(true)));
    if !is_lost {
        tracing::warn!(
            partition = %partition.name, from = %gap.start, end = %gap.end,
            "a log lacks offsets that no available replica has; assuming that the topic was once compacted"
        );
    }
    is_lost
}

/// Whether the replica on `node` has records in `gap`, above its compacted part. `None` if the query fails.
async fn has_records(
    plane: &PlaneState,
    key: PartitionKey,
    node: NodeId,
    gap: Range<Offset>,
) -> Option<bool> {
    let (options, published) = (&plane.options, plane.options.published.get());
    let client_id = format!("kastle-{}-gaps", options.node);
    let connections = BrokerConnections::new(
        options.network.clone(),
        options.config.inter_broker_listener.clone(),
        client_id,
    );
    let connection = connections.connection(&published.image, node).await.ok()?;
    let request = ReadForRepair {
        topic_id: key.0,
        partition: key.1.get(),
        offsets: RepairRange::new(&gap),
        verifies: false,
    };
    let read =
        call_node(&connection, ListenerKind::Broker, request, QUERY_TIMEOUT).await.ok()?.result.ok()?;
    let has_records = Batches::new(&read.batches)
        .map_while(Result::ok)
        .any(|it| it.header.count != 0 && gap.contains(&it.header.last_offset()));
    Some(has_records && read.compacted_end <= gap.start.get())
}
