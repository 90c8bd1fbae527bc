//! A mirror's access to a partition that this broker leads.
//!
//! Each write checks the topic's state under the partition's lock, so that none follows a pause or a promotion. They do disk IO,
//! and belong on a blocking thread.

use std::time::Duration;

use log::{AppendError, Log};
use model::{LeaderEpoch, Offset, Timestamp, TrashCause};
use record_schemas::metadata::MirrorState;
use removal::RemoteCopy;

use super::{LeaderHandle, LogOffsets};
use crate::partitions::partition::{LeaderAppendError, PartitionActions, PartitionError, ReadParams};
use crate::partitions::traffic::TrafficCounter;
use crate::storage::disk_space::LowDiskSpace;

/// The reason why a mirror's write had no effect.
#[derive(Debug, thiserror::Error)]
pub enum MirrorWriteError {
    /// The topic's state or the log end offset is not the expected one.
    #[error("the partition has changed")]
    Outdated,
    /// The disk is almost full.
    #[error(transparent)]
    DiskFull(#[from] LowDiskSpace),
    /// The leader or its log rejected the write.
    #[error(transparent)]
    Rejected(#[from] LeaderAppendError),
}

/// The state of a mirrored log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirroredLog {
    /// The transactions that have no marker yet.
    pub open_transactions: usize,
    /// Whether the topic is compacted.
    pub is_compacted: bool,
    /// `delete.retention.ms`.
    pub tombstone_retention: Duration,
    /// Whether the ISR is large enough for an append.
    pub has_min_isr: bool,
}

impl LeaderHandle {
    /// Returns the state of the log, or `None` if the epoch has ended.
    pub fn mirrored_log(&self) -> Option<MirroredLog> {
        let mut state = self.partition.peek();
        let (is_compacted, tombstone_retention) =
            (state.settings.topic.cleanup.compact, state.settings.topic.tombstone_retention);
        let (log, leader) = state.as_leader_in(Some(self.epoch)).ok()?;
        let open_transactions = log.producers().open_transaction_count();
        Some(MirroredLog {
            open_transactions,
            is_compacted,
            tombstone_retention,
            has_min_isr: leader.check_min_isr().is_ok(),
        })
    }

    /// Like [`Self::offsets`], but the start includes remote records. `None` until their manifest is loaded.
    pub fn offsets_with_remote(&self) -> Option<LogOffsets> {
        let start = self.partition.peek().known_log_start_offset()?;
        Some(LogOffsets { start, ..self.offsets()? })
    }

    /// Like [`Self::read`], but also from the remote storage. The result is empty at the end of the log.
    pub async fn read_with_remote(&self, offset: Offset, bytes_max: usize) -> Result<Vec<u8>, String> {
        if self.offsets().is_none_or(|it| offset >= it.start) {
            return self
                .read(offset, bytes_max)
                .await
                .map(Option::unwrap_or_default)
                .map_err(|error| error.to_string());
        }
        let this = self.clone();
        let read = move || this.read_cached(offset, bytes_max).transpose();
        self.partition
            .read_after_download(self.blocking(), read)
            .await
            .ok_or("the remote storage does not respond")?
    }

    /// Returns `None` while a download is pending.
    fn read_cached(&self, offset: Offset, bytes_max: usize) -> Result<Option<Vec<u8>>, String> {
        let params = ReadParams::for_leader(self.epoch, offset, bytes_max);
        let read = self.partition.peek().read_as_consumer(self.now().0, &params, false);
        read.map_err(|error| error.to_string())?
            .records
            .map(|it| it.read())
            .transpose()
            .map_err(|error| error.to_string())
    }

    /// Appends the source's complete batches, if the log ends at `end`.
    pub fn append_mirrored(&self, end: Offset, batches: &mut [u8]) -> Result<(), MirrorWriteError> {
        self.append_copied(Some(MirrorState::Mirroring), end, batches)
    }

    /// Appends complete batches at their own offsets, if the topic's mirror state is `required` and the log ends at `end`.
    pub(crate) fn append_copied(
        &self,
        required: Option<MirrorState>,
        end: Offset,
        batches: &mut [u8],
    ) -> Result<(), MirrorWriteError> {
        let (dir, bytes) = (self.partition.peek().dir, batches.len());
        self.plane.check_disk_space(dir, self.now().0)?;
        let appended = self
            .write_as_mirror(required, Some(end), |log, epoch, now| log.append_mirrored(batches, epoch, now));
        match &appended {
            Ok(()) => {
                self.plane.dirs.space.record_append(dir, bytes);
                self.partition.traffic.add(TrafficCounter::BytesIn, bytes);
            }
            Err(MirrorWriteError::Rejected(LeaderAppendError::Append(error))) if error.is_full() => {
                self.plane.dirs.space.record_full(dir);
            }
            Err(_) => {}
        }
        appended
    }

