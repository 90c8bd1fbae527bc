//! The interface of the state machine to which committed records are applied.

use model::{LeaderEpoch, Offset, Timestamp};
use record_schemas::metadata::MetadataRecord;

use crate::snapshot_id::SnapshotId;

/// Replays committed records. Runs on the quorum's own thread: keep each call short.
pub trait StateMachine: Send + 'static {
    /// Applies the next committed batch. Every offset of the log is delivered once, in order.
    fn apply(&mut self, batch: &CommittedBatch);

    /// Copies the current state, which must be cheap. The closure is called later on another thread, and
    /// returns the records that rebuild this state from scratch.
    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<MetadataRecord> + Send>;

    /// Replaces the state with that of `snapshot`.
    fn restore(&mut self, snapshot: &LoadedSnapshot);
}

/// One batch of the log, committed by a majority.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedBatch {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset of its last record. A control batch (leader change, voters) also occupies offsets, but has no
    /// metadata records.
    pub last_offset: Offset,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The leader's clock at the append.
    pub timestamp: Timestamp,
    /// The metadata records; record `i` has offset `base_offset + i`.
    pub records: Vec<MetadataRecord>,
}

/// A snapshot as read from disk or received from the leader.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedSnapshot {
    /// The snapshot ID. The state includes every record below `id.end_offset`.
    pub id: SnapshotId,
    /// Timestamp of the last batch that it contains.
    pub timestamp: Timestamp,
    /// The records that build the state.
    pub records: Vec<MetadataRecord>,
}

impl LoadedSnapshot {
    /// Offset of the last record that it contains.
    pub fn last_offset(&self) -> Offset {
        Offset::new(self.id.end_offset.get() - 1)
    }
}
