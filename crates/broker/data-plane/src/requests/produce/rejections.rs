//! Rejects the batches that an idempotent producer has sent behind a rejected one, with the same retriable error.
//!
//! The cause may have passed in between, as when the broker has just become the leader. A log without state for the
//! producer would accept the later batch, and librdkafka would then report the rejected one as delivered too. A log with
//! state would return OUT_OF_ORDER_SEQUENCE_NUMBER, after which librdkafka bumps its epoch and sends duplicates.
//!
//! Only the batch that directly follows a rejected one on its connection is affected, so a retry always gets through.
//!
//! librdkafka can also send the later batch to a new leader, before it has queued the rejected one again (librdkafka issue
//! 4953). So it gets a retriable error for the first gap in its sequence numbers, and then sends both batches in order.
//! In a transaction, the gap only aborts it, and a retry could make its commit time out.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use auth::Peer;
use locks::{Mutex, MutexGuard};
use log::AppendError;
use log::producers::{ProducerError, next_sequence};
use model::{ErrorCode, ProducerId, is_planted};
use records::batch::{BatchHeader, BatchProducer};

use crate::partitions::partition::LeaderAppendError;

/// The rejections of each kind that one connection tracks, in about 200 KiB.
const REJECTIONS_MAX: usize = 4_096;

/// The errors that say nothing about the batch itself.
const TEMPORARY: [ErrorCode; 5] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::KafkaStorageError,
];

/// The state of one connection, by producer and partition.
#[derive(Default)]
struct Rejections {
    /// If the last batch was rejected, the batch that would follow it, and the error.
    next: BTreeMap<(ProducerId, u64), (BatchProducer, ErrorCode)>,
    /// The last sequence number in the log when a gap was reported as retriable.
    gaps: BTreeMap<(ProducerId, u64), i32>,
}

/// Returns the producer and the first sequence number of the batch that would follow the one with `header`.
pub(super) fn successor(header: &BatchHeader) -> Option<BatchProducer> {
    header.producer().map(|it| BatchProducer { base_sequence: next_sequence(header.last_sequence()), ..it })
}

/// Records that the batch in `records` was not appended to the partition with this hash.
pub(super) fn record(peer: &Peer, partition: u64, records: &[u8], code: ErrorCode) {
    let next = BatchHeader::parse_unchecked(records).ok().as_ref().and_then(successor);
    if let Some(next) = next.filter(|_| TEMPORARY.contains(&code)) {
        lock_with_space(peer).next.insert((next.id, partition), (next, code));
    }
}

/// Records that the leader was deposed while the batch before `next` waited for replication. It may truncate that batch,
/// and lead again. A later batch may have been rejected already.
pub(super) fn record_deposed(peer: &Peer, partition: u64, next: BatchProducer) {
    let (mut rejections, rejection) = (lock_with_space(peer), (next, ErrorCode::NotLeaderOrFollower));
    let known = rejections.next.entry((next.id, partition)).or_insert(rejection);
    if known.0.base_sequence < next.base_sequence {
        *known = rejection;
    }
}

/// Fails if the batch with `header` directly follows a rejected one.
pub(super) fn check(
    peer: &Peer,
    partition: impl FnOnce() -> u64,
    header: &BatchHeader,
) -> Result<(), ErrorCode> {
    let Some(producer) = peer.connection.produce_state.get().and(header.producer()) else { return Ok(()) };
    match lock_with_space(peer).next.remove(&(producer.id, partition())) {
        Some((next, code)) if next == producer && !is_planted!(RejectedBatchOvertaken) => Err(code),
        _ => Ok(()),
    }
}

/// Whether `error` is a sequence gap that the client should retry. That holds until the retry finds the same gap.
pub(super) fn is_retriable_gap(
    peer: &Peer,
    partition: impl FnOnce() -> u64,
    header: &BatchHeader,
    error: &LeaderAppendError,
) -> bool {
    let &LeaderAppendError::Append(AppendError::Producer(ProducerError::OutOfOrder { id, last, .. })) = error
    else {
        return false;
    };
    let (name, version) = peer.connection.software();
    (name.contains("rdkafka") || version.contains("rdkafka") || name.starts_with("confluent-kafka"))
        && !header.is_transactional()
        && lock_with_space(peer).gaps.insert((id, partition()), last) != Some(last)
}

fn lock_with_space(peer: &Peer) -> MutexGuard<'_, Rejections> {
    let state = peer.connection.produce_state.get_or_init(|| Box::new(Mutex::<Rejections>::default()));
    let rejections: &Mutex<Rejections> = state.downcast_ref().expect("only this module sets the state");
    let mut rejections = rejections.lock().unwrap_or_else(PoisonError::into_inner);
    if rejections.next.len() > REJECTIONS_MAX {
        rejections.next.pop_first();
    }
    if rejections.gaps.len() > REJECTIONS_MAX {
        rejections.gaps.pop_first();
    }
    rejections
}
