//! The trash of a partition's remote segments. An entry only names segments: they stay where they were uploaded.
//!
//! Each advance of the log start offset without a permit makes an entry, which takes the segments out of the log.
//! Diverged segments have entries too, with the cause `truncated`, but stay in [`Manifest::diverged`].
//!
//! Invariant: a segment leaves the manifest only through [`Removal::Erase`], through [`Manifest::expire`], or because
//! the leader's local log has its records.

mod restore;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use model::{AgreedTime, LeaderEpoch, MetadataStatus, Offset, Timestamp, TrashCause};
use removal::{Detail, DetailFlag, Evidence, Proposal, decide, time_until_age};

use crate::manifest::{Manifest, RemoteEpochs, RemoteSegment, RemoteTrashEntry, Removal, TrashNote, span};
use crate::plan::RemoteRetention;
pub use crate::trash::restore::RemoteRestore;

/// With this many entries, the last one grows instead. A client may send DeleteRecords every second.
const ENTRIES_MAX: usize = 1_000;
/// Retention extends an entry for this fraction of the trash's retention. The expiry of each entry costs a manifest write.
const MERGES_PER_RETENTION: u32 = 24;
/// The purge stamp of a purged entry that waits for a copy, which may outlast the purge in the metadata.
const PURGED: i64 = -1;

/// The limits of the trash.
#[derive(Clone, Copy, Debug)]
pub struct TrashExpiry {
    /// The confirmed time.
    pub now: Timestamp,
    /// The state of the broker's metadata.
    pub metadata: MetadataStatus,
    /// `log.trash.retention.ms`.
    pub retention: Duration,
    /// The time of the last purge that covers the topic, or 0.
    pub purge: i64,
    /// The topic's retention, which diverged segments and those that
    /// [wait for their expiry](TrashCause::waits_for_expiry) must have exceeded too. `None` if tiering is disabled.
    pub topic: Option<RemoteRetention>,
    /// The time for that retention.
    pub topic_time: AgreedTime,
    /// Only a purge erases the entries that start below this offset, because a restore may need them.
    pub held_below: Offset,
    /// Nothing erases the segments that start below this offset, because a restored topic has yet to copy them.
    pub copying_below: Offset,
}

impl TrashExpiry {
    /// Returns the time at which all of `entry` is erased, if ever.
    pub fn expires_at(&self, entry: &RemoteTrashEntry) -> Option<Timestamp> {
        let own = entry.note.time.after(self.retention);
        let topic = self.topic.filter(|_| entry.is_other_history() || entry.note.cause.waits_for_expiry());
        let newest = entry.segments.iter().map(|it| it.max_timestamp).max();
        let Some((topic, newest)) = topic.zip(newest) else { return Some(own) };
        let AgreedTime { confirmed, stamp, .. } = self.topic_time;
        Some(own.max(stamp.after(time_until_age(newest, confirmed, topic.age?))))
    }

    /// Whether a purge covers the entry.
    pub fn is_purged(&self, note: &TrashNote) -> bool {
        note.purge_stamp < self.purge
    }

    fn is_due(&self, note: &TrashNote, start: Offset, is_unexpired: bool) -> bool {
        let evidence = Evidence {
            time: AgreedTime::exact(self.now),
            metadata: self.metadata,
            trash_retention: self.retention,
        };
        let entry = Proposal::Entry {
            time: note.time,
            is_held: start < self.held_below,
            is_unexpired,
            purge_stamp: note.purge_stamp,
            last_purge: Some(self.purge),
        };
        decide(entry, &evidence).permit().is_some()
    }

    fn is_newly_purged(&self, note: &TrashNote) -> bool {
        self.is_purged(note) && note.purge_stamp != PURGED && self.metadata != MetadataStatus::Stale
    }

    fn erases(&self, entry: &RemoteTrashEntry) -> bool {
        let is_unexpired =
            entry.note.cause.waits_for_expiry() && entry.segments.iter().any(|it| self.topic_retains(it));
        self.is_due(&entry.note, entry.offsets.start, is_unexpired)
            && entry.segments.iter().all(|it| it.base() >= self.copying_below)
    }

    fn erases_diverged(&self, note: &TrashNote, segment: &RemoteSegment) -> bool {
        let is_retained = !note.is_unlisted() && self.topic_retains(segment);
        segment.base() >= self.copying_below
            && self.is_due(note, segment.base(), false)
            && (self.is_purged(note) || !is_retained)
    }

