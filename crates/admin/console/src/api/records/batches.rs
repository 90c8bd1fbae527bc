//! Iterates over the records of a Fetch response, and selects those that a scan keeps.
//!
//! Control records are never returned. A batch that is corrupt, or too large to decompress, is skipped and reported.
//! These functions decompress and search, so they run on a blocking thread.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use client::fetch::{FetchedBatch, batches};
use records::batch::{BatchRef, Record};
use wire::messages::fetch_response::PartitionData;

use super::query::Direction;

/// The largest batch that is decompressed. It bounds the memory that a decompression bomb takes.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The memory of a record or header, apart from its data.
const OVERHEAD_BYTES: usize = 128;
/// The number of headers that are copied. An empty header takes two bytes in the log, and far more in memory.
const HEADERS_MAX: usize = 1_000;

/// A record that outlives its response.
#[derive(Debug, Default)]
pub(super) struct OwnedRecord {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// The first [`HEADERS_MAX`] headers.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub header_count: usize,
    pub is_transactional: bool,
    pub compression: &'static str,
}

/// The part of a partition that one response covered.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub offsets: Range<i64>,
    /// The stored size of the batches, and the size of their records after decompression.
    pub stored_bytes: usize,
    pub record_bytes: usize,
    pub record_count: u64,
    /// The timestamps of the first and the last record.
    pub timestamps: Option<(i64, i64)>,
    /// The offsets of each skipped batch, with the cause.
    pub skipped: Vec<(Range<i64>, String)>,
}

/// The records that a scan keeps of consecutive responses: those that come first in its direction.
#[derive(Debug, Default)]
pub(super) struct Selection {
    /// In offset order.
    pub records: VecDeque<OwnedRecord>,
    pub bytes: usize,
    /// The offset and timestamp of the matching record that comes next, if the allowance excluded it.
    pub excluded: Option<(i64, i64)>,
}

/// The limits of a [`Selection`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowance {
    pub count: usize,
    pub bytes: usize,
    /// Whether one record is kept regardless of its size.
    pub keeps_one: bool,
}

/// Called with each record and its batch. `Break` ends the iteration before that record.
pub(super) type Visitor<'a> = dyn FnMut(&Record<'_>, &BatchRef<'_>) -> ControlFlow<()> + 'a;

/// Visits the records in `wanted`, except for those of the aborted transactions that the response lists. Fails if the
/// response does not start with a batch.
pub(super) fn for_each_record(
    data: &PartitionData,
    wanted: Range<i64>,
    is_stopped: &dyn Fn() -> bool,
    visit: &mut Visitor<'_>,
) -> Result<Coverage, String> {
    let mut coverage: Option<Coverage> = None;
    for batch in batches(data, wanted.start) {
        let FetchedBatch { batch, is_visible } = match batch {
            Ok(batch) => batch,
            Err(error) if coverage.is_none() => return Err(error.to_string()),
            Err(_) => break,
        };
        let header = &batch.header;
        let next = header.next_offset().get();
        if coverage.is_some() && is_stopped() {
            break;
        }
        let start = header.base_offset.get().clamp(wanted.start, wanted.end);
        let coverage =
            coverage.get_or_insert_with(|| Coverage { offsets: start..start, ..Coverage::default() });
        // The offset of a compressed message of format 0 or 1 is that of its last record.
        if start < wanted.end || header.is_legacy_wrapper() {
            coverage.stored_bytes += header.size_bytes;
            if is_visible {
                match visit_batch(&batch, &wanted, coverage, visit) {
                    Ok(ControlFlow::Continue(())) => {}
                    Ok(ControlFlow::Break(offset)) => {
                        coverage.offsets.end = offset;
                        break;
                    }
                    Err(cause) => coverage.skipped.push((header.base_offset.get()..next, cause)),
                }
            }
        }
        coverage.offsets.end = next.min(wanted.end);
        if next >= wanted.end {
            break;
        }
    }
    Ok(coverage.unwrap_or(Coverage { offsets: wanted.start..wanted.start, ..Coverage::default() }))
}

fn visit_batch(
    batch: &BatchRef<'_>,
    wanted: &Range<i64>,
    coverage: &mut Coverage,
    visit: &mut Visitor<'_>,
) -> Result<ControlFlow<i64>, String> {
    batch.check_crc().map_err(|error| error.to_string())?;
    let records = batch.records(BATCH_BYTES_MAX).map_err(|error| error.to_string())?;
    for record in records.iter() {
        let record = record.map_err(|error| error.to_string())?;
        let (offset, timestamp) = (record.offset.get(), record.timestamp.get());
        if !wanted.contains(&offset) {
            continue;
        }
        coverage.offsets.start = coverage.offsets.start.min(offset);
        if visit(&record, batch).is_break() {
            return Ok(ControlFlow::Break(offset));
        }
        coverage.record_count += 1;
        coverage.record_bytes += record.size_bytes;
        coverage.timestamps = Some((coverage.timestamps.map_or(timestamp, |(first, _)| first), timestamp));
    }
    Ok(ControlFlow::Continue(()))
}

