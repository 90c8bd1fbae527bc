//! Maintains the manifest of an open log: lists synced batches, and withdraws them before they are removed.
//!
//! The sync after a roll writes the manifest without the log's lock. A log that never rolled needs none.

use std::ops::Range;

use disk::is_full;
use model::{NodeId, Offset, TrashCause};

use crate::damage::Damage;
use crate::error::LogError;
use crate::manifest::{LogManifest, ManifestWrite};
use crate::partition::Log;
use crate::prefixes::SyncedPrefix;
use crate::summary::SegmentSummary;

impl Log {
    /// Returns the entry of this log for the [checkpoint](crate::prefixes) of its directory.
    pub fn synced_prefix(&self) -> Option<SyncedPrefix> {
        let LogManifest { generation, segments, snapshots, .. } = &self.manifest.contents;
        let summary = *segments.values().next_back()?;
        let snapshot_crc = snapshots.get(&summary.end).copied();
        Some(SyncedPrefix { topic_id: self.topic_id?, generation: *generation, summary, snapshot_crc })
    }

    /// Returns the offset below which batches may be absent or rewritten for a legitimate reason: this log was compacted,
    /// or was appended to with gaps.
    pub fn compacted_end(&self) -> Offset {
        let gaps = (0..self.segments.len()).filter_map(|index| Some(self.expected_summary(index)?.gaps_end));
        gaps.fold(self.manifest.contents.compacted_end, Offset::max).min(self.end_offset)
    }

    /// Returns the ranges whose loss this replica has accepted.
    pub fn lost_ranges(&self) -> Vec<Range<Offset>> {
        let clipped = self.manifest.contents.lost.iter().map(|it| it.start.max(self.start_offset)..it.end);
        clipped.filter(|it| !it.is_empty()).collect()
    }

    /// Returns another intact replica, and a range in which it is known to differ from the records that this log still has.
    pub fn difference(&self) -> Option<(NodeId, Range<Offset>)> {
        self.manifest.contents.difference.clone().filter(|(_, it)| it.end > self.start_offset)
    }

    /// Stores the result of a comparison with another replica.
    pub fn store_difference(&mut self, difference: Option<(NodeId, Range<Offset>)>) -> Result<(), LogError> {
        self.manifest.is_dirty |= self.manifest.contents.difference != difference;
        self.manifest.contents.difference = difference;
        self.store_manifest()
    }

    /// Whether a startup found that records were lost, and the controller may not know that yet.
    pub fn has_unreported_loss(&self) -> bool {
        self.manifest.contents.has_unreported_loss
    }

    /// Stores [`Self::has_unreported_loss`]. Recovery removes the evidence, so a further startup would not find the loss.
    pub fn store_unreported_loss(&mut self, is_unreported: bool) -> Result<(), LogError> {
        if self.has_unreported_loss() == is_unreported {
            return Ok(());
        }
        (self.manifest.contents.has_unreported_loss, self.manifest.is_dirty) = (is_unreported, true);
        self.store_manifest()
    }

    /// Returns the cause of the log start offset, if it is known. A routine one is `Expired`. A later DeleteRecords counts as its cause.
    pub fn start_reason(&self) -> Option<TrashCause> {
        self.manifest
            .contents
            .start
            .filter(|(offset, _)| *offset == self.start_offset)
            .map(|(_, cause)| cause)
    }

    /// Whether the topic was not tiered when the log start offset last advanced, so that it has lost the earlier records.
    pub fn has_untiered_start(&self) -> bool {
        self.manifest.contents.has_untiered_start
    }

    /// Updates [`Self::has_untiered_start`] after the log start offset has changed.
    pub(super) fn note_tiering(&mut self) {
        let is_untiered = !self.config.is_tiered && self.start_offset > Offset::ZERO;
        self.manifest.is_dirty |= self.manifest.contents.has_untiered_start != is_untiered;
        self.manifest.contents.has_untiered_start = is_untiered;
    }

    /// Returns a number that changes when batches are removed, replaced or found damaged.
    pub fn revision(&self) -> u64 {
        (u64::from(self.manifest.contents.generation) << 32).wrapping_add(self.truncations)
    }

    /// Returns the summary of segment `index`, or of its listed prefix.
    pub(super) fn expected_summary(&self, index: usize) -> Option<SegmentSummary> {
        let segment = &self.segments[index];
        segment.summary.or_else(|| self.manifest.contents.segments.get(&segment.base_offset).copied())
    }

    /// Returns the write that must follow a sync of the records below `end`.
    pub(super) fn prepare_listing(&mut self, end: Offset) -> Option<ManifestWrite> {
        if !self.manifest.is_dirty {
            return None;
        }
        self.manifest.is_dirty = end < self.active_segment().base_offset || self.swapping.is_some();
        let manifest = self.manifest_below(end);
        Some(self.manifest.prepare(self.disk.clone(), &self.dir, &manifest))
    }

