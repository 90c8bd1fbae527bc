//! Selects the logs whose records stay while only a clock in doubt or a changed config file has expired them.
//!
//! The trash applies `retention.ms` and `retention.bytes` when it needs space, but neither compaction nor DeleteRecords. A log
//! that those limit would grow again in the trash or beside its own entry, and evict unexpired records.

use std::sync::Arc;

use model::TrashCause;
use removal::Retention;

use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;

/// The size of the logs in each directory, at the start of a retention check.
pub struct RetentionWaits {
    sizes: Vec<u64>,
}

impl RetentionWaits {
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

    /// Sets the waits of a replica's `retention`.
    pub fn apply(
        &self,
        plane: &PlaneState,
        partition: &Partition,
        state: &PartitionState,
        retention: &mut Retention,
    ) {
        let (space, dir, clock) = (&plane.dirs.space, state.dir, &plane.options.clock);
        if space.is_short(dir) {
            return;
        }
        // Unlike the broker's own record of a change, that in the metadata does not start again with each restart.
        let cause = match &state.settings.earlier {
            Some((_, cause)) => Some(*cause),
            None if state.settings.has_unagreed_rule => retention.change.as_ref().map(|(_, it)| it.cause),
            None => None,
        };
        retention.awaits_change =
            cause == Some(TrashCause::NodeConfigChanged) && has_other_limit(partition, state);
        // A client may begin to delete records later, so all logs wait on a disk that cannot hold them twice.
        let is_disk_small =
            || space.spare_bytes(dir) < plane.dirs.on_file_system_of(dir).map(|it| self.sizes[it]).sum();
        // A majority is most likely right, and its expired records must not displace the trash.
        if !clock.has_majority() && (is_disk_small() || has_other_limit(partition, state)) {
            retention.clock_wait = Some(clock.lead_for(retention.longest_age()));
        }
    }
}

/// Whether compaction or DeleteRecords limits the size of a log.
fn has_other_limit(partition: &Partition, state: &PartitionState) -> bool {
    let start_reason = state.log.as_ref().and_then(|log| log.start_reason());
    state.settings.topic.cleanup.compact
        || removal::is_purged_routinely(partition.name.topic.as_str())
        || matches!(start_reason, Some(TrashCause::RecordsDeleted | TrashCause::FollowedLeader))
}