    fn topic_retains(&self, segment: &RemoteSegment) -> bool {
        self.topic.is_some_and(|topic| topic.retains(segment, self.topic_time.confirmed))
    }
}

impl Manifest {
    /// The trash entries, oldest first.
    pub fn trash(&self) -> &[RemoteTrashEntry] {
        &self.trash
    }

    /// Advances the log start offset, and removes the segments below it from the log.
    pub fn advance_start(&mut self, start: Offset, removal: &Removal) {
        if start > self.start {
            self.remove_first(self.segments.partition_point(|it| it.end <= start), start, removal);
        }
    }

    /// Merges the last two entries, if retention made both in the same period of the trash's `retention`.
    pub fn merge_last_entry(&mut self, retention: Duration) {
        let period_ms = (retention / MERGES_PER_RETENTION).as_millis().max(1);
        let period = |note: &TrashNote| u128::from(note.time.get().unsigned_abs()) / period_ms;
        self.merge_last_if(|earlier, later| {
            later.cause.is_recurring()
                && earlier.purge_stamp == later.purge_stamp
                && period(earlier) == period(later)
        });
    }

    /// Removes all segments from the log of a topic that is no longer tiered. Its local log starts at `start`.
    /// `restored` has the times by which restored topics identify diverged entries.
    pub fn remove_all(&mut self, start: Offset, removal: &Removal, restored: &[Timestamp]) {
        self.limit_start(start);
        if self.segments.is_empty() {
            self.start = start;
        } else {
            // Diverged segments get a new entry, because they no longer stay for the topic's retention.
            self.trash.retain(|entry| !entry.is_other_history() || restored.contains(&entry.note.time));
            self.remove_first(self.segments.len(), start, removal);
        }
        self.epochs = RemoteEpochs::default();
    }

    /// Adds an entry for the diverged segments that have none.
    pub fn note_diverged(&mut self, time: Timestamp, purge_stamp: i64, epoch: LeaderEpoch) {
        self.note_apart(
            Detail::new("the remote segments diverge from the leader's log"),
            time,
            purge_stamp,
            epoch,
        );
    }

    /// Adds an entry for `segments` that no manifest lists.
    pub fn adopt(
        &mut self,
        segments: Vec<RemoteSegment>,
        time: Timestamp,
        purge_stamp: i64,
        epoch: LeaderEpoch,
    ) {
        self.note_diverged(time, purge_stamp, epoch);
        self.add_diverged(segments);
        let mut detail = Detail::new("no manifest listed the remote segments");
        detail.flag = Some(DetailFlag::Unlisted);
        self.note_apart(detail, time, purge_stamp, epoch);
    }

    /// The diverged segments, without those of [`Manifest::adopt`].
    pub fn other_histories(&self) -> Vec<RemoteSegment> {
        let entries = self.trash.iter().filter(|entry| entry.note.is_unlisted());
        let adopted: BTreeSet<_> = entries.flat_map(|entry| &entry.segments).map(|it| it.id).collect();
        self.diverged.iter().filter(|it| !adopted.contains(&it.id)).copied().collect()
    }

    fn note_apart(&mut self, detail: Detail, mut time: Timestamp, purge_stamp: i64, epoch: LeaderEpoch) {
        let entries = self.trash.iter().filter(|entry| entry.is_diverged());
        let noted: BTreeSet<_> = entries.flat_map(|entry| &entry.segments).map(|it| it.id).collect();
        let segments: Vec<_> = self.diverged.iter().filter(|it| !noted.contains(&it.id)).copied().collect();
        let Some(offsets) = span(&segments) else { return };
        // A restore identifies the entry by its time.
        while self.trash.iter().any(|it| it.is_diverged() && it.note.time == time) {
            time = Timestamp::new(time.get() + 1);
        }
        let note = TrashNote {
            cause: TrashCause::Truncated,
            detail,
            principal: String::new(),
            time,
            purge_stamp,
            epoch,
        };
        self.trash.push(RemoteTrashEntry { note, offsets, segments, epochs: RemoteEpochs::default() });
    }

