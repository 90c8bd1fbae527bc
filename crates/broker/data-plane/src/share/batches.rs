//! Classifies the batches read for a share group, and selects those to return for the acquired records.

use std::ops::Range;

use bytes::Bytes;
use log::transactions::AbortedTxn;
use model::Offset;
use records::batch::{BatchError, BatchHeader, Batches};
use share_partition::{AcquiredRange, FetchedBatches};

/// The batches of one log read.
pub struct ReadBatches {
    /// The offsets read, and the batches with deliverable records.
    pub read: FetchedBatches,
    bytes: Bytes,
    /// Each batch's offsets and end position in `bytes`.
    positions: Vec<(Range<Offset>, usize)>,
}

/// The records for one partition of a ShareFetch response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcquiredBatches {
    /// Whole batches, which may include records that the member did not acquire.
    pub bytes: Bytes,
    /// The acquired ranges.
    pub acquired: Vec<AcquiredRange>,
}

impl ReadBatches {
    /// Indexes the batches read from offset `from`. Control batches and the transactions in `aborted` are not
    /// deliverable.
    pub fn new(from: Offset, bytes: Bytes, aborted: &[AbortedTxn]) -> Result<Self, BatchError> {
        let (mut positions, mut batches, mut at) = (Vec::new(), Vec::new(), 0);
        for batch in Batches::new(&bytes) {
            let batch = batch?;
            let header = &batch.header;
            let range = batch.first_offset()..header.next_offset();
            at += batch.bytes().len();
            positions.push((range.clone(), at));
            if header.count > 0 && !header.is_control() && !is_aborted(header, aborted) {
                batches.push(range);
            }
        }
        let end = positions.last().map_or(from, |(range, _)| range.end.max(from));
        Ok(Self { read: FetchedBatches { range: from..end, batches }, bytes, positions })
    }

    /// Returns the batches that contain the `acquired` records.
    pub fn select(self, acquired: Vec<AcquiredRange>) -> AcquiredBatches {
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else {
            return AcquiredBatches::default();
        };
        let before = self.positions.iter().take_while(|(range, _)| range.end <= first.range.start);
        let begin = before.last().map_or(0, |(_, end)| *end);
        let within = self.positions.iter().take_while(|(range, _)| range.start < last.range.end);
        let end = within.last().map_or(begin, |(_, end)| *end);
        AcquiredBatches { bytes: self.bytes.slice(begin..end), acquired }
    }
}

fn is_aborted(header: &BatchHeader, aborted: &[AbortedTxn]) -> bool {
    let Some(producer) = header.producer().filter(|_| header.is_transactional()) else { return false };
    let base = header.base_offset;
    aborted.iter().any(|it| it.producer == producer.id && it.first_offset <= base && base < it.last_offset)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use log::transactions::AbortedTxn;
    use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
    use records::batch::{BatchBuilder, BatchProducer, NewRecord};
    use share_partition::AcquiredRange;

    use super::ReadBatches;

    fn batch(base: i64, records: usize, producer: Option<i64>) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Offset::new(base), LeaderEpoch::new(0));
        if let Some(id) = producer {
            let (id, epoch) = (ProducerId::new(id), ProducerEpoch::new(0));
            builder = builder.producer(BatchProducer { id, epoch, base_sequence: 0 }, true);
        }
        for _ in 0..records {
            let record =
                NewRecord { timestamp: Timestamp::new(1), value: Some(b"v"), ..NewRecord::default() };
            builder.push(&record);
        }
        let mut out = Vec::new();
        builder.finish(&mut out).expect("it is small");
        out
    }

    fn offsets(start: i64, end: i64) -> std::ops::Range<Offset> {
        Offset::new(start)..Offset::new(end)
    }

    #[test]
    fn compressed_message_of_an_old_format_covers_all_its_offsets() {
        let hex = include_str!("../../../../foundation/records/src/batch/golden/kafka_mixed.hex").trim();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
        let bytes: Bytes = (0..hex.len()).step_by(2).map(byte).collect();
        let batches = ReadBatches::new(Offset::ZERO, bytes, &[]).expect("whole batches").read.batches;
        assert!(batches.contains(&offsets(10, 15)) && batches.contains(&offsets(40, 45)));
        assert!(batches.windows(2).all(|pair| pair[0].end == pair[1].start), "{batches:?}");
    }

    #[test]
    fn aborted_batches_are_not_deliverable_and_only_acquired_batches_are_returned() {
        let each = [batch(10, 5, None), batch(15, 5, Some(7)), batch(20, 5, Some(8)), batch(30, 5, Some(7))];
        let [first, second, third, _] = each.each_ref().map(Vec::len);
        let (producer, last) = (ProducerId::new(7), Offset::new(25));
        let aborted = AbortedTxn {
            producer,
            first_offset: Offset::new(15),
            last_offset: last,
            last_stable_offset: Offset::new(0),
        };
        let read_batches =
            ReadBatches::new(Offset::new(12), Bytes::from(each.concat()), &[aborted]).expect("whole batches");
        assert_eq!(read_batches.read.range, offsets(12, 35));
        assert_eq!(read_batches.read.batches, [offsets(10, 15), offsets(20, 25), offsets(30, 35)]);
        let acquired = |start, end| AcquiredRange { range: offsets(start, end), delivery_count: 1 };
        let selected = read_batches.select(vec![acquired(16, 17), acquired(20, 22)]);
        assert_eq!(selected.bytes.len(), second + third);
        assert_eq!(selected.bytes[..8], 15_i64.to_be_bytes(), "the first {first} bytes are omitted");
    }
}
