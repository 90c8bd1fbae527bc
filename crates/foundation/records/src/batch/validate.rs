//! Validates a produced batch before the leader appends it.
//!
//! The header, the CRC and every record are checked, also inside compressed batches, because every consumer
//! and follower must be able to read what is appended. An uncompressed batch is validated in place without
//! allocating.
//!
//! The order of the checks and their error codes follow Kafka's `LogValidator`, so clients get the same
//! errors. The tests in `tests/nodes` compare them with Kafka's responses to a table of malformed batches.
//! They differ only where Kafka returns `UNKNOWN_SERVER_ERROR` or stores data that no consumer can read.
//!
//! Wrong offset deltas in an uncompressed batch are stored unchanged, because correcting them would require
//! re-encoding the batch.

use model::{ErrorCode, Offset, Timestamp};

use crate::batch::header::{BatchError, BatchHeader, HEADER_BYTES, PREFIX_BYTES, TimestampType};
use crate::batch::records::{DECOMPRESSED_BYTES_MAX, Record, RecordError};
use crate::batch::split::BatchRef;
use crate::codec::{self, Codec, CodecError};

/// The topic and broker settings that a batch is validated against.
#[derive(Clone, Copy, Debug)]
pub struct ValidationRules {
    /// `max.message.bytes`: the maximum size of a batch as sent.
    pub batch_bytes_max: usize,
    /// `max.decompressed.message.bytes`: the maximum size of a record in a compressed batch.
    pub decompressed_bytes_max: usize,
    /// Whether every record needs a key, as in a compacted topic.
    pub requires_keys: bool,
    /// The range of valid timestamps, from `message.timestamp.before.max.ms` and
    /// `message.timestamp.after.max.ms`. `None` if the topic uses LogAppendTime.
    pub timestamps: Option<(Timestamp, Timestamp)>,
    /// Whether the records will be re-encoded into a new batch, which assigns new offset deltas.
    pub is_rewritten: bool,
}

/// The reason a batch is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValidationError {
    /// The batch is malformed or corrupt.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The records cannot be decompressed.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A record is malformed.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The batch exceeds `max.message.bytes`.
    #[error("the batch is {size} bytes, which exceeds max.message.bytes ({allowed})")]
    TooLarge {
        /// The size of the batch.
        size: usize,
        /// The limit.
        allowed: usize,
    },
    /// A record exceeds `max.decompressed.message.bytes`.
    #[error("record {index} is {size} bytes, which exceeds max.decompressed.message.bytes ({allowed})")]
    RecordTooLarge {
        /// The index of the record in the batch.
        index: i32,
        /// The size of the record.
        size: usize,
        /// The limit.
        allowed: usize,
    },
    /// The batch has a header value that clients may not use.
    #[error("{0}")]
    Forbidden(&'static str),
    /// The request has no batch, or more than one, for the partition.
    #[error("a produce request must contain exactly one record batch per partition")]
    NotOneBatch,
    /// Some records are invalid. The whole batch is rejected, because appends are atomic.
    #[error("{message}")]
    Records {
        /// The error code for the client.
        code: ErrorCode,
        /// The error message for the batch.
        message: &'static str,
        /// The indexes of the invalid records, at most [`RECORD_ERRORS_MAX`].
        indexes: Vec<i32>,
    },
}

/// Marks a record without a timestamp. The timestamp range does not apply to it.
const NO_TIMESTAMP: Timestamp = Timestamp::new(-1);

/// The length field of the smallest v0 message. Kafka treats any smaller length as corrupt.
const LENGTH_MIN_ANY_VERSION: i32 = 14;

/// The maximum number of invalid records reported for one batch.
pub const RECORD_ERRORS_MAX: usize = 100;

impl ValidationError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Batch(error) => error.code(),
            Self::Codec(error) => error.code(),
            Self::Record(_) | Self::RecordTooLarge { .. } | Self::Forbidden(_) | Self::NotOneBatch => {
                ErrorCode::InvalidRecord
            }
            Self::TooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::Records { code, .. } => *code,
        }
    }
}

