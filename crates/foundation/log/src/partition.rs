//! The log of one partition, like Kafka's `UnifiedLog`: a sequence of segments, of which the last is active.
//!
//! ```text
//!  00000000000000000000.log  00000000000000004711.log  00000000000000009000.log
//!  | oldest segment         | ...                     | active segment        |
//!  ^ log start (or within)                                    recovery point ^    ^ log end
//! ```
//!
//! Invariants:
//! - The offsets are ordered as in the diagram, and a batch never starts below the log end offset.
//! - Segment files contain only complete batches; anything else is truncated, or is [damage](crate::integrity).
//! - Records below the recovery point are synced. Later records may be lost in a power failure.
//! - After a failed write or sync, the log is poisoned and rejects writes, because the state on disk is
//!   unknown.
//! - Running out of file descriptors does not poison the log. The call had no effect and can be retried.

mod announce;
mod append;
mod arrivals;
mod batch_bytes;
mod closed;
mod compact;
mod compacted_end;
mod copy_end;
mod file_check;
mod gaps;
mod header_check;
mod identity;
mod inherited;
mod inherited_start;
mod leader_epochs;
mod listing;
mod lookup;
mod mirror;
mod open;
mod preallocate;
mod prefetch;
mod proposals;
mod read;
mod read_check;
mod replace;
mod restore;
mod retention;
mod snapshots;
mod temp_files;
mod timestamps;
mod transactions;
mod truncate;
mod verify;
mod whole;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::descriptors::is_exhausted;
use disk::{Disk, DiskFile, OpenMode, is_temporary};
use model::{ErrorCode, LeaderEpoch, Offset, TopicId, is_planted};
use records::batch::{BatchError, ValidationError};
use removal::Arrivals;

use crate::epochs::LeaderEpochCache;
use crate::error::LogError;
use crate::intents::IntentState;
use crate::manifest::{ManifestFile, ManifestWrite};
use crate::options::LogConfig;
use crate::producers::{PendingVerifications, ProducerError, ProducerStateManager};
use crate::recent_writes::RecentWrites;
use crate::segment::{LogSegment, ScanError};
use crate::summary::SegmentSummary;
use crate::trash::LogTrash;
use crate::trash::remove::{Clearance, Retired};
pub use append::{LeaderAppendRules, LogAppendInfo, ValidatedBatch};
pub use closed::{ClosedSegment, SegmentData};
pub use open::{RecoveryParams, RecoveryReport};
use preallocate::Preallocator;
pub use prefetch::LogPrefetcher;
pub use read::FileSlice;
pub use read_check::{ReadCheck, ReadFinding};
pub use removal::RetentionLimits;
pub use timestamps::TimestampAndOffset;
use truncate::PendingTruncation;
pub use whole::ClosedLog;

/// A sync round adds no more segments once it holds this many files. Any number of segments may be unsynced
/// and several logs sync concurrently, so a long backlog takes several rounds.
const SYNC_FILES_MAX: usize = 12;

/// The reason an append failed.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch failed validation.
    #[error(transparent)]
    Invalid(#[from] ValidationError),
    /// The producer's epoch, sequence or transaction state does not allow the batch.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// The batches that a follower fetched do not continue its log.
    #[error("the batch starts at offset {got}, but the log end offset is {end}")]
    Gap {
        /// The batch's base offset.
        got: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// An error from the log.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl AppendError {
    /// Returns the error code for the producer.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(error) => error.code(),
            Self::Producer(error) => error.code(),
            Self::Gap { .. } => ErrorCode::CorruptMessage,
            Self::Log(error) => error.code(),
        }
    }
}

impl AppendError {
    /// Whether the disk is full. The log is unchanged.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Log(error) if error.is_full())
    }
}

impl From<BatchError> for AppendError {
    fn from(error: BatchError) -> Self {
        Self::Invalid(error.into())
    }
}

