//! Compares a log that is being opened with its manifest.
//!
//! Names and sizes are enough for that. A segment is verified only if it differs, or if recovery finds a bad batch among
//! those that are known to have been complete.

use disk::{DirEntry, OpenMode};
use model::Offset;

use super::{RecoveryParams, RecoveryReport, SegmentCorruption};
use crate::damage::Damage;
use crate::dirs::log_dir::MANIFEST_FILE;
use crate::error::LogError;
use crate::log_end::LogEnd;
use crate::manifest::LogManifest;
use crate::partition::Log;
use crate::partition::listing::ignore_temporary;
use crate::repair::STAGED_SUFFIX;
use crate::segment::{BatchCursor, INDEX_SUFFIX, LOG_SUFFIX, LogSegment, file_name, parse_name};
use crate::summary::SummaryCheck;
use crate::trash::remove;

/// A smaller offset index is not examined for preallocation. Kafka's default is 10 MiB.
const PREALLOCATED_BYTES_MIN: u64 = 64 << 10;
const INDEX_ENTRY_BYTES: u64 = 8;

impl Log {
    /// Reads the manifest, and completes or discards an interrupted repair. Returns the resulting directory listing.
    pub(super) fn load_manifest(
        &mut self,
        entries: Vec<DirEntry>,
        params: &RecoveryParams,
    ) -> Result<Vec<DirEntry>, LogError> {
        let (disk, mut stored) = (self.disk.clone(), Some(LogManifest::default()));
        if entries.iter().any(|it| it.name == MANIFEST_FILE) {
            stored = LogManifest::read(disk.as_ref(), &self.dir)
                .map_err(LogError::io("read the manifest of", &self.dir))?
                .filter(|it| !it.owner.is_some_and(|owner| self.is_other_partition(owner)));
        }
        let generation = stored.as_ref().map(|it| it.generation);
        if stored.is_none() {
            let path = self.dir.join(MANIFEST_FILE);
            self.repairs.push(format!(
                "{}: the file is corrupt, or belongs to another log; the segments will be verified again",
                path.display()
            ));
            // An unreadable file could become readable after the log has changed.
            self.manifest.listed_end = Offset::new(i64::MAX);
            self.manifest.is_dirty = true;
        }
        self.manifest.contents = stored.unwrap_or_default();
        self.manifest.listed_end = self.manifest.listed_end.max(self.manifest.contents.end());
        if let Some(prefix) = params.synced_prefix.filter(|it| Some(it.topic_id) == self.topic_id) {
            if generation < Some(prefix.generation) {
                self.manifest.was_rolled_back = !self.manifest.contents.segments.is_empty();
                // The manifest was lost, and a new one must not reach the generation of this prefix.
                (self.manifest.contents.generation, self.manifest.is_dirty) =
                    (prefix.generation.wrapping_add(1), true);
            } else if generation == Some(prefix.generation) && prefix.summary.end <= params.recovery_point {
                self.manifest.list(prefix.summary);
                self.manifest
                    .contents
                    .snapshots
                    .extend(prefix.snapshot_crc.map(|it| (prefix.summary.end, it)));
            }
        }
        self.withdraw_after_kafka(&entries)?;
        let swap = self.manifest.contents.replacement.as_ref();
        let is_abandoned = |base| swap.is_none_or(|it| !it.staged.contains(&base));
        let abandoned: Vec<_> = entries
            .iter()
            .filter(|it| parse_name(&it.name, STAGED_SUFFIX).is_some_and(is_abandoned))
            .collect();
        if swap.is_none() && abandoned.is_empty() {
            return Ok(entries);
        }
        let completed = self.trash.clear_leftovers(&self.dir, &[]).and_then(|clearance| {
            abandoned
                .iter()
                .try_for_each(|it| remove::leftover(disk.as_ref(), &self.dir.join(&it.name), &clearance))?;
            self.install_replacement(&clearance)?;
            disk.list(&self.dir)
        });
        completed.map_err(LogError::io("complete the repair of", &self.dir))
    }

