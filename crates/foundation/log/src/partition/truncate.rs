//! Truncates a log at its end.
//!
//! A truncation is synced before any record replaces the truncated ones, because later records may go to
//! another file, and two files can reach the disk in any order. If a truncation runs out of file descriptors,
//! the log directory does not fail; the next write completes the truncation first.

use std::ops::Range;

use model::recovery::is_leader_epoch_gap;
use model::{LeaderEpoch, Offset, TrashCause, is_planted};
use removal::{Disposal, Proposal, Reason, Truncation};

use crate::error::LogError;
use crate::manifest::LogManifest;
use crate::partition::Log;
use crate::partition::listing::truncate_damage;
use crate::segment::LogSegment;
use crate::summary::SegmentSummary;
use crate::trash::remove::{self, Clearance};

/// The steps of a truncation that need file descriptors. The in-memory state is already truncated, and each
/// step can be repeated.
#[derive(Clone, Copy, Debug)]
pub(super) enum PendingTruncation {
    /// The end of the log was truncated.
    Tail { removed_segments: bool, shortened_file: bool },
    /// All segments were removed.
    Restart,
}

/// The new end of a segment.
struct TruncationPoint {
    position: u32,
    /// The new log end offset.
    end: Offset,
    /// The summary of the remaining batches, if a digest confirms them.
    summary: Option<SegmentSummary>,
}

impl Log {
    /// Truncates the log to `end`, or to the start of the batch that contains `end`. Removes no records if
    /// `end` is at or above the log end offset.
    ///
    /// The recovery point may decrease. The caller must checkpoint it before the next append, or recovery
    /// would trust unsynced bytes after a crash.
    pub fn truncate_to(&mut self, end: Offset) -> Result<(), LogError> {
        self.truncate(end, &self.decide_truncation(end, Offset::ZERO, self.may_be_overlooked()))
    }

    /// Truncates a follower's log to match its leader. Below its start offset, the log restarts at `end`. Records below
    /// `high_watermark` were committed, and this may be their only copy, so they go to the trash.
    pub fn truncate_follower(&mut self, end: Offset, high_watermark: Offset) -> Result<(), LogError> {
        if end < self.start_offset {
            // The records below the log start offset were committed.
            return self.truncate_fully(
                end,
                &self.decide_truncation(end, self.start_offset, self.may_be_overlooked()),
            );
        }
        self.truncate(end, &self.decide_truncation(end, high_watermark, self.may_be_overlooked()))
    }

    /// Makes truncations move their records to the trash, because a leader may have been
    /// elected without regard to this log. That lasts until the replica is in the ISR.
    pub fn mark_overlooked(&mut self) {
        self.was_overlooked = true;
    }

    /// Notes the partition's last unclean election, and whether this replica is in the ISR of a leader. Returns whether
    /// it may have committed records that the leader lacks. Its high watermark cannot show that: it lags, and the
    /// leader may no longer have the offsets at which the logs diverge.
    pub fn observe_election(&mut self, unclean_epoch: LeaderEpoch, is_in_isr: bool) -> bool {
        let is_missed = unclean_epoch > self.unclean_epoch.max(self.last_record_epoch())
            && self.start_offset < self.end_offset
            && !is_planted!(UncleanElectionForgotten);
        self.unclean_epoch = unclean_epoch;
        self.was_overlooked = !is_in_isr && (self.was_overlooked || is_missed);
        self.was_overlooked
    }

    /// Whether the leader's election may have overlooked this replica, so that the records that the leader lacks may have
    /// been acknowledged: the log was missing, or it ends before an unclean election or a quorum recovery.
    pub fn may_be_overlooked(&self) -> bool {
        self.was_overlooked || is_leader_epoch_gap(self.last_record_epoch(), self.followed_epoch)
    }

    /// Notes the last epoch whose leader may have restarted since it was in sync, and the last one for which that is unknown.
    pub fn observe_restart(&mut self, restart_epoch: LeaderEpoch, untracked_epoch: LeaderEpoch) {
        if is_planted!(UncleanElectionForgotten) {
            return;
        }
        // The snapshot of an earlier release omits it.
        self.restart_epoch = self.restart_epoch.max(restart_epoch);
        self.untracked_epoch = self.untracked_epoch.max(untracked_epoch);
    }

    /// Takes over the elections and the difference that the log which this copy replaces has observed. Elections decide the
    /// disposal of truncated records, and no metadata change may repeat them before the next truncation.
    pub fn inherit_observations(&mut self, replaced: &Self) {
        (self.was_overlooked, self.unclean_epoch) = (replaced.was_overlooked, replaced.unclean_epoch);
        self.manifest.contents.difference = replaced.difference();
        self.manifest.is_dirty |= replaced.difference().is_some();
        (self.restart_epoch, self.untracked_epoch) = (replaced.restart_epoch, replaced.untracked_epoch);
        (self.followed_epoch, self.assumed_epoch) = (replaced.followed_epoch, replaced.assumed_epoch);
    }

