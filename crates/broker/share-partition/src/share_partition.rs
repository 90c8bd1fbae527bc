//! The in-flight records of one partition in one share group.
//!
//! ```text
//!          completed               in flight                never delivered
//!   log   -----------|===================================|------------------>
//!                  start   available, acquired, terminal end
//! ```
//!
//! The start offset (SPSO) advances over records in a terminal state, and the end offset (SPEO) advances when
//! new records are acquired. Each call receives the time and the limits, because the limits are dynamic
//! configs.
//!
//! Invariants: at most one member holds a record at a time, and a record in a terminal state is never
//! delivered again.

mod acknowledge;
mod acquire;
mod dlq;
mod persist;
#[cfg(test)]
mod tests;

use std::ops::Range;

use model::{Millis, Offset, is_planted};

pub use self::acknowledge::{AcknowledgeError, AcknowledgeType, Acknowledgement};
pub use self::acquire::{AcquireRequest, AcquiredRange, FetchedBatches};
pub use self::dlq::DlqBatch;
pub use self::persist::{InvalidShareState, PersistedBatch, ShareWriteId, StateUpdate};
use crate::in_flight::{AcquisitionLock, DeliveryState, DlqCause, InFlightRuns, InFlightState, RecordState};

/// The group configs that affect a share partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharePartitionLimits {
    /// `share.partition.max.record.locks`: the maximum number of records between the start and end offsets.
    pub records_max: i64,
    /// `share.delivery.count.limit`: a record is archived after this many deliveries.
    pub delivery_count_limit: i16,
    /// Whether `errors.deadletterqueue.topic.name` is set, so that records go to the DLQ before they are
    /// archived.
    pub has_dlq: bool,
}

impl SharePartitionLimits {
    /// Returns the next state of a record that must not be delivered again.
    fn archive_state(&self, cause: DlqCause) -> DeliveryState {
        if self.has_dlq { DeliveryState::Archiving(cause) } else { DeliveryState::Archived }
    }

    /// Returns the number of records in `range` if they reached the delivery count limit, and otherwise 0.
    fn count_at_limit(&self, range: &Range<Offset>, delivery_count: i16) -> i64 {
        if delivery_count < self.delivery_count_limit { 0 } else { range.end.since(range.start) }
    }
}

/// The delivery state of one partition in one share group.
#[derive(Clone, Debug)]
pub struct SharePartition {
    runs: InFlightRuns,
    /// A lower bound on the offsets of available records.
    available_from: Offset,
    /// A lower bound on the expiration times of all locks.
    first_expiry: Option<Millis>,
    /// Ranges that changed without an acknowledgement. The next state update includes them.
    dirty: Vec<Range<Offset>>,
    /// The part of `dirty` that the write in flight carries. It is queued again if that write fails.
    writing: Vec<Range<Offset>>,
    /// The time at which `dirty` is written again after a failed write.
    retry_at: Option<Millis>,
    /// Whether there are changes to persist.
    needs_persist: bool,
    /// The ID of the next state update.
    write_id: ShareWriteId,
    /// Whether a state update is in flight.
    is_persisting: bool,
    /// Whether records may be waiting for the DLQ.
    has_dlq_pending: bool,
    counts: DeliveryCounts,
}

/// Record counts for metrics, since the last [`SharePartition::take_counts`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryCounts {
    /// Records whose acquisition lock expired.
    pub timed_out: i64,
    /// Records that reached the delivery count limit without being accepted.
    pub limit_reached: i64,
}

impl SharePartition {
    /// Returns the start offset. All earlier records are completed.
    pub fn start(&self) -> Offset {
        self.runs.start()
    }

    /// Returns the end offset. No record from here on has been delivered.
    pub fn end(&self) -> Offset {
        self.runs.end()
    }

    /// Returns the number of records between the start and end offsets.
    pub fn in_flight(&self) -> i64 {
        self.end().since(self.start())
    }

    /// Returns the next offset to fetch, or `None` if no record is available and the in-flight limit is
    /// reached.
    pub fn next_fetch_offset(&mut self, limits: &SharePartitionLimits) -> Option<Offset> {
        let rest = self.available_from..self.end();
        let available =
            self.runs.overlapping(rest).find(|(_, in_flight)| in_flight.state == RecordState::Available);
        let available = available.map(|(range, _)| range.start);
        self.available_from = available.unwrap_or(self.end());
        available.or_else(|| (self.in_flight() < limits.records_max).then_some(self.end()))
    }

    /// Returns the time at which [`SharePartition::expire`] must be called next.
    pub fn next_expiry(&self) -> Option<Millis> {
        self.first_expiry.into_iter().chain(self.retry_at).min()
    }

    /// Releases expired locks and retries a failed write. Returns whether it did either.
    pub fn expire(&mut self, now: Millis, limits: &SharePartitionLimits) -> bool {
        let retries = self.retry_at.take_if(|at| *at <= now).is_some();
        self.needs_persist |= retries;
        if self.first_expiry.is_none_or(|first| now < first) {
            return retries;
        }
        let count = self.unlock(|lock| lock.expires_at <= now, limits);
        self.counts.timed_out += count;
        retries || count > 0
    }

