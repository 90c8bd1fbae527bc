//! Selects the records to write to the group's dead-letter queue (DLQ, KIP-1191).
//!
//! ```text
//!   rejected, or delivery count limit reached --> DlqPending --> DlqWriting --> Archived
//! ```
//!
//! A record is persisted as archiving before it is written to the DLQ, so that the next leader repeats the
//! write after a failover. The DLQ may therefore contain a record twice. The record is archived even if the
//! write fails, so that an unavailable DLQ topic cannot block the group.
//!
//! One write is in flight at a time. The next one includes all records that became pending in the meantime.

use std::ops::Range;

use model::Offset;

use super::SharePartition;
use crate::in_flight::{DlqCause, InFlightState, RecordState};

/// Adjacent records to write to the DLQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DlqBatch {
    /// The offsets of the records.
    pub range: Range<Offset>,
    /// The delivery count.
    pub delivery_count: i16,
    /// The reason why the records are archived.
    pub cause: DlqCause,
}

impl SharePartition {
    /// Returns the records to write to the DLQ, or none if a write is in flight. Call
    /// [`SharePartition::complete_dlq_write`] when the write ends.
    pub fn start_dlq_write(&mut self) -> Vec<DlqBatch> {
        if !self.has_dlq_pending || self.is_writing_dlq() {
            return Vec::new();
        }
        self.has_dlq_pending = false;
        let batches = self.runs.iter().filter_map(|(range, in_flight)| match in_flight.state {
            RecordState::DlqPending(cause) => {
                Some(DlqBatch { range, delivery_count: in_flight.delivery_count, cause })
            }
            _ => None,
        });
        let batches: Vec<_> = batches.collect();
        for DlqBatch { range, delivery_count, cause } in &batches {
            let writing =
                InFlightState { state: RecordState::DlqWriting(*cause), delivery_count: *delivery_count };
            self.runs.update(range.clone(), |_| Some(writing.clone()));
        }
        self.check_invariants();
        batches
    }

    /// Archives the records of the DLQ write in flight, whether it succeeded or not.
    pub fn complete_dlq_write(&mut self) {
        let is_writing = |in_flight: &InFlightState| matches!(in_flight.state, RecordState::DlqWriting(_));
        let parts = self.runs.iter().filter(|(_, in_flight)| is_writing(in_flight)).map(|(range, _)| range);
        let parts: Vec<_> = parts.collect();
        for part in &parts {
            self.runs.update(part.clone(), |in_flight| {
                Some(InFlightState { state: RecordState::Archived, ..*in_flight })
            });
        }
        self.needs_persist |= !parts.is_empty();
        self.dirty.extend(parts);
        self.advance_start_offset();
    }

    /// Whether a DLQ write is in flight.
    pub(super) fn is_writing_dlq(&self) -> bool {
        self.runs.iter().any(|(_, in_flight)| matches!(in_flight.state, RecordState::DlqWriting(_)))
    }
}
