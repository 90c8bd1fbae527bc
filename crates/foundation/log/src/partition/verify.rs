//! The log's part of verification: reports its damage, starts verifiers, and applies their results.

use std::io;
use std::ops::Range;

use model::Offset;

use crate::damage::{Damage, DamageCause};
use crate::error::LogError;
use crate::integrity::Integrity;
use crate::manifest::Replacement;
use crate::partition::Log;
use crate::segment::{HeaderMismatch, LogSegment};
use crate::summary::Digest;
use crate::verifier::inner_gaps::InnerGaps;
use crate::verifier::{SegmentView, Verifier, VerifyOptions, VerifyOutcome};

impl Log {
    /// Returns the damaged ranges from the log start offset on, in order.
    pub fn damage(&self) -> Vec<Damage> {
        let clip = |it: &Damage| Damage {
            offsets: it.offsets.start.max(self.start_offset)..it.offsets.end,
            ..it.clone()
        };
        self.damage_in(self.start_offset..self.end_offset).map(clip).collect()
    }

    /// Whether the log has damage.
    pub fn is_damaged(&self) -> bool {
        self.damage_in(self.start_offset..self.end_offset).next().is_some()
    }

    /// Returns the state of a range.
    pub fn integrity(&self, offsets: Range<Offset>) -> Integrity {
        let offsets = offsets.start.max(self.start_offset)..offsets.end.min(self.end_offset);
        if self.damage_in(offsets.clone()).next().is_some() {
            return Integrity::Damaged;
        }
        // A segment with damage elsewhere has been read, but gets no digest before its repair.
        let mut segments = self.segments[self.segment_range(&offsets)].iter();
        if segments.all(|it| it.summary.is_some() || !it.damage.is_empty()) {
            Integrity::Verified
        } else {
            Integrity::Unverified
        }
    }

    /// Starts to verify the segment that has `from`. Returns `None` at the log end offset.
    pub fn begin_verify(&self, from: Offset, options: VerifyOptions) -> Option<Verifier> {
        let from = from.max(self.start_offset);
        let index = self.segment_index(from);
        (from < self.end_offset).then(|| self.verifier(index, self.segment_end(index), options))
    }

    /// Lists the verified segment, or records its damage.
    pub fn finish_verify(&mut self, verifier: Verifier) -> Result<VerifyOutcome, LogError> {
        assert!(verifier.is_done(), "{}: a verification is incomplete", self.dir.display());
        self.prepare_write()?;
        let Verifier { view, check, mut damage, undecided, aborts, .. } = verifier;
        let Some(index) = self.index_of(&view) else { return Ok(VerifyOutcome::Stale) };
        let (size, end) = (self.segments[index].size, self.segment_end(index));
        // Appends since the snapshot may have gone to a file that no longer has a name.
        if let Some(tail) =
            damage.last_mut().filter(|it| it.span.end == view.size && it.cause == DamageCause::Missing)
        {
            (tail.span.end, tail.offsets.end) = (size, end);
        }
        let is_intact = damage.is_empty() && undecided.is_none();
        let affects_transactions = self.segments[index].damage.iter().any(Damage::affects_transactions);
        if self.segments[index].has_other_damage(&damage) {
            // The handle with the unsynced writes must report their errors before it is closed.
            super::listing::ignore_temporary(self.flush())?;
            let offsets = self.offsets_to_rebuild(view.offsets.start..end);
            self.set_damage(index, damage)?;
            if affects_transactions {
                self.manifest.contents.replacement = Some(Replacement { offsets, ..Replacement::default() });
            }
            self.store_damage()?;
        } else if let Some(mismatch) = &mut self.segments[index].header_mismatch {
            *mismatch = HeaderMismatch::Harmless;
        }
        match undecided {
            Some(gap) if self.segments[index].summary.is_none() => {
                self.segments[index].gap_hold.get_or_insert_default().undecided = Some(gap);
            }
            _ => self.segments[index].gap_hold = None,
        }
        if is_intact && !self.is_damaged() {
            self.scan_around_damage(|log| log.complete_txn_index(index, &aborts))?;
        }
        if is_intact && self.segments[index].summary.is_none() {
            let (summary, is_closed) =
                (self.extend_summary(index, check.actual, size), index + 1 < self.segments.len());
            self.segments[index].summary = summary.map(|it| if is_closed { it.closed_at(end) } else { it });
            if is_closed {
                if size == 0 {
                    // The manifest lists no empty segment.
                    self.manifest.contents.compacted_end = self.manifest.contents.compacted_end.max(end);
                }
                self.manifest.is_dirty = true;
                self.store_manifest()?;
            } else if let Some(synced) = summary.filter(|it| it.end <= self.recovery_point) {
                self.manifest.list(synced);
            }
        }
        let is_damaged = self.integrity(view.offsets) == Integrity::Damaged;
        Ok(if is_damaged { VerifyOutcome::Damaged } else { VerifyOutcome::Intact })
    }