    /// Withdraws all segments if Kafka has loaded the log, and was killed before it [marked the directory](crate::prefixes).
    /// Kafka preallocates the active segment's offset index when it loads a log, and trims it when it closes the log.
    fn withdraw_after_kafka(&mut self, entries: &[DirEntry]) -> Result<(), LogError> {
        let last = entries.iter().filter_map(|it| parse_name(&it.name, LOG_SUFFIX)).max();
        // A closed log that never rolled has no intents, was not compacted, and costs no IO.
        let is_listed =
            self.manifest.contents.end() > Offset::ZERO || self.manifest.contents.deleted_end.is_some();
        let may_be_compacted = last > Some(Offset::ZERO) && is_listed;
        let Some(base) = last.filter(|_| may_be_compacted || self.intents.announced.is_some()) else {
            return Ok(());
        };
        let path = self.dir.join(file_name(base, INDEX_SUFFIX));
        let len = self.disk.file_len(&path).unwrap_or(0);
        // A power loss can leave zeros too, but not more entries than the segment needs.
        if len < PREALLOCATED_BYTES_MIN
            || len / INDEX_ENTRY_BYTES
                <= u64::from(self.load_segment(base)?.size / self.config.index_interval_bytes.max(1))
        {
            return Ok(());
        }
        let index = self.disk.open(&path, OpenMode::WriteExisting).map_err(LogError::io("open", &path))?;
        let mut entry = u64::MAX.to_be_bytes();
        if index.read_at(&mut entry, len - INDEX_ENTRY_BYTES).is_err() || u64::from_be_bytes(entry) != 0 {
            return Ok(());
        }
        self.discard_intents()?;
        self.withdraw(|manifest| {
            manifest.segments.clear();
            manifest.snapshots.clear();
            manifest.damage.clear();
            manifest.replacement = None;
            manifest.deleted_end = None;
        })?;
        // Recovery rebuilds the index.
        ignore_temporary(
            index.truncate(0).and_then(|()| index.sync()).map_err(LogError::io("truncate", &path)),
        )
    }

    /// Returns the segments in `entries` and those that the manifest requires, in order.
    pub(super) fn load_segments(
        &mut self,
        entries: &[DirEntry],
        params: &RecoveryParams,
    ) -> Result<Vec<LogSegment>, LogError> {
        let bases = entries.iter().filter(|it| !it.is_dir).filter_map(|it| parse_name(&it.name, LOG_SUFFIX));
        let mut segments = bases.map(|base| self.load_segment(base)).collect::<Result<Vec<_>, _>>()?;
        segments.sort_by_key(|it| it.base_offset);
        self.remove_stray_segments(&mut segments, entries, params)?;
        let (manifest, start) = (&self.manifest.contents, params.start_offset);
        let listed = manifest.segments.values().map(|it| (it.base, it.end));
        let required: Vec<_> =
            listed.chain(manifest.damage.iter().rev().map(|it| (it.segment, it.offsets.end))).collect();
        for (base, end) in required {
            let at = segments.partition_point(|it| it.base_offset <= base);
            let previous = at.checked_sub(1).map(|it| segments[it].base_offset);
            // An operator may have put the segments of another replica here, which start at other offsets.
            let covers = |it: Offset| {
                self.manifest
                    .contents
                    .segments
                    .get(&it)
                    .is_none_or(|listed| listed.size < segments[at - 1].size)
                    && LogEnd::of_segment(self.disk.as_ref(), &self.dir, it).is_ok_and(|it| it > base)
                    && !self.is_renamed(&segments[at - 1], base)
            };
            let is_missing = previous != Some(base);
            if segments.get(at).is_some_and(|next| next.base_offset < end)
                || (is_missing && (end <= start || previous.is_some_and(covers)))
            {
                self.manifest.contradicted.extend((end > start).then_some(base..end));
                self.manifest.contents.remove(&(base..base.next()));
                self.manifest.is_dirty = true;
            } else if is_missing {
                segments.insert(at, LogSegment::new(base, 0));
            }
        }
        Ok(segments)
    }

