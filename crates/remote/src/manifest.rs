//! What a partition has in the store, as its leader writes it down.
//!
//! Segments follow one another. Where offsets are missing between two of them the store lost something: readers go on
//! behind the gap.

use model::{LeaderEpoch, Offset, Timestamp};

use crate::names::SegmentId;

/// Which leader's epoch began at which offset, ascending in both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs(Vec<(LeaderEpoch, Offset)>);

/// A piece of log in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// Its object.
    pub id: SegmentId,
    /// The offset after its last record that counts.
    pub end: Offset,
    /// Bytes of its batches, which the object begins with.
    pub bytes: u32,
    /// Bytes of what tells where they are, which follows them.
    pub index_bytes: u32,
    /// The time of its newest record.
    pub newest: Timestamp,
}

/// What is in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    pub(crate) start: Offset,
    pub(crate) epochs: Epochs,
    pub(crate) segments: Vec<Segment>,
    pub(crate) apart: Vec<Segment>,
}

impl Segment {
    /// Its first offset.
    pub fn base(&self) -> Offset {
        self.id.base
    }
}

impl Epochs {
    /// Those of a log, in its order.
    pub fn new(starts: impl IntoIterator<Item = (LeaderEpoch, Offset)>) -> Self {
        let mut epochs = Self::default();
        starts.into_iter().for_each(|(epoch, start)| epochs.begin(epoch, start));
        epochs
    }

    /// A record of `epoch` is at `start`, behind all others. An epoch that is known changes nothing.
    pub fn begin(&mut self, epoch: LeaderEpoch, start: Offset) {
        let is_later = self.0.last().is_none_or(|&(last, begun)| last < epoch && begun < start);
        if is_later {
            self.0.push((epoch, start));
        }
    }

    /// Each epoch and where it begins.
    pub fn starts(&self) -> &[(LeaderEpoch, Offset)] {
        &self.0
    }

    /// The epoch of the record at `offset`.
    pub fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.0.partition_point(|&(_, start)| start <= offset);
        after.checked_sub(1).map(|index| self.0[index].0)
    }

    /// The newest epoch not above `epoch` and where the next one begins, or `end`.
    pub fn end_of(&self, epoch: LeaderEpoch, end: Offset) -> Option<(LeaderEpoch, Offset)> {
        let after = self.0.partition_point(|&(known, _)| known <= epoch);
        let (known, _) = *self.0.get(after.checked_sub(1)?)?;
        Some((known, self.0.get(after).map_or(end, |&(_, start)| start)))
    }

    fn truncate(&mut self, end: Offset) {
        self.0.retain(|&(_, start)| start < end);
    }

    /// The epoch that `start` lies in is the first.
    fn begin_at(&mut self, start: Offset) {
        let begun = self.0.partition_point(|&(_, begins)| begins <= start);
        self.0.drain(..begun.saturating_sub(1));
    }
}

impl Manifest {
    /// Of a partition whose log begins at `start`, before anything was copied.
    pub fn new(start: Offset) -> Self {
        Self { start, ..Self::default() }
    }

    /// Nothing below is served any more.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// What is in the store, in the order of the offsets.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// What a history had that lost an election against another one: read by nobody, and kept as long as if it were.
    pub fn apart(&self) -> &[Segment] {
        &self.apart
    }

    /// Which leaders wrote what is in the store.
    pub fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    /// The offset after the last record in the store; `None` where there is none.
    pub fn end(&self) -> Option<Offset> {
        self.segments.last().map(|segment| segment.end)
    }