    /// Records the [missing oldest segments](Self::lacks_oldest_segments) as damage, and lowers the log start offset to the
    /// recorded one. `first_batch` is the base offset of another replica's batch there.
    pub fn record_missing_start(&mut self, first_batch: Offset) -> Result<(), LogError> {
        let (start, end) = (self.recorded_start_offset(), self.segments[0].base_offset);
        if start >= end || end != self.start_offset {
            return Ok(());
        }
        self.prepare_write()?;
        self.abandon_swap()?;
        // The missing segments may have had the last records of a trash entry.
        if start > Offset::ZERO && !self.trash.ends_at(self.topic_id, start) {
            self.detach_entries()?;
        }
        let base = first_batch.clamp(Offset::ZERO, start);
        let mut missing = LogSegment::new(base, 0);
        missing.summary = None;
        missing.damage.push(Damage {
            offsets: base..end,
            segment: base,
            cause: DamageCause::Missing,
            span: 0..0,
            unstable_from: None,
        });
        self.segments.insert(0, missing);
        self.start_offset = start;
        self.set_unexplained_start(start);
        self.truncations += 1;
        self.check_segments();
        self.store_damage()
    }

    /// Returns a function that finds out, without the log's lock, whether appends are lost: the active segment or the
    /// directory was removed, or was replaced with a shorter copy.
    pub fn probe_active_segment(&self) -> Box<dyn FnOnce() -> bool + Send> {
        let (disk, dir, active) = (self.disk.clone(), self.dir.clone(), self.active_segment());
        let (path, size) = (active.path(&dir), u64::from(active.size));
        Box::new(move || match disk.file_len(&path) {
            Ok(len) => len < size,
            Err(error) => {
                error.kind() == io::ErrorKind::NotFound
                    && (size > 0 || matches!(disk.exists(&dir), Ok(false)))
            }
        })
    }

    /// Recreates the directory if it was removed, and records all segments as missing. The caller must have checked that
    /// its log directory is still mounted.
    pub fn recreate_missing_dir(&mut self) -> Result<(), LogError> {
        self.check_not_poisoned()?;
        let Some(parent) = self.dir.parent().filter(|_| self.is_dir_missing()) else { return Ok(()) };
        self.disk.create_dir_all(&self.dir).map_err(LogError::io("create", &self.dir))?;
        let synced = self.disk.sync_dir(parent).map_err(LogError::io("sync", parent));
        (self.topic_id_unwritten, self.dir_unsynced) = (true, true);
        self.epochs.mark_dirty();
        for index in 0..self.segments.len() {
            self.segments[index].close_file();
            let damage = self.find_damage(index, self.segment_end(index))?;
            self.set_damage(index, damage)?;
        }
        // The manifest comes first, so that no crash leaves a directory that looks like an empty log of the topic.
        self.store_manifest()?;
        self.segment_file(self.segments.len() - 1)?;
        self.store_tombstone_end()?;
        self.store_damage().and(synced)
    }

    /// Whether an operation failed because the directory was removed. That is damage, and no failure of the disk.
    pub(super) fn lacks_dir(&self, error: &io::Error) -> bool {
        error.kind() == io::ErrorKind::NotFound && self.is_dir_missing()
    }

    /// Whether the directory was removed from its log directory. Blocks on the file system.
    pub fn is_dir_missing(&self) -> bool {
        matches!(self.disk.exists(&self.dir), Ok(false))
            && self.dir.parent().is_some_and(|it| matches!(self.disk.exists(it), Ok(true)))
    }

    /// Returns the digest of the batches whose last offset is in the range.
    pub fn digest(&mut self, offsets: Range<Offset>) -> Result<Digest, LogError> {
        self.check_in_range(offsets.start)?;
        self.check_in_range(offsets.end)?;
        self.check_undamaged(offsets.clone())?;
        let mut digest = Digest::default();
        for index in self.segment_range(&offsets) {
            if let Some(whole) =
                self.segments[index].summary.filter(|it| offsets.start <= it.base && it.end <= offsets.end)
            {
                digest += whole.digest;
                continue;
            }
            // A range often ends just before the log does, and then the rest is less to read.
            if let Some(whole) = self.segments[index].summary.filter(|it| offsets.start <= it.base)
                && whole.end.since(offsets.end) < offsets.end.since(whole.base)
                && self.segments[index].damage.is_empty()
            {
                digest += Digest(whole.digest.0.wrapping_sub(self.digest(offsets.end..whole.end)?.0));
                continue;
            }
            let mut cursor = self.cursor_from(index, |it| it.floor_by_offset(offsets.start))?;
            while let Some(batch) = cursor.next().map_err(|it| self.scan_error(&self.segments[index], it))?
                && batch.header.last_offset() < offsets.end
            {
                if batch.header.last_offset() >= offsets.start {
                    digest += Digest::of(&batch.header);
                }
            }
        }
        Ok(digest)
    }

