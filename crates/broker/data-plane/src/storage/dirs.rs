//! The log directories of this broker, with their health and free space.

mod eviction;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, Weak};

use disk::Disk;
use locks::{Mutex, MutexGuard, watch};
use log::LogError;
use log::dirs::{DirGuard, RunningMarker, log_dir};
use model::{DirectoryId, Millis, NodeId};

use crate::storage::checkpoints::Checkpoints;
use crate::storage::dirs::eviction::FileSystem;
use crate::storage::disk_space::{DiskSpace, LowDiskSpace};
use crate::storage::failed_dirs::FailedDirs;
use crate::storage::missing::MissingReplicas;
use crate::storage::pending_deletes::PendingDeletes;
use crate::trash::BrokerTrash;
use crate::trash::claims::RestoreClaims;

/// The log directories at startup.
pub struct DirOptions {
    /// The usable `log.dirs` with their IDs, locked and validated.
    pub all: Vec<(PathBuf, DirectoryId)>,
    /// The `log.dirs` that were unavailable at startup.
    pub absent: Vec<PathBuf>,
    /// Detects a directory that is no longer the one that was locked.
    pub guard: Weak<DirGuard>,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The running markers in the directories, which are removed when one fails.
    pub running: RunningMarker,
    /// Publishes the failed directories.
    pub offline: watch::Sender<BTreeSet<DirectoryId>>,
    /// Publishes the cordoned directories.
    pub cordoned: watch::Sender<BTreeSet<DirectoryId>>,
}

/// The log directories. Other modules refer to one by its index.
pub struct LogDirs {
    /// Their paths and ids.
    pub all: Vec<(PathBuf, DirectoryId)>,
    /// The `log.dirs` that were unavailable at startup.
    pub absent: Vec<PathBuf>,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The failed directories.
    pub failed: FailedDirs,
    /// The replicas of directories that are no longer in `log.dirs`.
    pub missing: MissingReplicas,
    /// The free space of the directories.
    pub space: DiskSpace,
    /// Files and directories scheduled for deletion.
    pub pending_deletes: PendingDeletes,
    /// The state of their checkpoint files.
    pub checkpoints: Checkpoints,
    /// Whether any of them is on a case-insensitive file system.
    pub ignores_case: bool,
    names: Mutex<()>,
    file_systems: Vec<FileSystem>,
    guard: Weak<DirGuard>,
    offline: watch::Sender<BTreeSet<DirectoryId>>,
    cordoned: watch::Sender<BTreeSet<DirectoryId>>,
}

impl LogDirs {
    /// Creates the directories of `node`, with `reserve` bytes reserved in each (`log.dir.reserve.bytes`).
    pub fn new(options: DirOptions, node: NodeId, reserve: i64) -> Self {
        let DirOptions { all, absent, guard, disk, running, offline, cordoned } = options;
        let space = DiskSpace::new(node, all.iter().map(|(dir, _)| dir.clone()), reserve);
        space.measure(disk.as_ref());
        Self {
            failed: FailedDirs::new(running),
            missing: MissingReplicas::default(),
            pending_deletes: PendingDeletes::default(),
            file_systems: eviction::group(disk.as_ref(), &all).into_iter().map(FileSystem::new).collect(),
            checkpoints: Checkpoints::default(),
            ignores_case: all.iter().any(|(dir, _)| log_dir::ignores_case(disk.as_ref(), dir)),
            names: Mutex::default(),
            all,
            absent,
            disk,
            space,
            guard,
            offline,
            cordoned,
        }
    }

    /// Checks that a directory is still the one that was locked, and takes it offline if not. After an
    /// unmount, new files would go to the disk below the mount point.
    pub fn check(&self, dir: usize) -> Result<(), LogError> {
        let (path, _) = &self.all[dir];
        let Some(reason) = self.guard.upgrade().and_then(|guard| guard.check_dir(path)) else {
            return Ok(());
        };
        self.failed.report(dir);
        Err(LogError::Io { action: "use", path: path.clone(), source: io::Error::other(reason) })
    }

    /// Deletes the paths whose deletion is due.
    pub fn delete_due(&self, now: Millis) {
        self.delete_pending(|due, _| due <= now);
    }

    fn delete_pending(&self, is_selected: impl Fn(Millis, &Path) -> bool) {
        let paths: Vec<PathBuf> = self.all.iter().map(|(path, _)| path.clone()).collect();
        self.pending_deletes.delete(is_selected, self.disk.as_ref(), &paths);
    }

    /// Returns the number of file systems that the directories are on.
    pub fn file_system_count(&self) -> usize {
        self.file_systems.len()
    }

    /// Measures the free space of the file system with this index, after evicting from `trash` if there is too little.
    pub fn measure(&self, index: usize, trash: &BrokerTrash, claims: &dyn RestoreClaims, now: Millis) {
        let file_system = &self.file_systems[index];
        let mut state = file_system.lock();
        file_system.evict(&mut state, self, trash, claims, now);
        state.has_only_claimed = false;
        self.space.measure_dirs(self.disk.as_ref(), file_system.dirs.iter().copied());
        file_system.dirs.iter().for_each(|dir| self.space.note_eviction(*dir));
    }

