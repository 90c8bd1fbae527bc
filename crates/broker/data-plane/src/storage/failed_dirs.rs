//! Tracks the failed log directories.
//!
//! After a failed write or sync, the disk is no longer trusted. It is not retried, because an intermittent
//! disk loses records.

use std::collections::BTreeSet;
use std::sync::Arc;

use locks::watch;
use log::dirs::RunningMarker;

/// The set of failed directories, by index in `log.dirs`. Cheap to clone.
#[derive(Clone)]
pub struct FailedDirs {
    dirs: watch::Sender<BTreeSet<usize>>,
    running: Arc<RunningMarker>,
}

impl FailedDirs {
    /// Creates an empty set. The first failure removes the markers of `running`.
    pub fn new(running: RunningMarker) -> Self {
        Self { dirs: watch::Sender::default(), running: Arc::new(running) }
    }

    /// Reports that `dir` failed. May be called under a partition lock.
    pub fn report(&self, dir: usize) {
        if self.dirs.send_if_modified(|failed| failed.insert(dir)) {
            // Remove the markers at once: after a kill, they would claim that nothing was lost.
            self.running.disable();
        }
    }

    /// Subscribes to the set of failed directories.
    pub fn subscribe(&self) -> watch::Receiver<BTreeSet<usize>> {
        self.dirs.subscribe()
    }

    /// Whether any directory failed.
    pub fn is_any(&self) -> bool {
        !self.dirs.borrow().is_empty()
    }

    /// Returns the number of failed directories.
    pub fn count(&self) -> usize {
        self.dirs.borrow().len()
    }

    /// Whether `dir` failed.
    pub fn contains(&self, dir: usize) -> bool {
        self.dirs.borrow().contains(&dir)
    }
}