    pub(super) fn damage_in(&self, offsets: Range<Offset>) -> impl Iterator<Item = &Damage> {
        let segments = self.segments[self.segment_range(&offsets)].iter();
        segments.flat_map(|it| &it.damage).filter(move |it| it.overlaps(&offsets))
    }

    /// Fails if any of `offsets` is known to be damaged.
    pub fn check_undamaged(&self, offsets: Range<Offset>) -> Result<(), LogError> {
        self.damage_in(offsets.start.max(self.start_offset)..offsets.end)
            .next()
            .map_or(Ok(()), |it| Err(self.damage_error(it)))
    }

    pub(super) fn damage_error(&self, damage: &Damage) -> LogError {
        let offsets = damage.offsets.start.max(self.start_offset)..damage.offsets.end;
        LogError::Damaged { path: damage.path(&self.dir), offsets }
    }

    /// Returns the indexes of the segments that overlap `offsets`.
    pub(super) fn segment_range(&self, offsets: &Range<Offset>) -> Range<usize> {
        if offsets.is_empty() {
            0..0
        } else {
            self.segment_index(offsets.start)..self.segment_index(offsets.end.plus(-1)) + 1
        }
    }

    /// Returns a snapshot of segment `index`, whose batches end at or below `end`.
    pub(super) fn segment_view(&self, index: usize, end: Offset) -> SegmentView {
        let segment = &self.segments[index];
        SegmentView {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            id: segment.id(),
            truncations: self.truncations,
            offsets: segment.base_offset..end,
            size: segment.size,
            expected: self.expected_summary(index),
            epochs: self.epochs.clone(),
            corrupt: segment
                .damage
                .iter()
                .filter(|it| it.cause == DamageCause::Corrupt)
                .map(|it| it.span.clone())
                .collect(),
            rejected: self.intents.check.and_then(|it| it.rejected),
        }
    }

    /// Returns the index of a segment, if only appends have changed it since its snapshot.
    pub(super) fn index_of(&self, view: &SegmentView) -> Option<usize> {
        let index = self.segment_index(view.offsets.start);
        (self.segments[index].id() == view.id && self.truncations == view.truncations && self.dir == view.dir)
            .then_some(index)
    }

    /// Verifies segment `index` under the lock, after a scan has failed in it.
    pub(super) fn find_damage(&self, index: usize, end: Offset) -> Result<Vec<Damage>, LogError> {
        let mut verifier = self.verifier(index, end, VerifyOptions::default());
        verifier.step(usize::MAX)?;
        Ok(verifier.damage)
    }

    /// Runs a repeatable `scan`. If it fails in a segment with unknown damage, records that damage and runs it again.
    pub(super) fn scan_around_damage(
        &mut self,
        scan: impl Fn(&mut Self) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        for _ in 0..self.segments.len() {
            let Err(error) = scan(self) else { return Ok(()) };
            let (LogError::Corrupt { path, .. } | LogError::Io { path, .. }) = &error else {
                return Err(error);
            };
            let Some(index) = self.segments.iter().position(|it| it.path(&self.dir) == *path) else {
                return Err(error);
            };
            if !self.record_new_damage(index)? {
                return Err(error);
            }
        }
        scan(self)
    }

    /// Verifies segment `index` under the lock. Returns whether its damage has changed.
    pub(super) fn record_new_damage(&mut self, index: usize) -> Result<bool, LogError> {
        let damage = self.find_damage(index, self.segment_end(index))?;
        let is_new = self.segments[index].has_other_damage(&damage);
        if is_new {
            self.set_damage(index, damage)?;
        }
        Ok(is_new)
    }

    fn set_damage(&mut self, index: usize, damage: Vec<Damage>) -> Result<(), LogError> {
        // A cleaner pass or a repair in progress relies on the earlier damage.
        self.abandon_swap()?;
        self.truncations += 1;
        self.manifest.is_dirty = true;
        let had_damage = !self.segments[index].damage.is_empty();
        self.segments[index].set_damage(damage);
        // The indexes may lack batches that are readable again.
        if had_damage { self.rebuild_indexes(index) } else { Ok(()) }
    }

    fn verifier(&self, index: usize, end: Offset, options: VerifyOptions) -> Verifier {
        let segment = &self.segments[index];
        let is_unlisted = segment.summary.is_none() && index + 1 < self.segments.len();
        // Weaker options must not end known damage.
        let (inner, last): (Vec<_>, Vec<_>) = (segment.damage.iter().filter(|it| it.span.is_empty()))
            .partition(|it| it.span.start < segment.size && it.offsets.end < end);
        let inner_gaps = InnerGaps::new(
            self.legitimate_gaps_end(index).filter(|_| options.forbids_gaps),
            inner.into_iter().map(|it| it.offsets.clone()).collect(),
        );
        let options = VerifyOptions {
            bypasses_cache: options.bypasses_cache || !segment.damage.is_empty(),
            forbids_gaps: !last.is_empty() || (options.forbids_gaps && is_unlisted),
        };
        Verifier::new(self.segment_view(index, end), options, inner_gaps)
    }
}
