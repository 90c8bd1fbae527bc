//! Writes the checkpoint files of the log directories, skips unchanged ones, and tracks pending writes.
//!
//! An outdated checkpoint is harmless: startup only recovers more. A checkpoint becomes invalid when a log is
//! truncated or removed, or its start offset advances. It must be rewritten before that log grows again, or a
//! crash would apply the old offsets to new records. If the disk is full, the write is *pending*: it is
//! retried every second, and the directory's followers do not fetch until it succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use disk::Disk;
use locks::{Mutex, MutexGuard};
use log::checkpoint::{self, CLEANER_OFFSET, CheckpointOffsets, PER_LOG_CHECKPOINTS};
use log::integrity::prefixes::{self, SyncedPrefixes};
use model::{Offset, TopicPartition};

/// Retry interval of pending writes.
pub const PENDING_RETRY: Duration = Duration::from_secs(1);

/// The state of each checkpoint file.
#[derive(Default)]
pub struct Checkpoints {
    states: Mutex<CheckpointStates>,
    /// Whether any write is pending. Fetchers check this for every partition.
    has_pending: AtomicBool,
    writing: Mutex<()>,
    /// The entries of logs that could not be opened, which every write includes.
    retained: Mutex<RetainedEntries>,
}

type RetainedEntries = BTreeMap<(&'static str, PathBuf), CheckpointOffsets>;
type CheckpointStates = BTreeMap<(&'static str, PathBuf), CheckpointState>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckpointState {
    /// Written, with content of this digest.
    Written(u64),
    Pending,
}

impl Checkpoints {
    /// Returns a guard that excludes other checkpoint writers.
    pub fn lock_writes(&self) -> MutexGuard<'_, ()> {
        self.writing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the entries of an offline log, given in the order of [`PER_LOG_CHECKPOINTS`], until the log is
    /// removed.
    pub fn retain(
        &self,
        dir: &Path,
        partition: &TopicPartition,
        offsets: [Offset; PER_LOG_CHECKPOINTS.len()],
    ) {
        for (name, offset) in PER_LOG_CHECKPOINTS.into_iter().zip(offsets) {
            self.retained().entry((name, dir.to_owned())).or_default().insert(partition.clone(), offset);
        }
    }

    /// Writes `lines` to the checkpoint `name` of `dir`, unless it already has them. Returns whether it wrote.
    pub fn write(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        name: &'static str,
        lines: &CheckpointOffsets,
    ) -> io::Result<bool> {
        let mut merged = self.retained().get(&(name, dir.to_owned())).cloned();
        merged.iter_mut().for_each(|merged| merged.extend(lines.clone()));
        let lines = merged.as_ref().unwrap_or(lines);
        let written = CheckpointState::Written(digest(lines));
        let is_changed = self.states().get(&(name, dir.to_owned())) != Some(&written);
        if is_changed {
            self.replace(disk, dir, name, lines)?;
            self.set_state(dir, name, written);
        }
        Ok(is_changed)
    }

    /// Writes the synced prefixes of the logs in `dir`, unless it already has them. The recovery points must follow. A full
    /// disk is no error, and only leaves the active segments unverified after a restart.
    pub fn write_prefixes(&self, disk: &dyn Disk, dir: &Path, entries: &SyncedPrefixes) -> io::Result<()> {
        let (text, mut hasher) = (prefixes::encode(entries), DefaultHasher::new());
        hasher.write(text.as_bytes());
        let written = CheckpointState::Written(hasher.finish());
        let previous = self.states().remove(&(prefixes::FILE_NAME, dir.to_owned()));
        if previous != Some(written)
            && let Err(error) = prefixes::write(disk, dir, &text)
        {
            return if disk::is_full(&error) { Ok(()) } else { Err(error) };
        }
        self.set_state(dir, prefixes::FILE_NAME, written);
        Ok(())
    }

    /// Marks the checkpoint `name` of `dir` as invalid until its next write.
    pub fn mark_pending(&self, dir: &Path, name: &'static str) {
        self.set_state(dir, name, CheckpointState::Pending);
    }

    /// Whether any directory has a pending write.
    pub fn is_any_pending(&self) -> bool {
        self.has_pending.load(Ordering::Relaxed)
    }

    /// Whether the write of checkpoint `name` in `dir` is pending.
    pub fn is_pending(&self, dir: &Path, name: &'static str) -> bool {
        self.states().get(&(name, dir.to_owned())) == Some(&CheckpointState::Pending)
    }

    /// Removes the entries of `removed` logs from the checkpoints of `dir`. Otherwise a later log with the
    /// same name would inherit their recovery point, high watermark, log start offset and cleaner offset.
    pub fn remove_entries(&self, disk: &dyn Disk, dir: &Path, removed: &BTreeSet<TopicPartition>) {
        let _guard = self.lock_writes();
        self.retained()
            .values_mut()
            .for_each(|lines| lines.retain(|partition, _| !removed.contains(partition)));
        for name in PER_LOG_CHECKPOINTS.into_iter().chain([CLEANER_OFFSET]) {
            let mut lines = match checkpoint::read(disk, dir, name) {
                Err(error) if error.is_exhausted() => {
                    self.mark_pending(dir, name);
                    continue;
                }
                read => read.unwrap_or_default(),
            };
            let before = lines.len();
            lines.retain(|partition, _| !removed.contains(partition));
            if lines.len() == before {
                continue;
            }
            if let Err(error) = self.replace(disk, dir, name, &lines) {
                tracing::warn!(dir = %dir.display(), name, %error, "cannot write a checkpoint");
                self.mark_pending(dir, name);
            }
        }
    }

    /// Sets the entries of some logs in the checkpoint `name` of `dir`. Unlike a full write, this needs no other log.
    pub fn set_entries(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        name: &'static str,
        entries: &CheckpointOffsets,
    ) -> io::Result<()> {
        let _guard = self.lock_writes();
        let mut lines = match checkpoint::read(disk, dir, name) {
            Err(error) if error.is_exhausted() => Err(io::Error::other(error)),
            read => Ok(read.unwrap_or_default()),
        };
        lines.iter_mut().for_each(|lines| lines.extend(entries.clone()));
        lines
            .and_then(|lines| self.replace(disk, dir, name, &lines))
            .inspect_err(|_| self.mark_pending(dir, name))
    }

    /// Writes the file. The cached digest is dropped first, because the write may fail partway.
    fn replace(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        name: &'static str,
        lines: &CheckpointOffsets,
    ) -> io::Result<()> {
        self.states()
            .retain(|key, state| *state == CheckpointState::Pending || (key.0, &*key.1) != (name, dir));
        checkpoint::write(disk, dir, name, lines)
    }

    fn set_state(&self, dir: &Path, name: &'static str, state: CheckpointState) {
        let mut states = self.states();
        states.insert((name, dir.to_owned()), state);
        self.has_pending
            .store(states.values().any(|state| *state == CheckpointState::Pending), Ordering::Relaxed);
    }

    fn retained(&self) -> MutexGuard<'_, RetainedEntries> {
        self.retained.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn states(&self) -> MutexGuard<'_, CheckpointStates> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Computes a 64-bit FNV-1a hash. A collision only delays a checkpoint.
fn digest(lines: &CheckpointOffsets) -> u64 {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    let mut update = |bytes: &[u8]| {
        for byte in bytes {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    };
    for (partition, offset) in lines {
        update(partition.topic.as_str().as_bytes());
        update(&partition.partition.get().to_be_bytes());
        update(&offset.get().to_be_bytes());
    }
    hash
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use log::checkpoint::{self, CheckpointOffsets, HIGH_WATERMARK, RECOVERY_POINT};
    use model::{Offset, PartitionIndex, TopicName, TopicPartition};

    use super::Checkpoints;
    use crate::tests::disk;

    fn lines(offset: i64) -> CheckpointOffsets {
        let topic = TopicName::new("t").expect("legal");
        CheckpointOffsets::from([(
            TopicPartition { topic, partition: PartitionIndex::new(0) },
            Offset::new(offset),
        )])
    }

    #[test]
    fn an_unchanged_checkpoint_is_not_rewritten() {
        let (checkpoints, disk, dir) = (Checkpoints::default(), disk(), Path::new("/a"));
        let writes = |(name, offset)| {
            let before = disk.operations();
            checkpoints.write(&disk, dir, name, &lines(offset)).expect("no fault");
            disk.operations() > before
        };
        let requests = [(HIGH_WATERMARK, 1), (HIGH_WATERMARK, 3), (HIGH_WATERMARK, 3), (RECOVERY_POINT, 3)];
        assert_eq!(requests.map(writes), [true, true, false, true]);
    }

    #[test]
    fn a_failed_write_is_not_cached() {
        let (checkpoints, disk, dir) = (Checkpoints::default(), disk(), Path::new("/a"));
        disk.set_capacity(Some(0));
        checkpoints.write(&disk, dir, HIGH_WATERMARK, &lines(3)).expect_err("the disk is full");
        disk.set_capacity(None);
        checkpoints.write(&disk, dir, HIGH_WATERMARK, &lines(3)).expect("no fault");
        assert_eq!(checkpoint::read(&disk, dir, HIGH_WATERMARK).expect("readable"), lines(3));
    }
}
