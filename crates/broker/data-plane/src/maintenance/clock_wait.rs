//! Selects the logs whose records stay while only a clock in doubt has expired them.
//!
//! The trash applies `retention.ms` and `retention.bytes` when it needs space, but neither compaction nor DeleteRecords. A log
//! that those limit would grow again beside its own entry, and evict unexpired records.

use std::sync::Arc;

use model::TrashCause;

use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;

/// The size of the logs in each directory, at the start of a retention check.
pub struct ClockWait {
    sizes: Vec<u64>,
}

impl ClockWait {
    /// Measures the logs of `partitions`. Call it without a partition lock.
    pub fn measure(plane: &PlaneState, partitions: impl Iterator<Item = Arc<Partition>>) -> Self {
        let mut sizes = vec![0; plane.dirs.all.len()];
        for partition in partitions {
            let state = partition.peek();
            if let Some(log) = &state.log {
                sizes[state.dir] += log.size_bytes();
            }
        }
        Self { sizes }
    }

    /// Whether a replica has a [`removal::Retention::clock_wait`].
    pub fn applies_to(&self, plane: &PlaneState, partition: &Partition, state: &PartitionState) -> bool {
        let (space, dir) = (&plane.dirs.space, state.dir);
        // A majority is most likely right, and its expired records must not displace the trash.
        if space.is_short(dir) || plane.options.clock.has_majority() {
            return false;
        }
        let start_reason = state.log.as_ref().and_then(|log| log.start_reason());
        // A client may begin to delete records later, so all logs wait on a disk that cannot hold them twice.
        state.settings.topic.cleanup.compact
            || removal::is_purged_routinely(partition.name.topic.as_str())
            || matches!(start_reason, Some(TrashCause::RecordsDeleted | TrashCause::FollowedLeader))
            || space.spare_bytes(dir) < plane.dirs.on_file_system_of(dir).map(|it| self.sizes[it]).sum()
    }
}
