//! Delayed deletion of replica directories and segment files.
//!
//! They are renamed at once, which is fast and frees the name, and deleted later, which is slow. The delay
//! (`file.delete.delay.ms`) lets reads in progress finish.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use disk::Disk;
use locks::Mutex;
use model::{Millis, TopicPartition};

/// The suffix of a directory that is scheduled for deletion.
pub const DELETE_SUFFIX: &str = "-delete";
/// The suffix of a log that is not assigned to this broker. Only an operator deletes it.
pub const STRAY_SUFFIX: &str = "-stray";
/// The file name limit of common file systems.
const NAME_BYTES_MAX: usize = 255;

/// The paths that are scheduled for deletion.
pub struct PendingDeletes {
    pending: Mutex<Vec<(Millis, PathBuf)>>,
    rng: Mutex<fastrand::Rng>,
}

impl PendingDeletes {
    /// Creates an empty schedule. Unique names are generated from `seed`.
    pub fn new(seed: u64) -> Self {
        Self { pending: Mutex::default(), rng: Mutex::new(fastrand::Rng::with_seed(seed)) }
    }

    /// Returns a unique name for a partition's directory: `<topic>-<partition>.<32 hex digits><suffix>`. A
    /// long topic name is truncated, as in Kafka.
    pub fn name(&self, partition: &TopicPartition, suffix: &str) -> String {
        let unique_id = self.rng.lock().unwrap_or_else(PoisonError::into_inner).u128(..);
        let tail = format!("-{}.{unique_id:032x}{suffix}", partition.partition);
        let topic = partition.topic.as_str();
        let topic_len = topic.len().min(NAME_BYTES_MAX - tail.len());
        format!("{}{tail}", &topic[..topic_len])
    }

    /// Schedules the deletion of `path` for `due`.
    pub fn schedule(&self, due: Millis, path: PathBuf) {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner).push((due, path));
    }

    /// Takes the paths that are due.
    pub fn take_due(&self, now: Millis) -> Vec<PathBuf> {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        let (due, later) = pending.drain(..).partition(|(due, _)| *due <= now);
        *pending = later;
        due.into_iter().map(|(_, path): (Millis, PathBuf)| path).collect()
    }
}

/// Renames a partition's directory within its log directory.
pub fn rename(disk: &dyn Disk, from: &Path, name: &str) -> io::Result<PathBuf> {
    let to = from.with_file_name(name);
    disk.rename(from, &to)?;
    Ok(to)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use model::{Millis, PartitionIndex, TopicName, TopicPartition};

    use super::{DELETE_SUFFIX, PendingDeletes};

    #[test]
    fn a_deleted_directory_has_kafkas_name_and_fits_a_file_system() {
        let pending_deletes = PendingDeletes::new(1);
        for topic in ["orders", &"t".repeat(249)] {
            let topic = TopicName::new(topic).expect("legal");
            let name = pending_deletes
                .name(&TopicPartition { topic, partition: PartitionIndex::new(7) }, DELETE_SUFFIX);
            assert!(name.len() <= 255 && name.ends_with("-delete"), "{name}");
            let (head, tail) = name.split_once('.').expect("a dot precedes the unique ID");
            assert!(head.ends_with("-7") && tail.len() == 32 + "-delete".len(), "{name}");
        }
    }

    #[test]
    fn a_due_path_is_taken_once() {
        let pending_deletes = PendingDeletes::new(1);
        pending_deletes.schedule(Millis::new(5), PathBuf::from("/a"));
        pending_deletes.schedule(Millis::new(9), PathBuf::from("/b"));
        assert_eq!(pending_deletes.take_due(Millis::new(5)), [PathBuf::from("/a")]);
        assert!(pending_deletes.take_due(Millis::new(5)).is_empty());
    }
}
