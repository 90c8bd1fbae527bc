//! Removes records from a log: truncation at its end, and retention and DeleteRecords at its start.
//!
//! A truncation is synced before any record replaces the truncated ones, because later records may go to
//! another file, and two files can reach the disk in any order. If a truncation runs out of file descriptors,
//! the log directory does not fail; the next write completes the truncation first.

use std::io;
use std::time::Duration;

use model::recovery::is_leader_epoch_gap;
use model::{LeaderEpoch, Mutant, Offset, Timestamp};

use crate::error::LogError;
use crate::partition::Log;
use crate::segment::{LogSegment, file_name};
use crate::set_aside::{self, SetAsideReason};

/// The retention limits of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    /// `retention.ms`: a segment is deleted when its newest record is older. Without timestamps, the file's
    /// modification time is used.
    pub age: Option<Duration>,
    /// `retention.bytes`: the oldest segments are deleted as long as the rest is at least this large.
    pub bytes: Option<u64>,
}

/// The steps of a truncation that need file descriptors. The in-memory state is already truncated, and each
/// step can be repeated.
#[derive(Clone, Copy, Debug)]
pub(super) enum PendingTruncation {
    /// The end of the log was truncated.
    Tail { removed_segments: bool, shortened_file: bool },
    /// All segments were removed.
    Restart,
}

/// The suffix of a producer snapshot.
pub(super) const SNAPSHOT_SUFFIX: &str = ".snapshot";

impl Log {
    /// Truncates the log to `end`, or to the start of the batch that contains `end`. Removes no records if
    /// `end` is at or above the log end offset.
    ///
    /// The recovery point may decrease. The caller must checkpoint it before the next append, or recovery
    /// would trust unsynced bytes after a crash.
    pub fn truncate_to(&mut self, end: Offset) -> Result<(), LogError> {
        self.truncate(end, self.may_be_overlooked())
    }

    /// Truncates a follower's log to match its leader. Below its start offset, the log restarts at `end`. Records below
    /// `high_watermark` were committed, and this may be their only copy, so they are [set aside](crate::set_aside).
    pub fn truncate_follower(&mut self, end: Offset, high_watermark: Offset) -> Result<(), LogError> {
        if end < self.start_offset {
            return self.truncate_fully(end, true);
        }
        self.truncate(end, end < high_watermark || self.may_be_overlooked())
    }

    /// Makes truncations [set aside](crate::set_aside) the records that they remove, because a leader may have been
    /// elected without regard to this log. That lasts until the replica is in the ISR.
    pub fn set_aside_when_truncated(&mut self) {
        self.was_overlooked = true;
    }

    /// Notes the partition's last unclean election, and whether this replica is in the ISR of a leader. Returns whether
    /// it may have committed records that the leader lacks. Its high watermark cannot show that: it lags, and the
    /// leader may no longer have the offsets at which the logs diverge.
    pub fn observe_election(&mut self, unclean_epoch: LeaderEpoch, is_in_isr: bool) -> bool {
        let is_missed = unclean_epoch > self.unclean_epoch.max(self.last_record_epoch())
            && self.start_offset < self.end_offset
            && !Mutant::UncleanElectionForgotten.is_planted();
        self.unclean_epoch = unclean_epoch;
        self.was_overlooked = !is_in_isr && (self.was_overlooked || is_missed);
        self.was_overlooked
    }

    /// Whether the leader's election may have overlooked this replica, so that the records that the leader lacks may have
    /// been acknowledged: the log was missing, or it ends before an unclean election or a quorum recovery.
    pub fn may_be_overlooked(&self) -> bool {
        self.was_overlooked || is_leader_epoch_gap(self.last_record_epoch(), self.followed_epoch)
    }

    fn last_record_epoch(&self) -> LeaderEpoch {
        self.epochs.epoch_for_offset(self.end_offset.plus(-1)).unwrap_or_default()
    }

