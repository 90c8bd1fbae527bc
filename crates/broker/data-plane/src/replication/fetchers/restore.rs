//! Restores the producer state for a new replica of a tiered topic.
//!
//! The replica's log starts at the leader's local log start offset. Without the state of producers that last
//! wrote before that offset, it could accept duplicates once it leads. Each remote segment has a producer
//! snapshot for its end offset, and the leader's local log usually starts at such an offset. Otherwise
//! nothing is restored, because a snapshot of another offset would be wrong.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use model::Offset;
use tokio::time::{Instant, timeout_at};

use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;

/// The fetcher's other partitions wait meanwhile, so all partitions share one deadline.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The shorter deadline while the remote storage is known to fail.
const WAIT_WHILE_FAILING_MAX: Duration = Duration::from_millis(500);
/// Partitions that are read concurrently.
const READS_MAX: usize = 64;

/// Returns the producer state of each partition at the given offset, where the remote storage has it.
pub(super) async fn producer_snapshots(
    plane: &PlaneState,
    partitions: Vec<(Arc<Partition>, Offset)>,
) -> BTreeMap<PartitionKey, Vec<u8>> {
    let wait = if plane.stalls.location_error().is_some() { WAIT_WHILE_FAILING_MAX } else { WAIT_MAX };
    let deadline = Instant::now() + wait;
    let reads = stream::iter(partitions).map(|(partition, end)| read(plane, partition, end, deadline));
    let snapshots: Vec<_> = reads.buffer_unordered(READS_MAX).collect().await;
    snapshots.into_iter().flatten().collect()
}

async fn read(
    plane: &PlaneState,
    partition: Arc<Partition>,
    end: Offset,
    deadline: Instant,
) -> Option<(PartitionKey, Vec<u8>)> {
    let is_needed = {
        let state = partition.peek();
        state.settings.topic.remote.is_enabled && end > Offset::ZERO
    };
    let objects = partition.remote_objects(plane.remote_logs.as_ref().filter(|_| is_needed)?);
    let read = timeout_at(deadline, objects.producers_at(end)).await;
    let read = read.unwrap_or_else(|late| Err(late.into()));
    let read = read.inspect_err(|error| {
        tracing::warn!(partition = %partition.name, %error, "cannot restore producer state for a new replica");
    });
    read.ok()
        .filter(|producer_snapshots| !producer_snapshots.is_empty())
        .map(|producer_snapshots| (partition.key, producer_snapshots))
}
