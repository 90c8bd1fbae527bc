//! The manifest: the list of a partition's remote segments, written only by its leader.
//!
//! Kafka stores this metadata in the topic `__remote_log_metadata`, which a leader must read before it can
//! serve, and which can list a missing segment or omit an existing one. The manifest is stored next to the
//! segments instead, so it survives whatever they survive and an operator can read it.
//!
//! Segments are ordered and do not overlap. A gap between two segments means that records were lost; readers
//! skip it.

use std::collections::BTreeSet;
use std::ops::Range;

use model::{LeaderEpoch, Offset, Timestamp, TrashCause};
use removal::{Detail, DetailFlag, Permit};

use crate::names::SegmentId;

/// The start offset of each leader epoch. Both epochs and offsets ascend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteEpochs(Vec<(LeaderEpoch, Offset)>);

/// The metadata of one remote segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    /// The name of its object.
    pub id: SegmentId,
    /// The offset after its last valid record.
    pub end: Offset,
    /// Size of the batches at the start of the object.
    pub bytes: u32,
    /// Size of the index that follows the batches.
    pub index_bytes: u32,
    /// The largest record timestamp.
    pub max_timestamp: Timestamp,
}

/// The remote segments of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    pub(crate) start: Offset,
    pub(crate) epochs: RemoteEpochs,
    pub(crate) segments: Vec<RemoteSegment>,
    pub(crate) diverged: Vec<RemoteSegment>,
    pub(crate) trash: Vec<RemoteTrashEntry>,
}

/// Remote segments that were removed from the log together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteTrashEntry {
    /// The circumstances.
    pub note: TrashNote,
    /// The offsets that were removed. See [`Manifest::stored_offsets`].
    pub offsets: Range<Offset>,
    /// The segments.
    pub segments: Vec<RemoteSegment>,
    /// The leader epochs of their records.
    pub epochs: RemoteEpochs,
}

/// The circumstances of a trash entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrashNote {
    /// The cause.
    pub cause: TrashCause,
    /// A description of the cause.
    pub detail: Detail,
    /// The principal, or empty.
    pub principal: String,
    /// The wall-clock time.
    pub time: Timestamp,
    /// The time of the last purge before it. Only later purges cover the entry, whatever the clocks say.
    pub purge_stamp: i64,
    /// The epoch of the leader that made the entry.
    pub epoch: LeaderEpoch,
}

/// The fate of segments that leave the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removal {
    /// They are deleted.
    Erase(Permit),
    /// They stay as a trash entry.
    Trash(TrashNote),
}

impl RemoteTrashEntry {
    /// Whether it describes diverged segments, which cannot return.
    pub fn is_diverged(&self) -> bool {
        self.note.cause == TrashCause::Truncated
    }

    /// Limits a diverged entry to the selected segments, and returns whether any remain.
    pub(crate) fn retain_segments(&mut self, is_selected: impl FnMut(&RemoteSegment) -> bool) -> bool {
        self.segments.retain(is_selected);
        if let Some(all) = span(&self.segments) {
            self.offsets = all;
        }
        !self.segments.is_empty()
    }

    /// Whether its segments are known to be of another history. Those that were merely unlisted cannot return either,
    /// but an ordinary crash can leave them, so they are not reported and expire like other entries.
    pub fn is_other_history(&self) -> bool {
        self.is_diverged() && !self.note.is_unlisted()
    }
}

/// Returns the smallest range that has all offsets of `segments`, in whatever order they are.
pub(crate) fn span(segments: &[RemoteSegment]) -> Option<Range<Offset>> {
    let offsets = segments.iter().map(|it| it.base()..it.end);
    offsets.reduce(|one, other| one.start.min(other.start)..one.end.max(other.end))
}

impl TrashNote {
    /// Whether the entry was made by [`Manifest::adopt`].
    pub fn is_unlisted(&self) -> bool {
        self.detail.flag == Some(DetailFlag::Unlisted)
    }
}