    /// Like [`Log::truncate_to`]. With `sets_aside`, the removed records are set aside first.
    pub(super) fn truncate(&mut self, end: Offset, sets_aside: bool) -> Result<(), LogError> {
        self.prepare_write()?;
        self.assumed_epoch = None;
        if end >= self.end_offset {
            return self.remove_empty_epochs();
        }
        if end <= self.segments[0].base_offset {
            return self.truncate_fully(end.max(self.start_offset), sets_aside);
        }
        self.abandon_swap()?;
        let index = self.segment_index(end);
        let (position, new_end) = self.find_truncation_point(index, end)?;
        if sets_aside {
            self.set_aside_from(index, position)?;
        }
        let old_recovery_point = self.recovery_point;
        self.recovery_point = old_recovery_point.min(self.segments[index].base_offset);
        let removed = self.segments.split_off(index + 1);
        // Remove the newest segment first, so that a crash leaves no gap.
        for segment in removed.iter().rev() {
            self.poison_on_error(
                |log| segment.remove_files(log.disk.as_ref(), &log.dir),
                "remove a segment of",
            )?;
        }
        self.truncations += 1;
        self.lowest_truncation = self.lowest_truncation.min(end);
        let segment = self.active_segment_mut();
        let shortened_file = position < segment.size;
        segment.truncate_indexes(position);
        segment.txn_index.truncate(new_end);
        segment.size = position;
        (self.start_offset, self.end_offset, self.recovery_point) =
            (self.start_offset.min(new_end), new_end, old_recovery_point.min(new_end));
        self.epochs.truncate_from_end(new_end);
        self.pending_truncation =
            Some(PendingTruncation::Tail { removed_segments: !removed.is_empty(), shortened_file });
        self.finish_truncation()
    }

    /// Sets aside segment `index` from `position` on, and the files of all later segments. The caller must
    /// then remove those segments from the log.
    pub(super) fn set_aside_from(&mut self, index: usize, position: u32) -> Result<(), LogError> {
        // The copy comes first: it may run out of space, and the log is then unchanged.
        self.set_aside_tail(index, position)?;
        // Move the newest segment first, so that a crash leaves no gap.
        for segment in self.segments[index + 1..].iter().rev().filter(|segment| segment.size > 0) {
            let path = segment.path(&self.dir);
            let moved = set_aside::move_file(self.disk.as_ref(), &path, SetAsideReason::Truncated);
            self.poisoned |= moved.is_err();
            moved.map_err(LogError::io("set aside", &path))?;
        }
        Ok(())
    }

    /// Sets aside a copy of segment `index` from `position` on.
    pub(super) fn set_aside_tail(&self, index: usize, position: u32) -> Result<(), LogError> {
        let path = self.segments[index].path(&self.dir);
        match set_aside::copy_tail(self.disk.as_ref(), &path, u64::from(position), SetAsideReason::Truncated)
        {
            // An empty segment may have no file yet.
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.segments[index].size == 0 => Ok(()),
            copied => copied.map_err(LogError::io("set aside the end of", &path)),
        }
    }

    /// Makes a truncation durable. While file descriptors are exhausted, it stays pending and blocks writes.
    pub(super) fn finish_truncation(&mut self) -> Result<(), LogError> {
        let Some(pending) = self.pending_truncation.take() else { return Ok(()) };
        let finished = match pending {
            PendingTruncation::Tail { removed_segments, shortened_file } => {
                self.finish_tail(removed_segments, shortened_file)
            }
            PendingTruncation::Restart => self.finish_restart(),
        };
        if finished.as_ref().is_err_and(LogError::is_exhausted) {
            self.pending_truncation = Some(pending);
        }
        self.check_invariants();
        finished
    }

    fn finish_tail(&mut self, removed_segments: bool, shortened_file: bool) -> Result<(), LogError> {
        if removed_segments {
            self.poison_on_error(|log| log.disk.sync_dir(&log.dir), "sync")?;
        }
        if shortened_file {
            // Sync now. Later records may go to another file and reach the disk first, and a power loss would
            // then restore the truncated records next to their replacements.
            let truncate = |log: &mut Self| {
                let file = log.active_segment().file(log.disk.as_ref(), &log.dir)?;
                file.truncate(u64::from(log.active_segment().size)).and_then(|()| file.sync())
            };
            self.poison_on_error(truncate, "truncate")?;
        }
        self.rescan_max_timestamp(self.segments.len() - 1)?;
        self.persist_epochs_unless_full()?;
        self.remove_snapshots(|snapshot, log_end| snapshot > log_end)?;
        self.reload_producers(self.end_offset)
    }

    /// Truncates to [`Log::verified_end_offset`], so that a follower fetches the possibly missing records
    /// again.
    pub fn truncate_suspect_gap(&mut self) -> Result<(), LogError> {
        let Some(from) = self.suspect_gap_start.take() else { return Ok(()) };
        self.truncate(from, self.sets_aside || self.was_overlooked)
            .inspect_err(|_| self.suspect_gap_start = (from < self.end_offset).then_some(from))
    }

