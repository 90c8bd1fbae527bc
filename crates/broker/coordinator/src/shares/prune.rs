//! Tracks which part of the log is still needed: each state's latest snapshot and everything after it.
//!
//! Only committed snapshots count, because an uncommitted one may be lost in a failover.

use std::collections::BTreeMap;

use model::Offset;

use crate::shares::key::ShareCoordinatorKey;

/// A record that makes the earlier records of its key obsolete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupersedingRecord {
    /// The key of the state.
    pub key: ShareCoordinatorKey,
    /// The offset of the snapshot, or `None` for a tombstone, which is itself obsolete once the earlier
    /// records are deleted.
    pub snapshot_offset: Option<Offset>,
}

/// The offset of each state's latest committed snapshot.
#[derive(Debug, Default)]
pub struct SnapshotOffsets {
    snapshots: BTreeMap<ShareCoordinatorKey, Offset>,
}

impl SnapshotOffsets {
    /// Records a committed snapshot or tombstone.
    pub fn on_committed(&mut self, SupersedingRecord { key, snapshot_offset }: SupersedingRecord) {
        match snapshot_offset {
            Some(offset) => self.snapshots.insert(key, offset),
            None => self.snapshots.remove(&key),
        };
    }

    /// Returns the offset of the first record that is still needed.
    pub fn first_needed(&self, high_watermark: Offset) -> Offset {
        self.snapshots.values().copied().min().unwrap_or(high_watermark).min(high_watermark)
    }
}

#[cfg(test)]
mod tests {
    use model::{Offset, Uuid};

    use super::{SnapshotOffsets, SupersedingRecord};
    use crate::shares::key::ShareCoordinatorKey;

    #[test]
    fn oldest_latest_snapshot_is_the_first_needed_record() {
        let mut snapshots = SnapshotOffsets::default();
        let key = |group: &str| ShareCoordinatorKey {
            group: group.into(),
            topic: Uuid::from_u128(7),
            partition: 0,
        };
        let mut check = |group: &str, snapshot_offset: Option<i64>, first: i64| {
            snapshots.on_committed(SupersedingRecord {
                key: key(group),
                snapshot_offset: snapshot_offset.map(Offset::new),
            });
            assert_eq!(
                snapshots.first_needed(Offset::new(100)),
                Offset::new(first),
                "{group} by {snapshot_offset:?}"
            );
        };
        check("a", Some(3), 3);
        check("b", Some(5), 3);
        check("a", Some(9), 5);
        check("b", None, 9);
        // Nothing is needed for a deleted state.
        check("a", None, 100);
    }
}
