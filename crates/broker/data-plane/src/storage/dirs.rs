//! The log directories of this broker, with their health and free space.

mod eviction;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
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
    /// Locked while the trash is evicted and the free space is measured.
    file_systems: Mutex<Vec<FileSystem>>,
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
            file_systems: Mutex::new(FileSystem::group(disk.as_ref(), &all)),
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
        let paths: Vec<PathBuf> = self.all.iter().map(|(path, _)| path.clone()).collect();
        self.pending_deletes.delete_due(now, self.disk.as_ref(), &paths);
    }

    /// Measures the free space, after evicting from `trash` where there is too little.
    pub fn measure(&self, trash: &BrokerTrash, claims: &dyn RestoreClaims, now: Millis) {
        let mut file_systems = self.file_systems.lock().unwrap_or_else(PoisonError::into_inner);
        for file_system in &mut *file_systems {
            file_system.evict(self, trash, claims, now);
            file_system.has_only_claimed = false;
        }
        self.space.measure(self.disk.as_ref());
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
        self.space.check_append(dir).or_else(|_| {
            let mut file_systems = self.file_systems.lock().unwrap_or_else(PoisonError::into_inner);
            let mut may_have_risen = false;
            for file_system in file_systems.iter_mut().filter(|it| !it.has_only_claimed) {
                may_have_risen |= file_system.evict(self, trash, claims, now);
            }
            if may_have_risen {
                self.space.measure(self.disk.as_ref());
            }
            self.space.check_append(dir)
        })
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
