//! Rewrites a batch with a subset of its records, for log compaction.
//!
//! Retained records keep their offsets. The batch keeps its base offset, last offset, producer and sequence,
//! so consumers skip the removed offsets and the producer's last sequence number is preserved. If the batch
//! contains tombstones that await removal, its base timestamp holds the delete horizon (KIP-534).
//!
//! A message of format 0 or 1 keeps its format, because old brokers and consumers may not read format 2. It
//! ends at its last retained record, and has no delete horizon.

use model::Timestamp;

use crate::batch::build::{NewRecord, write_field, write_length};
use crate::batch::header::{BatchHeader, CODEC_MASK, DELETE_HORIZON, HEADER_BYTES, PREFIX_BYTES};
use crate::batch::records::{Record, RecordError, Records};
use crate::batch::{legacy, patch};
use crate::codec::{self, Codec, CodecError};
use crate::varint;

/// The reason a batch cannot be rewritten.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RetainError {
    /// The records cannot be parsed.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The records cannot be recompressed.
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl Records<'_> {
    /// Appends the batch to `out` with only the records whose entry in `retained` is true, using the original
    /// codec. At least one record must be retained. `delete_horizon` is the time after which tombstones may
    /// be removed.
    pub fn retain(
        &self,
        retained: &[bool],
        delete_horizon: Option<Timestamp>,
        out: &mut Vec<u8>,
    ) -> Result<(), RetainError> {
        let header = &self.header;
        if header.is_legacy() {
            return self.retain_legacy(retained, out);
        }
        let (mut body, mut scratch) = (Vec::new(), Vec::new());
        let (mut base, mut max_timestamp, mut count) = (delete_horizon, Timestamp::new(-1), 0);
        for (record, _) in self.iter().zip(retained).filter(|(_, retained)| **retained) {
            let record = record?;
            let base = *base.get_or_insert(record.timestamp);
            max_timestamp = max_timestamp.max(record.timestamp);
            count += 1;
            write_record(&record, base, &mut scratch, &mut body);
        }
        assert!(count > 0, "at least one record is retained");
        let start = out.len();
        out.resize(start + HEADER_BYTES, 0);
        codec::compress(header.codec().unwrap_or(Codec::None), None, &body, out)?;
        let horizon_bit = if delete_horizon.is_some() { DELETE_HORIZON } else { 0 };
        let attributes = header.attributes & !DELETE_HORIZON | horizon_bit;
        let times = (base.unwrap_or_default(), max_timestamp);
        write_header(header, attributes, times, count, &mut out[start..]);
        Ok(())
    }

    fn retain_legacy(&self, retained: &[bool], out: &mut Vec<u8>) -> Result<(), RetainError> {
        let mut records = Vec::new();
        for (record, _) in self.iter().zip(retained).filter(|(_, retained)| **retained) {
            let Record { offset, timestamp, key, value, .. } = record?;
            records.push((offset, NewRecord { timestamp, key, value, headers: &[] }));
        }
        Ok(legacy::encode(&self.header, &records, out)?)
    }
}

/// Appends the batch to `out` without records. The header preserves the last offset and the producer state.
pub fn write_empty_batch(header: &BatchHeader, out: &mut Vec<u8>) {
    assert!(!header.is_legacy(), "only format 2 has empty batches");
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    let attributes = header.attributes & !(CODEC_MASK | DELETE_HORIZON);
    write_header(header, attributes, (Timestamp::new(-1), header.max_timestamp), 0, &mut out[start..]);
}

fn write_header(
    original: &BatchHeader,
    attributes: i16,
    (base, max_timestamp): (Timestamp, Timestamp),
    count: i32,
    batch: &mut [u8],
) {
    let length =
        i32::try_from(batch.len() - PREFIX_BYTES).expect("a subset of a batch is smaller than 2 GiB");
    patch::set_offset_and_epoch(batch, original.base_offset, original.leader_epoch);
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[16] = 2;
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[23..27].copy_from_slice(&original.last_offset_delta.to_be_bytes());
    batch[27..35].copy_from_slice(&base.get().to_be_bytes());
    batch[35..43].copy_from_slice(&max_timestamp.get().to_be_bytes());
    batch[43..51].copy_from_slice(&original.producer_id.to_be_bytes());
    batch[51..53].copy_from_slice(&original.producer_epoch.to_be_bytes());
    batch[53..57].copy_from_slice(&original.base_sequence.to_be_bytes());
    batch[57..61].copy_from_slice(&count.to_be_bytes());
    patch::update_crc(batch);
}

