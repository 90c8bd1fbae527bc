//! The state of in-flight records, stored as runs of adjacent offsets with equal state.
//!
//! The runs cover all in-flight offsets without gaps, and adjacent runs always differ. They are independent
//! of the log's record batches, so a partition that is consumed in order has only a few runs, however many
//! records are in flight.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use model::{Millis, Offset};

/// A member's time-limited lock on an acquired record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquisitionLock {
    /// The member that holds the lock.
    pub member_id: Arc<str>,
    /// The time at which the record can be delivered again.
    pub expires_at: Millis,
}

/// The reason why an unprocessed record is archived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DlqCause {
    /// The consumer rejected the record.
    Rejected,
    /// The record reached the delivery count limit.
    DeliveryLimitReached,
}

/// The state of a record as the share coordinator persists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// The record can be acquired.
    Available,
    /// The record was processed.
    Acknowledged,
    /// The record is not delivered again, but must still be written to the dead-letter queue (DLQ).
    Archiving(DlqCause),
    /// The record is not delivered again.
    Archived,
}

impl DeliveryState {
    /// Whether this is a terminal state.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// The in-memory state of a record, including the steps between persisted states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordState {
    /// Any member can acquire the record.
    Available,
    /// A member holds the lock on the record.
    Acquired(AcquisitionLock),
    /// The member sent an acknowledgement, which waits for the next state update.
    AckPending(DeliveryState, AcquisitionLock),
    /// The acknowledgement is being written to the share coordinator.
    AckPersisting(DeliveryState, AcquisitionLock),
    /// The record waits to be written to the DLQ.
    DlqPending(DlqCause),
    /// The record is being written to the DLQ.
    DlqWriting(DlqCause),
    /// The record was processed.
    Acknowledged,
    /// The record is not delivered again.
    Archived,
}

impl From<DeliveryState> for RecordState {
    fn from(delivery_state: DeliveryState) -> Self {
        match delivery_state {
            DeliveryState::Available => Self::Available,
            DeliveryState::Acknowledged => Self::Acknowledged,
            DeliveryState::Archiving(cause) => Self::DlqPending(cause),
            DeliveryState::Archived => Self::Archived,
        }
    }
}

impl RecordState {
    /// Whether this is a terminal state.
    pub fn is_terminal(&self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// The state and delivery count of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InFlightState {
    /// The current state.
    pub state: RecordState,
    /// The number of times the record was delivered.
    pub delivery_count: i16,
}

impl InFlightState {
    /// The state of a record that was never delivered.
    pub const NEW: Self = Self { state: RecordState::Available, delivery_count: 0 };
}

/// Adjacent records with equal state. `end` is exclusive.
#[derive(Clone, Debug)]
struct Run {
    end: Offset,
    in_flight: InFlightState,
}

/// The runs of all in-flight records, keyed by first offset.
#[derive(Clone, Debug)]
pub struct InFlightRuns {
    runs: BTreeMap<Offset, Run>,
    start: Offset,
    end: Offset,
}

impl InFlightRuns {
    /// Creates an empty set that starts and ends at `offset`.
    pub fn new(offset: Offset) -> Self {
        Self { runs: BTreeMap::new(), start: offset, end: offset }
    }

    /// Returns the offset of the first record.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Returns the offset after the last record.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Iterates over the runs that overlap `range`, clipped to it.
    pub fn overlapping(&self, range: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, &InFlightState)> {
        let before = self.runs.range(..range.start).next_back().map_or(range.start, |(&first, _)| first);
        let within = self.runs.range(before..range.end.max(before));
        within.filter_map(move |(&first, run)| {
            let part = first.max(range.start)..run.end.min(range.end);
            (part.start < part.end).then_some((part, &run.in_flight))
        })
    }

    /// Iterates over all runs.
    pub fn iter(&self) -> impl Iterator<Item = (Range<Offset>, &InFlightState)> {
        self.runs.iter().map(|(&first, run)| (first..run.end, &run.in_flight))
    }

    /// Appends records with the given state, up to `end`.
    pub fn push(&mut self, end: Offset, in_flight: InFlightState) {
        if end <= self.end {
            return;
        }
        let first = std::mem::replace(&mut self.end, end);
        match self.runs.values_mut().next_back() {
            Some(last) if last.in_flight == in_flight => last.end = end,
            _ => {
                self.runs.insert(first, Run { end, in_flight });
            }
        }
    }

