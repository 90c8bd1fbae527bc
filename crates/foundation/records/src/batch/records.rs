//! Zero-copy iteration over the records of a batch.
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint
//! | key length varint (-1: null) | key | value length varint (-1: null) | value
//! | header count varint | { key length varint | key | value length varint | value }
//! ```

use std::borrow::Cow;

use model::{Offset, Timestamp};

use crate::batch::header::{BatchHeader, HEADER_BYTES, TimestampType};
use crate::batch::legacy;
use crate::batch::split::BatchRef;
use crate::codec::{self, Codec, CodecError};
use crate::varint::{self, VarintError};

/// The limit on the decompressed size of a batch, regardless of configuration. Kafka has no such limit, but
/// without one, 100 KB of compressed zeros can expand to gigabytes.
pub const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The reason a record is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A varint or a field extends past the end of the record.
    #[error(
        "record {index} of the batch at offset {base_offset} is malformed: its fields do not match its \
         length"
    )]
    Malformed {
        /// The base offset of the batch.
        base_offset: Offset,
        /// The index of the record in the batch.
        index: usize,
    },
    /// The offset deltas are not consecutive. Only compaction may leave gaps.
    #[error(
        "record {index} of the batch has offset delta {got}, expected {index}: offset deltas must be \
         consecutive"
    )]
    OffsetDelta {
        /// The index of the record in the batch.
        index: i32,
        /// The record's offset delta.
        got: i32,
    },
    /// The batch has fewer records than its header declares, or bytes after the last record.
    #[error("the record count of the batch at offset {base_offset} does not match its contents")]
    Count {
        /// The base offset of the batch.
        base_offset: Offset,
    },
}

/// The records of one batch, decompressed if necessary.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    pub(super) header: BatchHeader,
    body: Cow<'a, [u8]>,
}

/// A record, borrowed from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The offset relative to the batch's base offset. In an uncompressed batch this is the producer's value
    /// and may be any number, because the leader does not validate it. Neither does Kafka.
    pub offset_delta: i32,
    /// The absolute offset.
    pub offset: Offset,
    /// The create time or the log append time.
    pub timestamp: Timestamp,
    /// The key; `None` is null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is null, which is a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// The headers.
    pub headers: Headers<'a>,
    /// The encoded size, excluding the length prefix.
    pub size_bytes: usize,
}

/// An iterator over the headers of a record. Keys may repeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Headers<'a> {
    count: usize,
    bytes: &'a [u8],
}

/// A record header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// The key, UTF-8 by convention.
    pub key: &'a [u8],
    /// The value; `None` is null.
    pub value: Option<&'a [u8]>,
}

impl<'a> BatchRef<'a> {
    /// Returns the records, decompressed into at most `output_max` bytes.
    pub fn records(&self, output_max: usize) -> Result<Records<'a>, CodecError> {
        Records::from_batch(self, output_max)
    }

    /// Returns the offset at which the batch starts. A compressed message of format 0 or 1 is decompressed to
    /// find it, and is assumed to start at its last offset if that fails.
    pub fn first_offset(&self) -> Offset {
        let base_offset = self.header.base_offset;
        if !self.header.is_legacy_wrapper() {
            return base_offset;
        }
        self.records(DECOMPRESSED_BYTES_MAX).map_or(base_offset, |it| it.header.base_offset.min(base_offset))
    }
}

impl<'a> Records<'a> {
    /// Decompresses the records of `batch` into at most `output_max` bytes.
    pub(super) fn from_batch(batch: &BatchRef<'a>, output_max: usize) -> Result<Self, CodecError> {
        if batch.header.is_legacy() {
            let (header, body) = legacy::decode(&batch.header, batch.bytes(), output_max)?;
            return Ok(Self { header, body: Cow::Owned(body) });
        }
        let body = &batch.bytes()[HEADER_BYTES..];
        let codec = batch.header.codec().ok_or(CodecError::Unknown(batch.header.attributes & 7))?;
        let body = match codec {
            Codec::None => Cow::Borrowed(body),
            _ => Cow::Owned(codec::decompress(codec, body, output_max)?),
        };
        Ok(Self { header: batch.header, body })
    }