    /// Returns the manifest for a log that is synced below `end`.
    pub(super) fn manifest_below(&self, end: Offset) -> LogManifest {
        let end = if model::is_planted!(UnsyncedSegmentListed) { self.end_offset } else { end };
        let mut manifest = LogManifest { owner: self.identity(), ..self.manifest.contents.clone() };
        let swapped =
            self.swapping.as_ref().map(|(base, _)| *base..manifest.compacted_end).unwrap_or_default();
        let summaries = self.segments.iter().filter_map(|it| it.summary);
        let synced = summaries.filter(|it| it.size > 0 && it.end <= end && !swapped.contains(&it.base));
        manifest.segments.extend(synced.map(|it| (it.base, it)));
        manifest.damage = self.segments.iter().flat_map(|it| it.damage.iter().cloned()).collect();
        manifest.lost.retain(|it| it.end > self.segments[0].base_offset);
        manifest
            .snapshots
            .retain(|&it, _| it >= self.active_segment().base_offset || self.is_segment_base(it));
        manifest
    }

    /// Writes the manifest if it has changed. Without disk space or file descriptors, the next sync writes it.
    pub(super) fn store_manifest(&mut self) -> Result<(), LogError> {
        if !self.manifest.is_dirty || self.poisoned {
            return Ok(());
        }
        ignore_temporary(self.write_manifest(self.manifest_below(self.recovery_point), false))
    }

    /// Syncs the log and writes the manifest, so that a power loss cannot move the positions of its damage.
    pub(super) fn store_damage(&mut self) -> Result<(), LogError> {
        self.manifest.is_dirty = true;
        ignore_temporary(self.flush())?;
        self.store_manifest()
    }

    /// Durably removes batches from the manifest and invalidates the checkpointed prefix, also on a full disk.
    pub(super) fn withdraw(&mut self, edit: impl FnOnce(&mut LogManifest)) -> Result<(), LogError> {
        let mut manifest = self.manifest_below(self.recovery_point);
        edit(&mut manifest);
        manifest.generation = manifest.generation.wrapping_add(1);
        self.write_manifest(manifest, true)?;
        // The batches are listed again if their removal fails.
        (self.manifest.listed_end, self.manifest.is_dirty) = (self.manifest.contents.end(), true);
        Ok(())
    }

    /// Withdraws the offsets from `end` on. They start in segment `index`, of which `remaining` stays.
    pub(super) fn withdraw_tail(
        &mut self,
        index: usize,
        end: Offset,
        remaining: Option<SegmentSummary>,
    ) -> Result<(), LogError> {
        let (base, synced) = (self.segments[index].base_offset, self.recovery_point);
        self.manifest.is_dirty |= self.manifest.contents.suspect.take_if(|it| end <= it.start).is_some();
        if end >= self.manifest.listed_end.max(self.manifest.contents.compacted_end) {
            return Ok(());
        }
        self.withdraw(|manifest| {
            manifest.segments.retain(|_, it| it.base < base || (!it.is_closed && it.end <= end));
            manifest
                .segments
                .extend(remaining.filter(|it| it.size > 0 && it.end <= synced).map(|it| (base, it)));
            truncate_damage(&mut manifest.damage, end);
            manifest.lost.retain_mut(|it| {
                it.end = it.end.min(end);
                it.start < it.end
            });
            manifest.compacted_end = manifest.compacted_end.min(end);
        })
    }

    /// Returns the summary of segment `index` up to `position`, if its headers still have the known digest.
    pub(super) fn summary_below(&self, index: usize, position: u32) -> Option<SegmentSummary> {
        let segment = &self.segments[index];
        let listed = self.manifest.contents.segments.get(&segment.base_offset).copied();
        let prefix = listed.filter(|it| !it.is_closed && it.size <= position);
        let prefix = prefix.unwrap_or_else(|| SegmentSummary::new(segment.base_offset));
        if prefix.size == position {
            return Some(prefix);
        }
        let digest = segment.summary?.digest;
        let below = self.extend_summary(index, prefix, position)?;
        (self.extend_summary(index, below, segment.size)?.digest == digest).then_some(below)
    }

    /// Adds the batches of segment `index` up to position `end` to the `summary` of those before them.
    pub(super) fn extend_summary(
        &self,
        index: usize,
        mut summary: SegmentSummary,
        end: u32,
    ) -> Option<SegmentSummary> {
        if summary.size < end {
            let mut cursor = self.segments[index].cursor(self.segment_file(index).ok()?, summary.size);
            while summary.size < end {
                summary.push(&cursor.next().ok()?.filter(|it| it.position == summary.size)?.header);
            }
        }
        Some(summary)
    }

    pub(super) fn write_manifest(
        &mut self,
        manifest: LogManifest,
        may_overwrite: bool,
    ) -> Result<(), LogError> {
        self.manifest.is_dirty = true;
        let write = self.manifest.prepare(self.disk.clone(), &self.dir, &manifest);
        self.poison_unless_temporary(
            |log| {
                if log.dir_unsynced {
                    log.disk.sync_dir(&log.dir)?;
                }
                write
                    .write()
                    .or_else(|it| if may_overwrite && is_full(&it) { write.overwrite() } else { Err(it) })
            },
            "write the manifest of",
        )?;
        self.manifest.contents = manifest;
        self.manifest.is_dirty = self.recovery_point < self.active_segment().base_offset;
        Ok(())
    }
}

/// Removes the damage from `end` on.
pub(super) fn truncate_damage(damage: &mut Vec<Damage>, end: Offset) {
    damage.retain_mut(|it| {
        it.offsets.end = it.offsets.end.min(end);
        !it.offsets.is_empty()
    });
}

pub(super) fn ignore_temporary(result: Result<(), LogError>) -> Result<(), LogError> {
    result.or_else(|error| if error.is_full() || error.is_exhausted() { Ok(()) } else { Err(error) })
}