    /// Checks that a producer may append in directory `dir`. A burst can use up the free space between two
    /// measurements. It then waits for the eviction of the trash, and is not rejected.
    pub fn check_append(
        &self,
        dir: usize,
        trash: &BrokerTrash,
        claims: &dyn RestoreClaims,
        now: Millis,
    ) -> Result<(), LowDiskSpace> {
        self.space.check_append(dir).or_else(|low| {
            let file_system = self.file_systems.iter().find(|it| it.dirs.contains(&dir)).ok_or(low)?;
            let mut state = file_system.lock();
            if !state.has_only_claimed && file_system.evict(&mut state, self, trash, claims, now) {
                self.space.measure_dirs(self.disk.as_ref(), file_system.dirs.iter().copied());
            }
            self.space.check_append(dir)
        })
    }

    /// Measures the free space of directory `dir` above the threshold at which `trash` is evicted.
    pub fn bytes_until_eviction(&self, dir: usize, trash: &BrokerTrash) -> u64 {
        let Some(file_system) = self.file_systems.iter().find(|it| it.dirs.contains(&dir)) else {
            return u64::MAX;
        };
        self.space.bytes_until_eviction(self.disk.as_ref(), dir, file_system.evictable_bytes(self, trash))
    }

    /// Like [`Self::bytes_until_eviction`], without the space that the logs and the file system may preallocate.
    pub fn appendable_bytes(&self, dir: usize, trash: &BrokerTrash) -> u64 {
        /// A busy log preallocates less than the free space divided by this.
        const PREALLOCATION_DIVISOR: u64 = 100;
        let (path, bytes) = (&self.all[dir].0, self.bytes_until_eviction(dir, trash));
        match self.disk.preallocates_speculatively(path) {
            true => bytes / 2,
            false => bytes.saturating_sub(self.disk.free_bytes(path).unwrap_or(0) / PREALLOCATION_DIVISOR),
        }
    }

    /// Returns the directories that share their free space with `dir`, including itself.
    pub fn on_file_system_of(&self, dir: usize) -> impl Iterator<Item = usize> {
        let shared = self.file_systems.iter().filter(move |it| it.dirs.contains(&dir));
        shared.flat_map(|it| it.dirs.iter().copied())
    }

    /// Serializes the naming of logs if case is ignored. Otherwise `Orders-0` and `orders-0` could both find the
    /// name free.
    pub fn lock_names(&self) -> Option<MutexGuard<'_, ()>> {
        self.ignores_case.then(|| self.names.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the number of directories that failed or were unavailable at startup.
    pub fn offline_count(&self) -> usize {
        self.failed.count() + self.absent.len()
    }

    /// Publishes `dirs` as the offline directories, and returns those that are newly offline.
    pub fn publish_offline(&self, dirs: &BTreeSet<usize>) -> Vec<&PathBuf> {
        let entries: Vec<_> = dirs.iter().filter_map(|dir| self.all.get(*dir)).collect();
        let previous = self.offline.send_replace(entries.iter().map(|(_, id)| *id).collect());
        entries.into_iter().filter(|(_, id)| !previous.contains(id)).map(|(path, _)| path).collect()
    }

    /// Applies a new `cordoned.log.dirs`, and publishes it for the controller.
    pub fn cordon(&self, entries: &[String]) {
        self.space.set_cordoned(entries);
        let dirs = self.all.iter().enumerate();
        let cordoned = dirs.filter(|(dir, _)| self.space.is_cordoned(*dir)).map(|(_, (_, id))| *id).collect();
        self.cordoned.send_if_modified(|current| {
            let is_new = *current != cordoned;
            *current = cordoned;
            is_new
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::{Arc, Weak};

    use locks::watch;
    use log::dirs::RunningMarker;

    use super::{DirOptions, FileSystem, LogDirs};
    use crate::storage::disk_space::SpaceLevel;
    use crate::tests::{Harness, run};

    #[test]
    fn a_locked_file_system_does_not_block_another() {
        run(async {
            let disk = crate::tests::disk();
            let harness = Harness::open(&disk, true).await;
            let plane = &*harness.data.plane;
            let options = DirOptions {
                all: plane.dirs.all.clone(),
                absent: Vec::new(),
                guard: Weak::new(),
                disk: Arc::new(disk.clone()),
                running: RunningMarker::new(Arc::new(disk.clone()), Vec::new(), None),
                offline: watch::channel(BTreeSet::new()).0,
                cordoned: watch::channel(BTreeSet::new()).0,
            };
            let mut dirs = LogDirs::new(options, plane.options.node, 1_000);
            dirs.file_systems = vec![FileSystem::new(vec![0]), FileSystem::new(vec![1])];
            dirs.space.record_full(0);
            dirs.space.record_full(1);
            let now = plane.options.clock.now();
            let _hung = dirs.file_systems[0].lock();
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    assert!(dirs.check_append(1, &plane.trash, plane, now).is_err());
                    dirs.measure(1, &plane.trash, plane, now);
                });
            });
            assert_eq!([0, 1].map(|dir| dirs.space.level(dir)), [SpaceLevel::Critical, SpaceLevel::Enough]);
        });
    }
}