/// The log of one partition. It needs exclusive access; reads return file slices that can be used without the
/// lock.
pub struct Log {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    config: LogConfig,
    topic_id: Option<TopicId>,
    /// Oldest first; never empty.
    segments: Vec<LogSegment>,
    /// The log start offset. Records below it stay on disk until their whole segment can be deleted.
    start_offset: Offset,
    end_offset: Offset,
    recovery_point: Offset,
    epochs: LeaderEpochCache,
    /// Whether the epochs were created by this process or fully verified against the batches, not just loaded
    /// from the checkpoint.
    epochs_verified: bool,
    producers: ProducerStateManager,
    verifications: PendingVerifications,
    preallocator: Preallocator,
    poisoned: bool,
    /// Whether a file was created or removed since the last directory sync.
    dir_unsynced: bool,
    /// Whether `partition.metadata` still has to be written. It must be durable before the first record.
    topic_id_unwritten: bool,
    /// Files of deleted segments that were renamed to `.deleted` but not yet removed.
    deleted_files: Vec<Retired>,
    /// The number of truncations. A sync that started before a truncation must not advance the recovery
    /// point.
    truncations: u64,
    /// The remaining steps of a truncation that ran out of file descriptors. The next write completes them
    /// first.
    pending_truncation: Option<PendingTruncation>,
    /// Limits the first dirty offset of the next cleaner pass. The checkpoint may be from before a truncation, or from the
    /// log that this one has replaced, and the pass would then remove tombstones but not the records that they delete.
    first_dirty_max: Offset,
    /// The base offset of the cleaned segment that is being swapped in, and the clearance of those that it replaces.
    swapping: Option<(Offset, Clearance)>,
    /// The offset from which the log may lack records, or have those of another log.
    suspect_start: Option<Offset>,
    /// The epoch to fetch with while the log ends in a message without one. See [`Log::become_follower`].
    assumed_epoch: Option<LeaderEpoch>,
    /// The epoch of the leader that this replica last began to follow.
    followed_epoch: LeaderEpoch,
    /// Preserves the records that are not removed routinely.
    trash: LogTrash,
    /// See [`Log::mark_overlooked`].
    was_overlooked: bool,
    /// The leader epoch of the last unclean election that was observed.
    unclean_epoch: LeaderEpoch,
    /// See [`Log::observe_restart`].
    restart_epoch: LeaderEpoch,
    untracked_epoch: LeaderEpoch,
    arrivals: Arrivals,
    /// See [`Log::tombstone_end`].
    tombstone_end: Offset,
    /// See [`Log::hold_inner_gaps`].
    holds_inner_gaps: bool,
    /// Descriptions of the corrupt files that were repaired or discarded.
    repairs: Vec<String>,
    manifest: Box<ManifestFile>,
    intents: Box<IntentState>,
}

/// The files to sync to make all records below `end` durable. The sync runs without the log's lock.
pub struct PendingSync {
    /// The segment files, oldest first, and the indexes of closed segments.
    files: Vec<Arc<dyn DiskFile>>,
    /// The directory, if its entries have changed.
    dir: Option<(Arc<dyn Disk>, PathBuf)>,
    /// The log end offset when the sync was prepared, or the base offset of the first segment left for the
    /// next round.
    end: Offset,
    truncations: u64,
    /// The active segment, if the sync covers it.
    active: Option<SegmentSummary>,
    manifest: Option<Box<ManifestWrite>>,
}

/// A successful sync.
#[derive(Clone, Copy, Debug)]
pub struct CompletedSync {
    end: Offset,
    truncations: u64,
    active: Option<SegmentSummary>,
    /// Whether the manifest lacked disk space or a file descriptor.
    is_manifest_deferred: bool,
}

impl PendingSync {
    /// Syncs the files. Pass the result to [`Log::complete_sync`].
    pub fn sync(&self) -> io::Result<CompletedSync> {
        if !is_planted!(PartitionSyncSkipped) {
            self.files.iter().try_for_each(|file| file.sync())?;
        }
        if let Some((disk, dir)) = &self.dir {
            disk.sync_dir(dir)?;
        }
        let is_manifest_deferred = match self.manifest.as_ref().map_or(Ok(()), |it| it.write()) {
            Err(error) if !is_temporary(&error) => return Err(error),
            written => written.is_err(),
        };
        Ok(CompletedSync {
            end: self.end,
            truncations: self.truncations,
            active: self.active,
            is_manifest_deferred,
        })
    }
}

