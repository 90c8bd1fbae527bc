//! Rejects the batches that an idempotent producer has sent behind a rejected one, with the same retriable error.
//!
//! The cause may have passed in between, as when the broker has just become the leader. A log without state for the
//! producer would accept the later batch, and librdkafka would then report the rejected one as delivered too. A log with
//! state would return OUT_OF_ORDER_SEQUENCE_NUMBER, after which librdkafka bumps its epoch and sends duplicates.
//!
//! Only the batch that directly follows a rejected one on its connection is affected, so a retry always gets through.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use auth::RequestContext;
use locks::Mutex;
use log::producers::next_sequence;
use model::{ErrorCode, Mutant, ProducerId};
use records::batch::{BatchHeader, BatchProducer};

use crate::requests::produce::reply::{ProduceReply, ResultSlot};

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
type Rejections = Mutex<BTreeMap<(ProducerId, u64), (BatchProducer, ErrorCode)>>;

/// Records that the batch in `records` was not appended.
pub(super) fn record(
    ctx: &RequestContext,
    reply: &ProduceReply,
    slot: ResultSlot,
    records: &[u8],
    code: ErrorCode,
) {
    let Ok(header) = BatchHeader::parse_unchecked(records) else { return };
    let Some(producer) = header.producer().filter(|_| TEMPORARY.contains(&code)) else { return };
    let state = ctx.peer.connection.produce_state.get_or_init(|| Box::new(Rejections::default()));
    let rejections: &Rejections = state.downcast_ref().expect("only this module sets the state");
    let mut rejections = rejections.lock().unwrap_or_else(PoisonError::into_inner);
    if rejections.len() == REJECTIONS_MAX {
        rejections.pop_first();
    }
    let next = BatchProducer { base_sequence: next_sequence(header.last_sequence()), ..producer };
    rejections.insert((producer.id, reply.partition_hash(slot)), (next, code));
}

/// Fails if the batch with `header` directly follows a rejected one.
pub(super) fn check(
    ctx: &RequestContext,
    reply: &ProduceReply,
    slot: ResultSlot,
    header: &BatchHeader,
) -> Result<(), ErrorCode> {
    let state = ctx.peer.connection.produce_state.get().and_then(|state| state.downcast_ref::<Rejections>());
    let Some((rejections, producer)) = state.zip(header.producer()) else { return Ok(()) };
    let key = (producer.id, reply.partition_hash(slot));
    match rejections.lock().unwrap_or_else(PoisonError::into_inner).remove(&key) {
        Some((next, code)) if next == producer && !Mutant::RejectedBatchOvertaken.is_planted() => Err(code),
        _ => Ok(()),
    }
}