    /// Suspects the records after the end that a clean shutdown has recorded, and those that the last startup suspected.
    pub(super) fn compare_end(&mut self, params: &RecoveryParams) {
        if let Some(end) = params.closed_end().filter(|it| *it < self.end_offset) {
            let reason = format!("the log was closed at offset {end}, but has later records");
            let last = self.segments[self.segment_index(end)].base_offset;
            if end == self.manifest.contents.end() {
                self.suspect_from(end, &reason);
            } else if self.manifest.contents.end() <= last && params.high_watermark > Offset::ZERO {
                // No digest shows that the start of that file is the log's own.
                self.suspect_from(last, &reason);
            }
        }
        let stored = self.intents.announced.as_ref().and_then(|it| it.suspect_start);
        if let Some(start) = stored.filter(|it| *it < self.end_offset) {
            self.suspect_from(start, &format!("the records from offset {start} on are still suspect"));
        }
        self.suspect_start =
            self.suspect_start.map(|it| it.max(self.start_offset)).filter(|it| *it < self.end_offset);
        self.recovery_point = self.recovery_point.min(self.trusted_end_offset());
    }

    /// Whether `segment` is the one that is listed at `base`, under a lower name.
    fn is_renamed(&self, segment: &LogSegment, base: Offset) -> bool {
        self.manifest.contents.segments.get(&base).is_some_and(|it| it.size == segment.size)
            && segment.file(self.disk.as_ref(), &self.dir).is_ok_and(|file| {
                BatchCursor::new(file, 0, segment.size).peek_header().is_ok_and(|it| it.base_offset >= base)
            })
    }

    /// Applies the manifest to the segments, and finds the damage of those that are too short. Returns a report if the
    /// segment after the last listed one is missing.
    pub(super) fn compare_segments(
        &mut self,
        params: &RecoveryParams,
    ) -> Result<Option<RecoveryReport>, LogError> {
        let last = self.manifest.contents.segments.get(&self.active_segment().base_offset);
        let missing_active =
            last.filter(|it| it.is_closed && it.size >= self.active_segment().size).map(|it| it.end);
        self.segments.extend(missing_active.map(|base| LogSegment::new(base, 0)));
        for index in 0..self.segments.len() {
            let (base, len) = (self.segments[index].base_offset, self.segments[index].size);
            let next = self.segments.get(index + 1).map(|it| it.base_offset);
            let listed = self.manifest.contents.segments.get(&base).copied();
            let damage: Vec<_> =
                self.manifest.contents.damage.iter().filter(|it| it.segment == base).cloned().collect();
            let size = len.max(listed.map_or(0, |it| it.size)).max(damage.last().map_or(0, |it| it.span.end));
            let is_explained =
                len == size || damage.last().is_some_and(|it| it.span.start <= len && it.span.end == size);
            let segment = &mut self.segments[index];
            if len < size {
                *segment = LogSegment::new(base, size);
            }
            segment.damage = damage;
            let whole = listed.filter(|it| it.size == size).or(segment.summary);
            // The manifest lists no empty segment, so its compacted range explains them.
            let is_emptied =
                size == 0 && segment.damage.is_empty() && next <= Some(self.manifest.contents.compacted_end);
            segment.summary = next.map_or(whole, |next| {
                whole.filter(|it| it.end == next || is_emptied).map(|it| it.closed_at(next))
            });
            let contradicted = listed.filter(|it| it.is_closed && segment.summary.is_none());
            self.manifest.contradicted.extend(contradicted.map(|it| it.base..it.end));
            if !is_explained {
                self.recover_damage(index, params, None)?;
            }
        }
        if missing_active.is_none() {
            return Ok(None);
        }
        // Without the file, the next startup would report it again.
        ignore_temporary(self.segment_file(self.segments.len() - 1).map(drop))?;
        Ok(self.lost_tail(0, params))
    }