impl Log {
    /// Returns the log start offset.
    pub fn start_offset(&self) -> Offset {
        self.start_offset
    }

    /// Whether the log start offset is inside the first segment. Only the checkpoint records it then.
    pub fn starts_within_segment(&self) -> bool {
        self.segments.first().is_some_and(|first| first.base_offset < self.start_offset)
    }

    /// Returns the log end offset, which the next record will get.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// Returns the end of the records that recovery did not find suspect. Later ones follow a gap that a power loss may
    /// have left, or contradict the log's other files. They do not count in an election, and a follower fetches them again.
    pub fn trusted_end_offset(&self) -> Offset {
        self.suspect_start.unwrap_or(self.end_offset)
    }

    /// Returns the recovery point. All records below it survive a power loss.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Returns the partition directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the topic id from `partition.metadata`.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// Returns the total size of all segments.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size)).sum()
    }

    /// Returns the number of segments.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns the base offset of each segment.
    pub fn base_offsets(&self) -> impl Iterator<Item = Offset> {
        self.segments.iter().map(|segment| segment.base_offset)
    }

    /// Whether a write or sync has failed. The log then rejects writes until it is reopened.
    pub fn is_poisoned(&self) -> bool {
        self.poisoned
    }

    /// Whether any closed segment is not yet synced, or waits for a sync to be listed.
    pub fn has_unsynced_roll(&self) -> bool {
        let base = self.active_segment().base_offset;
        self.recovery_point < base
            || (self.manifest.is_dirty
                && self.segments.len() > 1
                && self.recovery_point == base
                && base < self.end_offset)
    }

    /// Returns the producer state.
    pub fn producers(&self) -> &ProducerStateManager {
        &self.producers
    }

    /// Takes the files of deleted segments, for the caller to remove later. Any that remain are removed when
    /// the log is reopened.
    pub fn take_deleted_files(&mut self) -> Vec<Retired> {
        std::mem::take(&mut self.deleted_files)
    }

    /// Takes the descriptions of automatic repairs, for the caller to log.
    pub fn take_repairs(&mut self) -> Vec<String> {
        std::mem::take(&mut self.repairs)
    }

    /// Replaces the config. It takes effect with the next batch.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Returns the oldest unsynced files, or `None` if the whole log is durable.
    ///
    /// Also writes the leader epoch checkpoint, which rarely changes, because recovery does not look for
    /// epochs below the recovery point.
    pub fn prepare_sync(&mut self) -> Result<Option<PendingSync>, LogError> {
        self.prepare_write()?;
        let has_aborted = self.persist_txn_indexes()?;
        if self.recovery_point >= self.end_offset && !self.dir_unsynced && !has_aborted {
            return Ok(None);
        }
        self.persist_topic_id()?;
        if has_aborted {
            self.write_txn_index_checksums()?;
        }
        self.write_epochs()?;
        let (files, end) = self.poison_unless_temporary(Self::take_unsynced_files, "open the files of")?;
        let dir = std::mem::take(&mut self.dir_unsynced).then(|| (self.disk.clone(), self.dir.clone()));
        let (active, manifest) = (
            self.active_segment().summary.filter(|it| it.end <= end),
            self.prepare_listing(end).map(Box::new),
        );
        Ok(Some(PendingSync { files, dir, end, truncations: self.truncations, active, manifest }))
    }

    /// Applies the result of a sync. A failure poisons the log, because a later sync could succeed without
    /// writing the data that this one lost.
    pub fn complete_sync(&mut self, synced: io::Result<CompletedSync>) -> Result<(), LogError> {
        let synced = synced.map_err(|source| {
            if is_exhausted(&source) || self.lacks_dir(&source) {
                // A sync opens only the directory, after all files were synced.
                self.dir_unsynced = true;
                self.manifest.is_dirty |= self.segments.len() > 1;
            } else {
                self.poisoned = true;
            }
            LogError::Io { action: "sync", path: self.dir.clone(), source }
        })?;
        // A sync that succeeds after another one failed guarantees nothing.
        self.check_not_poisoned()?;
        if synced.truncations == self.truncations {
            self.recovery_point = self.recovery_point.max(synced.end);
            // Retention or the cleaner may have withdrawn the segment meanwhile.
            if let Some(active) = synced.active.filter(|it| it.base == self.active_segment().base_offset) {
                self.manifest.list(active);
            }
        }
        self.manifest.is_dirty |= synced.is_manifest_deferred;
        self.check_invariants();
        Ok(())
    }

    /// Opens the files for one sync round. Returns them with the offset below which the log is durable
    /// afterwards. Their transaction indexes are marked as synced now, which is safe because a failed sync
    /// poisons the log.
    fn take_unsynced_files(&mut self) -> io::Result<(Vec<Arc<dyn DiskFile>>, Offset)> {
        let (first, last) = (self.segment_index(self.recovery_point), self.segments.len() - 1);
        let (disk, mut files, mut count) = (self.disk.as_ref(), Vec::new(), 0);
        while count <= last && files.len() < SYNC_FILES_MAX {
            let segment = &self.segments[count];
            if count >= first && segment.size > 0 {
                match segment.file(disk, &self.dir) {
                    // A removed file is damage, as it would be after this sync, and no failure of the disk.
                    Err(error) if error.kind() == io::ErrorKind::NotFound && disk.exists(&self.dir)? => {}
                    file => files.push(file?),
                }
            }
            if (first..last).contains(&count) {
                files.extend(segment.index_files(disk, &self.dir)?);
            }
            if segment.txn_index.is_unsynced() {
                files.push(disk.open(&segment.transaction_index_path(&self.dir), OpenMode::ReadWrite)?);
            }
            count += 1;
        }
        for segment in &mut self.segments[..count] {
            segment.txn_index.take_unsynced();
        }
        Ok((files, self.segments.get(count).map_or(self.end_offset, |next| next.base_offset)))
    }

    /// Makes batches, leader epochs and directory entries durable. The active segment's indexes are written
    /// but not synced, since recovery rebuilds them.
    pub fn flush(&mut self) -> Result<(), LogError> {
        while let Some(unsynced) = self.prepare_sync()? {
            let synced = unsynced.sync();
            self.complete_sync(synced)?;
        }
        if self.end_offset == Offset::ZERO {
            // Skip the epoch checkpoint of a log that never had a record. It carries no information, and a
            // node may have thousands of such logs to flush at shutdown.
            return Ok(());
        }
        self.write_epochs()?;
        let last = self.segments.len() - 1;
        self.poison_unless_temporary(
            |log| log.segments[last].persist_indexes(log.disk.as_ref(), &log.dir, false),
            "write",
        )
    }

    /// Flushes the log and writes the indexes and the producer snapshot, so that the next start needs no
    /// recovery.
    pub fn close(&mut self) -> Result<(), LogError> {
        self.release_preallocated()?;
        self.flush()?;
        let last = self.segments.len() - 1;
        self.poison_unless_temporary(
            |log| log.segments[last].persist_indexes(log.disk.as_ref(), &log.dir, true),
            "write",
        )?;
        if self.end_offset > Offset::ZERO && !self.producers.is_empty() {
            self.write_producer_snapshot(self.end_offset)?;
        }
        self.write_txn_index_checksums()?;
        self.store_manifest()?;
        if self.suspect_start.is_none() {
            self.discard_intents()?;
        }
        self.release();
        Ok(())
    }

    /// Closes clean files and unloads the indexes of closed segments. Called for logs that have been idle.
    pub fn release(&mut self) {
        for segment in &mut self.segments {
            segment.close_file_if_idle();
            // Their pages may leave the page cache, so later reads must check what the disk returns.
            segment.recent_writes = RecentWrites::default();
        }
        let older = self.segments.len() - 1;
        self.segments[..older].iter_mut().for_each(LogSegment::unload_indexes);
    }

    /// Expires the state of idle producers.
    pub fn expire_producers(&mut self, time: model::AgreedTime) {
        self.producers.expire(time, self.config.producer_expiration);
        self.verifications.expire(time.confirmed, self.config.producer_expiration);
    }

    fn check_not_poisoned(&self) -> Result<(), LogError> {
        if self.poisoned { Err(LogError::Poisoned(self.dir.clone())) } else { Ok(()) }
    }

    /// Must be called before every change to the log's files.
    fn prepare_write(&mut self) -> Result<(), LogError> {
        self.check_not_poisoned()?;
        self.finish_truncation()?;
        self.finish_replacement()
    }

    /// Runs `operation` and poisons the log if it fails, unless it ran out of file descriptors or lost its directory.
    fn poison_on_error<T>(
        &mut self,
        operation: impl FnOnce(&mut Self) -> io::Result<T>,
        action: &'static str,
    ) -> Result<T, LogError> {
        operation(self).map_err(|source| {
            self.poisoned |= !is_exhausted(&source) && !self.lacks_dir(&source);
            LogError::Io { action, path: self.dir.clone(), source }
        })
    }

    /// Like `poison_on_error`, for an operation that can also be retried after a full disk.
    fn poison_unless_temporary<T>(
        &mut self,
        operation: impl FnOnce(&mut Self) -> io::Result<T>,
        action: &'static str,
    ) -> Result<T, LogError> {
        operation(self).map_err(|source| {
            self.poisoned |= !is_temporary(&source) && !self.lacks_dir(&source);
            LogError::Io { action, path: self.dir.clone(), source }
        })
    }

    /// Writes the leader epoch checkpoint if it changed.
    fn write_epochs(&mut self) -> Result<(), LogError> {
        self.poison_unless_temporary(|log| log.epochs.persist(log.disk.as_ref(), &log.dir), "write")
    }

    /// Like `write_epochs`, but on a full disk defers the write to the next sync. Until then recovery finds
    /// the epochs in the batches, and stale entries in the file are harmless.
    fn persist_epochs_unless_full(&mut self) -> Result<(), LogError> {
        match self.write_epochs() {
            Err(error) if error.is_full() => Ok(()),
            result => result,
        }
    }

    fn active_segment(&self) -> &LogSegment {
        self.segments.last().expect("a log has at least one segment")
    }

    fn active_segment_mut(&mut self) -> &mut LogSegment {
        self.segments.last_mut().expect("a log has at least one segment")
    }

    /// Returns the index of the segment that contains `offset`, or 0 if the offset is below all segments.
    fn segment_index(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
    }

    /// Returns the offset after the segment at `index`.
    fn segment_end(&self, index: usize) -> Offset {
        self.segments.get(index + 1).map_or(self.end_offset, |next| next.base_offset)
    }

    fn scan_error(&self, segment: &LogSegment, error: ScanError) -> LogError {
        let path = segment.path(&self.dir);
        match error {
            ScanError::Io(source) => LogError::Io { action: "read", path, source },
            error @ ScanError::Batch { .. } => LogError::Corrupt { path, reason: error.to_string() },
        }
    }

    /// Asserts the invariants that hold between calls. Runs after every append, so it takes constant time.
    fn check_invariants(&self) {
        let (dir, start, end) = (self.dir.display(), self.start_offset, self.end_offset);
        let (first, active) = (self.segments[0].base_offset, self.active_segment().base_offset);
        assert!(first <= start, "{dir}: the log start offset is below the first segment");
        assert!(start <= end, "{dir}: the log start offset is above the log end offset");
        assert!(active <= end, "{dir}: the active segment starts above the log end offset");
        assert!(self.recovery_point <= end, "{dir}: the recovery point is above the log end offset");
    }

    /// Like `check_invariants`, after segments were removed, replaced or restored. Takes linear time.
    fn check_segments(&self) {
        let dir = self.dir.display();
        assert!(self.segments.is_sorted_by_key(|it| it.base_offset), "{dir}: the segments are out of order");
        self.check_invariants();
    }
}

#[cfg(test)]
mod tests;
