//! Selects the logs whose records stay while only a clock in doubt or a changed config file has expired them.
//!
//! The trash applies `retention.ms` and `retention.bytes` when it needs space, but neither compaction nor DeleteRecords. A log
//! that those limit would grow again in the trash or beside its own entry, and evict unexpired records.

use std::sync::Arc;

use model::TrashCause;
use removal::Retention;

use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;

/// The use of each directory at the start of a retention check.
pub struct RetentionWaits {
    /// The size of its logs.
    sizes: Vec<u64>,
    /// Whether its trash has records that can be evicted.
    has_trash: Vec<bool>,
    /// Whether the config files have ended the compaction of any of its logs.
    has_lost_compaction: Vec<bool>,
}

impl RetentionWaits {
    /// Measures the logs of `partitions`. Call it without a partition lock.
    pub fn measure(plane: &PlaneState, partitions: impl Iterator<Item = Arc<Partition>>) -> Self {
        let mut sizes = vec![0; plane.dirs.all.len()];
        let mut has_lost_compaction = vec![false; plane.dirs.all.len()];
        for partition in partitions {
            let state = partition.peek();
            if let Some(log) = &state.log {
                sizes[state.dir] += log.size_bytes();
                let change = plane.trash.history.file_change(partition.key.0, &state.settings);
                has_lost_compaction[state.dir] |= change.is_some_and(|it| it.has_ended_compaction);
            }
        }
        let has_trash = plane.trash.dirs.iter().map(|it| it.has(|entry| !entry.is_held && entry.bytes > 0));
        Self { sizes, has_trash: has_trash.collect(), has_lost_compaction }
    }

    /// Sets the waits of a replica's `retention`.
    pub fn apply(
        &self,
        plane: &PlaneState,
        partition: &Partition,
        state: &PartitionState,
        retention: &mut Retention,
    ) {
        let change = plane.trash.history.file_change(partition.key.0, &state.settings);
        retention.file_wait = change
            .and_then(|it| it.earlier_retention())
            .filter(|_| self.awaits_files(plane, partition, state));
        if self.awaits_clock(plane, partition, state) {
            retention.clock_wait = Some(plane.options.clock.lead_for(retention.longest_age()));
        }
    }

    fn awaits_files(&self, plane: &PlaneState, partition: &Partition, state: &PartitionState) -> bool {
        let dir = state.dir;
        // The same change makes busy logs fill the disk, so the records of the others must not give way to them.
        if plane.dirs.on_file_system_of(dir).any(|it| self.has_lost_compaction[it])
            && plane.trash.history.has_seen_laxer_retention(partition.key.0)
        {
            return true;
        }
        // An operator may have made the change to free space.
        let needs_space = plane.dirs.space.is_short(dir)
            || (plane.dirs.space.spare_bytes(dir) == 0
                && !plane.dirs.on_file_system_of(dir).any(|it| self.has_trash[it]));
        has_other_limit(partition, state) && !needs_space
    }

    fn awaits_clock(&self, plane: &PlaneState, partition: &Partition, state: &PartitionState) -> bool {
        let (space, dir) = (&plane.dirs.space, state.dir);
        // A majority is most likely right, and its expired records must not displace the trash.
        if space.is_short(dir) || plane.options.clock.has_majority() {
            return false;
        }
        // A client may begin to delete records later, so all logs wait on a disk that cannot hold them twice.
        has_other_limit(partition, state)
            || space.spare_bytes(dir) < plane.dirs.on_file_system_of(dir).map(|it| self.sizes[it]).sum()
    }
}

/// Whether compaction or DeleteRecords limits the size of a log.
fn has_other_limit(partition: &Partition, state: &PartitionState) -> bool {
    let start_reason = state.log.as_ref().and_then(|log| log.start_reason());
    state.settings.topic.cleanup.compact
        || removal::is_purged_routinely(partition.name.topic.as_str())
        || matches!(start_reason, Some(TrashCause::RecordsDeleted | TrashCause::FollowedLeader))
}
