//! Stops reads, lookups, uploads, compaction, copies and repairs at a gap that the manifest does not explain.
//!
//! Only an unlisted segment can have such a gap. A closed one has a hold from the start, which ends when its batches are found
//! to reach its end. A gap before a batch is found by the first read or verification that reaches it. The verification then
//! lists the segment, records the gap as damage, or holds it as undecided.

use std::ops::Range;

use model::Offset;
use records::batch::BatchHeader;

use crate::damage::{Gap, GapHold};
use crate::error::LogError;
use crate::log_end::LogEnd;
use crate::partition::Log;
use crate::summary::skips_offsets;

impl Log {
    /// Puts a hold on each possible gap of a newly opened log. The caller must have them decided. Does no IO.
    pub fn hold_gaps(&mut self) {
        for segment in self.segments.iter_mut().rev().skip(1).filter(|it| it.summary.is_none()) {
            segment.gap_hold.get_or_insert_default();
        }
        self.manifest.is_start_undecided = self.is_start_in_doubt();
    }

    /// Also stops at the gaps before batches, above the compacted part. Only other replicas can decide those.
    pub fn hold_inner_gaps(&mut self) {
        self.holds_inner_gaps = true;
    }

    /// Returns the offset up to which gaps before the batches of segment `index` need no decision, or `None` if none does.
    /// Takes linear time.
    pub(super) fn legitimate_gaps_end(&self, index: usize) -> Option<Offset> {
        self.holds_gaps_within(index).then(|| self.compacted_end())
    }

    /// Whether a gap before a batch of segment `index` may need a decision.
    pub(super) fn holds_gaps_within(&self, index: usize) -> bool {
        self.holds_inner_gaps && self.segments[index].summary.is_none()
    }

    /// Fails if a read of `from`, which has found `first` in segment `index`, would skip offsets that need a decision.
    pub(super) fn check_inner_gap(
        &mut self,
        index: usize,
        from: Offset,
        first: &BatchHeader,
        crosses: fn(&GapHold) -> bool,
    ) -> Result<(), LogError> {
        let from = from.max(self.segments[index].base_offset);
        if !skips_offsets(first, from)
            || self.legitimate_gaps_end(index).is_none_or(|it| first.base_offset <= it)
        {
            return Ok(());
        }
        let is_undecided = |it: &&GapHold| it.undecided.as_ref().is_some_and(|it| it.offsets.start <= from);
        match self.segments[index].gap_hold.as_deref().filter(is_undecided) {
            Some(hold) if !crosses(hold) => Err(self.gap_error(first.base_offset)),
            None if !crosses(&GapHold::default()) => self.report_mismatch(index, from),
            _ => Ok(()),
        }
    }

    /// Treats the offsets from `start` to the first segment as missing, although the epoch checkpoint does not show that.
    /// Otherwise the followers would delete their records because this replica lacks files.
    pub(super) fn set_unexplained_start(&mut self, start: Offset) {
        let start = Some(start).filter(|it| *it < self.segments[0].base_offset);
        self.manifest.is_dirty |= self.manifest.contents.unexplained_start != start;
        self.manifest.contents.unexplained_start = start;
    }

    /// Makes the records from `start` on [suspect](Self::trusted_end_offset). The file that contradicts them may be the wrong
    /// one, so a truncation moves them to the trash.
    pub(super) fn suspect_from(&mut self, start: Offset, reason: &str) {
        self.suspect_start = Some(self.suspect_start.map_or(start, |it| it.min(start)));
        self.mark_overlooked();
        self.repairs.push(format!("{}: {reason}", self.dir.display()));
    }

    /// Returns the offsets of each segment with a hold, and its gap if that is undecided.
    pub fn held_segments(&self) -> impl Iterator<Item = (Range<Offset>, Option<Gap>)> {
        self.segment_range(&(self.start_offset..self.end_offset)).filter_map(move |index| {
            let segment = &self.segments[index];
            Some((segment.base_offset..self.segment_end(index), segment.gap_hold.as_ref()?.undecided.clone()))
        })
    }