    /// Returns a report if the end of the last segment has new damage, because later records may have been lost with it.
    pub(super) fn report_damaged_tail(&self, params: &RecoveryParams) -> Option<RecoveryReport> {
        let (active, known) = (self.active_segment(), &self.manifest.contents.damage);
        let tail = active.damage.last().filter(|it| it.span.end == active.size && !known.contains(it))?;
        self.lost_tail(tail.span.start, params)
    }

    fn lost_tail(&self, position: u32, params: &RecoveryParams) -> Option<RecoveryReport> {
        let is_recorded = params.clean_shutdown && params.recovery_point == self.manifest.contents.end();
        (!is_recorded).then(|| RecoveryReport {
            path: self.active_segment().path(&self.dir),
            position: position.into(),
            bytes: 0,
            reason: "the end of the log is missing or damaged".to_owned(),
            is_torn: false,
        })
    }

    /// Finds the log end offset by scanning the last segment from its last index entry. Returns whether the
    /// scanned part is valid, agrees with the manifest, and reaches the `closed_end` of a clean shutdown.
    pub(super) fn scan_tail(&mut self, last: usize, closed_end: Option<Offset>) -> Result<bool, LogError> {
        let (size, summary, epochs) =
            (self.segments[last].size, self.segments[last].summary, self.epochs.clone());
        let mut check = SummaryCheck::new(self.segments[last].base_offset, None);
        let position = self.cursor_from(last, LogSegment::last_offset_entry).map(|it| it.position());
        match position.and_then(|position| self.scan(last, position, None, &mut check)) {
            Ok(None) if check.has_decreasing_epochs || Some(self.end_offset) < closed_end => {}
            Ok(None) if summary.is_none_or(|it| it.end == self.end_offset && self.epochs == epochs) => {
                return Ok(true);
            }
            Err(error) if error.is_exhausted() => return Err(error),
            _ => {}
        }
        (self.segments[last].size, self.end_offset, self.epochs) = (size, Offset::ZERO, epochs);
        Ok(false)
    }

    /// Scans segment `index`. Returns the first invalid position that is no damage, because it may never have been synced.
    pub(super) fn recover_segment(
        &mut self,
        index: usize,
        params: &RecoveryParams,
    ) -> Result<Option<SegmentCorruption>, LogError> {
        let (base, size) = (self.segments[index].base_offset, self.segments[index].size);
        let (end, epochs, expected) = (self.end_offset, self.epochs.clone(), self.expected_summary(index));
        let mut check = SummaryCheck::new(base, expected);
        let mut scanned = self.scan(index, 0, Some(params.recovery_point), &mut check);
        // A changed base offset looks like a gap.
        let has_new_gap = check.actual.gaps_end > check.covered_end();
        let is_suspect = (!check.has_passed() && self.segments[index].damage.is_empty())
            || check.has_decreasing_epochs
            || match &scanned {
                Ok(None) => false,
                Ok(Some(it)) => {
                    (has_new_gap || check.actual.end < self.complete_end(params))
                        && !(check.has_passed() && self.is_lost_truncation(index, it)?)
                }
                Err(error) => !error.is_exhausted(),
            };
        let after_kill = scanned.as_ref().ok().and_then(Option::as_ref).filter(|_| params.was_killed);
        if after_kill.is_some() || (is_suspect && base < self.complete_end(params)) {
            (self.segments[index].size, self.end_offset, self.epochs) = (size, end, epochs);
            self.recover_damage(index, params, after_kill)?;
            scanned = self.scan(index, 0, Some(params.recovery_point), &mut SummaryCheck::new(base, None));
        }
        let corruption = scanned?;
        let next = self.segments.get(index + 1).map(|it| it.base_offset).filter(|_| corruption.is_none());
        let segment = &mut self.segments[index];
        if let Some(summary) = segment.summary.filter(|_| corruption.is_none()) {
            self.end_offset = self.end_offset.max(summary.end);
            return Ok(None);
        }
        // The scan has verified no CRC below the recovery point.
        let is_verified = !is_suspect
            && !has_new_gap
            && segment.damage.is_empty()
            && check.covered_end() >= params.recovery_point;
        let summary = is_verified.then_some(check.actual);
        segment.summary =
            next.map_or(summary, |next| summary.filter(|it| it.end == next).map(|it| it.closed_at(next)));
        self.manifest.is_dirty |= next.is_some() && is_verified;
        Ok(corruption)
    }