    /// Moves the log end offset from `end` to `new_end`, over offsets that the source has deleted. The markers of open
    /// transactions may have been among them, so those are aborted.
    pub fn skip_mirrored(&self, end: Offset, new_end: Offset) -> Result<(), MirrorWriteError> {
        self.write_as_mirror(Some(MirrorState::Mirroring), Some(end), |log, epoch, now| {
            log.skip_mirrored(new_end, epoch, now)
        })
    }

    /// Prepares the log of a promoting topic for local producers. Returns the offset after the mirrored records.
    pub fn end_mirroring(&self) -> Result<Offset, MirrorWriteError> {
        self.write_as_mirror(Some(MirrorState::Promoting), None, |log, epoch, now| {
            log.end_mirroring(self.partition.key.0, epoch, now)
        })
    }

    /// Deletes the committed records below the source's log start offset, unless the topic has its own retention. Those that
    /// its retention does not explain go to the trash.
    pub fn follow_source_start(&self, start: Offset) -> Result<(), MirrorWriteError> {
        if !self.partition.peek().settings.follows_source_start() {
            return Ok(());
        }
        let mut state = self.partition.write();
        let settings = state.settings.clone();
        let (log, leader) = state.as_leader_in(Some(self.epoch)).map_err(LeaderAppendError::from)?;
        let start = start.min(leader.high_watermark());
        let follows =
            settings.mirror.as_ref().is_some_and(|it| it.follows_start && it.state == MirrorState::Mirroring);
        if !follows || start <= log.start_offset() {
            return Ok(());
        }
        if let Err(error) =
            self.plane.follow_start(&self.partition, (log, &settings), start, RemoteCopy::Unknown)
        {
            state.fail_if_poisoned();
            return Err(LeaderAppendError::from(PartitionError::from(error)).into());
        }
        self.plane.schedule_deletes(&mut state);
        drop(state);
        self.partition.waiters.wake();
        Ok(())
    }

    /// Whether the trash has offsets that [`Self::follow_source_start`] has removed, here or on an earlier leader.
    pub fn has_source_deletions(&self) -> bool {
        let state = self.partition.peek();
        let (dir, follows) = (state.dir, state.settings.follows_source_start());
        drop(state);
        let entries = self.plane.trash.dirs[dir].entries_of(&self.partition.name, Some(self.partition.key.0));
        follows && entries.iter().any(|it| it.precedes_log() && it.reason.cause == TrashCause::FollowedLeader)
    }

    /// Returns the offset from which the records must be replaced if they differ from `offset` on.
    pub async fn safe_truncation(&self, offset: Offset) -> Result<Offset, String> {
        let partition = self.partition.clone();
        let find = move || {
            let mut state = partition.write();
            let is_compacted = state.settings.topic.cleanup.compact;
            let log = state.log.as_mut().ok_or("the log is offline")?;
            log.safe_truncation(offset, is_compacted).map_err(|error| error.to_string())
        };
        self.blocking().run(find).await
    }

    /// Whether `flush.messages` requires a sync now.
    pub fn is_sync_due(&self) -> bool {
        self.partition.peek().is_sync_due()
    }

    fn write_as_mirror<T>(
        &self,
        required: Option<MirrorState>,
        end: Option<Offset>,
        write: impl FnOnce(&mut Log, LeaderEpoch, Timestamp) -> Result<T, AppendError>,
    ) -> Result<T, MirrorWriteError> {
        let (now, wall) = self.now();
        let mut state = self.partition.write();
        let has_end = end.is_none_or(|end| state.log.as_ref().is_some_and(|log| log.end_offset() == end));
        if !has_end || state.settings.mirror.as_ref().map(|it| it.state) != required {
            return Err(MirrorWriteError::Outdated);
        }
        let result =
            state.append_unchecked(now, Some(self.epoch), true, |log, epoch| write(log, epoch, wall));
        drop(state);
        let (written, _, actions) = result.inspect_err(|_| self.partition.waiters.wake())?;
        // `read_committed` consumers wait for markers.
        self.plane.run_actions(&self.partition, PartitionActions { wake: true, has_grown: true, ..actions });
        Ok(written)
    }
}