    /// Whether [`Manifest::expire`] would change the manifest.
    pub fn has_expired(&self, expiry: &TrashExpiry) -> bool {
        self.trash.iter().any(|entry| match entry.is_diverged() {
            _ if expiry.is_newly_purged(&entry.note) => true,
            true => entry.segments.iter().any(|it| expiry.erases_diverged(&entry.note, it)),
            false => expiry.erases(entry),
        })
    }

    /// Forgets the segments that have expired or were purged, so that they are deleted.
    pub fn expire(&mut self, expiry: &TrashExpiry) {
        let mut erased = BTreeSet::new();
        self.trash.retain_mut(|entry| {
            if expiry.is_newly_purged(&entry.note) {
                entry.note.purge_stamp = PURGED;
            }
            if !entry.is_diverged() {
                return !expiry.erases(entry);
            }
            let due = entry.segments.extract_if(.., |it| expiry.erases_diverged(&entry.note, it));
            erased.extend(due.map(|it| it.id));
            !entry.segments.is_empty()
        });
        self.diverged.retain(|it| !erased.contains(&it.id));
    }

    /// Returns the offsets of the entry at `index` that the remote storage has. Its last records may be in a segment
    /// that is still in use or in a later entry, or may never have been uploaded.
    pub fn stored_offsets(&self, index: usize) -> Range<Offset> {
        let entry = &self.trash[index];
        let Range { start, end } = entry.offsets;
        if entry.is_diverged() {
            return start..end;
        }
        let later = self.trash[index + 1..].iter().filter(|it| !it.is_diverged()).flat_map(|it| &it.segments);
        let shared = later.chain(&self.segments).next().filter(|it| it.base() < end);
        let first = entry.segments.first().or(shared).map_or(start, |it| it.base().max(start));
        let own_end = entry.segments.last().map_or(first, |it| it.end);
        first..if shared.is_some_and(|it| it.base() <= own_end) { end } else { own_end.min(end) }
    }

    /// Returns the offsets between the first trashed segment and the log start offset that no segment has.
    pub fn trash_gaps(&self) -> Vec<Range<Offset>> {
        let trashed = self.trash.iter().filter(|it| !it.is_diverged()).flat_map(|it| &it.segments);
        let stored = trashed.chain(self.segments.first()).map(|it| (it.base().min(self.start), it.end));
        let mut stored: Vec<_> = stored.chain([(self.start, self.start)]).collect();
        stored.sort_unstable();
        let (mut gaps, mut reached) = (Vec::new(), stored[0].0);
        for (base, end) in stored {
            gaps.extend((reached < base).then_some(reached..base));
            reached = reached.max(end);
        }
        gaps
    }

    fn remove_first(&mut self, count: usize, start: Offset, removal: &Removal) {
        let segments: Vec<_> = self.segments.drain(..count).collect();
        if let Removal::Trash(note) = removal {
            let mut epochs = self.epochs.clone();
            epochs.truncate(start.max(segments.last().map_or(start, |it| it.end)));
            self.add_entry(RemoteTrashEntry {
                note: note.clone(),
                offsets: self.start..start,
                segments,
                epochs,
            });
        }
        self.start = start;
        self.epochs.advance_start(start);
        self.assert_invariants();
    }

    fn add_entry(&mut self, entry: RemoteTrashEntry) {
        let is_full = self.trash.len() >= ENTRIES_MAX;
        self.trash.push(entry);
        self.merge_last_if(|_, _| is_full);
    }

    /// Merges the last two entries, if the later one continues the earlier one and their notes qualify.
    fn merge_last_if(&mut self, qualify: impl FnOnce(&TrashNote, &TrashNote) -> bool) {
        let [.., earlier, later] = &mut self.trash[..] else { return };
        let continues = (earlier.note.cause, earlier.note.epoch, earlier.offsets.end)
            == (later.note.cause, later.note.epoch, later.offsets.start);
        // These decide whether `kastle doctor` reports an entry.
        let facts = |note: &TrashNote| (note.detail.flag, note.detail.limits);
        if continues && facts(&earlier.note) == facts(&later.note) && qualify(&earlier.note, &later.note) {
            // The clock may have been set back.
            earlier.note = TrashNote { time: earlier.note.time.max(later.note.time), ..later.note.clone() };
            earlier.offsets.end = later.offsets.end;
            earlier.segments.append(&mut later.segments);
            later.epochs.starts().iter().for_each(|&(epoch, start)| earlier.epochs.push(epoch, start));
            self.trash.pop();
        }
    }
}
