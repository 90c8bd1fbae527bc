//! Compares a mirrored log with its source by their records.
//!
//! Leader epochs cannot do that: the clusters count them separately, and a restored or recreated source reuses them. Each
//! cluster also compacts on its own, so a record that only one side has is no evidence either way. Offsets that a mirror
//! has skipped agree with any records.

use std::cmp::Ordering;
use std::ops::Range;

use model::Offset;
use records::batch::{BatchError, BatchRef, Batches, DECOMPRESSED_BYTES_MAX, Record};

/// The result for the start of a range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The offset up to which both sides were available and agree.
    pub next: Offset,
    /// The offset after the last record that both sides have or that one has skipped, if there is one.
    pub equal_to: Option<Offset>,
    /// The number of records that both sides have.
    pub equal: u64,
    /// The number of records that only one side has.
    pub unmatched: u64,
    /// Whether the sides have different records at `next`.
    pub differs: bool,
}

/// A batch that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CorruptBatch(String);

/// A binary search for the first offset from which a log is not known to agree with its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DivergenceSearch {
    undecided: Range<Offset>,
    has_match: bool,
}

/// Returns the complete batches. A fetch may end in a partial one.
pub fn complete_batches(bytes: &[u8]) -> impl Iterator<Item = Result<BatchRef<'_>, BatchError>> {
    Batches::new(bytes).take_while(|it| !matches!(it, Err(BatchError::Partial { .. })))
}

/// Returns the number of offsets from `start` to the end of `batches` that have no record.
pub fn compacted_offsets(start: Offset, batches: &[BatchRef<'_>]) -> i64 {
    let records = |it: &BatchRef<'_>| match it.header.is_legacy() {
        true => it.header.next_offset().since(it.first_offset()),
        false => it.header.count.into(),
    };
    batches.last().map_or(0, |it| it.header.next_offset().since(start))
        - batches.iter().map(records).sum::<i64>()
}

/// Compares the records in `range` as far as both reads, which started at `range.start`, reach.
pub fn compare(local: &[u8], source: &[u8], range: Range<Offset>) -> Result<Comparison, CorruptBatch> {
    let mut result = Comparison { next: range.start, equal_to: None, equal: 0, unmatched: 0, differs: false };
    let (mut locals, mut sources) = (complete_batches(local), complete_batches(source));
    let (mut local, mut source) = (checked(locals.next())?, checked(sources.next())?);
    while let (Some(one), Some(other)) = (&local, &source)
        && result.next < range.end
        && !result.differs
    {
        let [one_end, other_end] = [one, other].map(|it| it.header.next_offset());
        let end = one_end.min(other_end).min(range.end);
        let skipped = [one, other].into_iter().filter(|it| it.header.ends_skipped_offsets());
        let skipped_to = skipped.map(|it| it.header.next_offset().min(range.end)).max();
        if let Some(skipped_to) = skipped_to.filter(|it| *it > result.next) {
            (result.next, result.equal_to) = (skipped_to, Some(skipped_to));
        } else if end > result.next {
            let is_identical = one_end == other_end && one.header.crc == other.header.crc;
            if is_identical
                && end == one_end
                && one.header.base_offset >= result.next
                && !one.header.is_legacy()
            {
                result.equal += u64::from(one.header.count.unsigned_abs());
                (result.next, result.equal_to) = (end, Some(end));
            } else {
                compare_records([one, other], end, &mut result)?;
            }
        }
        if one_end <= end {
            local = checked(locals.next())?;
        }
        if other_end <= end {
            source = checked(sources.next())?;
        }
    }
    Ok(result)
}

