//! Compares intact replicas by the digest of a range. A difference is reported, and never repaired automatically.
//!
//! Each side narrows the range to offsets that are committed, verified, and above its start and its compacted part. That part
//! is compared by [`samples`].
//! Only ISR members in the same leader epoch compare, because others may have yet to truncate.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::BrokerConnections;
use log::integrity::Integrity;
use model::{LeaderEpoch, NodeId, Offset};
use private_rpc::operations::{DescribeReplica, RangeDigest};
use replica::ReplicaRole;
use tokio::time::{sleep, timeout};

use crate::integrity::peer_call::{REQUEST_TIMEOUT, call_peer, epoch_in_isr};
use crate::integrity::samples;
use crate::integrity::segments::{segment_offsets, verify};
use crate::partitions::integrity::WHOLE_LOG;
use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;

/// The time for a truncation or a metadata change in progress, before a difference is confirmed.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(2);

/// Returns a pool without connections.
pub(super) fn connections(plane: &PlaneState) -> BrokerConnections {
    plane.options.broker_connections("compares-replicas")
}

/// Compares a replica with the one from which it is known to differ, or else with its leader, and records the result.
pub(super) async fn with_peer(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    peers: &BrokerConnections,
) {
    let Some(peer) = choose_peer(plane, partition).await else { return };
    let was_known = differing_peer(&partition.peek()).is_some();
    if differs_from(plane, partition, (peers, peer), REQUEST_TIMEOUT).await && !was_known {
        // The leader records it too, and stops its uploads.
        let ((topic_id, index), own) = (partition.key, plane.options.node.get());
        let request = DescribeReplica {
            topic_id,
            partition: index.get(),
            start: 0,
            end: 0,
            verifies: false,
            peer: own,
        };
        call_peer(plane, (peers, peer), request).await;
    }
}

/// Returns the replica that is known to differ, unless another comparison shows that it was replaced.
pub async fn confirm_difference(plane: &Arc<PlaneState>, partition: &Arc<Partition>) -> Option<NodeId> {
    differing_peer(&partition.peek())?;
    Box::pin(with_peer(plane, partition, &connections(plane))).await;
    differing_peer(&partition.peek())
}

/// Compares a replica with the one on `peer`, records the result, and returns whether they are known to differ. `limit` is
/// the time to find a difference, and excludes its confirmation.
pub(super) async fn differs_from(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    (peers, peer): (&BrokerConnections, NodeId),
    limit: Duration,
) -> bool {
    let first = Box::pin(compare(plane, partition, (peers, peer), false));
    let mut compared = timeout(limit, first).await.ok().flatten();
    let is_known = differing_peer(&partition.peek()) == Some(peer);
    if matches!(compared, Some((_, false))) && !is_known {
        sleep(CONFIRMATION_DELAY).await;
        compared = compare(plane, partition, (peers, peer), true).await;
    }
    let Some((offsets, is_equal)) = compared else { return is_known };
    if is_equal {
        if is_known {
            store_difference(plane, partition, None).await;
        }
        return false;
    }
    tracing::error!(
        partition = %partition.name, %peer, from = %offsets.start, end = %offsets.end,
        "intact replicas have different records at equal offsets; run `kastle doctor`"
    );
    plane.integrity.stats().differences += 1;
    store_difference(plane, partition, Some((peer, offsets))).await;
    true
}

/// Stores a result in the log, so that a restart releases no move or upload that waits for it.
async fn store_difference(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    difference: Option<(NodeId, Range<Offset>)>,
) {
    if let Err(error) = plane.store_finding(partition, |log| log.store_difference(difference)).await {
        tracing::warn!(partition = %partition.name, %error, "cannot store the result of a comparison of replicas");
    }
}

/// Returns the replica that is known to differ in records that this one still has.
pub fn differing_peer(state: &PartitionState) -> Option<NodeId> {
    state.log.as_ref()?.difference().map(|(peer, _)| peer)
}

