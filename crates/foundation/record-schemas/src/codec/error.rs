//! Errors of record encoding and decoding.

use std::ops::RangeInclusive;

/// An error while decoding a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends inside a value.
    #[error("at byte {at}: needs {needed} more bytes, {left} are left")]
    Truncated {
        /// The position of the value.
        at: usize,
        /// The number of bytes needed.
        needed: usize,
        /// The number of remaining bytes.
        left: usize,
    },
    /// The value has trailing bytes.
    #[error("at byte {at}: {left} bytes are left over")]
    Trailing {
        /// The position of the end of the value.
        at: usize,
        /// The number of trailing bytes.
        left: usize,
    },
    /// A negative length or count that does not mean null.
    #[error("at byte {at}: a length of {length}")]
    Negative {
        /// The position in the input.
        at: usize,
        /// The decoded value.
        length: i64,
    },
    /// A count that exceeds the remaining bytes or the limit.
    #[error("at byte {at}: a count of {count} where at most {max} fit")]
    Count {
        /// The position in the input.
        at: usize,
        /// The decoded value.
        count: usize,
        /// The largest valid count.
        max: usize,
    },
    /// A non-nullable field is null.
    #[error("at byte {at}: a non-nullable field is null")]
    Null {
        /// The position in the input.
        at: usize,
    },
    /// A varint that is longer than five bytes or exceeds 32 bits.
    #[error("at byte {at}: a varint exceeds 32 bits")]
    Varint {
        /// The position in the input.
        at: usize,
    },
    /// A string that is not UTF-8.
    #[error("at byte {at}: a string is not UTF-8")]
    Utf8 {
        /// The position in the input.
        at: usize,
    },
    /// A frame version other than 1 (KIP-631).
    #[error("unsupported record frame version {got}; expected 1")]
    Frame {
        /// The decoded value.
        got: u32,
    },
    /// A record type that this build does not know.
    #[error("unknown record type {key}; if a newer release wrote it, run that release")]
    Type {
        /// The decoded value.
        key: i16,
    },
    /// A record in a version that this build does not know.
    #[error("unsupported {record} version {version} (supported: {} to {}); if a newer release wrote it, run that release", known.start(), known.end())]
    Version {
        /// The record's name.
        record: &'static str,
        /// The decoded value.
        version: i16,
        /// The supported versions.
        known: RangeInclusive<i16>,
    },
    /// An error inside a known record.
    #[error("{record} in version {version}: {cause}")]
    Record {
        /// The record's name.
        record: &'static str,
        /// The record's version.
        version: i16,
        /// The cause.
        cause: Box<DecodeError>,
    },
}

/// An error while encoding a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The record does not have this version.
    #[error("{record} has no version {version}")]
    Version {
        /// The record's name.
        record: &'static str,
        /// The requested value.
        version: i16,
    },
    /// A field has a non-default value, but the version does not have the field.
    #[error("{record}.{field} is set, but version {version} does not have it")]
    MissingField {
        /// The record's name.
        record: &'static str,
        /// The field.
        field: &'static str,
        /// The requested value.
        version: i16,
    },
    /// A field is null, but is not nullable in this version.
    #[error("a field cannot be null in version {version}")]
    Null {
        /// The requested value.
        version: i16,
    },
    /// A string or array exceeds its maximum length.
    #[error("the length {length} exceeds the limit of {max}")]
    Long {
        /// The length in bytes or elements.
        length: usize,
        /// The limit.
        max: usize,
    },
    /// A metadata.version that this build does not know.
    #[error("unsupported metadata.version {level} (supported: {min} to {max})")]
    Level {
        /// The requested value.
        level: i16,
        /// The lowest supported level.
        min: &'static str,
        /// The highest supported level.
        max: &'static str,
    },
}
