//! Acquires records for a consumer.
//!
//! Scans the fetched batches in offset order and acquires available and new records until the request is
//! satisfied. Available offsets that have no deliverable record in the log are archived, because the start
//! offset could not advance past them otherwise.
//!
//! A record that crashes its consumer also fails the records delivered with it. Records with a high delivery
//! count are therefore delivered in ever smaller groups, and alone on their last attempt.

use std::ops::Range;
use std::sync::Arc;

use model::{Millis, Offset};

use super::{SharePartition, SharePartitionLimits};
use crate::in_flight::{AcquisitionLock, InFlightState, RecordState};

/// The parameters of one acquisition.
#[derive(Clone, Debug)]
pub struct AcquireRequest {
    /// The acquiring member.
    pub member_id: Arc<str>,
    /// The expiration time of the locks.
    pub lock_expires_at: Millis,
    /// The maximum number of records. It is a soft limit unless `is_strict` is set.
    pub records_max: i64,
    /// Whether `records_max` is a hard limit (KIP-1206). Otherwise record batches are acquired whole.
    pub is_strict: bool,
    /// The target size of an acquired range. A range ends with the record batch in which it reaches this
    /// size.
    pub batch_size: i64,
}

/// The offsets of the data that was read from the log.
#[derive(Clone, Debug)]
pub struct FetchedBatches {
    /// The range from the fetch offset to the end of the data.
    pub range: Range<Offset>,
    /// The batches in the range that contain deliverable records, in offset order.
    pub batches: Vec<Range<Offset>>,
}

/// Adjacent records that a consumer acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    /// The offsets of the records.
    pub range: Range<Offset>,
    /// The delivery count, including this delivery.
    pub delivery_count: i16,
}

/// Returns the delivery count from which records are delivered in smaller groups: half the limit, and at
/// least 2.
fn isolation_threshold(limits: &SharePartitionLimits) -> i16 {
    (limits.delivery_count_limit / 2 + limits.delivery_count_limit % 2).max(2)
}

/// Accumulates the records to acquire.
struct RecordSelection<'a> {
    request: &'a AcquireRequest,
    limits: &'a SharePartitionLimits,
    /// The number of new records that the in-flight limit still allows.
    capacity: i64,
    acquired: Vec<AcquiredRange>,
    count: i64,
    /// The end of the scanned offsets.
    scanned_to: Offset,
    /// Whether the next records start a new range.
    starts_new_range: bool,
    is_full: bool,
}

impl SharePartition {
    /// Acquires records from data that was read at [`SharePartition::next_fetch_offset`].
    pub fn acquire(
        &mut self,
        request: &AcquireRequest,
        read: &FetchedBatches,
        limits: &SharePartitionLimits,
    ) -> Vec<AcquiredRange> {
        let from = read.range.start.max(self.start());
        assert!(from <= self.end(), "the fetch offset is above the end offset");
        let RecordSelection { acquired, scanned_to, .. } =
            self.select(request, from..read.range.end, &read.batches, limits);
        self.extend_in_flight(from..scanned_to, &read.batches);
        let lock =
            AcquisitionLock { member_id: request.member_id.clone(), expires_at: request.lock_expires_at };
        for AcquiredRange { range, delivery_count } in &acquired {
            let in_flight =
                InFlightState { state: RecordState::Acquired(lock.clone()), delivery_count: *delivery_count };
            self.runs.update(range.clone(), |_| Some(in_flight.clone()));
        }
        if !acquired.is_empty() {
            self.first_expiry = Some(
                self.first_expiry.map_or(request.lock_expires_at, |first| first.min(request.lock_expires_at)),
            );
        }
        self.advance_start_offset();
        acquired
    }

    /// Whether `read` alone satisfies the request, so that reading more would not acquire more records.
    pub fn is_satisfied_by(
        &self,
        request: &AcquireRequest,
        read: &FetchedBatches,
        limits: &SharePartitionLimits,
    ) -> bool {
        let from = read.range.start.max(self.start());
        self.select(request, from..read.range.end, &read.batches, limits).is_full
    }