/// Returns the digest of the first comparable part of `offsets`.
///
/// Whole segments have stored digests, but the two at the ends may be read. `verifies` rules out unknown damage in those.
pub(super) async fn digest(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    offsets: Range<Offset>,
    verifies: bool,
) -> Option<RangeDigest> {
    let (epoch, offsets) = comparable(plane, partition, &partition.peek(), &offsets)?;
    let revision = partition.revision();
    if verifies {
        verify(plane, partition, offsets.start..offsets.start.next()).await.ok()?;
        verify(plane, partition, offsets.end.plus(-1)..offsets.end).await.ok()?;
    }
    let (mut reader, range) = (Box::new(partition.peek().log.as_ref()?.prefetcher()), offsets.clone());
    let digest = plane.options.blocking.run(move || reader.digest(range)).await;
    let digest = digest.inspect_err(|error| plane.suspect_error(partition.key, error)).ok()?;
    let current = comparable(plane, partition, &partition.peek(), &offsets)?;
    let (start, end) = (offsets.start.get(), offsets.end.get());
    let digest = RangeDigest { leader_epoch: epoch.get(), start, end, digest: digest.0.cast_signed() };
    (current == (epoch, offsets) && partition.revision() == revision).then_some(digest)
}

async fn choose_peer(plane: &Arc<PlaneState>, partition: &Arc<Partition>) -> Option<NodeId> {
    let (published, known) = (plane.options.published.get(), differing_peer(&partition.peek()));
    let replicas = &published.image.partition(partition.key.0, partition.key.1)?.replicas;
    if known.is_some_and(|peer| !replicas.contains(&peer)) {
        store_difference(plane, partition, None).await;
    }
    let state = partition.peek();
    match (differing_peer(&state), state.replica.role()) {
        (Some(peer), _) => Some(peer),
        (None, ReplicaRole::Follower(follower)) => Some(follower.leader()),
        _ => None,
    }
}

/// Returns the compared offsets, and whether they are equal. Kafka and earlier releases have neither digests nor samples.
async fn compare(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    (peers, peer): (&BrokerConnections, NodeId),
    verifies: bool,
) -> Option<(Range<Offset>, bool)> {
    let by_digests = Box::pin(compare_digests(plane, partition, (peers, peer), verifies)).await;
    let (start, committed) = {
        let state = partition.peek();
        (state.log.as_ref()?.start_offset(), state.replica.high_watermark())
    };
    // The digests have found a difference, or cover the start of the log.
    if by_digests.as_ref().is_some_and(|(offsets, is_equal)| !is_equal || offsets.start <= start) {
        return by_digests;
    }
    match Box::pin(samples::compare(plane, partition, (peers, peer))).await? {
        (offsets, true) if offsets.end < committed => by_digests,
        by_samples => Some(by_samples),
    }
}

async fn compare_digests(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    (peers, peer): (&BrokerConnections, NodeId),
    verifies: bool,
) -> Option<(Range<Offset>, bool)> {
    let (_, offsets) = comparable(plane, partition, &partition.peek(), &WHOLE_LOG)?;
    let ((topic_id, index), start, end) = (partition.key, offsets.start.get(), offsets.end.get());
    let request = DescribeReplica { topic_id, partition: index.get(), start, end, verifies, peer: -1 };
    let theirs = call_peer(plane, (peers, peer), request).await?.digest?;
    let offsets = Offset::new(theirs.start)..Offset::new(theirs.end);
    let ours = digest(plane, partition, offsets.clone(), verifies).await?;
    Some((offsets, ours.matches(&theirs)?))
}

/// Returns the leader epoch, and the first part of `offsets` that must be equal on all ISR members in that epoch.
fn comparable(
    plane: &PlaneState,
    partition: &Partition,
    state: &PartitionState,
    offsets: &Range<Offset>,
) -> Option<(LeaderEpoch, Range<Offset>)> {
    let (log, epoch) = (state.log.as_ref()?, epoch_in_isr(plane, partition, state)?);
    let start = offsets.start.max(log.start_offset()).max(log.compacted_end());
    let end = offsets.end.min(state.replica.high_watermark());
    let is_verified = |it: &Range<Offset>| log.integrity(it.clone()) == Integrity::Verified;
    let parts =
        segment_offsets(log).map(|it| it.start.max(start)..it.end.min(end)).filter(|it| !it.is_empty());
    let verified = parts.skip_while(|it| !is_verified(it)).take_while(is_verified);
    Some((epoch, verified.reduce(|first, last| first.start..last.end)?))
}
