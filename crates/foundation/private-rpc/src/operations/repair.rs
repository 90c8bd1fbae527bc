//! The arguments and results of the operations that repair a partition.

use std::ops::Range;

use model::Offset;
use record_schemas::codec::{DecodeError, EncodeError, Form, Reader, Wire};

wire_struct! {
    /// The offsets from `start` up to `end`, which is excluded.
    #[derive(Default)]
    RepairRange { start: i64, end: i64 }
}

wire_struct! {
    /// The state of a replica, and batches that it had in this state.
    #[derive(Default)]
    RepairSourceRead {
        /// The local log.
        offsets: RepairRange,
        damage: Vec<RepairRange>,
        /// The ranges whose loss it has accepted.
        lost: Vec<RepairRange>,
        /// Its records below this offset are known to be the leader's.
        confirmed_end: i64,
        compacted_end: i64,
        tombstone_end: i64,
        /// Changes when batches are removed, replaced or found damaged.
        revision: i64,
        /// Whether its transaction state includes the damaged batches.
        knows_outcomes: bool,
        /// Whole batches with valid CRCs.
        batches: Vec<u8>,
        /// The offset up to which they are complete. It is the requested start if that is damaged or not in the log.
        batches_end: i64,
        /// The end of the segment that this request has verified, or 0.
        verified_end: i64,
    }
}

wire_struct! {
    /// The result of accepting a loss, or of its dry run.
    LossReport {
        /// The offsets of which no copy exists.
        ranges: Vec<RepairRange>,
        /// The state of the repair, if the loss is not stored yet. Otherwise empty.
        pending: String,
    }
}

impl RepairRange {
    pub fn new(offsets: &Range<Offset>) -> Self {
        Self { start: offsets.start.get(), end: offsets.end.get() }
    }

    /// Returns the offsets, without negative ones.
    pub fn offsets(&self) -> Range<Offset> {
        Offset::new(self.start.max(0))..Offset::new(self.end.max(0))
    }
}
