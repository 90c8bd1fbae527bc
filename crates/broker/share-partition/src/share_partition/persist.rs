//! Persists acknowledgements and delivery counts through the share coordinator, and loads them on a new
//! leader.
//!
//! One state update is in flight at a time, and the next one includes all acknowledgements received in the
//! meantime. Updates therefore cannot be reordered, and a busy partition needs few of them. An update never
//! advances the start offset over its own acknowledgements: a write that is reported as failed may still have
//! been applied, and the coordinator discards all state below the start offset.
//!
//! Acquisition locks are not persisted, so records that are unacknowledged at a failover are delivered again.
//!
//! A failed write of acknowledgements is reported to the consumer. No consumer repeats the other changes
//! (expired locks, ended sessions), so they are retried until the coordinator has them.

use std::ops::Range;
use std::time::Duration;

use model::{Millis, Offset};

use super::{DeliveryCounts, SharePartition, SharePartitionLimits};
use crate::in_flight::{DeliveryState, InFlightRuns, InFlightState, RecordState};

/// Backoff after a failed write, so that a coordinator which fails at once is not retried in a tight loop.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The sequence number of a share partition's state update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareWriteId(u64);

/// The persisted state of adjacent records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersistedBatch {
    /// The offsets of the records.
    pub range: Range<Offset>,
    /// The delivery state.
    pub delivery_state: DeliveryState,
    /// The delivery count.
    pub delivery_count: i16,
}

/// The content of one WriteShareGroupState request for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateUpdate {
    /// The sequence number of this update.
    pub write_id: ShareWriteId,
    /// The start offset. All earlier records are completed.
    pub start: Offset,
    /// The number of records from the start offset on that are in a terminal state after this update.
    pub delivery_complete_count: i64,
    /// The in-flight records that changed.
    pub batches: Vec<PersistedBatch>,
}

/// The persisted state batches are empty, out of order or overlapping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the persisted share state batch at offset {0} is empty or overlaps an earlier batch")]
pub struct InvalidShareState(pub Offset);

impl SharePartition {
    /// Restores a share partition from its persisted state. `log` is the offset range of the local log.
    ///
    /// Offsets without a state batch were never delivered or never acknowledged, and are available. State
    /// beyond the log end offset belongs to lost records and is dropped, so records that reuse those offsets
    /// are new.
    pub fn load(
        start: Offset,
        batches: &[PersistedBatch],
        log: Range<Offset>,
    ) -> Result<Self, InvalidShareState> {
        let start = start.clamp(log.start, log.end);
        let mut runs = InFlightRuns::new(start);
        let mut last = None;
        for PersistedBatch { range, delivery_state, delivery_count } in batches {
            if range.end <= range.start || last.is_some_and(|last| range.start < last) {
                return Err(InvalidShareState(range.start));
            }
            last = Some(range.end);
            runs.push(range.start.min(log.end), InFlightState::NEW);
            runs.push(
                range.end.min(log.end),
                InFlightState { state: RecordState::from(*delivery_state), delivery_count: *delivery_count },
            );
        }
        let mut loaded = Self {
            runs,
            available_from: start,
            first_expiry: None,
            dirty: Vec::new(),
            writing: Vec::new(),
            retry_at: None,
            needs_persist: false,
            write_id: ShareWriteId::default(),
            is_persisting: false,
            has_dlq_pending: true,
            counts: DeliveryCounts::default(),
        };
        loaded.advance_start_offset();
        Ok(loaded)
    }

    /// Whether all changes are persisted and no record waits for the DLQ.
    pub fn is_settled(&self) -> bool {
        let awaits_dlq = |in_flight: &InFlightState| {
            matches!(in_flight.state, RecordState::DlqPending(_) | RecordState::DlqWriting(_))
        };
        let is_persisted = !self.is_persisting && !self.needs_persist && self.dirty.is_empty();
        is_persisted && !self.runs.iter().any(|(_, in_flight)| awaits_dlq(in_flight))
    }

