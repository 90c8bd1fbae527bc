//! Compares a mirrored log with its source, independently of the mirror's own comparison.
//!
//! - **deleted**: the copy starts later than its source.
//! - **ahead**: the copy has offsets that its source lacks.
//! - **different**: an offset has another record, or in a topic without compaction has a record on one side only.
//! - **isolation**: a `read_committed` reader of a promoted log sees other records than those that were committed in it.

use std::collections::{BTreeMap, BTreeSet};

use model::Offset;
use records::batch::{BatchHeader, Batches, EndMarker};

use crate::trash::Verdict;

/// Larger than any decompressed batch of the workload.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredRecord {
    producer: i64,
    kind: RecordKind,
    timestamp: i64,
    content: [Option<Vec<u8>>; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordKind {
    Plain,
    Transactional,
    Marker { commit: bool },
    ProducerReset,
}

/// The committed part of one log.
#[derive(Clone, Debug, Default)]
pub struct LogContent {
    /// The log start offset.
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    /// The last batch of an idempotent producer outside a transaction.
    pub last_idempotent: Option<BatchHeader>,
    records: BTreeMap<Offset, StoredRecord>,
}

impl LogContent {
    /// Decodes the intact batches of a log.
    pub fn new(start: Offset, end: Offset, bytes: &[u8]) -> Self {
        let mut content = Self { start, end, ..Self::default() };
        for batch in Batches::new(bytes).map(|it| it.expect("the log is intact")) {
            let kind = match EndMarker::read(&batch) {
                Some(marker) => RecordKind::Marker { commit: marker.commit },
                None if batch.header.is_control() => RecordKind::ProducerReset,
                None if batch.header.is_transactional() => RecordKind::Transactional,
                None => RecordKind::Plain,
            };
            let producer = batch.header.producer_id;
            content.last_idempotent = (kind == RecordKind::Plain && producer >= 0)
                .then_some(batch.header)
                .or(content.last_idempotent);
            for record in batch.records(DECOMPRESSED_BYTES_MAX).expect("the batch is intact").iter().flatten()
            {
                let (timestamp, stored) =
                    (record.timestamp.get(), [record.key, record.value].map(|it| it.map(<[u8]>::to_vec)));
                content
                    .records
                    .insert(record.offset, StoredRecord { producer, kind, timestamp, content: stored });
            }
        }
        content
    }

    /// Checks that the offsets below `end` are a prefix of `source`. Returns the number of equal records.
    pub fn check_prefix(&self, source: &Self, end: Offset, is_compacted: bool) -> Result<u64, String> {
        if self.start > source.start {
            return Err(format!("deleted: it starts at {}, and its source at {}", self.start, source.start));
        }
        if end > source.end {
            return Err(format!("ahead: it ends at {end}, and its source at {}", source.end));
        }
        let mut equal = 0;
        for offset in (source.start.get()..end.get()).map(Offset::new) {
            match (self.records.get(&offset), source.records.get(&offset)) {
                (Some(own), Some(original)) if own == original => equal += 1,
                (None, _) | (_, None) if is_compacted => {}
                (own, original) => {
                    return Err(format!(
                        "different: offset {offset} has {own:?}, and at the source {original:?}"
                    ));
                }
            }
        }
        Ok(equal)
    }

    /// Checks the offsets below `end` that a `read_committed` reader got. No marker from `end` on commits anything.
    pub fn check_isolation(&self, end: Offset, read: &BTreeSet<Offset>) -> Verdict {
        let (expected, _) = self.committed(end);
        let wrong =
            Vec::from_iter(expected.symmetric_difference(read).filter(|it| **it < end).map(|it| it.get()));
        if wrong.is_empty() {
            Ok(())
        } else {
            Err(format!("isolation: the offsets {wrong:?} are wrongly visible or hidden"))
        }
    }

    /// Whether a transaction has no marker.
    pub fn has_open_transaction(&self) -> bool {
        self.committed(self.end).1 > 0
    }

    /// Returns the offsets of the committed records below `end`, and the number of transactions that are open there.
    fn committed(&self, end: Offset) -> (BTreeSet<Offset>, usize) {
        let (mut expected, mut open) = (BTreeSet::new(), BTreeMap::<_, Vec<_>>::new());
        for (&offset, record) in self.records.range(..end) {
            match record.kind {
                RecordKind::Plain => _ = expected.insert(offset),
                RecordKind::Transactional => open.entry(record.producer).or_default().push(offset),
                RecordKind::Marker { commit } => {
                    expected.extend(open.remove(&record.producer).into_iter().flatten().filter(|_| commit))
                }
                RecordKind::ProducerReset => {}
            }
        }
        (expected, open.len())
    }

    /// Returns the number of markers between `end` and the promotion's producer reset.
    pub fn aborted_by_promotion(&self, end: Offset) -> u64 {
        self.records
            .range(end..)
            .take_while(|(_, it)| it.kind == RecordKind::Marker { commit: false })
            .count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::{LogContent, Offset, RecordKind, StoredRecord};

    /// Has one offset per character: a lowercase letter is a plain record, an uppercase one a transactional record, `+` and `-`
    /// are markers, and a dot has no record.
    fn log(text: &str) -> LogContent {
        let record = |letter: u8| {
            let kind = match letter {
                b'+' | b'-' => RecordKind::Marker { commit: letter == b'+' },
                b'A'..=b'Z' => RecordKind::Transactional,
                _ => RecordKind::Plain,
            };
            StoredRecord { producer: 1, kind, timestamp: 0, content: [None, Some(vec![letter])] }
        };
        let records = (0..)
            .zip(text.bytes())
            .filter(|(_, it)| *it != b'.')
            .map(|(offset, it)| (Offset::new(offset), record(it)));
        LogContent {
            end: Offset::new(text.len() as i64),
            records: records.collect(),
            ..LogContent::default()
        }
    }

    fn prefix(copy: &str, source: &str, is_compacted: bool) -> Result<u64, String> {
        let checked = log(copy).check_prefix(&log(source), log(copy).end, is_compacted);
        checked.map_err(|error| error.split(':').take(1).collect())
    }

    #[test]
    fn only_compaction_excuses_a_missing_record() {
        assert_eq!(prefix("ab", "abc", false), Ok(2));
        assert_eq!(prefix("a.c", ".bc", true), Ok(1));
        assert_eq!(prefix("a.c", "abc", false), Err("different".to_owned()));
        assert_eq!(prefix("a.x", "abc", true), Err("different".to_owned()));
        assert_eq!(prefix("abc", "ab", true), Err("ahead".to_owned()));
    }

    #[test]
    fn a_transaction_that_was_open_at_the_promotion_stays_hidden() {
        let is_valid = |read: &[i64]| {
            log("aB+C-Dz+")
                .check_isolation(Offset::new(7), &read.iter().copied().map(Offset::new).collect())
                .is_ok()
        };
        assert_eq!(
            [&[0, 1, 6][..], &[0, 1, 5, 6], &[0, 1, 3, 6], &[0, 6]].map(is_valid),
            [true, false, false, false]
        );
    }
}
