//! Rejects the batches that an idempotent producer has sent behind a rejected one, with the same retriable error.
//!
//! The cause may have passed in between, as when the broker has just become the leader. A log without state for the
//! producer would accept the later batch, and librdkafka would then report the rejected one as delivered too. A log with
//! state would return OUT_OF_ORDER_SEQUENCE_NUMBER, after which librdkafka bumps its epoch and sends duplicates.
//!
//! Only the batch that directly follows a rejected one on its connection is affected, so a retry always gets through.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use auth::Peer;
use locks::{Mutex, MutexGuard};
use log::producers::next_sequence;
use model::{ErrorCode, Mutant, ProducerId};
use records::batch::{BatchHeader, BatchProducer};

/// The rejections that one connection tracks, in about 200 KiB.
const REJECTIONS_MAX: usize = 4_096;

/// The errors that say nothing about the batch itself.
const TEMPORARY: [ErrorCode; 5] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::KafkaStorageError,
];

/// For each producer and partition whose last batch was rejected, the batch that would follow it, and the error.
type Rejections = BTreeMap<(ProducerId, u64), (BatchProducer, ErrorCode)>;

/// Returns the producer and the first sequence number of the batch that would follow the one with `header`.
pub(super) fn successor(header: &BatchHeader) -> Option<BatchProducer> {
    header.producer().map(|it| BatchProducer { base_sequence: next_sequence(header.last_sequence()), ..it })
}

/// Records that the batch in `records` was not appended to the partition with this hash.
pub(super) fn record(peer: &Peer, partition: u64, records: &[u8], code: ErrorCode) {
    let next = BatchHeader::parse_unchecked(records).ok().as_ref().and_then(successor);
    if let Some(next) = next.filter(|_| TEMPORARY.contains(&code)) {
        lock_with_space(peer).insert((next.id, partition), (next, code));
    }
}

/// Records that the leader was deposed while the batch before `next` waited for replication. It may truncate that batch,
/// and lead again. A later batch may have been rejected already.
pub(super) fn record_deposed(peer: &Peer, partition: u64, next: BatchProducer) {
    let (mut rejections, rejection) = (lock_with_space(peer), (next, ErrorCode::NotLeaderOrFollower));
    let known = rejections.entry((next.id, partition)).or_insert(rejection);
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
    match lock_with_space(peer).remove(&(producer.id, partition())) {
        Some((next, code)) if next == producer && !Mutant::RejectedBatchOvertaken.is_planted() => Err(code),
        _ => Ok(()),
    }
}

fn lock_with_space(peer: &Peer) -> MutexGuard<'_, Rejections> {
    let state = peer.connection.produce_state.get_or_init(|| Box::new(Mutex::<Rejections>::default()));
    let rejections: &Mutex<Rejections> = state.downcast_ref().expect("only this module sets the state");
    let mut rejections = rejections.lock().unwrap_or_else(PoisonError::into_inner);
    if rejections.len() > REJECTIONS_MAX {
        rejections.pop_first();
    }
    rejections
}