impl OwnedRecord {
    pub fn new(record: &Record<'_>, batch: &BatchRef<'_>) -> Self {
        let headers = record.headers.take(HEADERS_MAX);
        Self {
            offset: record.offset.get(),
            timestamp: record.timestamp.get(),
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers.map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec))).collect(),
            header_count: record.headers.count(),
            is_transactional: batch.header.is_transactional(),
            compression: batch.header.codec().map_or("unknown", |codec| codec.name()),
        }
    }

    fn memory_bytes(&self) -> usize {
        let size = |data: &Option<Vec<u8>>| data.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter().map(|(key, value)| OVERHEAD_BYTES + key.len() + size(value));
        OVERHEAD_BYTES + size(&self.key) + size(&self.value) + headers.sum::<usize>()
    }
}

impl Selection {
    /// Adds the next matching record in offset order. Returns `Break` if no later record can be kept.
    pub fn add(
        &mut self,
        record: OwnedRecord,
        direction: Direction,
        allowance: Allowance,
    ) -> ControlFlow<()> {
        self.bytes += record.memory_bytes();
        self.records.push_back(record);
        while self.records.len() > allowance.count
            || self.bytes > allowance.bytes && self.records.len() > usize::from(allowance.keeps_one)
        {
            let excluded = match direction {
                Direction::Older => self.records.pop_front(),
                Direction::Newer => self.records.pop_back(),
            };
            let excluded = excluded.expect("the selection has a record");
            self.bytes -= excluded.memory_bytes();
            self.excluded = Some((excluded.offset, excluded.timestamp));
            if direction == Direction::Newer {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use std::ops::{ControlFlow, Range};

    use model::{LeaderEpoch, Offset, Timestamp};
    use records::batch::{BatchBuilder, NewRecord};
    use records::codec::{Codec, compress};
    use wire::messages::fetch_response::PartitionData;

    use super::{BATCH_BYTES_MAX, Coverage, for_each_record};

    /// Returns the visited offsets.
    fn visit(batches: &[Vec<u8>], wanted: Range<i64>) -> (Vec<i64>, Coverage) {
        let (data, mut offsets) =
            (PartitionData::default().with_records(Some(batches.concat().into())), Vec::new());
        let coverage = for_each_record(&data, wanted, &|| false, &mut |record, _| {
            offsets.push(record.offset.get());
            ControlFlow::Continue(())
        });
        (offsets, coverage.expect("the first batch has a header"))
    }

    fn batch(offset: i64, codec: Codec, value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(0)).codec(codec, None);
        builder.push(&NewRecord {
            timestamp: Timestamp::new(1),
            key: None,
            value: Some(value),
            headers: &[],
        });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("the codec works");
        bytes
    }

    /// Encodes a message of format 0.
    fn legacy(offset: i64, codec: Codec, value: &[u8]) -> Vec<u8> {
        let length = |bytes: &[u8]| (bytes.len() as i32).to_be_bytes();
        let body = [&[0, codec.bits() as u8, 255, 255, 255, 255][..], &length(value), value].concat();
        let mut crc = flate2::Crc::new();
        crc.update(&body);
        let message = [&crc.sum().to_be_bytes()[..], &body].concat();
        [&offset.to_be_bytes()[..], &length(&message), &message].concat()
    }

    #[test]
    fn corrupt_and_huge_batches_are_skipped_and_reported() {
        let mut corrupt = batch(1, Codec::None, b"value");
        *corrupt.last_mut().expect("not empty") ^= 1;
        let bomb = batch(2, Codec::Zstd, &vec![0; BATCH_BYTES_MAX]);
        let cut = batch(4, Codec::None, b"value")[..30].to_vec();
        let (offsets, coverage) =
            visit(&[batch(0, Codec::None, b""), corrupt, bomb, batch(3, Codec::Lz4, b""), cut], 0..9);
        assert_eq!((offsets, coverage.offsets), (vec![0, 3], 0..4));
        let [(first, crc), (second, size)] = &coverage.skipped[..] else { panic!("{:?}", coverage.skipped) };
        assert!(
            *first == (1..2) && crc.contains("CRC") && *second == (2..3) && size.contains("decompresses")
        );
    }

    #[test]
    fn a_compressed_message_of_format_0_is_read_up_to_the_wanted_end() {
        let mut compressed = Vec::new();
        let inner = [5, 6, 7].map(|offset| legacy(offset, Codec::None, b"old")).concat();
        compress(Codec::Gzip, None, &inner, &mut compressed).expect("the codec works");
        let (offsets, coverage) = visit(&[legacy(7, Codec::Gzip, &compressed)], 0..7);
        assert_eq!((offsets, coverage.offsets), (vec![5, 6], 5..7));
    }
}
