//! Detects log directories that are unmounted, removed, moved or replaced while the node runs.
//!
//! Open files keep working in these cases, so no I/O error occurs, and new files would be created on the
//! underlying file system. The node therefore compares each directory that it locked with the directory now
//! at that path, every second and before it creates a log there.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{DirLock, Disk};

use crate::dirs::identity::{LOCK, META_PROPERTIES};

/// Holds the locks on a node's log directories until dropped.
pub struct DirGuard {
    disk: Arc<dyn Disk>,
    locks: Vec<(PathBuf, Box<dyn DirLock>)>,
}

impl DirGuard {
    /// Creates a guard for the locked directories.
    pub fn new(disk: Arc<dyn Disk>, locks: Vec<(PathBuf, Box<dyn DirLock>)>) -> Self {
        Self { disk, locks }
    }

    /// Returns the directories that have disappeared or been replaced, each with the reason.
    pub fn missing_dirs(&self) -> Vec<(PathBuf, String)> {
        let each = self.locks.iter();
        each.filter_map(|(dir, lock)| Some((dir.clone(), self.check_lock(dir, lock.as_ref())?))).collect()
    }

    /// Returns the reason why no log may be created in `dir`, if any.
    pub fn check_dir(&self, dir: &Path) -> Option<String> {
        let (dir, lock) = self.locks.iter().find(|(locked, _)| locked == dir)?;
        self.check_lock(dir, lock.as_ref())
    }

    fn check_lock(&self, dir: &Path, lock: &dyn DirLock) -> Option<String> {
        match lock.is_in_place() {
            Ok(true) => {}
            Ok(false) => {
                let reason = "the directory is gone or was replaced; was its disk unmounted?";
                return Some(reason.to_owned());
            }
            Err(error) => return Some(error.to_string()),
        }
        // Removing one of the two files by hand is harmless. If both are missing, the directory was emptied.
        let exists = |name| self.disk.exists(&dir.join(name)).unwrap_or(false);
        let is_emptied = !exists(META_PROPERTIES) && !exists(LOCK);
        is_emptied.then(|| "the files in the directory were removed".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    use super::DirGuard;
    use crate::dirs::identity::{LOCK, META_PROPERTIES};
    use disk::Disk;
    use disk::{MemDisk, OpenMode};

    fn check(change: impl FnOnce(&MemDisk), expected: &[&str]) {
        let disk = MemDisk::new();
        let dirs = ["/a", "/b"].map(PathBuf::from);
        let locks = dirs.map(|dir| {
            disk.create_dir_all(&dir).expect("a new directory");
            disk.open(&dir.join(META_PROPERTIES), OpenMode::ReadWrite).expect("enough disk space");
            let lock = Disk::lock(&disk, &dir.join(LOCK)).expect("the directory is not locked");
            (dir, lock)
        });
        let guard = DirGuard::new(Arc::new(disk.clone()), locks.into());
        change(&disk);
        let actual: Vec<PathBuf> = guard.missing_dirs().into_iter().map(|(dir, _)| dir).collect();
        assert_eq!(actual, expected.iter().map(PathBuf::from).collect::<Vec<_>>());
        assert_eq!(guard.check_dir(Path::new("/b")).is_some(), expected.contains(&"/b"));
    }

    #[test]
    fn moved_replaced_or_emptied_directory_is_reported() {
        let (b, aside) = (Path::new("/b"), Path::new("/c"));
        check(|_| (), &[]);
        check(|disk| disk.rename(b, aside).expect("no fault"), &["/b"]);
        // An unmount also leaves an empty directory behind.
        let replace = |disk: &MemDisk| disk.rename(b, aside).and_then(|()| disk.create_dir_all(b));
        check(|disk| replace(disk).expect("no fault"), &["/b"]);
        check(|disk| disk.remove_file(&b.join(META_PROPERTIES)).expect("no fault"), &["/b"]);
    }
}
