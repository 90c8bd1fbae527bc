//! Tracks the log's disk operations, to detect a disk that hangs.
//!
//! Each operation has its own age, because reads from the page cache complete while a sync hangs. The age is a number
//! of checks, so a pause of the process does not count. Nothing here takes the log's lock, which a hung write may hold.
//!
//! A hung append blocks the quorum's thread, and so the checks. Reports therefore use the elapsed time.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use locks::MutexGuard;
use model::LeaderEpoch;
use tokio::time::Instant;

use super::RaftLogStore;

/// The duration of one operation after which the node reports its disk. A slow shared volume must not make all nodes unready.
const REPORT_AFTER: Duration = Duration::from_secs(20);

/// The operations that have not completed.
#[derive(Default)]
pub(super) struct PendingIo {
    next_id: u64,
    /// The age and the start of each operation, by its ID.
    ages: BTreeMap<u64, (u32, Instant)>,
    /// The epoch of the last vote that Raft has submitted, which may not be durable yet.
    pub(super) vote_epoch: LeaderEpoch,
}

/// One operation, which is pending until this is dropped.
pub(super) struct PendingIoGuard {
    store: RaftLogStore,
    id: u64,
}

impl Drop for PendingIoGuard {
    fn drop(&mut self) {
        self.store.pending_io().ages.remove(&self.id);
    }
}

impl RaftLogStore {
    pub(super) fn pending_io(&self) -> MutexGuard<'_, PendingIo> {
        self.shared.pending_io.lock().expect("the lock is not poisoned")
    }

    /// Runs `work` in the blocking executor. It is pending until it completes, even if the caller stops waiting.
    pub(crate) async fn run_io<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let guard = self.begin_io();
        let tracked = move || {
            let result = work();
            drop(guard);
            result
        };
        self.shared.blocking.run(tracked).await
    }

    pub(super) fn begin_io(&self) -> PendingIoGuard {
        let mut pending = self.pending_io();
        let id = pending.next_id;
        pending.next_id += 1;
        pending.ages.insert(id, (0, Instant::now()));
        PendingIoGuard { store: self.clone(), id }
    }

    /// Adds one check to the age of each pending operation, and returns the highest age.
    pub(crate) fn age_pending_io(&self) -> u32 {
        let mut pending = self.pending_io();
        for (age, _) in pending.ages.values_mut() {
            *age = age.saturating_add(1);
        }
        pending.ages.values().map(|(age, _)| *age).max().unwrap_or(0)
    }

    /// Returns the log's directory if an operation has been pending for [`REPORT_AFTER`].
    pub(crate) fn hung_dir(&self) -> Option<&Path> {
        let is_hung = self.pending_io().ages.values().any(|(_, start)| start.elapsed() >= REPORT_AFTER);
        is_hung.then_some(self.shared.dir.as_path())
    }

    /// Whether Raft has left `epoch`. Its metrics show that only once the new vote is durable.
    pub(crate) fn has_left_epoch(&self, epoch: LeaderEpoch) -> bool {
        self.pending_io().vote_epoch > epoch
    }
}