    /// Removes epochs that start at the log end offset. A leader that was deposed before its first append
    /// leaves such an epoch. The new leader may not know it, and would return the same diverging epoch
    /// forever.
    fn remove_empty_epochs(&mut self) -> Result<(), LogError> {
        if self.epochs.truncate_from_end(self.end_offset) {
            self.persist_epochs_unless_full()?;
        }
        Ok(())
    }

    /// Deletes all records and restarts the log at `start`. Used by a follower whose log end offset is below
    /// the leader's log start offset.
    pub fn truncate_fully_and_start_at(&mut self, start: Offset) -> Result<(), LogError> {
        self.truncate_fully(start, self.may_be_overlooked())
    }

    fn truncate_fully(&mut self, start: Offset, sets_aside: bool) -> Result<(), LogError> {
        self.prepare_write()?;
        self.abandon_swap()?;
        self.persist_topic_id()?;
        if sets_aside && self.start_offset < self.end_offset {
            self.set_aside_from(0, 0)?;
        }
        self.assumed_epoch = None;
        self.forget_last_deleted_batch();
        let old = std::mem::replace(&mut self.segments, vec![LogSegment::new(start, 0)]);
        // Nothing counts as durable until the removal of the old segments is synced.
        (self.start_offset, self.end_offset, self.recovery_point) = (start, start, Offset::ZERO);
        self.truncations += 1;
        self.lowest_truncation = self.lowest_truncation.min(start);
        self.epochs.clear();
        self.producers = Default::default();
        // Remove the newest segment first, so that a crash leaves no gap.
        for segment in old.iter().rev() {
            self.poison_on_error(
                |log| segment.remove_files(log.disk.as_ref(), &log.dir),
                "remove a segment of",
            )?;
        }
        self.pending_truncation = Some(PendingTruncation::Restart);
        self.finish_truncation()
    }

    fn finish_restart(&mut self) -> Result<(), LogError> {
        self.poison_on_error(
            |log| {
                log.active_segment().file(log.disk.as_ref(), &log.dir)?;
                log.epochs.persist(log.disk.as_ref(), &log.dir)
            },
            "restart the log in",
        )?;
        self.remove_snapshots(|_, _| true)?;
        // A power loss must not restore the old segments below a gap.
        self.poison_on_error(|log| log.disk.sync_dir(&log.dir), "sync")?;
        self.recovery_point = self.end_offset;
        Ok(())
    }

    /// Advances the log start offset, for DeleteRecords or to follow the leader.
    pub fn advance_start_offset(&mut self, start: Offset) -> Result<(), LogError> {
        if start <= self.start_offset {
            if start > self.recorded_start_offset() {
                self.epochs.truncate_from_start(start);
            }
            return Ok(());
        }
        if start > self.end_offset {
            return Err(LogError::OutOfRange {
                requested: start,
                start: self.start_offset,
                end: self.end_offset,
            });
        }
        // After a failed segment deletion, deleting the next segment would leave a gap.
        self.prepare_write()?;
        self.start_offset = start;
        self.epochs.truncate_from_start(start);
        self.delete_leading_segments()
    }

    /// Deletes the segments that exceed `retention`, but none with records at or above `high_watermark`.
    /// Returns the number of deleted segments.
    pub fn delete_old_segments(
        &mut self,
        retention: &RetentionLimits,
        now: Timestamp,
        high_watermark: Offset,
    ) -> Result<usize, LogError> {
        self.prepare_write()?;
        let start = self.start_after_retention(retention, now, high_watermark)?;
        if start <= self.start_offset {
            return Ok(0);
        }
        let mut before = self.segments.len();
        if start == self.end_offset && self.active_segment().size > 0 {
            // The roll may need the disk space of the closed segments.
            self.advance_start_offset(self.active_segment().base_offset)?;
            self.roll(self.end_offset)?;
            before += 1;
        }
        self.advance_start_offset(start)?;
        Ok(before - self.segments.len())
    }

    /// Returns the log start offset that [`Log::delete_old_segments`] would leave.
    pub fn start_after_retention(
        &mut self,
        retention: &RetentionLimits,
        now: Timestamp,
        high_watermark: Offset,
    ) -> Result<Offset, LogError> {
        let mut start = self.start_offset;
        let mut size = self.size_bytes();
        for index in 0..self.segments.len() {
            self.load_indexes(index)?;
            let segment = &self.segments[index];
            let end = self.segments.get(index + 1).map_or(self.end_offset, |next| next.base_offset);
            if segment.size == 0 && index + 1 < self.segments.len() {
                // Compaction emptied the segment. It is deleted together with the next one.
                continue;
            }
            if segment.size == 0 || end > high_watermark {
                break;
            }
            let too_large =
                retention.bytes.is_some_and(|bytes| size.saturating_sub(u64::from(segment.size)) >= bytes);
            if !too_large && !self.is_expired(index, retention, now)? {
                break;
            }
            size -= u64::from(segment.size);
            start = end;
        }
        Ok(start)
    }