    /// Stores new damage, and completes an interrupted repair.
    pub(super) fn finish_comparison(&mut self, first_dirty: Offset) -> Result<(), LogError> {
        // A checkpoint above the end belongs to an earlier log with this name.
        if first_dirty <= self.end_offset {
            self.first_dirty_max = first_dirty;
            self.detect_older_files(first_dirty);
            let manifest = &mut self.manifest.contents;
            // That file has no checksum. If it is too high, a pass would remove tombstones but not the records that they delete.
            if first_dirty > manifest.compacted_end && !manifest.segments.is_empty() {
                manifest.dirty_from.get_or_insert(manifest.compacted_end);
            }
            manifest.compacted_end = manifest.compacted_end.max(first_dirty);
        }
        if self.manifest.contents.replacement.is_some() {
            self.rebuild_epochs(None)?;
        } else if self.segments.iter().all(|it| it.damage.is_empty()) {
            return Ok(());
        }
        if self.has_deleted_unknown_marker() {
            ignore_temporary(self.forget_deleted_transactions())?;
        }
        self.store_damage()
    }

    /// Notes whether a backup has replaced the manifest of a log that has since been compacted up to `first_dirty`.
    fn detect_older_files(&mut self, first_dirty: Offset) {
        let (manifest, was_rolled_back) = (&self.manifest.contents, self.manifest.was_rolled_back);
        let (listed_end, compacted_end) = (manifest.end(), manifest.compacted_end);
        let is_older = was_rolled_back || (!manifest.segments.is_empty() && compacted_end < first_dirty);
        if !is_older || first_dirty <= listed_end {
            return;
        }
        self.manifest.was_rolled_back = true;
        // The manifest precedes the removal of tombstones. Their end may be from the same backup, and then only a gap shows
        // the older files.
        if was_rolled_back || compacted_end < self.tombstone_end {
            let reason = "older files were copied over this compacted log, and may have deleted keys";
            self.suspect_from(listed_end.max(self.start_offset), reason);
        }
    }

    /// Returns the offset below which all batches are known to have been complete.
    fn complete_end(&self, params: &RecoveryParams) -> Offset {
        self.manifest.contents.end().max(params.recovery_point).max(params.high_watermark)
    }

    /// Verifies segment `index`, and keeps the damage that starts among the complete batches.
    ///
    /// A kill loses no write. So if a scan has found a corruption `after_kill`, all batches before an intact one were complete.
    fn recover_damage(
        &mut self,
        index: usize,
        params: &RecoveryParams,
        after_kill: Option<&SegmentCorruption>,
    ) -> Result<(), LogError> {
        let (complete, next) =
            (self.complete_end(params), self.segments.get(index + 1).map(|it| it.base_offset));
        let limit = Offset::new(self.segments[index].base_offset.get().saturating_add(1 << 31));
        let mut damage = self.find_damage(index, next.unwrap_or(limit))?;
        let is_tail = |it: &Damage| next.is_none() && it.offsets.end == limit;
        // The records of a torn write may contain batches, but those do not reach the end of the file.
        let trusts_later_batches = after_kill.is_some_and(|it| !(it.is_torn && damage.iter().any(is_tail)));
        damage.retain(|it| it.offsets.start < complete || (trusts_later_batches && !is_tail(it)));
        let segment = &mut self.segments[index];
        if let Some(tail) = damage.last_mut().filter(|it| is_tail(it)) {
            tail.offsets.end = complete.min(limit);
            segment.summary = segment.summary.filter(|it| it.end == complete);
        }
        if segment.has_other_damage(&damage) {
            segment.set_damage(damage);
        }
        Ok(())
    }
}