    /// Replaces the state of the records in `range` for which `update` returns a new one.
    pub fn update(&mut self, range: Range<Offset>, update: impl Fn(&InFlightState) -> Option<InFlightState>) {
        let changes: Vec<_> = self
            .overlapping(range)
            .filter_map(|(part, in_flight)| Some((part, update(in_flight)?)))
            .collect();
        for (part, in_flight) in changes {
            self.split(part.start);
            self.split(part.end);
            self.runs.insert(part.start, Run { end: part.end, in_flight });
            self.merge(part.end);
            self.merge(part.start);
        }
    }

    /// Removes all records below `offset`. If none remain, the next record is the one at `offset`.
    pub fn remove_before(&mut self, offset: Offset) {
        if offset <= self.start {
            return;
        }
        self.split(offset);
        self.runs = self.runs.split_off(&offset);
        self.start = offset;
        self.end = self.end.max(offset);
    }

    /// Splits the run that contains `offset`, so that a run starts there.
    fn split(&mut self, offset: Offset) {
        let Some((_, run)) = self.runs.range_mut(..offset).next_back().filter(|(_, run)| run.end > offset)
        else {
            return;
        };
        let rest = run.clone();
        run.end = offset;
        self.runs.insert(offset, rest);
    }

    /// Merges the two runs that meet at `offset`, if their states are equal.
    fn merge(&mut self, offset: Offset) {
        let Some(next) = self.runs.get(&offset) else { return };
        let (end, in_flight) = (next.end, &next.in_flight);
        let is_equal =
            self.runs.range(..offset).next_back().is_some_and(|(_, run)| run.in_flight == *in_flight);
        if is_equal {
            self.runs.remove(&offset);
            let (_, before) = self.runs.range_mut(..offset).next_back().expect("the previous run exists");
            before.end = end;
        }
    }

    /// Asserts the invariants. Only tests call it, because it visits every run.
    #[cfg(test)]
    pub fn check_invariants(&self) {
        let mut end = self.start;
        let mut last: Option<&InFlightState> = None;
        for (range, in_flight) in self.iter() {
            assert!(range.start == end, "there is a gap between two runs");
            assert!(range.start < range.end, "a run is empty");
            assert!(last != Some(in_flight), "adjacent runs have equal state");
            (end, last) = (range.end, Some(in_flight));
        }
        assert!(end == self.end, "the last run does not end at the end offset");
    }
}

#[cfg(test)]
mod tests {
    use model::Offset;

    use super::{InFlightRuns, InFlightState, RecordState};

    fn in_flight(delivery_count: i16) -> InFlightState {
        InFlightState { state: RecordState::Available, delivery_count }
    }

    fn text(runs: &InFlightRuns) -> String {
        runs.check_invariants();
        let parts = runs
            .iter()
            .map(|(range, in_flight)| format!("{}-{}:{}", range.start, range.end, in_flight.delivery_count));
        parts.collect::<Vec<_>>().join(" ")
    }

    fn set(runs: &mut InFlightRuns, first: i64, end: i64, delivery_count: i16) {
        runs.update(Offset::new(first)..Offset::new(end), |_| Some(in_flight(delivery_count)));
    }

    #[test]
    fn adjacent_runs_with_equal_state_merge() {
        let mut runs = InFlightRuns::new(Offset::new(10));
        runs.push(Offset::new(20), in_flight(0));
        runs.push(Offset::new(30), in_flight(0));
        assert_eq!(text(&runs), "10-30:0");
        set(&mut runs, 12, 15, 1);
        assert_eq!(text(&runs), "10-12:0 12-15:1 15-30:0");
        set(&mut runs, 15, 18, 1);
        assert_eq!(text(&runs), "10-12:0 12-18:1 18-30:0");
        set(&mut runs, 0, 14, 2);
        assert_eq!(text(&runs), "10-14:2 14-18:1 18-30:0");
        set(&mut runs, 0, 100, 0);
        assert_eq!(text(&runs), "10-30:0");
    }

    #[test]
    fn runs_are_clipped_to_a_range_and_removed_from_the_start() {
        let mut runs = InFlightRuns::new(Offset::ZERO);
        runs.push(Offset::new(10), in_flight(0));
        runs.push(Offset::new(20), in_flight(1));
        let clipped: Vec<_> =
            runs.overlapping(Offset::new(5)..Offset::new(12)).map(|(range, _)| range).collect();
        assert_eq!(clipped, [Offset::new(5)..Offset::new(10), Offset::new(10)..Offset::new(12)]);
        assert_eq!(runs.overlapping(Offset::new(20)..Offset::new(30)).count(), 0);
        runs.remove_before(Offset::new(15));
        assert_eq!(text(&runs), "15-20:1");
        runs.remove_before(Offset::new(40));
        assert_eq!(
            (text(&runs), runs.start(), runs.end()),
            (String::new(), Offset::new(40), Offset::new(40))
        );
    }
}
