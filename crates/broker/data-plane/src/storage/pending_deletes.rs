//! Delayed deletion of replica directories and segment files.
//!
//! They are renamed at once, which is fast and frees the name, and deleted later, which is slow. The delay
//! (`file.delete.delay.ms`) lets reads in progress finish.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, PoisonError};

use disk::Disk;
use locks::{Mutex, MutexGuard};
use log::trash::remove::Retired;
use model::Millis;

/// The paths that are scheduled for deletion.
#[derive(Default)]
pub struct PendingDeletes(Mutex<Vec<(Millis, Arc<PendingDelete>)>>);

struct PendingDelete {
    retired: Retired,
    /// The size, once a load report has measured it. Nothing writes to a retired path.
    bytes: OnceLock<u64>,
}

impl PendingDeletes {
    /// Schedules a deletion for `due`.
    pub fn schedule(&self, due: Millis, retired: impl IntoIterator<Item = Retired>) {
        let pending = |retired| (due, Arc::new(PendingDelete { retired, bytes: OnceLock::new() }));
        let mut retired = retired.into_iter().map(pending).peekable();
        if retired.peek().is_some() {
            self.lock().extend(retired);
        }
    }

    /// Whether any deletion is due.
    pub fn is_any_due(&self, now: Millis) -> bool {
        self.lock().iter().any(|(due, _)| *due <= now)
    }

    /// Deletes the paths that are due, which are in `log_dirs`.
    pub fn delete_due(&self, now: Millis, disk: &dyn Disk, log_dirs: &[PathBuf]) {
        let due: Vec<_> = self.lock().extract_if(.., |(due, _)| *due <= now).collect();
        for retired in due.iter().map(|(_, it)| &it.retired) {
            if let Err(error) = retired.remove(disk, log_dirs) {
                tracing::warn!(path = %retired.path().display(), %error, "cannot delete a file or directory that was scheduled for deletion");
            }
        }
    }

    /// Returns the size of the scheduled files and log directories in `log_dir`. Blocks on the file system.
    pub fn bytes_in(&self, disk: &dyn Disk, log_dir: &Path) -> u64 {
        let mut pending = Vec::from_iter(self.lock().iter().map(|(_, it)| it.clone()));
        pending.retain(|it| it.retired.path().starts_with(log_dir));
        let size = |path: &Path| disk.file_len(path).unwrap_or(0);
        let total = |path: &Path| match path.parent() == Some(log_dir) {
            true => disk.list(path).unwrap_or_default().iter().map(|file| size(&path.join(&file.name))).sum(),
            false => size(path),
        };
        pending.iter().map(|it| it.bytes.get_or_init(|| total(it.retired.path()))).sum()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(Millis, Arc<PendingDelete>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