fn checked(batch: Option<Result<BatchRef<'_>, BatchError>>) -> Result<Option<BatchRef<'_>>, CorruptBatch> {
    batch.map(|batch| batch.and_then(|it| it.check_crc().map(|()| it))).transpose().map_err(corrupt)
}

/// Compares the records of two batches from `result.next` to `end`.
fn compare_records(
    batches: [&BatchRef<'_>; 2],
    end: Offset,
    result: &mut Comparison,
) -> Result<(), CorruptBatch> {
    let range = result.next..end;
    let decode = |batch: &BatchRef<'_>| batch.header.is_legacy() || batch.header.base_offset < end;
    let [one, other] = batches.map(|it| decode(it).then(|| it.records(DECOMPRESSED_BYTES_MAX)).transpose());
    let decoded = [one.map_err(corrupt)?, other.map_err(corrupt)?];
    let [mut ones, mut others] = decoded.each_ref().map(|records| {
        let records = records.iter().flat_map(|it| it.iter());
        records
            .filter(|it| it.as_ref().map_or(true, |it| range.contains(&it.offset)))
            .map(|it| it.map_err(corrupt))
    });
    let [writer, other_writer] = batches.map(|it| (it.header.producer_id, it.header.is_control()));
    let (mut one, mut other) = (ones.next().transpose()?, others.next().transpose()?);
    loop {
        let order = match (&one, &other) {
            (None, None) => break,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(one), Some(other)) if one.offset != other.offset => one.offset.cmp(&other.offset),
            (Some(one), Some(other)) if writer == other_writer && is_same(one, other) => {
                (result.equal, result.equal_to) = (result.equal + 1, Some(one.offset.next()));
                Ordering::Equal
            }
            (Some(one), Some(_)) => {
                (result.next, result.differs) = (one.offset, true);
                return Ok(());
            }
        };
        result.unmatched += u64::from(order.is_ne());
        if order.is_le() {
            one = ones.next().transpose()?;
        }
        if order.is_ge() {
            other = others.next().transpose()?;
        }
    }
    result.next = end;
    Ok(())
}

fn is_same(one: &Record<'_>, other: &Record<'_>) -> bool {
    (one.timestamp, one.key, one.value) == (other.timestamp, other.key, other.value)
        && one.headers.eq(other.headers)
}

fn corrupt(error: impl ToString) -> CorruptBatch {
    CorruptBatch(error.to_string())
}

impl DivergenceSearch {
    /// Starts a search among the local offsets that the source has not deleted.
    pub fn new(offsets: Range<Offset>) -> Self {
        Self { undecided: offsets, has_match: false }
    }

    /// Returns the range to compare next, or `None` at the end of the search.
    pub fn probe(&self) -> Option<Range<Offset>> {
        let Range { start, end } = self.undecided;
        (start < end).then(|| start.plus(end.since(start) / 2)..end)
    }

    /// Applies the comparison of the last probe. Without evidence, the records count as different, so they are copied again.
    pub fn observe(&mut self, comparison: &Comparison) {
        let probe = self.probe().expect("the search has a probe");
        match comparison.equal_to {
            Some(end) => {
                assert!(probe.start < end && end <= probe.end, "a comparison leaves its range");
                (self.undecided.start, self.has_match) = (end, true);
                if comparison.differs {
                    self.undecided.end = comparison.next;
                }
            }
            None => self.undecided.end = probe.start,
        }
    }

    /// Returns the offset after the last record that both logs are known to have, or 0 if they share none.
    pub fn result(&self) -> Offset {
        assert!(self.probe().is_none(), "the search is not complete");
        if self.has_match { self.undecided.start } else { Offset::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};
    use records::batch::{BatchBuilder, BatchRef, NewRecord, producer_reset};
    use records::codec::Codec;

    use super::{Comparison, DivergenceSearch, compacted_offsets, compare, complete_batches};

    /// Encodes a batch per word, and a record per letter. A dot is a record that compaction has removed, and
    /// a hyphen an offset that a mirror has skipped.
    fn log(text: &str, epoch: i32) -> Vec<u8> {
        let (mut bytes, mut offset) = (Vec::new(), 0);
        for word in text.split_whitespace() {
            let mut builder =
                BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(epoch)).codec(Codec::Lz4, None);
            for letter in word.as_bytes().chunks(1) {
                builder.push(&NewRecord {
                    timestamp: Timestamp::new(1),
                    value: Some(letter),
                    ..NewRecord::default()
                });
            }
            let (mut batch, retained) = (Vec::new(), Vec::from_iter(word.chars().map(|it| it != '.')));
            builder.finish(&mut batch).expect("it compresses");
            if word.starts_with('-') {
                let last = Offset::new(offset + word.len() as i64 - 1);
                bytes.extend(producer_reset(Timestamp::new(0), last, LeaderEpoch::new(epoch), &[]));
            } else if !retained.contains(&false) {
                bytes.extend(batch);
            } else if retained.contains(&true) {
                let records = BatchRef::parse(&batch).expect("valid").records(1 << 20).expect("valid");
                records.retain(&retained, None, &mut bytes).expect("it compresses");
            }
            offset += word.len() as i64;
        }
        bytes
    }

    /// Returns up to `count` batches, as a fetch at `offset` does.
    fn read(log: &[u8], offset: Offset, count: usize) -> Vec<u8> {
        let batches = complete_batches(log).flatten().filter(|it| it.header.next_offset() > offset);
        batches.take(count).flat_map(|it| it.bytes().to_vec()).collect()
    }

    fn summary(local: &str, source: &str) -> (i64, u64, u64, bool) {
        let Comparison { next, equal, unmatched, differs, .. } =
            compare(&log(local, 1), &log(source, 7), Offset::ZERO..Offset::new(100)).expect("intact");
        (next.get(), equal, unmatched, differs)
    }

    #[test]
    fn records_are_compared_whatever_their_epochs_and_batches() {
        assert_eq!(summary("ab cd", "ab cd ef"), (4, 4, 0, false));
        assert_eq!(summary("ab cd", "a bcd"), (4, 4, 0, false));
        assert_eq!(summary("ab cd", "ab cx"), (3, 3, 0, true));
        assert_eq!(summary("ab", ""), (0, 0, 0, false));
    }

    #[test]
    fn compaction_on_either_side_is_no_difference() {
        assert_eq!(summary("a.c .. fg", ".bc de fg"), (7, 3, 4, false));
        assert_eq!(summary("a.c .. fg", ".bc de fx"), (6, 2, 4, true));
    }

    #[test]
    fn skipped_offsets_on_either_side_are_no_difference() {
        for [one, other] in [["----- fg", "ab c de fg"], ["ab c de fg", "----- fg"]] {
            assert_eq!(summary(one, other), (7, 2, 0, false));
        }
        assert_eq!(search("a b c d e f gh", "------ XY", 0), 6);
        assert_eq!(search("------ g h", "a b c d e f g X", 0), 7);
    }

    #[test]
    fn compacted_offsets_are_counted_between_and_within_batches() {
        for (text, expected) in [("", 0), ("ab cd", 0), (".. c.e .. h", 5)] {
            let bytes = log(text, 0);
            assert_eq!(
                compacted_offsets(Offset::ZERO, &Vec::from_iter(complete_batches(&bytes).flatten())),
                expected
            );
        }
    }

    #[test]
    fn a_corrupt_batch_is_an_error_and_a_partial_one_is_not() {
        let (intact, range) = (log("ab cd", 0), Offset::ZERO..Offset::new(4));
        for length in 0..intact.len() {
            assert!(
                compare(&intact, &intact[..length], range.clone())
                    .is_ok_and(|it| !it.differs && it.next.get() < 4)
            );
        }
        let mut corrupt = intact.clone();
        *corrupt.last_mut().expect("a byte") ^= 1;
        assert!(compare(&corrupt, &intact, range).is_err());
    }

    fn search(local: &str, source: &str, start: i64) -> i64 {
        let end = Offset::new(local.replace(' ', "").len() as i64);
        let (local, source, mut search) =
            (log(local, 0), log(source, 0), DivergenceSearch::new(Offset::new(start)..end));
        while let Some(probe) = search.probe() {
            let [local, source] = [&local, &source].map(|log| read(log, probe.start, 2));
            search.observe(&compare(&local, &source, probe).expect("intact"));
        }
        search.result().get()
    }

    #[test]
    fn the_search_finds_every_end_of_the_common_records() {
        let words = ["a", "bcd", "ef", "g", "hijk", "l", "mn"];
        for common in 0..=words.len() {
            let expected = words[..common].concat().len() as i64;
            for tail in ["", "X", "XY ZZZ XXXXXXXX YYYYYYYY"] {
                let source = format!("{} {tail}", words[..common].join(" "));
                assert_eq!(search(&words.join(" "), &source, 0), expected, "{source}");
            }
        }
    }

    #[test]
    fn the_search_keeps_nothing_without_evidence() {
        assert_eq!(search("ab cd ef", "ab .. .. XY", 0), 2);
        assert_eq!(search("ab cd ef", ".. XY ZZ", 2), 0);
        assert_eq!(search("ab cd ef", ".. .. .. XY", 6), 0);
    }
}
