//! The writes of a mirror to a partition that this broker leads.
//!
//! Each checks the topic's state under the partition's lock, so that none follows a pause or a promotion. They do disk IO,
//! and belong on a blocking thread.

use log::{AppendError, Log};
use model::{LeaderEpoch, Offset, Timestamp};
use record_schemas::metadata::MirrorState;

use super::LeaderHandle;
use crate::partitions::partition::{LeaderAppendError, PartitionActions, PartitionError};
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
    /// Whether the ISR is large enough for an append.
    pub has_min_isr: bool,
}

impl LeaderHandle {
    /// Returns the state of the log, or `None` if the epoch has ended.
    pub fn mirrored_log(&self) -> Option<MirroredLog> {
        let mut state = self.partition.peek();
        let is_compacted = state.settings.topic.cleanup.compact;
        let (log, leader) = state.as_leader_in(Some(self.epoch)).ok()?;
        let open_transactions = log.producers().open_transaction_count();
        Some(MirroredLog { open_transactions, is_compacted, has_min_isr: leader.check_min_isr().is_ok() })
    }

    /// Appends the source's complete batches, if the log ends at `end`.
    pub fn append_mirrored(&self, end: Offset, batches: &mut [u8]) -> Result<(), MirrorWriteError> {
        let (dir, bytes) = (self.partition.peek().dir, batches.len());
        self.plane.dirs.check_append(dir, &self.plane.trash.dirs)?;
        let appended = self.write_as_mirror(MirrorState::Mirroring, Some(end), |log, epoch, now| {
            log.append_mirrored(batches, epoch, now)
        });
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
        self.write_as_mirror(MirrorState::Mirroring, Some(end), |log, epoch, now| {
            log.reset_producers(Some(new_end), epoch, now)
        })
    }

    /// Prepares the log of a promoting topic for local producers. Returns the log end offset before that.
    pub fn end_mirroring(&self) -> Result<Offset, MirrorWriteError> {
        self.write_as_mirror(MirrorState::Promoting, None, |log, epoch, now| {
            let end = log.end_offset();
            // An empty log has no producers, and one that ends in a reset has none on any replica.
            if end > Offset::ZERO && !log.last_batch()?.is_some_and(|it| it.is_producer_reset()) {
                log.reset_producers(None, epoch, now)?;
            }
            Ok(end)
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
        let (limits, disposal) = self.plane.trash.follower_rules(self.partition.key.0, &settings, true);
        if let Err(error) = log.follow_start_offset(start, &limits, self.now().1, &disposal) {
            state.fail_if_poisoned();
            return Err(LeaderAppendError::from(PartitionError::from(error)).into());
        }
        self.plane.schedule_deletes(&mut state);
        drop(state);
        self.partition.waiters.wake();
        Ok(())
    }

    /// Returns the offset from which the records must be replaced if they differ from `offset` on.
    pub fn safe_truncation(&self, offset: Offset) -> Offset {
        let state = self.partition.peek();
        state
            .log
            .as_ref()
            .map_or(offset, |log| log.safe_truncation(offset, state.settings.topic.cleanup.compact))
    }

    /// Whether `flush.messages` requires a sync now.
    pub fn is_sync_due(&self) -> bool {
        self.partition.peek().is_sync_due()
    }

    fn write_as_mirror<T>(
        &self,
        required: MirrorState,
        end: Option<Offset>,
        write: impl FnOnce(&mut Log, LeaderEpoch, Timestamp) -> Result<T, AppendError>,
    ) -> Result<T, MirrorWriteError> {
        let (now, wall) = self.now();
        let mut state = self.partition.write();
        let has_end = end.is_none_or(|end| state.log.as_ref().is_some_and(|log| log.end_offset() == end));
        if !has_end || state.settings.mirror.as_ref().is_none_or(|it| it.state != required) {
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