    /// Returns a function that finds out, without the log's lock, whether the batches of a `segment` reach its end.
    pub fn probe_segment_end(&self, segment: Range<Offset>) -> Box<dyn FnOnce() -> bool + Send> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        Box::new(move || {
            LogEnd::of_segment(disk.as_ref(), &dir, segment.start).is_ok_and(|it| it == segment.end)
        })
    }

    /// Whether an older copy has replaced the manifest. Compaction then explains no gap, because the segments before it
    /// may be older too, and have keys that were deleted in it.
    pub fn has_older_files(&self) -> bool {
        self.manifest.was_rolled_back
    }

    /// Ends the hold on the segment at `base`, which has no gap.
    pub fn release_hold(&mut self, base: Offset) {
        if let Ok(index) = self.segments.binary_search_by_key(&base, |it| it.base_offset) {
            self.segments[index].gap_hold.take_if(|it| it.undecided.is_none());
        }
    }

    /// Records that no other replica has the [missing oldest segments](Self::lacks_oldest_segments).
    pub fn release_start(&mut self) {
        self.manifest.is_start_undecided = false;
        self.set_unexplained_start(self.start_offset);
        self.list_start();
    }

    /// Whether the oldest segments are missing from a log that records each deletion. No other replica need confirm that.
    pub fn is_start_lost(&self) -> bool {
        self.records_deletions() && self.manifest.contents.unexplained_start.is_some()
    }

    /// Whether Kafka's retention explains the missing oldest segments as well as a loss does.
    pub fn is_start_unrecorded(&self) -> bool {
        self.manifest.is_start_unrecorded || self.has_inherited_start()
    }

    /// Whether the manifest has begun to describe this log.
    pub(super) fn records_deletions(&self) -> bool {
        let known = &self.manifest.contents;
        known.generation > 0 || !known.segments.is_empty() || known.deleted_end.is_some()
    }

    /// Stops consumers at all undecided gaps again.
    pub fn block_gaps(&mut self) {
        self.manifest.is_start_undecided |= self.is_start_unrecorded();
        for hold in self.segments.iter_mut().filter_map(|it| it.gap_hold.as_mut()) {
            hold.is_passable = false;
        }
    }

    /// Lets consumers cross the gaps that end at or below `compacted_end`, or follow signs of compaction, and start at an
    /// [unrecorded](Self::is_start_unrecorded) start.
    pub fn pass_compacted_gaps(&mut self, compacted_end: Offset) {
        self.manifest.is_start_undecided &= !self.is_start_unrecorded();
        for index in 0..self.segments.len() {
            let is_compacted = self.segment_end(index) <= compacted_end;
            if let Some(hold) = &mut self.segments[index].gap_hold {
                hold.is_passable =
                    is_compacted || hold.undecided.as_ref().is_some_and(|it| it.follows_compaction);
            }
        }
    }

    /// Fails if the verification of a segment with any of `offsets` has left its gap undecided.
    pub fn check_gaps_decided(&self, offsets: Range<Offset>) -> Result<(), LogError> {
        let range = self.segment_range(&(offsets.start.max(self.start_offset)..offsets.end));
        let gap = self.segments[range].iter().find_map(|it| it.gap_hold.as_ref()?.undecided.as_ref());
        gap.map_or(Ok(()), |it| Err(self.gap_error(it.offsets.end)))
    }

    /// Fails if a consumer would stop at a gap below `end`.
    pub(super) fn check_gaps_passable(&mut self, end: Offset) -> Result<(), LogError> {
        for index in self.segment_range(&(self.start_offset..end)) {
            let gap_end = self.segment_end(index);
            let Some(hold) = self.segments[index].gap_hold.as_ref().filter(|it| !it.is_passable) else {
                continue;
            };
            if let Some(gap) = hold.undecided.as_ref().filter(|it| it.offsets.end <= end) {
                return Err(self.gap_error(gap.offsets.end));
            }
            if gap_end <= end && self.find_batch(index, gap_end.plus(-1))?.0.is_none() {
                return Err(self.gap_error(gap_end));
            }
        }
        // No verification may have found a gap just before `end` yet.
        if end > self.start_offset
            && let (before, index) = (end.plus(-1), self.segment_index(end.plus(-1)))
            && self.holds_gaps_within(index)
            && let Some(first) = self.find_batch(index, before)?.0
        {
            self.check_inner_gap(index, before, &first.header, |it| it.is_passable)?;
        }
        Ok(())
    }

    /// Fails if the oldest segments are missing, and another replica may have them.
    pub fn check_start_decided(&self) -> Result<(), LogError> {
        if self.lacks_oldest_segments() { self.check_start_confirmed() } else { Ok(()) }
    }

    /// Returns the listed offsets that the files contradicted at startup. The caller must have them verified.
    pub fn take_contradicted(&mut self) -> Vec<Range<Offset>> {
        std::mem::take(&mut self.manifest.contradicted)
    }

    pub(super) fn gap_error(&self, end: Offset) -> LogError {
        LogError::UnexplainedGap { path: self.dir.clone(), end }
    }
}