/// A batch that passed validation.
#[derive(Clone, Copy, Debug)]
pub struct ValidBatch {
    /// The batch header.
    pub header: BatchHeader,
    /// The largest record timestamp. If the header has a different value,
    /// [`patch::set_max_timestamp`](super::patch::set_max_timestamp) corrects it before the append.
    pub max_timestamp: Timestamp,
    /// The index of the record with the largest timestamp.
    pub max_timestamp_delta: i32,
    /// The smallest record timestamp.
    pub min_timestamp: Timestamp,
}

/// Returns the single batch in `bytes`, the records field of one partition in a produce request. Trailing
/// bytes are ignored unless they form a second complete batch.
pub fn single_batch(bytes: &[u8]) -> Result<&[u8], ValidationError> {
    let Some(size) = complete_batch_size(bytes)? else { return Err(ValidationError::NotOneBatch) };
    let (batch, rest) = bytes.split_at(size);
    match complete_batch_size(rest)? {
        None => Ok(batch),
        Some(_) => Err(ValidationError::NotOneBatch),
    }
}

/// Returns the size of the batch, of any format version, at the start of `bytes`, or `None` if it is
/// incomplete.
fn complete_batch_size(bytes: &[u8]) -> Result<Option<usize>, BatchError> {
    let Some(&length) = bytes.get(8..).and_then(|bytes| bytes.first_chunk()) else { return Ok(None) };
    let length = i32::from_be_bytes(length);
    if length < LENGTH_MIN_ANY_VERSION {
        return Err(BatchError::Length(length));
    }
    match bytes.get(16).map(|&magic| magic as i8) {
        None => Ok(None),
        Some(magic) if !(0..=2).contains(&magic) => Err(BatchError::Magic(magic)),
        Some(_) => {
            let size = PREFIX_BYTES + usize::try_from(length).unwrap_or(usize::MAX - PREFIX_BYTES);
            Ok((size <= bytes.len()).then_some(size))
        }
    }
}

/// Validates the batch at the start of `bytes`. Trailing bytes are ignored.
pub fn validate(bytes: &[u8], rules: &ValidationRules) -> Result<ValidBatch, ValidationError> {
    validate_and_visit(bytes, rules, |_, _| {})
}