    /// Returns the next update to persist, unless nothing changed or a write is in flight. Report the result
    /// with [`SharePartition::complete_persist`].
    pub fn start_persist(&mut self) -> Option<StateUpdate> {
        if self.is_persisting || !self.needs_persist {
            return None;
        }
        let mut update = StateUpdate {
            write_id: self.write_id,
            start: self.start(),
            delivery_complete_count: 0,
            batches: Vec::new(),
        };
        let dirty = merge_ranges(std::mem::take(&mut self.dirty));
        for (range, in_flight) in self.runs.iter() {
            if delivery_state(in_flight).is_terminal() {
                update.delivery_complete_count += range.end.since(range.start);
            }
            if matches!(in_flight.state, RecordState::AckPending(..)) {
                update.add_batch(range, in_flight);
            } else {
                let changed = dirty.iter().map(|part| part.start.max(range.start)..part.end.min(range.end));
                changed
                    .filter(|part| part.start < part.end)
                    .for_each(|part| update.add_batch(part, in_flight));
            }
        }
        self.runs.update(self.start()..self.end(), |in_flight| match &in_flight.state {
            RecordState::AckPending(delivery_state, lock) => Some(InFlightState {
                state: RecordState::AckPersisting(*delivery_state, lock.clone()),
                ..*in_flight
            }),
            _ => None,
        });
        (self.needs_persist, self.is_persisting) = (false, true);
        (self.writing, self.retry_at) = (dirty, None);
        self.write_id.0 += 1;
        self.check_invariants();
        Some(update)
    }

    /// Completes the write in flight. On success its acknowledgements take effect. On failure the records
    /// return to their consumers until the original locks expire.
    pub fn complete_persist(&mut self, now: Millis, succeeded: bool, limits: &SharePartitionLimits) {
        assert!(self.is_persisting, "no state update is in flight");
        self.is_persisting = false;
        let written = std::mem::take(&mut self.writing);
        if !succeeded && !written.is_empty() {
            self.dirty.extend(written);
            self.retry_at = Some(now.after(RETRY_BACKOFF));
        }
        let persisting = self.runs.iter().filter_map(|(range, in_flight)| match &in_flight.state {
            RecordState::AckPersisting(delivery_state, lock) => Some((range, *delivery_state, lock.clone())),
            _ => None,
        });
        let persisting: Vec<_> = persisting.collect();
        for (range, delivery_state, lock) in persisting {
            let expires_at = lock.expires_at;
            let state =
                if succeeded { RecordState::from(delivery_state) } else { RecordState::Acquired(lock) };
            match state {
                RecordState::Available => self.available_from = self.available_from.min(range.start),
                RecordState::DlqPending(_) => self.has_dlq_pending = true,
                _ => {}
            }
            if !succeeded {
                self.first_expiry = Some(self.first_expiry.map_or(expires_at, |first| first.min(expires_at)));
            }
            self.runs.update(range, |in_flight| Some(InFlightState { state: state.clone(), ..*in_flight }));
        }
        self.expire(now, limits);
        self.advance_start_offset();
    }
}

/// Sorts the ranges and merges those that touch or overlap.
fn merge_ranges(mut ranges: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    ranges.sort_by_key(|range| range.start);
    let mut merged: Vec<Range<Offset>> = Vec::with_capacity(ranges.len());
    for range in ranges {
        match merged.last_mut().filter(|last| range.start <= last.end) {
            Some(last) => last.end = last.end.max(range.end),
            None => merged.push(range),
        }
    }
    merged
}

impl StateUpdate {
    fn add_batch(&mut self, range: Range<Offset>, in_flight: &InFlightState) {
        let delivered_before = matches!(in_flight.state, RecordState::Acquired(_));
        let delivery_count = in_flight.delivery_count - i16::from(delivered_before);
        self.batches.push(PersistedBatch {
            range,
            delivery_state: delivery_state(in_flight),
            delivery_count,
        });
    }
}

/// Returns the state that a record has once its pending acknowledgement is persisted.
fn delivery_state(in_flight: &InFlightState) -> DeliveryState {
    match in_flight.state {
        RecordState::Available | RecordState::Acquired(_) => DeliveryState::Available,
        RecordState::AckPending(delivery_state, _) | RecordState::AckPersisting(delivery_state, _) => {
            delivery_state
        }
        RecordState::Acknowledged => DeliveryState::Acknowledged,
        RecordState::DlqPending(cause) | RecordState::DlqWriting(cause) => DeliveryState::Archiving(cause),
        RecordState::Archived => DeliveryState::Archived,
    }
}