    /// Iterates over the records. Stops after the first error.
    pub fn iter(&self) -> RecordIter<'_> {
        RecordIter { header: self.header, rest: &self.body, index: 0, ended: false }
    }
}

/// An iterator over the records of a batch.
#[derive(Clone, Debug)]
pub struct RecordIter<'a> {
    header: BatchHeader,
    rest: &'a [u8],
    index: usize,
    ended: bool,
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, RecordError>;

    // Inlined, so that validation builds only the fields that it checks.
    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let base_offset = self.header.base_offset;
        if self.index as i64 == i64::from(self.header.count) {
            self.ended = true;
            return (!self.rest.is_empty()).then_some(Err(RecordError::Count { base_offset }));
        }
        if self.rest.is_empty() {
            self.ended = true;
            return Some(Err(RecordError::Count { base_offset }));
        }
        let index = self.index;
        self.index += 1;
        let record = read_record(&self.header, &mut self.rest);
        self.ended = record.is_err();
        Some(record.map_err(|VarintError| RecordError::Malformed { base_offset, index }))
    }
}

impl Headers<'_> {
    /// Whether the record has no headers.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    #[inline]
    fn next(&mut self) -> Option<Header<'a>> {
        self.count = self.count.checked_sub(1)?;
        let key = field(&mut self.bytes).ok()??;
        let value = field(&mut self.bytes).ok()?;
        Some(Header { key, value })
    }
}

/// Encodes the key of a control record: its version and type.
pub fn control_key(control_type: i16) -> [u8; 4] {
    let [high, low] = control_type.to_be_bytes();
    [0, 0, high, low]
}

/// Returns the type in a control record's key, ignoring the version.
pub fn control_type(key: &[u8]) -> Option<i16> {
    let &[_, _, high, low] = key.first_chunk()?;
    Some(i16::from_be_bytes([high, low]))
}

/// Parses one record. Every inconsistency is reported as the same error; the caller adds the record's index.
#[inline(always)]
fn read_record<'a>(header: &BatchHeader, rest: &mut &'a [u8]) -> Result<Record<'a>, VarintError> {
    let length = usize::try_from(varint::read_i32(rest)?).map_err(|_| VarintError)?;
    let mut body = rest.get(..length).ok_or(VarintError)?;
    *rest = &rest[length..];
    let (_attributes, after) = body.split_first().ok_or(VarintError)?;
    body = after;
    let timestamp_delta = varint::read_i64(&mut body)?;
    let offset_delta = varint::read_i32(&mut body)?;
    let key = field(&mut body)?;
    let value = field(&mut body)?;
    let headers = read_headers(&mut body)?;
    if !body.is_empty() {
        return Err(VarintError);
    }
    let timestamp = match header.timestamp_type() {
        TimestampType::CreateTime => {
            Timestamp::new(header.base_timestamp.get().wrapping_add(timestamp_delta))
        }
        TimestampType::LogAppendTime => header.max_timestamp,
    };
    let offset = header.base_offset.get().checked_add(i64::from(offset_delta)).ok_or(VarintError)?;
    Ok(Record {
        offset_delta,
        offset: Offset::new(offset),
        timestamp,
        key,
        value,
        headers,
        size_bytes: length,
    })
}

#[inline(always)]
fn read_headers<'a>(body: &mut &'a [u8]) -> Result<Headers<'a>, VarintError> {
    let count = usize::try_from(varint::read_i32(body)?).map_err(|_| VarintError)?;
    // Each header takes at least two bytes, so the record size bounds the loop below.
    if count > body.len() / 2 {
        return Err(VarintError);
    }
    let bytes = *body;
    for _ in 0..count {
        field(body)?.ok_or(VarintError)?;
        field(body)?;
    }
    Ok(Headers { count, bytes: &bytes[..bytes.len() - body.len()] })
}

#[inline(always)]
fn field<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, VarintError> {
    // Like Kafka, treat every negative length as null, not only -1.
    let Ok(length) = usize::try_from(varint::read_i32(input)?) else { return Ok(None) };
    let (bytes, rest) = input.split_at_checked(length).ok_or(VarintError)?;
    *input = rest;
    Ok(Some(bytes))
}
