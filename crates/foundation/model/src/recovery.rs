//! The gaps that `kastle quorum recover` leaves in offsets and epochs, and the checks that detect them.
//!
//! Lost metadata may have used any number after the last known one, so a recovery continues far above it. No
//! cluster advances that far by itself. A gap therefore also tells a node that its own state predates a
//! recovery, without any addition to the stored formats.

use crate::numbers::{LeaderEpoch, Offset};

/// A recovered metadata log starts at a multiple of this.
pub const METADATA_OFFSET_GAP: i64 = 1_000_000_000_000;

/// A recovered quorum starts at an epoch that is a multiple of this.
pub const QUORUM_EPOCH_GAP: i32 = 1_000_000;

/// A recovery adds this to the leader epoch and to the partition epoch of every partition.
pub const PARTITION_EPOCH_GAP: i32 = 100_000;

/// A recovery skips this many producer IDs: a million blocks.
pub const PRODUCER_ID_GAP: i64 = 1_000_000_000;

/// Whether the quorum was recovered between two end offsets of the metadata log. An empty log predates nothing.
pub fn is_metadata_gap(earlier: Offset, later: Offset) -> bool {
    earlier > Offset::ZERO && later.get().saturating_sub(earlier.get()) >= METADATA_OFFSET_GAP / 2
}

/// Whether the quorum was recovered between two leader epochs of a partition.
pub fn is_leader_epoch_gap(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.get().saturating_sub(earlier.get()) >= PARTITION_EPOCH_GAP / 2
}

/// Whether a metadata log that ends at `end` in `epoch` has nothing but the snapshot that a recovery wrote.
pub fn is_recovered_start(end: Offset, epoch: LeaderEpoch) -> bool {
    end > Offset::ZERO && end.get() % METADATA_OFFSET_GAP == 0 && epoch.get() % QUORUM_EPOCH_GAP == 0
}
