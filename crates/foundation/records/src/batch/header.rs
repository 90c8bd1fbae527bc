//! Parses the 61-byte header of a record batch.

use model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use crate::codec::Codec;

/// The size of the batch header.
pub const HEADER_BYTES: usize = 61;
/// The size of the base offset and length fields, which the length does not include.
pub(super) const PREFIX_BYTES: usize = 12;
/// The position of the first byte that the CRC covers.
pub(super) const CRC_START: usize = 21;

const MAGIC: i8 = 2;

pub(super) const CODEC_MASK: i16 = 0x07;
const LOG_APPEND_TIME: i16 = 0x08;
pub(super) const TRANSACTIONAL: i16 = 0x10;
pub(super) const CONTROL: i16 = 0x20;
pub(super) const DELETE_HORIZON: i16 = 0x40;

/// The reason bytes are not a valid batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The input ends inside the batch. This happens at the end of a fetch response and after a torn write.
    #[error("incomplete batch: expected {needed} bytes, got {got}")]
    Partial {
        /// The size of the batch, or of its header if that is incomplete too.
        needed: usize,
        /// The number of bytes available.
        got: usize,
    },
    /// The length field is too small.
    #[error("batch length {0} is smaller than the batch header")]
    Length(i32),
    /// The message format is unknown, or is not v2 in a produce request.
    #[error("unsupported batch magic {0}; only 2 is accepted (0 and 1 predate Kafka 0.11)")]
    Magic(i8),
    /// The header of a message of format 0 or 1 is inconsistent.
    #[error("invalid message of format {magic}: offset {offset}, key length {key_length}")]
    LegacyHeader {
        /// The message format.
        magic: i8,
        /// The offset in the header.
        offset: i64,
        /// The key length in the header.
        key_length: i32,
    },
    /// The batch was corrupted in transit or on disk.
    #[error(
        "the batch at offset {base_offset} is corrupt: stored CRC {got:#010x}, computed CRC {computed:#010x}"
    )]
    Crc {
        /// The base offset in the header.
        base_offset: i64,
        /// The CRC in the header.
        got: u32,
        /// The CRC computed from the bytes.
        computed: u32,
    },
    /// The base offset, record count and last offset delta are inconsistent.
    #[error(
        "inconsistent batch at offset {base_offset}: {count} records with last offset delta \
         {last_offset_delta}"
    )]
    Counts {
        /// The base offset in the header.
        base_offset: i64,
        /// The record count.
        count: i32,
        /// The last offset delta.
        last_offset_delta: i32,
    },
}

impl BatchError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Magic(0 | 1) | Self::Counts { .. } | Self::Partial { .. } => ErrorCode::InvalidRecord,
            Self::Magic(_) | Self::Length(_) | Self::LegacyHeader { .. } | Self::Crc { .. } => {
                ErrorCode::CorruptMessage
            }
        }
    }
}

/// The source of a batch's timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// Set by the producer.
    CreateTime,
    /// Set by the leader when it appended the batch.
    LogAppendTime,
}

/// The producer fields of an idempotent or transactional batch (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchProducer {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The sequence number of the first record. Negative in control batches.
    pub base_sequence: i32,
}

