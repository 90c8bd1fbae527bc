//! Ends the holds on unlisted segments: finds their gaps, and has each one decided and recorded by a verification.
//!
//! Logs are examined one at a time, and those with a waiting reader at once.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use metadata::Image;
use model::{NodeId, Offset};
use tokio::time::sleep;

use crate::integrity::segments::verify;
use crate::integrity::{gaps, starts};
use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;

/// The bounds of the time between two attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// The logs with waiting readers that are examined at a time.
const CONCURRENCY: usize = 4;

/// Runs until it is dropped.
pub(super) async fn run(plane: &Arc<PlaneState>) {
    while !plane.has_applied_metadata() {
        sleep(BACKOFF_MIN).await;
    }
    tokio::join!(resolve_all(plane), resolve_for_readers(plane), block_for_returning_peers(plane));
}

/// Makes consumers wait at a gap again when a replica that can decide it becomes available.
async fn block_for_returning_peers(plane: &PlaneState) {
    let mut published = plane.options.published.clone();
    let mut before = unfenced_brokers(&published.get().image);
    while published.changed().await.is_some() {
        let metadata = published.get();
        let unfenced = unfenced_brokers(&metadata.image);
        for node in unfenced.difference(&before) {
            let mut keys: Vec<PartitionKey> = plane.integrity.gaps.borrow().keys().copied().collect();
            keys.retain(|key| {
                metadata.image.partition(key.0, key.1).is_some_and(|it| it.replicas.contains(node))
            });
            for partition in keys.into_iter().filter_map(|key| plane.partition(key)) {
                if plane.integrity.restart_read_wait(partition.key)
                    && let Some(log) = &mut partition.peek().log
                {
                    log.block_gaps();
                }
            }
        }
        before = unfenced;
    }
}

fn unfenced_brokers(image: &Image) -> BTreeSet<NodeId> {
    image.brokers().filter(|it| !it.fenced).map(|it| it.id).collect()
}

async fn resolve_all(plane: &Arc<PlaneState>) {
    let (mut queue, mut backoff) = (plane.integrity.gaps.subscribe(), BACKOFF_MIN);
    loop {
        let keys: Option<Vec<PartitionKey>> =
            queue.wait_for(|it| !it.is_empty()).await.ok().map(|it| it.keys().copied().collect());
        let Some(keys) = keys else { return };
        for key in keys {
            Box::pin(resolve(plane, key)).await;
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

async fn resolve_for_readers(plane: &Arc<PlaneState>) {
    let mut queue = plane.integrity.gaps.subscribe();
    while queue.changed().await.is_ok() {
        let mut keys = Vec::new();
        plane.integrity.gaps.send_if_modified(|waits| {
            keys.extend(
                waits.iter_mut().filter_map(|(key, it)| std::mem::take(&mut it.has_reader).then_some(*key)),
            );
            false
        });
        stream::iter(keys)
            .for_each_concurrent(CONCURRENCY, |key: PartitionKey| Box::pin(resolve(plane, key)))
            .await;
        sleep(BACKOFF_MIN).await;
    }
}

/// Makes one attempt at each gap of a log, and removes it from the queue if none remains.
async fn resolve(plane: &Arc<PlaneState>, key: PartitionKey) {
    let dequeue = || {
        plane.integrity.gaps.send_modify(|waits| {
            waits.remove(&key);
        })
    };
    let Some(partition) = plane.partition(key) else { return dequeue() };
    Box::pin(starts::resolve_inherited(plane, &partition)).await;
    Box::pin(starts::resolve_missing(plane, &partition)).await;
    let held: Option<Vec<_>> = partition.peek().log.as_ref().map(|log| log.held_segments().collect());
    for (segment, undecided) in held.unwrap_or_default() {
        let is_due = match undecided {
            Some(gap) => Box::pin(gaps::is_damage(plane, &partition, &gap)).await.is_some(),
            None => !release_if_complete(plane, &partition, segment.clone()).await,
        };
        if is_due {
            if let Err(error) = Box::pin(verify(plane, &partition, segment)).await {
                tracing::warn!(partition = %partition.name, %error, "cannot verify the segment before a gap; retrying");
            }
            partition.waiters.wake();
        }
    }
    let state = partition.peek();
    // A damaged segment is not listed, so its repair decides the gap again, and must not start a new wait.
    if state.log.as_ref().is_none_or(|log| {
        !log.is_start_in_doubt() && !log.is_damaged() && log.held_segments().next().is_none()
    }) {
        dequeue();
    }
}

/// Returns false if the segment may end with a gap.
async fn release_if_complete(plane: &PlaneState, partition: &Partition, segment: Range<Offset>) -> bool {
    let probe = partition.peek().log.as_ref().map(|log| log.probe_segment_end(segment.clone()));
    let Some(probe) = probe else { return true };
    let is_complete = plane.options.blocking.run(probe).await;
    if is_complete && let Some(log) = &mut partition.peek().log {
        log.release_hold(segment.start);
    }
    is_complete
}
