//! Builds record batches for the command-line tools, the metadata log and tests.

use model::{LeaderEpoch, Offset, Timestamp};

use crate::batch::header::{BatchHeader, BatchProducer, HEADER_BYTES, PREFIX_BYTES};
use crate::batch::patch;
use crate::codec::{self, Codec, CodecError, Level};
use crate::varint;

/// A record to add to a batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct NewRecord<'a> {
    /// The timestamp.
    pub timestamp: Timestamp,
    /// The key; `None` is null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is null.
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// Accumulates records into one batch, like Kafka's `MemoryRecordsBuilder`.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    base_offset: Offset,
    leader_epoch: LeaderEpoch,
    codec: Codec,
    level: Level,
    producer: Option<BatchProducer>,
    transactional: bool,
    control: bool,
    base_timestamp: Option<Timestamp>,
    max_timestamp: Timestamp,
    count: i32,
    body: Vec<u8>,
    scratch: Vec<u8>,
}

impl BatchBuilder {
    /// Creates an empty batch at `base_offset`.
    pub fn new(base_offset: Offset, leader_epoch: LeaderEpoch) -> Self {
        Self {
            base_offset,
            leader_epoch,
            codec: Codec::None,
            level: None,
            producer: None,
            transactional: false,
            control: false,
            base_timestamp: None,
            max_timestamp: Timestamp::new(-1),
            count: 0,
            body: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// Sets the compression codec and its level.
    pub fn codec(mut self, codec: Codec, level: Level) -> Self {
        self.codec = codec;
        self.level = level;
        self
    }

    /// Sets the producer id, epoch and base sequence, and the transactional flag.
    pub fn producer(mut self, producer: BatchProducer, transactional: bool) -> Self {
        self.producer = Some(producer);
        self.transactional = transactional;
        self
    }

    /// Marks the batch as a control batch.
    pub fn control(mut self) -> Self {
        self.control = true;
        self
    }

    /// Adds a record.
    pub fn push(&mut self, record: &NewRecord<'_>) {
        let base = *self.base_timestamp.get_or_insert(record.timestamp);
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        let mut encoded = std::mem::take(&mut self.scratch);
        encoded.clear();
        encoded.push(0);
        varint::write_i64(record.timestamp.get().wrapping_sub(base.get()), &mut encoded);
        varint::write_i32(self.count, &mut encoded);
        write_field(record.key, &mut encoded);
        write_field(record.value, &mut encoded);
        write_length(record.headers.len(), &mut encoded);
        for &(key, value) in record.headers {
            write_field(Some(key), &mut encoded);
            write_field(value, &mut encoded);
        }
        write_length(encoded.len(), &mut self.body);
        self.body.extend_from_slice(&encoded);
        self.scratch = encoded;
        self.count = self.count.checked_add(1).expect("record count overflow");
    }

    /// Returns the number of records added.
    pub fn count(&self) -> i32 {
        self.count
    }

    /// Returns the current uncompressed size of the batch.
    pub fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    /// Appends the encoded batch to `out`. Panics if no record was added.
    pub fn finish(&self, out: &mut Vec<u8>) -> Result<(), CodecError> {
        assert!(self.count > 0, "an empty batch has no last offset");
        let start = out.len();
        out.resize(start + HEADER_BYTES, 0);
        codec::compress(self.codec, self.level, &self.body, out)?;
        self.write_header(&mut out[start..]);
        Ok(())
    }

    fn write_header(&self, batch: &mut [u8]) {
        let length = i32::try_from(batch.len() - PREFIX_BYTES).expect("a batch is smaller than 2 GiB");
        let producer = self.producer.map_or((-1, -1, -1), |producer| {
            (producer.id.get(), producer.epoch.get(), producer.base_sequence)
        });
        let attributes = BatchHeader::encode_attributes(self.codec, self.transactional, self.control);
        patch::set_offset_and_epoch(batch, self.base_offset, self.leader_epoch);
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[16] = 2;
        batch[21..23].copy_from_slice(&attributes.to_be_bytes());
        batch[23..27].copy_from_slice(&(self.count - 1).to_be_bytes());
        batch[27..35].copy_from_slice(&self.base_timestamp.unwrap_or_default().get().to_be_bytes());
        batch[35..43].copy_from_slice(&self.max_timestamp.get().to_be_bytes());
        batch[43..51].copy_from_slice(&producer.0.to_be_bytes());
        batch[51..53].copy_from_slice(&producer.1.to_be_bytes());
        batch[53..57].copy_from_slice(&producer.2.to_be_bytes());
        batch[57..61].copy_from_slice(&self.count.to_be_bytes());
        patch::update_crc(batch);
    }
}

/// Writes a length-prefixed key, value, header key or header value.
pub(super) fn write_field(field: Option<&[u8]>, out: &mut Vec<u8>) {
    match field {
        Some(bytes) => {
            write_length(bytes.len(), out);
            out.extend_from_slice(bytes);
        }
        None => varint::write_i32(-1, out),
    }
}

pub(super) fn write_length(length: usize, out: &mut Vec<u8>) {
    varint::write_i32(i32::try_from(length).expect("a field is smaller than 2 GiB"), out);
}