/// The header of a record batch.
///
/// A message of format 0 or 1 appears as a batch of one record, without leader epoch and producer. If it is
/// [compressed](Self::is_legacy_wrapper), that record is its last one: [`BatchRef::first_offset`] finds the
/// first.
///
/// [`BatchRef::first_offset`]: super::BatchRef::first_offset
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The size of the whole batch, including the header.
    pub size_bytes: usize,
    /// The epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// The message format: 0, 1 or 2.
    pub magic: i8,
    /// The stored CRC. Parsing does not verify it.
    pub crc: u32,
    /// The raw attributes: compression codec and flags.
    pub attributes: i16,
    /// Offset of the last record, relative to the base offset. After compaction it may exceed the record
    /// count.
    pub last_offset_delta: i32,
    /// The base for the records' timestamp deltas, normally the timestamp of the first record.
    pub base_timestamp: Timestamp,
    /// The largest timestamp.
    pub max_timestamp: Timestamp,
    /// The raw producer id, or -1.
    pub producer_id: i64,
    /// The raw producer epoch, or -1.
    pub producer_epoch: i16,
    /// The raw base sequence, or -1.
    pub base_sequence: i32,
    /// The number of records.
    pub count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`. The rest of the batch may be missing; the CRC is not
    /// verified.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let header = match Self::parse_unchecked(bytes) {
            Err(BatchError::Magic(magic @ (0 | 1))) => return parse_legacy(bytes, magic),
            parsed => parsed?,
        };
        header.check_counts()?;
        Ok(header)
    }

    /// Parses the header of a produced batch, which must have format 2. Skips the consistency check of offset
    /// and counts, because the CRC must be verified first. Do not compute offsets from the result.
    pub fn parse_unchecked(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
            return Err(Self::too_short(bytes));
        };
        let length = i32::from_be_bytes(field(header, 8));
        let magic = header[16] as i8;
        if magic != MAGIC {
            return Err(BatchError::Magic(magic));
        }
        let size_bytes = usize::try_from(length).unwrap_or(0) + PREFIX_BYTES;
        if length < 0 || size_bytes < HEADER_BYTES {
            return Err(BatchError::Length(length));
        }
        Ok(Self {
            base_offset: Offset::new(i64::from_be_bytes(field(header, 0))),
            size_bytes,
            leader_epoch: LeaderEpoch::new(i32::from_be_bytes(field(header, 12))),
            magic,
            crc: u32::from_be_bytes(field(header, 17)),
            attributes: i16::from_be_bytes(field(header, 21)),
            last_offset_delta: i32::from_be_bytes(field(header, 23)),
            base_timestamp: Timestamp::new(i64::from_be_bytes(field(header, 27))),
            max_timestamp: Timestamp::new(i64::from_be_bytes(field(header, 35))),
            producer_id: i64::from_be_bytes(field(header, 43)),
            producer_epoch: i16::from_be_bytes(field(header, 51)),
            base_sequence: i32::from_be_bytes(field(header, 53)),
            count: i32::from_be_bytes(field(header, 57)),
        })
    }

    /// Whether this is a message of format 0 or 1.
    pub fn is_legacy(&self) -> bool {
        self.magic < MAGIC
    }

    /// Whether this is a compressed message of format 0 or 1, whose header has only its last offset.
    pub fn is_legacy_wrapper(&self) -> bool {
        self.is_legacy() && self.attributes & CODEC_MASK != 0
    }

    /// Returns the compression codec, or `None` if its id is unknown.
    pub fn codec(&self) -> Option<Codec> {
        Codec::from_bits(self.attributes & CODEC_MASK)
    }

    /// Returns the timestamp type.
    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & LOG_APPEND_TIME != 0 {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    /// Whether the batch is part of a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Whether the batch contains control records instead of data.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Whether this batch of a partition's log is a [producer reset](crate::batch::producer_reset).
    pub fn is_producer_reset(&self) -> bool {
        self.is_control() && self.producer_id < 0
    }

    /// Whether it is the producer reset at the end of the offsets that a mirror has skipped.
    pub fn ends_skipped_offsets(&self) -> bool {
        self.is_producer_reset() && self.max_timestamp.get() == 0
    }

    /// Whether the base timestamp is a delete horizon: the time after which tombstones may be removed
    /// (KIP-534).
    pub fn has_delete_horizon(&self) -> bool {
        self.attributes & DELETE_HORIZON != 0
    }

    /// Returns the producer fields if the batch has a producer id.
    pub fn producer(&self) -> Option<BatchProducer> {
        let id = ProducerId::from_wire(self.producer_id)?;
        let epoch = ProducerEpoch::new(self.producer_epoch);
        Some(BatchProducer { id, epoch, base_sequence: self.base_sequence })
    }

    /// Returns the offset of the last record.
    pub fn last_offset(&self) -> Offset {
        self.base_offset.plus(i64::from(self.last_offset_delta))
    }

    /// Returns the offset after the last record.
    pub fn next_offset(&self) -> Offset {
        self.last_offset().next()
    }

    /// Returns the sequence number of the last record, wrapping from 2^31 - 1 to 0. Negative if the batch has
    /// no sequence.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return self.base_sequence;
        }
        let sum = i64::from(self.base_sequence) + i64::from(self.last_offset_delta);
        i32::try_from(sum % (1 << 31)).expect("below 2^31")
    }

    /// Encodes the attributes of a new batch.
    pub(super) fn encode_attributes(codec: Codec, transactional: bool, control: bool) -> i16 {
        let flag = |on: bool, bit: i16| if on { bit } else { 0 };
        codec.bits() | flag(transactional, TRANSACTIONAL) | flag(control, CONTROL)
    }

    /// Returns `attributes` with the timestamp type replaced.
    pub(super) fn with_timestamp_type(attributes: i16, kind: TimestampType) -> i16 {
        match kind {
            TimestampType::CreateTime => attributes & !LOG_APPEND_TIME,
            TimestampType::LogAppendTime => attributes | LOG_APPEND_TIME,
        }
    }

    fn too_short(bytes: &[u8]) -> BatchError {
        // The magic byte is at the same position in every format version, so report an old format as such.
        match bytes.get(16) {
            Some(&magic) if magic as i8 != MAGIC => BatchError::Magic(magic as i8),
            _ => BatchError::Partial { needed: HEADER_BYTES, got: bytes.len() },
        }
    }

    /// Checks the invariants that hold for every batch, so that later offset arithmetic cannot overflow.
    fn check_counts(&self) -> Result<(), BatchError> {
        let fits = self.base_offset.get().checked_add(i64::from(self.last_offset_delta) + 1).is_some();
        let is_valid = self.base_offset >= Offset::ZERO
            && self.last_offset_delta >= 0
            && self.count >= 0
            && i64::from(self.count) <= i64::from(self.last_offset_delta) + 1
            && fits;
        if is_valid {
            return Ok(());
        }
        Err(BatchError::Counts {
            base_offset: self.base_offset.get(),
            count: self.count,
            last_offset_delta: self.last_offset_delta,
        })
    }
}

/// Parses the header of a message whose magic byte is 0 or 1. `legacy.rs` has the layout.
#[cold]
fn parse_legacy(bytes: &[u8], magic: i8) -> Result<BatchHeader, BatchError> {
    let key_position = if magic == 0 { 18 } else { 26 };
    let size_min = key_position + 8;
    let partial = || BatchError::Partial { needed: size_min, got: bytes.len() };
    let length = i32::from_be_bytes(array(bytes, 8).ok_or_else(partial)?);
    let size_bytes = usize::try_from(length).unwrap_or(0) + PREFIX_BYTES;
    if size_bytes < size_min {
        return Err(BatchError::Length(length));
    }
    let offset = i64::from_be_bytes(array(bytes, 0).ok_or_else(partial)?);
    let key_length = i32::from_be_bytes(array(bytes, key_position).ok_or_else(partial)?);
    // No CRC covers the magic byte of format 2, and one flipped bit turns it into 0. The key length exposes
    // that, because it then consists of bytes of the CRC.
    let key_fits =
        key_length == -1 || usize::try_from(key_length).is_ok_and(|it| it <= size_bytes - size_min);
    if !key_fits || !(0..i64::MAX).contains(&offset) {
        return Err(BatchError::LegacyHeader { magic, offset, key_length });
    }
    let (attributes, timestamp) = match magic {
        0 => (i16::from(bytes[17]) & CODEC_MASK, Timestamp::new(-1)),
        _ => (
            i16::from(bytes[17]) & (CODEC_MASK | LOG_APPEND_TIME),
            Timestamp::new(i64::from_be_bytes(array(bytes, 18).ok_or_else(partial)?)),
        ),
    };
    Ok(BatchHeader {
        base_offset: Offset::new(offset),
        size_bytes,
        leader_epoch: LeaderEpoch::new(-1),
        magic,
        crc: u32::from_be_bytes(array(bytes, 12).ok_or_else(partial)?),
        attributes,
        last_offset_delta: 0,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        count: 1,
    })
}

/// Returns the `N` bytes at `position`, if they exist.
pub(super) fn array<const N: usize>(bytes: &[u8], position: usize) -> Option<[u8; N]> {
    bytes.get(position..)?.first_chunk().copied()
}

/// Returns the `N` bytes at `position`.
fn field<const N: usize>(header: &[u8; HEADER_BYTES], position: usize) -> [u8; N] {
    *header[position..].first_chunk().expect("the field is within the header")
}
