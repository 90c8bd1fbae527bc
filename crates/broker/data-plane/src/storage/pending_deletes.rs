//! Delayed deletion of replica directories and segment files.
//!
//! They are renamed at once, which is fast and frees the name, and deleted later, which is slow. The delay
//! (`file.delete.delay.ms`) lets reads in progress finish.

use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use disk::Disk;
use locks::{Mutex, MutexGuard};
use log::trash::remove::Retired;
use model::Millis;

/// The paths that are scheduled for deletion.
#[derive(Default)]
pub struct PendingDeletes(Mutex<Vec<(Millis, Retired)>>);

impl PendingDeletes {
    /// Schedules a deletion for `due`.
    pub fn schedule(&self, due: Millis, retired: impl IntoIterator<Item = Retired>) {
        let mut retired = retired.into_iter().map(|it| (due, it)).peekable();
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
        for (_, retired) in due {
            if let Err(error) = retired.remove(disk, log_dirs) {
                tracing::warn!(path = %retired.path().display(), %error, "cannot delete a file or directory that was scheduled for deletion");
            }
        }
    }

    /// Returns the size of the scheduled files and log directories in `log_dir`. Blocks on the file system.
    pub fn bytes_in(&self, disk: &dyn Disk, log_dir: &Path) -> u64 {
        let paths = Vec::from_iter(
            self.lock()
                .iter()
                .map(|(_, it)| it.path())
                .filter(|it| it.starts_with(log_dir))
                .map(Path::to_owned),
        );
        let size = |path: &Path| disk.file_len(path).unwrap_or(0);
        let total = |path: &PathBuf| match path.parent() == Some(log_dir) {
            true => disk.list(path).unwrap_or_default().iter().map(|file| size(&path.join(&file.name))).sum(),
            false => size(path),
        };
        paths.iter().map(total).sum()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(Millis, Retired)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