/// Like [`validate`], and passes each record with its index to `visit`, so that further checks need no second
/// decompression.
pub fn validate_and_visit(
    bytes: &[u8],
    rules: &ValidationRules,
    visit: impl FnMut(i32, &Record<'_>),
) -> Result<ValidBatch, ValidationError> {
    let batch = BatchRef::parse_unchecked(bytes)?;
    let header = batch.header;
    if header.base_offset != Offset::ZERO {
        return Err(ValidationError::Forbidden("the base offset of a produced batch must be 0"));
    }
    if header.size_bytes > rules.batch_bytes_max {
        return Err(ValidationError::TooLarge { size: header.size_bytes, allowed: rules.batch_bytes_max });
    }
    batch.check_crc()?;
    check_header(&header)?;
    check_records(&batch, rules, visit)
}

/// Validates a batch that this node built. Checks the size and the CRC, but not the records.
pub fn validate_internal(bytes: &[u8], rules: &ValidationRules) -> Result<ValidBatch, ValidationError> {
    let batch = BatchRef::parse(bytes)?;
    let header = batch.header;
    if header.size_bytes > rules.batch_bytes_max {
        return Err(ValidationError::TooLarge { size: header.size_bytes, allowed: rules.batch_bytes_max });
    }
    batch.check_crc()?;
    let max_timestamp_delta = header.last_offset_delta;
    let max_timestamp = header.max_timestamp;
    Ok(ValidBatch { header, max_timestamp, max_timestamp_delta, min_timestamp: max_timestamp })
}

fn check_header(header: &BatchHeader) -> Result<(), ValidationError> {
    if header.count <= 0 || header.count - 1 != header.last_offset_delta {
        return Err(BatchError::Counts {
            base_offset: header.base_offset.get(),
            count: header.count,
            last_offset_delta: header.last_offset_delta,
        }
        .into());
    }
    if header.is_control() {
        return Err(ValidationError::Forbidden("clients are not allowed to write control records"));
    }
    match header.producer() {
        Some(producer) if producer.base_sequence < 0 => Err(ValidationError::Forbidden(
            "a batch with a producer id must have a non-negative sequence number",
        )),
        _ => Ok(()),
    }
}

/// The invalid records found in a batch.
#[derive(Default)]
struct InvalidRecords {
    indexes: Vec<i32>,
    has_invalid_timestamp: bool,
}

fn check_records(
    batch: &BatchRef<'_>,
    rules: &ValidationRules,
    mut visit: impl FnMut(i32, &Record<'_>),
) -> Result<ValidBatch, ValidationError> {
    let codec = batch.header.codec().unwrap_or(Codec::None);
    let check_offset_deltas = codec != Codec::None && !rules.is_rewritten;
    codec::check_frame_format(codec, &batch.bytes()[HEADER_BYTES..])?;
    let records = batch.records(DECOMPRESSED_BYTES_MAX)?;
    let mut invalid = InvalidRecords::default();
    // As in Kafka, a batch with only negative timestamps is treated as having no timestamp.
    let mut max_timestamp = (NO_TIMESTAMP, 0);
    let mut min_timestamp = Timestamp::new(i64::MAX);
    for (index, record) in (0..).zip(records.iter()) {
        let record = record?;
        if check_offset_deltas && record.offset_delta != index {
            return Err(RecordError::OffsetDelta { index, got: record.offset_delta }.into());
        }
        let (size, allowed) = (record.size_bytes, rules.decompressed_bytes_max);
        if codec != Codec::None && size > allowed {
            return Err(ValidationError::RecordTooLarge { index, size, allowed });
        }
        let missing_key = rules.requires_keys && record.key.is_none();
        let invalid_timestamp = !missing_key && is_invalid_timestamp(record.timestamp, &batch.header, rules);
        invalid.has_invalid_timestamp |= invalid_timestamp;
        if (missing_key || invalid_timestamp) && invalid.indexes.len() < RECORD_ERRORS_MAX {
            invalid.indexes.push(index);
        }
        if record.timestamp > max_timestamp.0 {
            max_timestamp = (record.timestamp, index);
        }
        min_timestamp = min_timestamp.min(record.timestamp);
        visit(index, &record);
    }
    invalid.check()?;
    Ok(ValidBatch {
        header: batch.header,
        max_timestamp: max_timestamp.0,
        max_timestamp_delta: max_timestamp.1,
        min_timestamp,
    })
}

/// Whether a record's timestamp is outside the allowed range, or the producer set the type to LogAppendTime.
#[inline]
fn is_invalid_timestamp(timestamp: Timestamp, header: &BatchHeader, rules: &ValidationRules) -> bool {
    let is_log_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
    match rules.timestamps.filter(|_| timestamp != NO_TIMESTAMP) {
        Some((from, to)) => timestamp < from || timestamp > to,
        // A LogAppendTime flag is rejected only here. If a range applies, the caller resets the flag instead.
        None => is_log_append_time,
    }
}

impl InvalidRecords {
    fn check(self) -> Result<(), ValidationError> {
        if self.indexes.is_empty() {
            return Ok(());
        }
        let (code, message) = if self.has_invalid_timestamp {
            let message = "One or more records have a timestamp that the topic does not accept";
            (ErrorCode::InvalidTimestamp, message)
        } else {
            (ErrorCode::InvalidRecord, "Compacted topic cannot accept message without key")
        };
        Err(ValidationError::Records { code, message, indexes: self.indexes })
    }
}