    /// Selects the records to acquire, without changing any state.
    fn select<'a>(
        &self,
        request: &'a AcquireRequest,
        range: Range<Offset>,
        batches: &[Range<Offset>],
        limits: &'a SharePartitionLimits,
    ) -> RecordSelection<'a> {
        let mut selection = RecordSelection {
            request,
            limits,
            capacity: limits.records_max - self.in_flight(),
            acquired: Vec::new(),
            count: 0,
            scanned_to: range.start,
            starts_new_range: false,
            is_full: request.records_max <= 0,
        };
        for batch in batches {
            if selection.is_full {
                return selection;
            }
            let batch = batch.start.max(range.start)..batch.end.max(range.start);
            selection.scanned_to = batch.start;
            for (range, in_flight) in self.runs.overlapping(batch.clone()) {
                match in_flight.state {
                    RecordState::Available => selection.add_available(range, in_flight.delivery_count),
                    _ => selection.skip_to(range.end),
                }
            }
            selection.add_new(batch.start.max(self.end())..batch.end);
            selection.end_batch();
        }
        selection.skip_to(range.end);
        selection
    }

    /// Adds the new records of `range` to the in-flight records, and archives available offsets that are in
    /// none of `batches`.
    fn extend_in_flight(&mut self, range: Range<Offset>, batches: &[Range<Offset>]) {
        let archive = |in_flight: &InFlightState| {
            (in_flight.state == RecordState::Available)
                .then_some(InFlightState { state: RecordState::Archived, ..*in_flight })
        };
        let within = batches.iter().map(|batch| batch.start.min(range.end)..batch.end.min(range.end));
        let mut from = range.start;
        for batch in within.chain([range.end..range.end]) {
            if from < batch.start {
                self.runs
                    .push(batch.start, InFlightState { state: RecordState::Archived, delivery_count: 0 });
                self.runs.update(from..batch.start, archive);
            }
            self.runs.push(batch.end, InFlightState::NEW);
            from = from.max(batch.end);
        }
    }
}

impl RecordSelection<'_> {
    /// Adds as many available in-flight records as fit.
    fn add_available(&mut self, range: Range<Offset>, delivery_count: i16) {
        let (limits, threshold) = (self.limits, isolation_threshold(self.limits));
        if delivery_count < threshold {
            return self.add(range, delivery_count);
        }
        let len = match delivery_count {
            _ if limits.delivery_count_limit > 2 && delivery_count >= limits.delivery_count_limit - 1 => 1,
            _ => range.end.since(range.start) >> (delivery_count - threshold + 1).min(62),
        };
        self.is_full |= self.count > 0;
        self.add(range.start..range.start.plus(len.max(1)), delivery_count);
        self.is_full = true;
    }

    /// Adds records that were never delivered.
    fn add_new(&mut self, range: Range<Offset>) {
        let len = range.end.since(range.start);
        if len <= 0 {
            return;
        }
        self.is_full |= self.capacity <= 0;
        let fits = if self.request.is_strict { len.min(self.capacity) } else { len };
        self.capacity -= fits;
        self.add(range.start..range.start.plus(fits), 0);
    }

    fn add(&mut self, range: Range<Offset>, delivery_count: i16) {
        if self.is_full || range.end <= range.start {
            return;
        }
        let (first, len) = (range.start, range.end.since(range.start));
        let len = if self.request.is_strict { len.min(self.request.records_max - self.count) } else { len };
        let range = first..first.plus(len);
        self.count += len;
        self.scanned_to = range.end;
        self.is_full = self.request.is_strict && self.count >= self.request.records_max;
        let delivery_count = delivery_count.saturating_add(1);
        match self.acquired.last_mut() {
            Some(last)
                if last.range.end == first
                    && last.delivery_count == delivery_count
                    && !self.starts_new_range =>
            {
                last.range.end = range.end;
            }
            _ => self.acquired.push(AcquiredRange { range, delivery_count }),
        }
        self.starts_new_range = false;
    }

    /// Skips the records below `end`, which cannot be acquired.
    fn skip_to(&mut self, end: Offset) {
        if !self.is_full {
            self.scanned_to = self.scanned_to.max(end);
        }
    }

    /// Finishes a record batch.
    fn end_batch(&mut self) {
        self.is_full |= self.count >= self.request.records_max;
        let len = self.acquired.last().map_or(0, |last| last.range.end.since(last.range.start));
        self.starts_new_range = !self.request.is_strict && len >= self.request.batch_size;
    }
}