    /// Whether the records from `start` on, which the leader lacks, may have been committed.
    pub fn may_be_committed(&self, start: Offset, high_watermark: Offset) -> bool {
        self.decide_truncation(start, high_watermark, self.may_be_overlooked()).reason().is_some()
    }

    /// Returns the disposal of the records from `start` on.
    pub(super) fn decide_truncation(
        &self,
        start: Offset,
        high_watermark: Offset,
        is_overlooked: bool,
    ) -> Disposal {
        let epoch = self.epochs.epoch_for_offset(start).unwrap_or_default();
        let (restart_epoch, untracked_epoch) = (self.restart_epoch, self.untracked_epoch);
        let truncation =
            Truncation { start, epoch, high_watermark, restart_epoch, untracked_epoch, is_overlooked };
        Proposal::Truncation(truncation).disposal()
    }

    fn last_record_epoch(&self) -> LeaderEpoch {
        self.epochs.epoch_for_offset(self.end_offset.plus(-1)).unwrap_or_default()
    }

    /// Like [`Log::truncate_to`]. The removed records get `disposal`.
    pub(super) fn truncate(&mut self, end: Offset, disposal: &Disposal) -> Result<(), LogError> {
        self.prepare_write()?;
        self.assumed_epoch = None;
        if end >= self.end_offset {
            return self.remove_empty_epochs();
        }
        if end <= self.segments[0].base_offset {
            return self.truncate_fully(end.max(self.start_offset), disposal);
        }
        self.abandon_swap()?;
        let index = self.segment_index(end);
        let TruncationPoint { position, end: new_end, summary } =
            self.verified_truncation_point(index, end)?;
        let (dir, segment) = (self.dir.display(), &self.segments[index]);
        assert!(new_end <= end, "{dir}: a truncation leaves offsets above its target");
        assert!(segment.base_offset <= new_end, "{dir}: a truncation ends below its segment");
        assert!(position <= segment.size, "{dir}: a truncation extends a segment");
        // A truncation within damage keeps its bytes, whose digest includes the truncated batches.
        let summary = summary.filter(|it| it.end <= new_end);
        self.withdraw_tail(index, new_end, summary)?;
        let clearance = self.clear_end(index..self.segments.len(), Some(position), new_end, disposal)?;
        let old_recovery_point = self.recovery_point;
        self.recovery_point = old_recovery_point.min(self.segments[index].base_offset);
        let removed = self.segments.split_off(index + 1);
        // Remove the newest segment first, so that a crash leaves no gap.
        for segment in removed.iter().rev() {
            self.poison_on_error(
                |log| remove::segment(log.disk.as_ref(), &log.dir, segment, &clearance),
                "remove a segment of",
            )?;
        }
        self.truncations += 1;
        self.first_dirty_max = self.first_dirty_max.min(end);
        let segment = self.active_segment_mut();
        let shortened_file = position < segment.size;
        segment.truncate_indexes(position);
        segment.txn_index.truncate(new_end);
        segment.size = position;
        if position == 0 && !segment.damage.is_empty() {
            // The open file may no longer have a name.
            segment.close_file();
        }
        truncate_damage(&mut segment.damage, new_end);
        segment.gap_hold = None;
        segment.summary = summary.filter(|_| segment.damage.last().is_none_or(|it| it.span.end < position));
        self.dir_unsynced |= position == 0;
        (self.start_offset, self.end_offset, self.recovery_point) =
            (self.start_offset.min(new_end), new_end, old_recovery_point.min(new_end));
        self.epochs.truncate_from_end(new_end);
        self.pending_truncation =
            Some(PendingTruncation::Tail { removed_segments: !removed.is_empty(), shortened_file });
        self.finish_truncation()
    }

    /// Clears `segments` for removal, the first one from `position` on, if given. Their records begin at `start`.
    pub(super) fn clear_end(
        &self,
        segments: Range<usize>,
        position: Option<u32>,
        start: Offset,
        disposal: &Disposal,
    ) -> Result<Clearance, LogError> {
        let removed = self.removed(start, self.end_offset.max(start), None);
        let cleared = self.trash.clear_end(&removed, (&self.segments[segments], position), disposal);
        cleared.map_err(LogError::io("move records to the trash from", &self.dir))
    }

    /// Makes a truncation durable. Without file descriptors or the directory, it stays pending and blocks writes.
    pub(super) fn finish_truncation(&mut self) -> Result<(), LogError> {
        let Some(pending) = self.pending_truncation.take() else { return Ok(()) };
        let finished = match pending {
            PendingTruncation::Tail { removed_segments, shortened_file } => {
                self.finish_tail(removed_segments, shortened_file)
            }
            PendingTruncation::Restart => self.finish_restart(),
        };
        if finished.as_ref().is_err_and(|it| it.is_exhausted() || self.is_dir_missing()) {
            self.pending_truncation = Some(pending);
        }
        self.check_segments();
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
        self.scan_around_damage(|log| log.reload_producers(log.end_offset))
    }