fn write_record(record: &Record<'_>, base: Timestamp, scratch: &mut Vec<u8>, body: &mut Vec<u8>) {
    scratch.clear();
    scratch.push(0);
    varint::write_i64(record.timestamp.get().wrapping_sub(base.get()), scratch);
    varint::write_i32(record.offset_delta, scratch);
    write_field(record.key, scratch);
    write_field(record.value, scratch);
    write_length(record.headers.count(), scratch);
    for header in record.headers {
        write_field(Some(header.key), scratch);
        write_field(header.value, scratch);
    }
    write_length(scratch.len(), body);
    body.extend_from_slice(scratch);
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

    use super::write_empty_batch;
    use crate::batch::{BatchBuilder, BatchProducer, BatchRef, NewRecord, patch};
    use crate::codec::Codec;

    /// Builds five records at offsets 100.. with timestamps 50, 40, 30, ... and base sequence 7.
    fn batch(codec: Codec) -> Vec<u8> {
        let producer =
            BatchProducer { id: ProducerId::new(3), epoch: ProducerEpoch::new(1), base_sequence: 7 };
        let mut builder = BatchBuilder::new(Offset::new(100), LeaderEpoch::new(4))
            .codec(codec, None)
            .producer(producer, true);
        for index in 0..5 {
            let key = format!("k{index}");
            let value = format!("v{index}");
            builder.push(&NewRecord {
                timestamp: Timestamp::new(50 - 10 * index),
                key: Some(key.as_bytes()),
                value: (index != 2).then_some(value.as_bytes()),
                headers: &[(b"h", Some(b"1")), (b"h", None)],
            });
        }
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("compresses");
        bytes
    }

    /// Retains the selected records and compares the result with `expected`.
    fn check(codec: Codec, retained: [bool; 5], horizon: Option<i64>, expected: &str) {
        let bytes = batch(codec);
        let before = BatchRef::parse(&bytes).expect("complete");
        let mut out = b"before".to_vec();
        let records = before.records(1 << 20).expect("valid records");
        records.retain(&retained, horizon.map(Timestamp::new), &mut out).expect("readable");
        let after = BatchRef::parse(&out[6..]).expect("complete");
        after.check_crc().expect("a valid CRC");
        let (old, new) = (before.header, after.header);
        assert_eq!((new.base_offset, new.last_offset()), (old.base_offset, old.last_offset()));
        assert_eq!((new.producer(), new.last_sequence()), (old.producer(), old.last_sequence()));
        assert_eq!((new.codec(), new.leader_epoch), (old.codec(), old.leader_epoch));
        assert!(new.is_transactional() && !new.is_control());
        assert_eq!(new.has_delete_horizon(), horizon.is_some());
        if let Some(horizon) = horizon {
            assert_eq!(new.base_timestamp.get(), horizon);
        }
        let records = after.records(1 << 20).expect("valid records");
        let rendered = records.iter().map(|record| {
            let record = record.expect("complete");
            let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned();
            assert_eq!(record.headers.count(), 2);
            format!("{}:{}={}@{} ", record.offset, text(record.key), text(record.value), record.timestamp)
        });
        let actual = format!("{}max {}", rendered.collect::<String>(), new.max_timestamp);
        assert_eq!(actual, expected);
    }

    #[test]
    fn retained_records_keep_their_offset_timestamp_and_headers() {
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let retained = [false, true, true, false, false];
            check(codec, retained, None, "101:k1=v1@40 102:k2=null@30 max 40");
            check(codec, retained, Some(9_000), "101:k1=v1@40 102:k2=null@30 max 40");
            check(codec, [false, false, false, false, true], Some(0), "104:k4=v4@10 max 10");
        }
    }

    #[test]
    fn log_append_time_is_preserved() {
        let mut bytes = batch(Codec::None);
        patch::set_log_append_time(&mut bytes, Timestamp::new(777));
        let before = BatchRef::parse(&bytes).expect("complete");
        let mut out = Vec::new();
        let records = before.records(1 << 20).expect("plain");
        records.retain(&[false, true, false, true, false], None, &mut out).expect("readable");
        let after = BatchRef::parse(&out).expect("complete");
        assert_eq!(after.header.timestamp_type(), before.header.timestamp_type());
        let times: Vec<i64> = after
            .records(1 << 20)
            .expect("plain")
            .iter()
            .map(|it| it.expect("complete").timestamp.get())
            .collect();
        assert_eq!(times, [777, 777]);
    }

    #[test]
    fn empty_batch_preserves_last_offset_and_sequence() {
        let bytes = batch(Codec::Zstd);
        let before = BatchRef::parse(&bytes).expect("complete").header;
        let mut out = Vec::new();
        write_empty_batch(&before, &mut out);
        let after = BatchRef::parse(&out).expect("complete");
        after.check_crc().expect("a valid CRC");
        assert_eq!((out.len(), after.header.count), (61, 0));
        assert_eq!(after.header.next_offset(), before.next_offset());
        assert_eq!(after.header.last_sequence(), before.last_sequence());
        assert_eq!(after.header.max_timestamp, before.max_timestamp);
        assert_eq!(after.header.codec(), Some(Codec::None));
        assert_eq!(after.records(0).expect("nothing").iter().count(), 0);
    }
}
