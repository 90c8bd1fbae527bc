//! Delayed deletion of replica directories and segment files.
//!
//! They are renamed at once, which is fast and frees the name, and deleted later, which is slow. The delay
//! (`file.delete.delay.ms`) lets reads in progress finish.

use std::io;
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

    /// Deletes the paths that are selected by their due time and path. They are in `log_dirs`.
    pub fn delete(&self, is_selected: impl Fn(Millis, &Path) -> bool, disk: &dyn Disk, log_dirs: &[PathBuf]) {
        let due: Vec<_> =
            self.lock().extract_if(.., |(due, it)| is_selected(*due, it.retired.path())).collect();
        for retired in due.iter().map(|(_, it)| &it.retired) {
            if let Err(error) = retired.remove(disk, log_dirs) {
                tracing::warn!(path = %retired.path().display(), %error, "cannot delete a file or directory that was scheduled for deletion");
            }
        }
    }

    /// Returns the size of the scheduled files and log directories in `log_dir`. Blocks on the file system.
    pub fn bytes_in(&self, disk: &dyn Disk, log_dir: &Path) -> u64 {
        self.scheduled_in(log_dir).iter().map(|it| it.size(disk, log_dir).unwrap_or(0)).sum()
    }

    /// Returns the disk space that their deletion would free now. Blocks on the file system.
    pub fn reclaimable_bytes_in(&self, disk: &dyn Disk, log_dir: &Path) -> u64 {
        self.scheduled_in(log_dir).iter().map(|it| disk.reclaimable_bytes(it.retired.path())).sum()
    }

    fn scheduled_in(&self, log_dir: &Path) -> Vec<Arc<PendingDelete>> {
        let mut pending = Vec::from_iter(self.lock().iter().map(|(_, it)| it.clone()));
        pending.retain(|it| it.retired.path().starts_with(log_dir));
        pending
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(Millis, Arc<PendingDelete>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PendingDelete {
    /// Returns the size. After an error, the next call measures it again.
    fn size(&self, disk: &dyn Disk, log_dir: &Path) -> io::Result<u64> {
        if let Some(bytes) = self.bytes.get() {
            return Ok(*bytes);
        }
        let path = self.retired.path();
        let bytes = if path.parent() == Some(log_dir) {
            let files = empty_if_missing(disk.list(path))?.into_iter().filter(|it| !it.is_dir);
            files.map(|it| empty_if_missing(disk.file_len(&path.join(it.name)))).sum::<io::Result<u64>>()?
        } else {
            empty_if_missing(disk.file_len(path))?
        };
        Ok(*self.bytes.get_or_init(|| bytes))
    }
}

/// Accepts a missing path, because a file may have been removed or moved together with its log.
fn empty_if_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use disk::{MemDisk, write_atomically};
    use log::ClosedLog;
    use log::trash::{Trash, TrashContext};
    use model::{PartitionIndex, Timestamp, TopicName, TopicPartition, Uuid};
    use removal::Proposal;

    use super::*;

    fn write_log(disk: &MemDisk, dir: &Path, bytes: &[u8]) {
        disk.create_dir_all(dir).expect("no fault");
        write_atomically(disk, &dir.join("00000000000000000000.log"), bytes).expect("no fault");
    }

    /// Schedules the deletion of a log of 7 bytes, and returns its new path too.
    fn with_retired_log(disk: &MemDisk, log_dir: &Path) -> (PendingDeletes, PathBuf) {
        let dir = log_dir.join("t-0");
        write_log(disk, &dir, b"records");
        let context =
            TrashContext::new(Arc::new(disk.clone()), vec![log_dir.to_owned()], Timestamp::default, 0);
        let trash = Trash::open(context, log_dir, Uuid::from_u128(500));
        let topic = TopicName::new("t").expect("a valid name");
        let name = TopicPartition { topic, partition: PartitionIndex::new(0) };
        let disposal = Proposal::DeletedTopic { is_purged: true, principal: "" }.disposal();
        let retired = trash.dispose_log(&name, ClosedLog::Dir(dir), &disposal).expect("no fault");
        let path = retired.as_ref().expect("it bypasses the trash").path().to_owned();
        let pending = PendingDeletes::default();
        pending.schedule(Millis::default(), retired);
        (pending, path)
    }

    #[test]
    fn a_size_is_cached_only_after_a_successful_read() {
        let (disk, log_dir) = (MemDisk::new(), Path::new("/a"));
        let (pending, _) = with_retired_log(&disk, log_dir);
        for (descriptors, expected) in [(Some(0), 0), (None, 7), (Some(0), 7)] {
            disk.exhaust_descriptors_after(descriptors);
            assert_eq!(pending.bytes_in(&disk, log_dir), expected);
        }
    }

    #[test]
    fn a_missing_path_is_cached_as_empty() {
        let (disk, log_dir) = (MemDisk::new(), Path::new("/a"));
        let (pending, path) = with_retired_log(&disk, log_dir);
        disk.remove_dir_all(&path).expect("no fault");
        assert_eq!(pending.bytes_in(&disk, log_dir), 0);
        write_log(&disk, &path, b"not measured");
        assert_eq!(pending.bytes_in(&disk, log_dir), 0);
    }
}