    /// Truncates to [`Log::trusted_end_offset`], so that a follower fetches the suspect records
    /// again. A log with [older files](Log::has_older_files) is copied again as a whole.
    pub fn truncate_suspect(&mut self) -> Result<(), LogError> {
        let Some(from) = self.suspect_start.take() else { return Ok(()) };
        let truncated = if self.has_older_files() {
            let reason = Reason::new(TrashCause::Replaced, "older files were copied over the compacted log");
            self.truncate_fully(Offset::ZERO, &Disposal::Trash(reason))
        } else {
            let is_overlooked = self.was_overlooked || self.trash.is_migrating();
            self.truncate(from, &self.decide_truncation(from, Offset::ZERO, is_overlooked))
        };
        truncated.inspect_err(|_| self.suspect_start = (from < self.end_offset).then_some(from))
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
        let disposal = self.decide_truncation(self.start_offset, Offset::ZERO, self.may_be_overlooked());
        self.truncate_fully(start, &disposal)
    }

    /// Like [`Log::truncate_fully_and_start_at`]. The removed records get `disposal`.
    pub fn truncate_fully(&mut self, start: Offset, disposal: &Disposal) -> Result<(), LogError> {
        self.prepare_write()?;
        self.abandon_swap()?;
        self.persist_topic_id()?;
        let mut clearance = self.detach_entries()?;
        if self.start_offset < self.end_offset {
            clearance = self.clear_end(0..self.segments.len(), None, self.start_offset, disposal)?;
        }
        let clear = |it: &mut LogManifest| {
            *it = LogManifest {
                owner: it.owner,
                generation: it.generation,
                deleted_end: Some(start),
                ..LogManifest::default()
            };
        };
        if self.manifest.listed_end.max(self.manifest.contents.compacted_end) > Offset::ZERO
            || self.manifest.contents.deleted_end.is_some()
        {
            self.withdraw(clear)?;
        }
        (self.assumed_epoch, self.manifest.was_rolled_back) = (None, false);
        self.manifest.contents.suspect = None;
        self.forget_last_deleted_batch();
        let old = std::mem::replace(&mut self.segments, vec![LogSegment::new(start, 0)]);
        // Nothing counts as durable until the removal of the old segments is synced.
        (self.start_offset, self.end_offset, self.recovery_point) = (start, start, Offset::ZERO);
        self.truncations += 1;
        self.first_dirty_max = self.first_dirty_max.min(start);
        self.epochs.clear();
        self.set_unexplained_start(start);
        self.note_tiering();
        self.producers = Default::default();
        // Remove the newest segment first, so that a crash leaves no gap.
        for segment in old.iter().rev() {
            self.poison_on_error(
                |log| remove::segment(log.disk.as_ref(), &log.dir, segment, &clearance),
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

    /// Locates a truncation of segment `index` to `end`, and first records any damage that could mislead it. A committed
    /// batch whose offset was raised would otherwise be removed, and leave a gap that looks like compaction.
    fn verified_truncation_point(&mut self, index: usize, end: Offset) -> Result<TruncationPoint, LogError> {
        match self.truncation_point(index, end) {
            Ok(point) if self.is_confirmed(index, &point) => return Ok(point),
            Err(error) if error.is_exhausted() => return Err(error),
            _ => {}
        }
        if self.record_new_damage(index)? {
            self.store_damage()?;
        }
        self.truncation_point(index, end)
    }

    /// Whether the remaining batches reach the new end, and have their digest if they had one.
    fn is_confirmed(&mut self, index: usize, point: &TruncationPoint) -> bool {
        if point.summary.is_some() || self.segments[index].summary.is_some() {
            return point.summary.is_some_and(|it| it.end == point.end);
        }
        let last = self.find_batch(index, point.end.plus(-1)).ok().and_then(|(batch, _)| batch);
        last.is_some_and(|it| (it.end(), it.header.next_offset()) == (point.position, point.end))
    }

    fn truncation_point(&mut self, index: usize, end: Offset) -> Result<TruncationPoint, LogError> {
        let (position, end) = self.find_truncated_batch(index, end)?;
        Ok(TruncationPoint { position, end, summary: self.summary_below(index, position) })
    }

    /// Returns the position in segment `index` at which to truncate to `end`, and the resulting log end
    /// offset.
    fn find_truncated_batch(&mut self, index: usize, end: Offset) -> Result<(u32, Offset), LogError> {
        self.load_txn_index(index)?;
        // Damage below `end` stays. A shorter log would look intact, and lack committed records.
        if let Some(damage) = self.damage_in(end..end.next()).next() {
            return Ok((if damage.offsets.start < end { damage.span.end } else { damage.span.start }, end));
        }
        let mut cursor = self.cursor_from(index, |segment| segment.floor_by_offset(end))?;
        let segment = &self.segments[index];
        while let Some(file_batch) = cursor.next().map_err(|error| self.scan_error(segment, error))? {
            if file_batch.header.next_offset() > end {
                let (position, first) = (file_batch.position, self.first_offset_of(index, &file_batch)?);
                if first < segment.base_offset {
                    // No checksum covers a base offset.
                    let reason = format!(
                        "the batch at position {position} starts at offset {first}, below its segment"
                    );
                    return Err(LogError::Corrupt { path: segment.path(&self.dir), reason });
                }
                return Ok((position, end.min(first)));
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
}