    /// Deletes the segments below the log start offset, including the active one. This is needed on
    /// followers, whose segment boundaries differ from the leader's.
    pub fn delete_segments_below_start(&mut self) -> Result<usize, LogError> {
        let is_all_deleted = self.start_offset == self.end_offset && self.active_segment().size > 0;
        let is_next_deleted = self.segments.get(1).is_some_and(|next| next.base_offset <= self.start_offset);
        if !is_all_deleted && !is_next_deleted {
            return Ok(0);
        }
        self.prepare_write()?;
        if is_all_deleted {
            self.roll(self.end_offset)?;
        }
        let before = self.segments.len();
        self.delete_leading_segments()?;
        Ok(before - self.segments.len())
    }

    fn delete_leading_segments(&mut self) -> Result<(), LogError> {
        self.abandon_swap()?;
        while self.segments.len() > 1 && self.segments[1].base_offset <= self.start_offset {
            let segment = self.segments.remove(0);
            self.dir_unsynced = true;
            let deleted = self.poison_on_error(
                |log| segment.rename_to_deleted(log.disk.as_ref(), &log.dir),
                "rename a segment of",
            )?;
            self.deleted_files.extend(deleted);
            let snapshot = self.dir.join(file_name(segment.base_offset, SNAPSHOT_SUFFIX));
            self.poison_on_error(
                |log| if log.disk.exists(&snapshot)? { log.disk.remove_file(&snapshot) } else { Ok(()) },
                "remove a snapshot of",
            )?;
        }
        self.recovery_point = self.recovery_point.max(self.segments[0].base_offset.min(self.end_offset));
        self.persist_epochs_unless_full()?;
        self.check_invariants();
        Ok(())
    }

    /// Returns the position in segment `index` at which to truncate to `end`, and the resulting log end
    /// offset.
    fn find_truncation_point(&mut self, index: usize, end: Offset) -> Result<(u32, Offset), LogError> {
        self.load_txn_index(index)?;
        let mut cursor = self.cursor_from(index, |segment| segment.floor_by_offset(end))?;
        let segment = &self.segments[index];
        while let Some(file_batch) = cursor.next().map_err(|error| self.scan_error(segment, error))? {
            if file_batch.header.next_offset() > end {
                return Ok((file_batch.position, end.min(self.first_offset_of(index, &file_batch)?)));
            }
        }
        // `end` is in the gap after the last batch, so the log ends exactly there.
        Ok((segment.size, end))
    }

    /// Recomputes the segment's max timestamp by scanning the batches after the last index entry.
    pub(super) fn rescan_max_timestamp(&mut self, index: usize) -> Result<(), LogError> {
        let mut cursor = self.cursor_from(index, LogSegment::last_offset_entry)?;
        let segment = &self.segments[index];
        let mut newest = segment.max_timestamp;
        while let Some(file_batch) = cursor.next().map_err(|error| self.scan_error(segment, error))? {
            let timestamp = file_batch.header.max_timestamp;
            if newest.is_none_or(|current| timestamp > current.timestamp) {
                let offset = u32::try_from(file_batch.header.last_offset().since(segment.base_offset))
                    .unwrap_or(u32::MAX);
                newest = Some(crate::index::TimeEntry { timestamp, offset });
            }
        }
        self.segments[index].max_timestamp = newest;
        Ok(())
    }

    fn is_expired(
        &self,
        index: usize,
        retention: &RetentionLimits,
        now: Timestamp,
    ) -> Result<bool, LogError> {
        let Some(age) = retention.age else { return Ok(false) };
        let age_max = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        Ok(now.get().saturating_sub(self.largest_timestamp(index)?.get()) > age_max)
    }

    /// Returns the largest timestamp in a segment. If the records have none (-1), returns the file's
    /// modification time, as Kafka does. The segment's indexes must be loaded.
    pub(super) fn largest_timestamp(&self, index: usize) -> Result<Timestamp, LogError> {
        let segment = &self.segments[index];
        match segment.max_timestamp {
            Some(newest) if newest.timestamp >= Timestamp::new(0) => Ok(newest.timestamp),
            _ => {
                let path = segment.path(&self.dir);
                self.disk.modified(&path).map_err(LogError::io("stat", &path))
            }
        }
    }
}