impl RemoteSegment {
    /// The base offset.
    pub fn base(&self) -> Offset {
        self.id.base
    }
}

impl RemoteEpochs {
    /// Builds the list from epoch start offsets in log order.
    pub fn new(starts: impl IntoIterator<Item = (LeaderEpoch, Offset)>) -> Self {
        let mut epochs = Self::default();
        starts.into_iter().for_each(|(epoch, start)| epochs.push(epoch, start));
        epochs
    }

    /// Appends `epoch`, starting at `start`. Has no effect unless both exceed the last entry.
    pub fn push(&mut self, epoch: LeaderEpoch, start: Offset) {
        let is_later = self.0.last().is_none_or(|&(last, last_start)| last < epoch && last_start < start);
        if is_later {
            self.0.push((epoch, start));
        }
    }

    /// Returns each epoch with its start offset.
    pub fn starts(&self) -> &[(LeaderEpoch, Offset)] {
        &self.0
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.0.partition_point(|&(_, start)| start <= offset);
        after.checked_sub(1).map(|index| self.0[index].0)
    }

    /// Returns the largest epoch not above `epoch` and its end offset, which is `end` for the last epoch.
    pub fn end_offset_for(&self, epoch: LeaderEpoch, end: Offset) -> Option<(LeaderEpoch, Offset)> {
        let after = self.0.partition_point(|&(entry_epoch, _)| entry_epoch <= epoch);
        let (entry_epoch, _) = *self.0.get(after.checked_sub(1)?)?;
        Some((entry_epoch, self.0.get(after).map_or(end, |&(_, start)| start)))
    }

    pub(crate) fn truncate(&mut self, end: Offset) {
        self.0.retain(|&(_, start)| start < end);
    }

    /// Drops the epochs before the one that contains `start`.
    pub(crate) fn advance_start(&mut self, start: Offset) {
        let started = self.0.partition_point(|&(_, epoch_start)| epoch_start <= start);
        self.0.drain(..started.saturating_sub(1));
    }
}

impl Manifest {
    /// Creates an empty manifest for a log that starts at `start`.
    pub fn new(start: Offset) -> Self {
        Self { start, ..Self::default() }
    }

    /// The log start offset. Records below it are deleted.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The segments, in offset order.
    pub fn segments(&self) -> &[RemoteSegment] {
        &self.segments
    }

    /// Segments with records of another history, after an unclean election or a restore. Those records are
    /// never read, and only `retention.ms` or a purge deletes them.
    pub fn diverged(&self) -> &[RemoteSegment] {
        &self.diverged
    }

    /// The leader epochs of the remote records.
    pub fn epochs(&self) -> &RemoteEpochs {
        &self.epochs
    }

    /// The offset after the last remote record, or `None` if there are no segments.
    pub fn end(&self) -> Option<Offset> {
        self.segments.last().map(|segment| segment.end)
    }

