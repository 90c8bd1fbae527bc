//! Tracks the restores from the trash that one replica has completed.

use std::sync::atomic::{AtomicI32, Ordering};

use model::LeaderEpoch;

/// The restores that a replica has completed. It is outside the partition lock, so that eviction never waits for that.
pub struct RestoreProgress {
    /// Whether the replica started with a log, which completes a restore into a new topic.
    pub was_opened: bool,
    epoch: AtomicI32,
}

impl RestoreProgress {
    /// Creates the progress of a replica whose log was just opened, or failed to open.
    pub fn new(was_opened: bool) -> Self {
        Self { was_opened, epoch: AtomicI32::new(-1) }
    }

    /// Returns the leader epoch of the last restore in place that the log is known to have applied.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        LeaderEpoch::from_wire(self.epoch.load(Ordering::Acquire))
    }

    /// Sets [`Self::epoch`].
    pub fn set_epoch(&self, epoch: Option<LeaderEpoch>) {
        self.epoch.store(epoch.map_or(-1, LeaderEpoch::get), Ordering::Release);
    }
}