    /// Bytes of batches in the store.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.bytes)).sum()
    }

    /// Where the whole log begins whose local part begins at `local`.
    pub fn first_offset(&self, local: Offset) -> Offset {
        self.segments.first().map_or(local, |first| self.start.max(first.base())).min(local)
    }

    /// The segment that holds `offset`, or the next one behind it.
    pub fn find(&self, offset: Offset) -> Option<&Segment> {
        self.segments_from(offset).first()
    }

    /// Returns the segments that a reader from `offset` on passes through.
    pub fn segments_from(&self, offset: Offset) -> &[Segment] {
        &self.segments[self.segments.partition_point(|segment| segment.end <= offset)..]
    }

    /// Whether it names that object.
    pub fn holds(&self, id: SegmentId) -> bool {
        self.segments.iter().chain(&self.apart).any(|segment| segment.id == id)
    }

    /// Takes in a copy that was seen to be whole, of records that `epochs` wrote.
    pub fn add(&mut self, segment: Segment, epochs: &Epochs) {
        assert!(segment.base() < segment.end, "a copy of nothing");
        assert!(self.end().is_none_or(|end| end <= segment.base()), "a copy of what is in the store");
        self.segments.push(segment);
        epochs.0.iter().for_each(|&(epoch, start)| self.epochs.begin(epoch, start));
        self.check();
    }

    /// The log begins at `start` from now on. Gives back what nobody needs any more.
    pub fn begin_at(&mut self, start: Offset) -> Vec<SegmentId> {
        self.start = self.start.max(start);
        let gone = self.segments.partition_point(|segment| segment.end <= self.start);
        let gone = self.segments.drain(..gone).map(|segment| segment.id).collect();
        self.epochs.begin_at(self.start);
        self.check();
        gone
    }

    /// Gives up what was set apart and is older than the oldest that is kept.
    pub fn drop_apart(&mut self, is_kept: impl Fn(&Segment) -> bool) -> Vec<SegmentId> {
        let gone = self.apart.extract_if(.., |segment| !is_kept(segment));
        gone.map(|segment| segment.id).collect()
    }

    /// The records from `end` on are not those of the partition's log: sets them apart.
    pub fn part_from(&mut self, end: Offset) {
        let is_kept = |segment: &Segment| self.start < end && segment.base() < end;
        let kept = self.segments.partition_point(is_kept);
        self.apart.extend(self.segments.drain(kept..));
        if let Some(last) = self.segments.last_mut() {
            last.end = last.end.min(end);
        }
        self.epochs.truncate(end);
        self.check();
    }

    /// Lowers a start above `offset`, from which on the log has new records that were never deleted.
    pub fn limit_start(&mut self, offset: Offset) {
        if offset < self.start {
            self.part_from(offset);
            self.start = offset;
        }
    }

    /// What holds between any two calls.
    pub(crate) fn check(&self) {
        let follow = |pair: &[Segment]| pair[0].end <= pair[1].base();
        assert!(self.segments.windows(2).all(follow), "two segments of the store overlap");
        assert!(self.segments.iter().all(|it| it.base() < it.end), "a segment of the store holds nothing");
        let is_needed = |first: &Segment| first.end > self.start;
        assert!(self.segments.first().is_none_or(is_needed), "the store holds what is deleted");
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};

    use super::{Epochs, Manifest, Segment};
    use crate::names::SegmentId;

    /// Segments as `BASE..END@NEWEST`, of a hundred bytes each, copied in epoch 1.
    pub(crate) fn manifest(segments: &str, epochs: &[(i32, i64)]) -> Manifest {
        let mut manifest = Manifest::default();
        let epochs = epochs.iter().map(|&(epoch, start)| (LeaderEpoch::new(epoch), Offset::new(start)));
        let epochs = Epochs::new(epochs);
        for text in segments.split_whitespace() {
            let (range, newest) = text.split_once('@').unwrap_or((text, "0"));
            let (base, end) = range.split_once("..").expect("a range");
            let number = |text: &str| text.parse::<i64>().expect("a number");
            let id = SegmentId { base: Offset::new(number(base)), epoch: LeaderEpoch::new(1), attempt: 7 };
            let (end, newest) = (Offset::new(number(end)), Timestamp::new(number(newest)));
            manifest.add(Segment { id, end, bytes: 100, index_bytes: 10, newest }, &epochs);
        }
        manifest
    }

    pub(crate) fn show(segments: &[Segment]) -> String {
        let texts = segments.iter().map(|segment| format!("{}..{}", segment.base(), segment.end));
        texts.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_record_is_in_its_segment_or_behind_the_gap() {
        let manifest = manifest("0..10 10..20 30..40", &[(0, 0)]);
        let find = |at| manifest.find(Offset::new(at)).map(|segment| segment.base().get());
        assert_eq!([0, 9, 10, 20, 39].map(find), [Some(0), Some(0), Some(10), Some(30), Some(30)]);
        assert_eq!(find(40), None);
        assert_eq!((manifest.end(), manifest.bytes()), (Some(Offset::new(40)), 300));
    }

    #[test]
    fn what_lies_below_the_start_is_given_back() {
        let mut manifest = manifest("0..10 10..20 20..30", &[(0, 0), (2, 15), (3, 25)]);
        let gone = manifest.begin_at(Offset::new(17));
        assert_eq!(gone.iter().map(|id| id.base.get()).collect::<Vec<_>>(), [0]);
        assert_eq!(
            (show(manifest.segments()), manifest.start()),
            ("10..20 20..30".to_owned(), Offset::new(17))
        );
        assert_eq!(manifest.epochs().starts().len(), 2, "epoch 0 has no record any more");
        assert_eq!(manifest.first_offset(Offset::new(28)), Offset::new(17));
        assert!(manifest.begin_at(Offset::new(3)).is_empty(), "a start never goes back");
        assert_eq!(manifest.begin_at(Offset::new(90)).len(), 2);
        assert_eq!(manifest.first_offset(Offset::new(95)), Offset::new(95));
    }

    #[test]
    fn another_history_is_set_apart_and_not_forgotten() {
        let mut manifest = manifest("0..10 10..20 20..30", &[(0, 0), (2, 15)]);
        manifest.part_from(Offset::new(15));
        assert_eq!(
            (show(manifest.segments()), show(manifest.apart())),
            ("0..10 10..15".into(), "20..30".into())
        );
        assert_eq!(manifest.epochs().at(Offset::new(14)), Some(LeaderEpoch::new(0)));
        assert_eq!(manifest.epochs().starts().len(), 1);
        let apart = manifest.apart()[0].id;
        assert!(manifest.holds(apart));
        assert_eq!(manifest.drop_apart(|_| false), [apart]);
        assert!(!manifest.holds(apart));
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let manifest = manifest("0..10 10..30", &[(1, 0), (3, 10)]);
        let end_of = |epoch| manifest.epochs().end_of(LeaderEpoch::new(epoch), Offset::new(30));
        let end_of = |epoch| end_of(epoch).map(|(epoch, end)| (epoch.get(), end.get()));
        assert_eq!(
            [0, 1, 2, 3, 9].map(end_of),
            [None, Some((1, 10)), Some((1, 10)), Some((3, 30)), Some((3, 30))]
        );
    }
}
