//! The log's part of a [repair](crate::repair): plans it, and swaps the staged segments in.
//!
//! ```text
//!  step                                                    recovery after a crash
//!  the staged files are synced, the old ones preserved     removes the staged files
//!  the manifest lists the new segments and the swap        completes the swap
//!  files are renamed, and transaction state is rebuilt     completes the swap
//!  the manifest no longer has the swap
//! ```

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use model::{Offset, ProducerEpoch};
use records::batch::EndMarker;
use removal::Disposal;

use crate::damage::Damage;
use crate::error::LogError;
use crate::manifest::Replacement;
use crate::partition::Log;
use crate::partition::listing::ignore_temporary;
use crate::partition::transactions::MARKER_BYTES_MAX;
use crate::producers::ProducerStateManager;
use crate::repair::{LostMarker, Repair, RepairError, RepairPart, RepairRead, RepairScope, staged_path};
use crate::segment::{BatchCursor, LogSegment};
use crate::transactions::TransactionIndex;
use crate::trash::remove::{self, Clearance};

impl Log {
    /// Locates the first batches of a range for the repair of another replica. It crosses unexplained gaps, so that two
    /// replicas can decide the same one.
    pub fn read_for_repair(
        &mut self,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<RepairRead, LogError> {
        self.check_in_range(offsets.start)?;
        self.check_in_range(offsets.start.next())?;
        let mut end = offsets.end.min(self.end_offset);
        let mut located = self.locate_across(offsets.start..end, bytes_max, true, |_| true)?;
        // A batch across the end of the range must not look like a gap.
        if located.is_none()
            && let Some(across) = self.batch_at(offsets.start)?.filter(|it| it.base_offset < end)
        {
            end = across.next_offset();
            located = self.locate_across(offsets.start..end, bytes_max, true, |_| true)?;
        }
        let path = self.segments[located.as_ref().map_or(0, |(index, _)| *index)].path(&self.dir);
        let batches = located.map(|(_, it)| (it.file, it.position..it.position + it.len as u64));
        Ok(RepairRead { path, offsets: offsets.start..end, batches })
    }

    /// Whether a digest covers all damage of the segment that has offset `at`.
    pub fn can_prove_repair(&self, at: Offset) -> bool {
        let index = self.segment_index(at);
        let covered_end =
            self.expected_summary(index).filter(|it| it.size > 0).map_or(Offset::ZERO, |it| it.end);
        self.segments[index]
            .damage
            .iter()
            .all(|it| self.start_offset <= it.offsets.start && it.offsets.end <= covered_end)
    }

    /// Whether the manifest lists no batch of the segment that has offset `at`.
    pub fn is_unlisted(&self, at: Offset) -> bool {
        self.expected_summary(self.segment_index(at)).is_none_or(|it| it.size == 0)
    }

    /// Whether the transaction state includes the damaged batches.
    pub fn knows_outcomes(&self) -> bool {
        self.damage_in(self.start_offset..self.end_offset).all(|it| it.unstable_from.is_none())
    }

    /// Starts to repair the damage at offset `at`. A log can have one repair at a time.
    pub fn begin_repair(&mut self, at: Offset, scope: RepairScope) -> Result<Repair, RepairError> {
        self.prepare_write()?;
        if self.check_undamaged(at..at.next()).is_ok() {
            return Err(RepairError::Stale);
        }
        self.verify_epochs_after_damage()?;
        let index = self.segment_index(at);
        // All offsets below `fetched_end` are fetched, and the local batches from `position` on are copied.
        let (range, (fetched_end, position)) = match scope {
            RepairScope::Compacted { peer_end, .. } => {
                let end = peer_end.max(self.compacted_end()).max(at.next());
                (0..self.segment_index(end.plus(-1)) + 1, self.boundary_from(end)?)
            }
            RepairScope::Segment => (index..index + 1, (self.segment_end(index), self.segments[index].size)),
            RepairScope::Ranges | RepairScope::AcceptLoss => (index..index + 1, (Offset::ZERO, 0)),
        };
        let (base, last) = (self.segments[range.start].base_offset, range.end - 1);
        // The staged segment is listed, with any gap that it copies.
        if self.segments[last].gap_hold.is_some() && fetched_end < self.segment_end(last) {
            return Err(self.gap_error(self.segment_end(last)).into());
        }
        if range.end == self.segments.len() {
            self.roll(self.end_offset)?;
        }
        if self.recovery_point < self.segment_end(last) {
            self.flush()?;
        }
        // Recovery must not take the new staged files for those of an earlier swap.
        if self.manifest.is_dirty {
            self.write_manifest(self.manifest_below(self.recovery_point), false)?;
        }
        let mut view = self.segment_view(last, self.segment_end(last));
        let first = if fetched_end > base { base } else { self.segments[last].damage[0].offsets.start };
        // No peer serves the records below the log start offset, and the digest includes them.
        if matches!(scope, RepairScope::Compacted { .. }) || first < self.start_offset {
            view.expected = None;
        }
        let is_unproven = view.expected.is_none() && first.max(self.start_offset) < self.compacted_end();
        if is_unproven && matches!(scope, RepairScope::Ranges | RepairScope::Segment) {
            return Err(RepairError::Differs);
        }
        let mut repair = Repair::new(scope, base, view, self.config.clone());
        repair.omits_deleted = first < self.start_offset;
        repair.sources = self.segments[range.clone()].iter().map(LogSegment::id).collect();
        repair.size_bytes = self.segments[range].iter().map(|it| u64::from(it.size)).sum();
        repair.parts = self.plan_parts(last, base..fetched_end, position).into();
        if scope == RepairScope::AcceptLoss {
            for number in 0..self.segments[last].damage.len() {
                repair.markers.extend(self.lost_markers(last, number)?);
            }
            let aborted = self.aborted_between(base, self.end_offset)?;
            let aborted = aborted.iter().map(|it| (it.producer, it.first_offset..it.last_offset));
            let open = self
                .producers
                .states()
                .filter_map(|it| Some((it.id, it.transaction_start?..self.end_offset)));
            repair.uncommitted = self.knows_outcomes().then(|| aborted.chain(open).collect());
        }
        Ok(repair)
    }

    /// Swaps the staged segments in. The replaced files get `disposal`.
    pub fn finish_repair(&mut self, mut repair: Repair, disposal: &Disposal) -> Result<(), RepairError> {
        assert!(repair.is_done, "{}: a repair is incomplete", self.dir.display());
        self.prepare_write()?;
        let offsets = repair.offsets();
        let range = self.segment_range(&offsets);
        let current: Vec<_> = self.segments[range.clone()].iter().map(LogSegment::id).collect();
        if self.index_of(&repair.view).is_none() || current != repair.sources {
            return Err(RepairError::Stale);
        }
        self.abandon_swap()?;
        if repair.omits_deleted {
            // A restore in place would leave a gap.
            self.detach_entries()?;
        }
        if !repair.kept.is_empty() {
            repair.staged[0].summary = self.segments[range.start].summary;
            repair.staged[0].damage.clone_from(&repair.kept);
        }
        self.discard_intents()?;
        let clearance = self.clear_damaged(range.clone(), disposal)?;
        let committed = self.commit_repair(&repair, range.clone());
        // After any other error the manifest may name the staged files, so they must stay.
        let is_rejected = committed.as_ref().is_err_and(LogError::is_full);
        let mut staged = if is_rejected { Vec::new() } else { std::mem::take(&mut repair.staged) };
        committed?;
        self.truncations += 1;
        self.dir_unsynced = true;
        self.poison_on_error(|log| log.install_replacement(&clearance), "replace a segment of")?;
        if let Some(Replacement { offsets, .. }) = &self.manifest.contents.replacement
            && offsets.is_empty()
        {
            let old = &self.segments[range.start];
            (staged[0].txn_index, staged[0].is_txn_index_verified) =
                (old.txn_index.clone(), old.is_txn_index_verified);
        }
        self.segments.splice(range, staged).for_each(|old| old.close_file());
        self.check_segments();
        for index in self.segment_range(&offsets) {
            let persist =
                |log: &mut Self| log.segments[index].persist_indexes(log.disk.as_ref(), &log.dir, true);
            ignore_temporary(self.poison_unless_temporary(persist, "write"))?;
        }
        if repair.changes_epochs {
            self.rebuild_epochs(None)?;
        }
        if repair.omits_deleted {
            ignore_temporary(self.forget_deleted_transactions())?;
        }
        Ok(self.store_damage()?)
    }

    /// Whether the producer state may lack a marker that is below the log start offset, where no repair reaches it.
    pub(super) fn has_deleted_unknown_marker(&self) -> bool {
        self.damage_in(self.segments[0].base_offset..self.start_offset)
            .any(|it| it.offsets.end <= self.start_offset && it.unstable_from.is_some())
    }

    /// Ends the open transactions without a record from the log start offset on, also in the snapshots.
    pub(super) fn forget_deleted_transactions(&mut self) -> Result<(), LogError> {
        self.finish_replacement()?;
        let (start, mut producers) = (self.start_offset, self.producers.clone());
        if !producers.forget_transactions_below(start) {
            return Ok(());
        }
        // After a restore in place, their records would count as committed.
        self.detach_entries()?;
        self.producers = producers;
        let bases: Vec<Offset> = self.base_offsets().filter(|it| *it >= start).collect();
        self.remove_snapshots(|it, _| it > start && bases.binary_search(&it).is_err())?;
        for base in bases {
            let (mut stored, at) = self.producers_at(base)?;
            if at == base && stored.forget_transactions_below(start) {
                self.remove_snapshots(|it, _| it == base)?;
                self.dir_unsynced = true;
                self.write_snapshot(base, &stored.encode())?;
            }
        }
        Ok(())
    }

    /// Renames and removes the files of the swap in the manifest. It can be repeated.
    pub(super) fn install_replacement(&self, clearance: &Clearance) -> io::Result<()> {
        let (Some(swap), disk) = (&self.manifest.contents.replacement, self.disk.as_ref()) else {
            return Ok(());
        };
        for &base in &swap.staged {
            let staged = staged_path(&self.dir, base);
            if disk.exists(&staged)? {
                remove::replace_segment(disk, &self.dir, &LogSegment::new(base, 0), &staged, clearance)?;
            }
        }
        swap.obsolete
            .iter()
            .try_for_each(|&base| remove::segment(disk, &self.dir, &LogSegment::new(base, 0), clearance))
    }

    /// Rebuilds the transaction state after a swap. Until that succeeds, writes and `read_committed` fetches fail.
    #[inline]
    pub(super) fn finish_replacement(&mut self) -> Result<(), LogError> {
        let Some(offsets) = self.manifest.contents.replacement.as_ref().map(|it| it.offsets.clone()) else {
            return Ok(());
        };
        if !offsets.is_empty() {
            self.scan_around_damage(|log| log.rebuild_transactions(&offsets))?;
        }
        (self.manifest.contents.replacement, self.manifest.is_dirty) = (None, true);
        Ok(())
    }

    /// Returns the offsets whose transaction state must be rebuilt when the damage in `offsets` changes. A replay across
    /// it may have rebuilt any later index, although the snapshots in between are right.
    pub(super) fn offsets_to_rebuild(&self, offsets: Range<Offset>) -> Range<Offset> {
        // Damage without bytes was a gap, which a replay may have crossed before it was decided.
        let was_replayed =
            self.damage_in(offsets.clone()).any(|it| it.unstable_from.is_some() || it.span.is_empty());
        if was_replayed { offsets.start..self.end_offset.next() } else { offsets }
    }

    /// Rebuilds the transaction indexes of the segments with `offsets`. Continues with later indexes, snapshots and the
    /// producer state until a snapshot agrees.
    fn rebuild_transactions(&mut self, offsets: &Range<Offset>) -> Result<(), LogError> {
        let first = self.segment_index(offsets.start);
        let bases: Vec<Offset> = self.base_offsets().collect();
        // A snapshot from a shutdown may lack the same batches.
        self.remove_snapshots(|it, _| it > offsets.start && bases.binary_search(&it).is_err())?;
        let (mut producers, mut from) = self.producers_at(bases[first])?;
        if from < self.compacted_end() {
            self.forget_compacted_transactions(&mut producers, self.end_offset)?;
        }
        for (index, &base) in bases.iter().enumerate().skip(first) {
            if base >= offsets.end {
                let (stored, at) = self.producers_at(base)?;
                if at == base && includes(&stored, &producers) {
                    return Ok(());
                }
            }
            if index > first {
                self.remove_snapshots(|it, _| it == base)?;
                self.dir_unsynced = true;
                ignore_temporary(self.write_snapshot(base, &producers.encode()))?;
            }
            let mut rebuilt = TransactionIndex::empty();
            self.replay(&mut producers, from, index, |of, aborted| {
                if of == index {
                    rebuilt.push(aborted)
                }
            })?;
            (self.segments[index].txn_index, self.segments[index].is_txn_index_verified) = (rebuilt, true);
            from = self.segment_end(index);
        }
        producers.inherited = std::mem::take(&mut self.producers.inherited);
        self.producers = producers;
        Ok(())
    }

    /// Returns the first offset from `end` on that is neither inside a batch nor inside damage, and its position in the
    /// segment that has the offset before `end`.
    fn boundary_from(&mut self, end: Offset) -> Result<(Offset, u32), RepairError> {
        if end > self.end_offset {
            return Err(RepairError::Stale);
        }
        if let Some(damage) = self.damage_in(end.plus(-1)..end).next() {
            return Ok((damage.offsets.end, damage.span.end));
        }
        let index = self.segment_index(end.plus(-1));
        Ok(match self.find_batch(index, end.plus(-1))?.0 {
            Some(batch) => (batch.header.next_offset(), batch.end()),
            None => (self.segment_end(index), self.segments[index].size),
        })
    }

    /// Returns `fetched`, followed by the intact and damaged parts of segment `index` from `position` on.
    fn plan_parts(&self, index: usize, fetched: Range<Offset>, mut position: u32) -> Vec<RepairPart> {
        let fetch = |it: &Range<Offset>| RepairPart::Fetched(it.start.max(self.start_offset)..it.end);
        let (segment, mut parts) = (&self.segments[index], vec![fetch(&fetched)]);
        for damage in segment.damage.iter().filter(|it| it.offsets.end > fetched.end) {
            parts.extend([RepairPart::Local(position..damage.span.start), fetch(&damage.offsets)]);
            position = damage.span.end;
        }
        parts.push(RepairPart::Local(position..segment.size));
        parts.retain(|part| match part {
            RepairPart::Local(span) | RepairPart::Damaged(span) => !span.is_empty(),
            RepairPart::Fetched(offsets) => !offsets.is_empty(),
        });
        parts
    }

    /// Returns the markers that damage `number` of segment `index` needs, so that no earlier record gets the outcome of a
    /// later transaction. An unknown outcome becomes an abort.
    fn lost_markers(&mut self, index: usize, number: usize) -> Result<Vec<LostMarker>, LogError> {
        if self.is_one_data_batch(index, &self.segments[index].damage[number]) {
            return Ok(Vec::new());
        }
        let lost = self.segments[index].damage[number].offsets.clone();
        let aborted = self.aborted_between(lost.start, lost.end)?;
        let is_known = self.segments[index].damage[number].unstable_from.is_none();
        let (producers, next_commits) = self.transactions_across(lost.start)?;
        let lost_marker = |offsets, producer, commit| {
            let state = producers.states().find(|it| it.id == producer);
            let marker =
                EndMarker { commit, coordinator_epoch: state.map_or(0, |it| it.coordinator_epoch.max(0)) };
            LostMarker {
                offsets,
                producer,
                epoch: state.map_or(ProducerEpoch::new(0), |it| it.epoch),
                marker,
            }
        };
        let aborts = aborted.iter().filter(|it| lost.contains(&it.last_offset));
        let mut markers: Vec<_> =
            aborts.map(|it| lost_marker(it.last_offset..it.last_offset.next(), it.producer, false)).collect();
        for open in producers.states().filter(|it| it.transaction_start.is_some()) {
            let is_aborted = aborted.iter().any(|it| it.producer == open.id && it.first_offset < lost.start);
            let is_open = self
                .producers
                .states()
                .any(|it| it.id == open.id && it.transaction_start.is_some_and(|it| it < lost.start));
            let continues = is_open || next_commits.get(&open.id.get()) == Some(&true);
            if !(is_aborted || (is_known && continues)) {
                markers.push(lost_marker(lost.clone(), open.id, is_known));
            }
        }
        Ok(markers)
    }

    /// Whether the first header in `damage` has exactly its size and offsets, and they are not those of a marker.
    fn is_one_data_batch(&self, index: usize, damage: &Damage) -> bool {
        let Ok(file) = self.segment_file(index) else { return false };
        BatchCursor::new(file, damage.span.start, damage.span.end).peek_header().is_ok_and(|it| {
            it.size_bytes == damage.span.len()
                && (it.base_offset..it.next_offset()) == damage.offsets
                && (it.last_offset_delta > 0 || it.size_bytes > MARKER_BYTES_MAX)
        })
    }

    /// Returns the producer state at `offset`, and whether the next readable marker of each open transaction commits.
    pub(super) fn transactions_across(
        &mut self,
        offset: Offset,
    ) -> Result<(ProducerStateManager, BTreeMap<i64, bool>), LogError> {
        let (producers, mut commits) = (self.replay_producers(offset)?, BTreeMap::new());
        let is_open = |id| producers.states().any(|it| it.id.get() == id && it.transaction_start.is_some());
        let is_complete = |commits: &BTreeMap<_, _>| commits.len() == producers.open_transaction_count();
        let mut indexes = self.segment_range(&(offset..self.end_offset));
        while !is_complete(&commits)
            && let Some(index) = indexes.next()
        {
            let mut cursor = self.cursor_from(index, |it| it.floor_by_offset(offset))?;
            while !is_complete(&commits)
                && let Some(batch) = cursor.next().map_err(|it| self.scan_error(&self.segments[index], it))?
            {
                let header = &batch.header;
                if let Some(marker) = self.read_marker(index, &batch)?
                    && header.base_offset >= offset
                    && is_open(header.producer_id)
                {
                    commits.entry(header.producer_id).or_insert(marker.commit);
                }
            }
        }
        Ok((producers, commits))
    }

    /// Returns the producer state at `offset`, from the last snapshot before it and the batches in between.
    pub(super) fn replay_producers(&mut self, offset: Offset) -> Result<ProducerStateManager, LogError> {
        let (mut producers, from) = self.producers_at(offset)?;
        for index in self.segment_range(&(from..offset)) {
            let mut cursor = self.cursor_from(index, |it| it.floor_by_offset(from))?;
            while let Some(batch) = cursor.next().map_err(|it| self.scan_error(&self.segments[index], it))?
                && batch.header.base_offset < offset
            {
                if batch.header.base_offset >= from {
                    producers.apply(&batch.header, self.read_marker(index, &batch)?);
                }
            }
        }
        Ok(producers)
    }

    /// Preserves the files that the segments in `range` still have.
    fn clear_damaged(&self, range: Range<usize>, disposal: &Disposal) -> Result<Clearance, LogError> {
        let removed =
            self.removed(self.segments[range.start].base_offset, self.segment_end(range.end - 1), None);
        let files = self.segments[range].iter().map(|it| match self.load_segment(it.base_offset) {
            Err(LogError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Ok(LogSegment::new(it.base_offset, 0))
            }
            loaded => loaded,
        });
        let cleared =
            self.trash.clear_end(&removed, (&files.collect::<Result<Vec<_>, _>>()?, None), disposal);
        cleared.map_err(LogError::io("move segments to the trash from", &self.dir))
    }

    /// Writes the manifest in which the staged segments replace those in `range`.
    fn commit_repair(&mut self, repair: &Repair, range: Range<usize>) -> Result<(), LogError> {
        let (mut manifest, offsets) = (self.manifest_below(self.recovery_point), repair.offsets());
        if let RepairScope::Compacted { peer_end, tombstone_end } = repair.scope {
            self.set_tombstone_end(self.tombstone_end.max(tombstone_end))?;
            manifest.compacted_end = manifest.compacted_end.max(peer_end);
            // The peer may have compacted less.
            manifest.dirty_from = Some(offsets.start);
        }
        manifest.generation = manifest.generation.wrapping_add(1);
        manifest.remove(&offsets);
        if !repair.kept.is_empty() {
            manifest.segments.extend(repair.view.expected.map(|it| (it.base, it)));
            manifest.damage.extend(repair.kept.iter().cloned());
        }
        manifest.segments.extend(repair.staged.iter().filter_map(|it| Some((it.base_offset, it.summary?))));
        manifest.lost.extend(repair.lost.iter().cloned());
        let staged: Vec<Offset> = repair.staged.iter().map(|it| it.base_offset).collect();
        let old = &self.segments[range];
        let obsolete = old.iter().map(|it| it.base_offset).filter(|it| !staged.contains(it)).collect();
        // The state may have been replayed from corrupt headers. While damage remains, a rebuild would know even less.
        let is_last = repair.kept.is_empty() && manifest.damage.is_empty();
        let keeps_state = !is_last
            && (repair.check.expected.is_some() || !repair.kept.is_empty())
            && !old[0].damage.iter().any(Damage::affects_transactions);
        let first = self
            .manifest
            .unrebuilt_from
            .map_or(offsets.start, |it| it.clamp(self.segments[0].base_offset, offsets.start));
        let follows_others = is_last && self.manifest.unrebuilt_from.is_some();
        let offsets = if follows_others { first..self.end_offset.next() } else { offsets };
        manifest.replacement = Some(Replacement {
            offsets: if keeps_state { Range::default() } else { self.offsets_to_rebuild(offsets) },
            staged,
            obsolete,
        });
        self.write_manifest(manifest, false)?;
        self.manifest.unrebuilt_from = (!is_last).then_some(first);
        Ok(())
    }
}

/// Whether a `stored` snapshot has the open transactions and the last batches of the `rebuilt` state.
fn includes(stored: &ProducerStateManager, rebuilt: &ProducerStateManager) -> bool {
    let last = stored.last_batches();
    !stored.lacks_transactions_of(rebuilt)
        && !rebuilt.lacks_transactions_of(stored)
        && rebuilt
            .last_batches()
            .iter()
            .all(|(id, batch)| last.get(id).is_some_and(|it| it.offset >= batch.offset))
}
