//! Verifies and describes replicas for an operator's command. The broker has no state for it: the client has the cursor.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use log::integrity::Integrity;
use log::{Log, LogError};
use model::{ErrorCode, NodeId, Offset, PartitionIndex, TopicId};
use private_rpc::operations::{
    DamagedRange, DescribeReplica, ReplicaIntegrity, VerifyCursor, VerifyProgress,
};
use tokio::time::Instant;

use crate::DataPlane;
use crate::integrity::segments::RangeVerification;
use crate::integrity::{compare, peer_call};
use crate::partitions::integrity::WHOLE_LOG;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// A request ends with the first segment that exceeds this time.
const REQUEST_TIME: Duration = Duration::from_secs(1);
/// The number of errors or damaged ranges in a response.
const ENTRIES_MAX: usize = 200;
/// The bytes that one sample reads. More would evict the records that consumers need from the page cache.
const SAMPLE_BYTES_MAX: u64 = 256 << 20;
/// The part of those for one segment.
const SEGMENT_BYTES_MAX: u64 = 8 << 20;
/// The bytes that a sample checks at a reader's position: the default size of a fetch.
const FETCH_BYTES: usize = 1 << 20;

impl DataPlane {
    /// Verifies the next segments of one topic or of all, from the device.
    pub async fn verify_replicas(
        &self,
        topic: Option<TopicId>,
        cursor: Option<VerifyCursor>,
    ) -> VerifyProgress {
        let (plane, deadline) = (&self.plane, Instant::now() + REQUEST_TIME);
        let first = cursor.as_ref().map(|it| (it.topic_id, PartitionIndex::new(it.partition)));
        let offset = cursor.map_or(Offset::ZERO, |it| Offset::new(it.offset));
        let mut progress = VerifyProgress::default();
        let mut partitions = topic.map_or_else(|| plane.partitions(), |it| plane.partitions_of(it));
        partitions.retain(|it| Some(it.key) >= first);
        for (done, partition) in partitions.iter().enumerate() {
            let mut from = if Some(partition.key) == first { offset } else { Offset::ZERO };
            if done == 0 || (Instant::now() < deadline && progress.errors.len() < ENTRIES_MAX) {
                let verified =
                    verify_until(plane, partition, from, deadline, &mut progress.verified_bytes).await;
                progress.errors.extend(verified.as_ref().err().map(ToString::to_string));
                let Ok(Some(next)) = verified else { continue };
                from = next;
            }
            let (topic_id, index) = partition.key;
            progress.next.get_or_insert(VerifyCursor {
                topic_id,
                partition: index.get(),
                offset: from.get(),
            });
            progress.remaining_replicas += 1;
            progress.remaining_bytes +=
                partition.peek().log.as_ref().map_or(0, |it| it.bytes_from(from)).cast_signed();
        }
        progress
    }

    /// Returns the state of a replica, and the digest of the requested range.
    pub async fn describe_replica(&self, request: DescribeReplica) -> Result<ReplicaIntegrity, ErrorCode> {
        let key = (request.topic_id, PartitionIndex::new(request.partition));
        let partition = self.plane.partition(key).ok_or(ErrorCode::ReplicaNotAvailable)?;
        if request.peer >= 0 {
            let (peers, peer) = (compare::connections(&self.plane), NodeId::new(request.peer));
            Box::pin(compare::differs_from(
                &self.plane,
                &partition,
                (&peers, peer),
                peer_call::REQUEST_TIMEOUT,
            ))
            .await;
        }
        let offsets = Offset::new(request.start)..Offset::new(request.end);
        let digest = compare::digest(&self.plane, &partition, offsets, request.verifies).await;
        let state = partition.peek();
        let log = state.log.as_ref().ok_or(ErrorCode::KafkaStorageError)?;
        let damage = log.damage().into_iter().take(ENTRIES_MAX).map(|it| DamagedRange {
            start: it.offsets.start.get(),
            end: it.offsets.end.get(),
            cause: it.cause.name().to_owned(),
        });
        let difference = log.difference().filter(|(peer, _)| peer.get() == request.peer);
        Ok(ReplicaIntegrity {
            start_offset: log.start_offset().get(),
            compacted_end: log.compacted_end().get(),
            high_watermark: state.replica.high_watermark().get(),
            is_verified: log.integrity(WHOLE_LOG) == Integrity::Verified,
            damage: damage.collect(),
            repair: if log.is_damaged() { state.repair.describe() } else { String::new() },
            digest,
            difference: difference.map_or(-1, |(_, offsets)| offsets.start.get()),
        })
    }
}

/// Verifies a limited part of the logs for `kastle doctor`: first where readers may have stopped, and then one segment of
/// each log in turn.
pub async fn verify_sample(plane: &Arc<PlaneState>) {
    let (mut queue, mut total) = (VecDeque::new(), 0_u64);
    for partition in plane.partitions() {
        let offsets: Vec<Offset> = partition.peek().faults.fetch_offsets().collect();
        for offset in offsets {
            let owner = partition.clone();
            let check = move || {
                owner.prefetch(|outline| outline.prefetch(offset, FETCH_BYTES, false));
                owner.check_read(offset..WHOLE_LOG.end, FETCH_BYTES)
            };
            if total < SAMPLE_BYTES_MAX / 2
                && let Some(suspect) = plane.options.blocking.run(check).await
            {
                plane.suspect_range(partition.key, suspect);
                plane.integrity.wait_until_verified(partition.key).await;
            }
            let size = partition.peek().log.as_ref().map_or(0, Log::size_bytes);
            total = (total + size.min(FETCH_BYTES as u64)).min(SAMPLE_BYTES_MAX / 2);
        }
        queue.push_back((partition, WHOLE_LOG));
    }
    while let Some((partition, offsets)) = queue.pop_front().filter(|_| total < SAMPLE_BYTES_MAX) {
        let rest = sample_segment(plane, &partition, offsets, &mut total).await;
        queue.extend(rest.map(|it| (partition, it)));
    }
}

/// Verifies the first segment in `offsets`, or its start if it is large. Returns the offsets after it.
async fn sample_segment(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    offsets: Range<Offset>,
    total: &mut u64,
) -> Option<Range<Offset>> {
    let (from, limit) = (offsets.start, *total + SEGMENT_BYTES_MAX);
    let mut verification = RangeVerification::new(plane, partition, offsets, false);
    while verification.remaining.start == from {
        *total += verification.step().await.ok()??;
        if let Some(verifier) = verification.verifier.as_ref().filter(|_| *total >= limit) {
            let is_known = partition.peek().log.as_ref()?.integrity(verifier.offsets()) == Integrity::Damaged;
            if verifier.has_found_damage() && !is_known {
                plane.suspect(partition.key, from);
            }
            return Some(verifier.offsets().end..verification.remaining.end);
        }
    }
    Some(verification.remaining)
}

/// Verifies at least one segment. Returns the offset at which to continue, or `None` at the end of the log.
async fn verify_until(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    from: Offset,
    deadline: Instant,
    total: &mut i64,
) -> Result<Option<Offset>, LogError> {
    let mut verification = RangeVerification::new(plane, partition, from..WHOLE_LOG.end, true);
    while let Some(bytes) = verification.step().await? {
        *total += bytes.cast_signed();
        let Range { start, end } = verification.remaining;
        if verification.verifier.is_none() && from < start && start < end && Instant::now() >= deadline {
            return verification.check_decided().map(|()| Some(start));
        }
    }
    verification.check_decided()?;
    // An operator may have resolved it.
    compare::confirm_difference(plane, partition).await;
    Ok(None)
}