    /// Total size of the remote batches.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.bytes)).sum()
    }

    /// Returns the log start offset, given the local log start offset.
    pub fn first_offset(&self, local: Offset) -> Offset {
        self.segments.first().map_or(local, |first| self.start.max(first.base())).min(local)
    }

    /// Returns the segment that contains `offset`, or else the next one.
    pub fn find(&self, offset: Offset) -> Option<&RemoteSegment> {
        self.segments_from(offset).first()
    }

    /// Returns the segments that a reader from `offset` on passes through.
    pub fn segments_from(&self, offset: Offset) -> &[RemoteSegment] {
        &self.segments[self.segments.partition_point(|segment| segment.end <= offset)..]
    }

    /// Whether the manifest lists `id`.
    pub fn contains(&self, id: SegmentId) -> bool {
        self.segments.iter().chain(self.apart()).any(|segment| segment.id == id)
    }

    /// The segments that are stored but not served: the diverged ones, and those in the trash.
    pub fn apart(&self) -> impl Iterator<Item = &RemoteSegment> {
        let entries = self.trash.iter().filter(|entry| !entry.is_diverged());
        self.diverged.iter().chain(entries.flat_map(|entry| &entry.segments))
    }

    /// Appends a segment whose upload was validated, with the leader epochs of its records.
    pub fn add(&mut self, segment: RemoteSegment, epochs: &RemoteEpochs) {
        assert!(segment.base() < segment.end, "the segment is empty");
        assert!(self.end().is_none_or(|end| end <= segment.base()), "the segment overlaps the remote log");
        self.segments.push(segment);
        epochs.0.iter().for_each(|&(epoch, start)| self.epochs.push(epoch, start));
        self.assert_invariants();
    }

    /// Truncates the remote log to `end`. Segments with records after it are listed as diverged.
    pub fn diverge_at(&mut self, end: Offset) {
        let is_retained = |segment: &RemoteSegment| self.start < end && segment.base() < end;
        let retained = self.segments.partition_point(is_retained);
        let mut diverged = self.segments.split_off(retained);
        if let Some(last) = self.segments.last_mut().filter(|last| last.end > end) {
            diverged.insert(0, *last);
            last.end = end;
        }
        self.add_diverged(diverged);
        self.epochs.truncate(end);
        self.assert_invariants();
    }

    /// Lists as diverged those of `segments` that have records which the manifest does not list yet.
    pub fn add_diverged(&mut self, segments: impl IntoIterator<Item = RemoteSegment>) {
        let listed: BTreeSet<_> =
            self.segments.iter().chain(self.apart()).map(|it| (it.id, it.end)).collect();
        let mut diverged: BTreeSet<_> = self.diverged.iter().map(|it| it.id).collect();
        let is_new = |it: &RemoteSegment| !listed.contains(&(it.id, it.end)) && diverged.insert(it.id);
        self.diverged.extend(segments.into_iter().filter(is_new));
    }

    /// Lowers a start above `offset`, from which on the log has new records that were never deleted.
    pub fn limit_start(&mut self, offset: Offset) {
        if offset < self.start {
            self.diverge_at(offset);
            self.start = offset;
            let mut reused = Vec::new();
            for entry in self.trash.iter_mut().filter(|it| !it.is_diverged() && it.offsets.end > offset) {
                reused.extend(entry.segments.iter().filter(|it| it.end > offset).copied());
                entry.segments.retain(|it| it.base() < offset && entry.offsets.start < offset);
                entry.segments.iter_mut().for_each(|it| it.end = it.end.min(offset));
                entry.epochs.truncate(offset);
                entry.offsets.end = offset;
            }
            self.trash.retain(|it| it.is_diverged() || it.offsets.start < offset);
            self.add_diverged(reused);
        }
    }

    /// Asserts the invariants.
    pub(crate) fn assert_invariants(&self) {
        let is_ordered = |pair: &[RemoteSegment]| pair[0].end <= pair[1].base();
        assert!(self.segments.windows(2).all(is_ordered), "remote segments overlap");
        assert!(self.segments.iter().all(|it| it.base() < it.end), "a remote segment is empty");
        let is_needed = |first: &RemoteSegment| first.end > self.start;
        assert!(
            self.segments.first().is_none_or(is_needed),
            "a remote segment is below the log start offset"
        );
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};
    use removal::{Evidence, Proposal, decide};

    use super::{Manifest, RemoteEpochs, RemoteSegment, Removal};
    use crate::names::SegmentId;

    /// Builds a manifest from segments given as `BASE..END@MAX_TIMESTAMP`, each of 100 bytes and uploaded in
    /// epoch 1.
    pub(crate) fn manifest(segments: &str, epochs: &[(i32, i64)]) -> Manifest {
        let mut manifest = Manifest::default();
        let epochs = epochs.iter().map(|&(epoch, start)| (LeaderEpoch::new(epoch), Offset::new(start)));
        let epochs = RemoteEpochs::new(epochs);
        for text in segments.split_whitespace() {
            let (range, max_timestamp) = text.split_once('@').unwrap_or((text, "0"));
            let (base, end) = range.split_once("..").expect("a range");
            let number = |text: &str| text.parse::<i64>().expect("a number");
            let id = SegmentId { base: Offset::new(number(base)), epoch: LeaderEpoch::new(1), attempt: 7 };
            let (end, max_timestamp) = (Offset::new(number(end)), Timestamp::new(number(max_timestamp)));
            manifest.add(RemoteSegment { id, end, bytes: 100, index_bytes: 10, max_timestamp }, &epochs);
        }
        manifest
    }

    pub(crate) fn erase() -> Removal {
        let decision = decide(Proposal::RemoteObjects { is_referenced: false }, &Evidence::NONE);
        Removal::Erase(decision.permit().expect("nothing references them"))
    }

    pub(crate) fn format_segments(segments: &[RemoteSegment]) -> String {
        let texts = segments.iter().map(|segment| format!("{}..{}", segment.base(), segment.end));
        texts.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn find_returns_the_containing_segment_or_the_one_after_a_gap() {
        let manifest = manifest("0..10 10..20 30..40", &[(0, 0)]);
        let find = |at| manifest.find(Offset::new(at)).map(|segment| segment.base().get());
        assert_eq!([0, 9, 10, 20, 39].map(find), [Some(0), Some(0), Some(10), Some(30), Some(30)]);
        assert_eq!(find(40), None);
        assert_eq!((manifest.end(), manifest.bytes()), (Some(Offset::new(40)), 300));
    }

    #[test]
    fn advancing_the_start_removes_the_deleted_segments() {
        let mut manifest = manifest("0..10 10..20 20..30", &[(0, 0), (2, 15), (3, 25)]);
        manifest.advance_start(Offset::new(17), &erase());
        assert_eq!(
            (format_segments(manifest.segments()), manifest.start()),
            ("10..20 20..30".to_owned(), Offset::new(17))
        );
        assert_eq!(manifest.epochs().starts().len(), 2, "epoch 0 has no records left");
        assert_eq!(manifest.first_offset(Offset::new(28)), Offset::new(17));
        manifest.advance_start(Offset::new(3), &erase());
        assert_eq!(manifest.start(), Offset::new(17), "the start never decreases");
        manifest.advance_start(Offset::new(90), &erase());
        assert!(manifest.ids().is_empty());
        assert_eq!(manifest.first_offset(Offset::new(95)), Offset::new(95));
    }

    #[test]
    fn diverged_segments_stay_in_the_manifest() {
        let mut manifest = manifest("0..10 10..20 20..30", &[(0, 0), (2, 15)]);
        manifest.diverge_at(Offset::new(15));
        assert_eq!(
            (format_segments(manifest.segments()), format_segments(manifest.diverged())),
            ("0..10 10..15".into(), "10..20 20..30".into())
        );
        assert_eq!(manifest.epochs().epoch_at(Offset::new(14)), Some(LeaderEpoch::new(0)));
        assert_eq!(manifest.epochs().starts().len(), 1);
        let (truncated, diverged) = (manifest.diverged()[0].id, manifest.diverged()[1].id);
        manifest.diverge_at(Offset::new(12));
        manifest.advance_start(Offset::new(12), &erase());
        assert!(manifest.contains(truncated) && manifest.contains(diverged));
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let manifest = manifest("0..10 10..30", &[(1, 0), (3, 10)]);
        let end_offset_for =
            |epoch| manifest.epochs().end_offset_for(LeaderEpoch::new(epoch), Offset::new(30));
        let end_offset_for = |epoch| end_offset_for(epoch).map(|(epoch, end)| (epoch.get(), end.get()));
        assert_eq!(
            [0, 1, 2, 3, 9].map(end_offset_for),
            [None, Some((1, 10)), Some((1, 10)), Some((3, 30)), Some((3, 30))]
        );
    }
}