    /// Releases the records of a member whose share session has ended. Returns the ID of the update that
    /// persists their delivery counts, or `None` if the member had no records.
    ///
    /// As in Kafka, this delivery counts toward the limit, because the record may have crashed the consumer.
    pub fn release(&mut self, member_id: &str, limits: &SharePartitionLimits) -> Option<ShareWriteId> {
        let is_own =
            |lock: &AcquisitionLock| *lock.member_id == *member_id || is_planted!(SharedRecordsConfused);
        if is_planted!(ShareDeliveryUncounted) {
            self.runs.update(self.start()..self.end(), |in_flight| {
                let is_own = matches!(&in_flight.state, RecordState::Acquired(lock) if is_own(lock));
                is_own.then(|| InFlightState {
                    delivery_count: in_flight.delivery_count - 1,
                    ..in_flight.clone()
                })
            });
        }
        (self.unlock(is_own, limits) > 0).then_some(self.write_id)
    }

    /// Releases all acquired records, because the group has no share session left.
    pub fn release_all(&mut self, limits: &SharePartitionLimits) {
        self.unlock(|_| true, limits);
    }

    /// Ends the matching locks and queues the new states to be persisted. Returns the number of records.
    fn unlock(&mut self, matches: impl Fn(&AcquisitionLock) -> bool, limits: &SharePartitionLimits) -> i64 {
        let is_due = |in_flight: &InFlightState| matches!(&in_flight.state, RecordState::Acquired(lock) if matches(lock));
        let parts = self.runs.iter().filter(|(_, in_flight)| is_due(in_flight));
        let parts: Vec<_> = parts.map(|(range, in_flight)| (range, in_flight.delivery_count)).collect();
        let mut count = 0;
        for (part, delivery_count) in parts {
            count += part.end.since(part.start);
            self.counts.limit_reached += limits.count_at_limit(&part, delivery_count);
            self.runs
                .update(part.clone(), |in_flight| Some(released_state(in_flight.delivery_count, limits)));
            self.has_dlq_pending |= limits.has_dlq;
            self.available_from = self.available_from.min(part.start);
            self.dirty.push(part);
        }
        let locks = self.runs.iter().filter_map(|(_, in_flight)| match &in_flight.state {
            RecordState::Acquired(lock) => Some(lock.expires_at),
            _ => None,
        });
        self.first_expiry = locks.min();
        self.needs_persist |= count > 0;
        self.advance_start_offset();
        count
    }

    /// Drops the records below the new log start offset.
    pub fn update_log_start(&mut self, start: Offset) {
        self.runs.remove_before(start);
        self.advance_start_offset();
    }

    /// Returns the counts since the last call and resets them.
    pub fn take_counts(&mut self) -> DeliveryCounts {
        std::mem::take(&mut self.counts)
    }

    /// Advances the start offset over records in a terminal state.
    fn advance_start_offset(&mut self) {
        let first = self
            .runs
            .iter()
            .find(|(_, in_flight)| !in_flight.state.is_terminal())
            .map(|(range, _)| range.start);
        self.runs.remove_before(first.unwrap_or(self.end()));
        self.available_from = self.available_from.max(self.start());
        self.check_invariants();
    }

    /// Asserts the invariants that hold between steps.
    fn check_invariants(&self) {
        assert!(self.start() <= self.end(), "the start offset is above the end offset");
        assert!(self.available_from <= self.end(), "the first available offset is above the end offset");
        let first = self.runs.iter().next();
        assert!(
            first.is_none_or(|(_, in_flight)| !in_flight.state.is_terminal()),
            "the record at the start offset is in a terminal state"
        );
        assert!(
            self.dirty.is_empty() || self.needs_persist || self.retry_at.is_some(),
            "a delivery count is never persisted"
        );
        #[cfg(test)]
        self.check_runs();
    }

    /// Asserts the invariants of each run.
    #[cfg(test)]
    fn check_runs(&self) {
        self.runs.check_invariants();
        for (range, in_flight) in self.runs.iter() {
            match &in_flight.state {
                RecordState::Available => {
                    assert!(self.available_from <= range.start, "an available record is below available_from")
                }
                RecordState::Acquired(lock) => {
                    assert!(
                        self.first_expiry.is_some_and(|first| first <= lock.expires_at),
                        "a lock has no expiration timer"
                    );
                    assert!(in_flight.delivery_count > 0, "an acquired record has a delivery count of 0");
                }
                RecordState::AckPending(..) => {
                    assert!(self.needs_persist, "an acknowledgement is not scheduled to be persisted")
                }
                RecordState::AckPersisting(..) => {
                    assert!(self.is_persisting, "an acknowledgement is persisting without a write in flight")
                }
                RecordState::DlqPending(_) => {
                    assert!(self.has_dlq_pending, "a record is not scheduled for the DLQ")
                }
                RecordState::DlqWriting(_) | RecordState::Acknowledged | RecordState::Archived => {}
            }
        }
    }
}

/// Returns the state of a released record: available, unless it reached the delivery count limit.
fn released_state(delivery_count: i16, limits: &SharePartitionLimits) -> InFlightState {
    let is_at_limit = delivery_count >= limits.delivery_count_limit;
    let state = if is_at_limit {
        limits.archive_state(DlqCause::DeliveryLimitReached).into()
    } else {
        RecordState::Available
    };
    InFlightState { state, delivery_count }
}
