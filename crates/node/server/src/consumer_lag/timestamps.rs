//! Finds the first record at each of several offsets of one partition, with as few fetches as possible.

use std::collections::BTreeSet;

use records::batch::{BatchHeader, Batches};

/// The range of the size limit of a fetch.
const FETCH_BYTES_MIN: usize = 4 << 10;
const FETCH_BYTES_MAX: usize = 2 << 20;
/// The largest batch that is decompressed.
const RECORDS_BYTES_MAX: usize = 16 << 20;

/// The first record at or after an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstRecord {
    /// It has this timestamp.
    At(i64),
    /// It has no timestamp, or cannot be decoded.
    WithoutTimestamp,
    /// There are only transaction markers up to this offset.
    NoneBefore(i64),
}

/// The offsets of one partition whose first record is not known yet.
pub(super) struct TimestampSearch {
    offsets: BTreeSet<i64>,
    /// The log has no records between the first of `offsets` and this offset.
    skip_to: i64,
    end: i64,
    /// Adapts to the batch size and to the density of `offsets`.
    bytes_max: usize,
}

impl TimestampSearch {
    pub(super) fn new(offsets: BTreeSet<i64>, end: i64) -> Self {
        Self { offsets, skip_to: 0, end, bytes_max: FETCH_BYTES_MIN }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Returns the offset of the next fetch.
    pub(super) fn position(&self) -> i64 {
        self.offsets.first().map_or(self.end, |first| self.skip_to.max(*first))
    }

    /// Returns the size limit of the next fetch.
    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    pub(super) fn remaining_records(&self) -> i64 {
        self.end - self.position()
    }

    /// Reads the batches that were fetched at [`Self::position`], and returns the offsets that they resolve.
    pub(super) fn read(&mut self, bytes: &[u8]) -> Vec<(i64, FirstRecord)> {
        let mut found = Vec::new();
        let mut resolve = |offsets: &mut BTreeSet<i64>, last: i64, record: FirstRecord| {
            while offsets.first().is_some_and(|first| *first <= last) {
                found.extend(offsets.pop_first().map(|offset| (offset, record)));
            }
        };
        for batch in Batches::new(bytes).map_while(Result::ok) {
            let next = batch.header.next_offset().get();
            if !batch.header.is_control() && self.offsets.first().is_some_and(|first| *first < next) {
                match batch.records(RECORDS_BYTES_MAX) {
                    Ok(records) => {
                        for record in records.iter().map_while(Result::ok) {
                            let time = record.timestamp.get();
                            let first =
                                if time >= 0 { FirstRecord::At(time) } else { FirstRecord::WithoutTimestamp };
                            resolve(&mut self.offsets, record.offset.get(), first);
                        }
                    }
                    Err(_) => resolve(&mut self.offsets, next - 1, FirstRecord::WithoutTimestamp),
                }
            }
            self.skip_to = self.skip_to.max(next);
        }
        if self.skip_to >= self.end {
            resolve(&mut self.offsets, i64::MAX, FirstRecord::NoneBefore(self.end));
        }
        let batch_bytes = BatchHeader::parse_unchecked(bytes).map_or(0, |header| header.size_bytes);
        let bytes_max = match found.len() {
            0 => self.bytes_max * 8,
            1 => self.bytes_max / 2,
            _ => self.bytes_max * 2,
        };
        self.bytes_max = bytes_max.max(batch_bytes).clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX);
        found
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};
    use records::batch::{BatchBuilder, NewRecord};

    use super::{FETCH_BYTES_MIN, FirstRecord, TimestampSearch};

    fn batch(base: i64, timestamps: &[i64], is_control: bool) -> Vec<u8> {
        let builder = BatchBuilder::new(Offset::new(base), LeaderEpoch::new(0));
        let (mut builder, mut bytes) = (if is_control { builder.control() } else { builder }, Vec::new());
        for &time in timestamps {
            builder.push(&NewRecord { timestamp: Timestamp::new(time), ..NewRecord::default() });
        }
        builder.finish(&mut bytes).expect("no codec");
        bytes
    }

    #[test]
    fn markers_and_compacted_offsets_lead_to_the_next_record() {
        let mut search = TimestampSearch::new([1, 2, 4, 8, 9].into(), 10);
        assert_eq!(search.read(&batch(0, &[5, 6], false)[..20]), []);
        assert!(search.bytes_max() > FETCH_BYTES_MIN);
        let fetched = [batch(0, &[5, 6], false), batch(2, &[7], true)].concat();
        assert_eq!((search.read(&fetched), search.position()), (vec![(1, FirstRecord::At(6))], 3));
        let fetched = [batch(7, &[8, -1], false), batch(9, &[9], true)].concat();
        let records = [
            FirstRecord::At(8),
            FirstRecord::At(8),
            FirstRecord::WithoutTimestamp,
            FirstRecord::NoneBefore(10),
        ];
        assert_eq!(search.read(&fetched), [2, 4, 8, 9].into_iter().zip(records).collect::<Vec<_>>());
        assert!(search.is_finished());
    }
}
