//! The code that all record codecs share: versioned encoding, a bounded reader, and tagged fields (KIP-482).
//!
//! Generated code defines the order of fields, and this module defines the encoding of values. A count is accepted only
//! if the remaining bytes could hold it, and vectors grow as elements are decoded.

mod error;
mod reader;
#[cfg(test)]
pub(crate) mod tests;
mod values;

use std::ops::RangeInclusive;

pub use error::{DecodeError, EncodeError};
pub use reader::Reader;
pub use values::{Float64, put_varint};
pub(crate) use values::{get_null_from, put_null_from};

/// The maximum number of elements in an array, as in Kafka 4.4. Real arrays have at most a few thousand.
pub const ARRAY_ELEMENTS_MAX: usize = 1_000_000;
/// The maximum number of tagged fields in a struct, as in Kafka 4.4. Real structs have at most nine.
pub const TAGS_MAX: usize = 10_000;
/// The maximum string length. Non-flexible versions store it as an `int16`, and Kafka applies that limit to all.
pub const STRING_BYTES_MAX: usize = 0x7fff;

/// The encoding of a value: the version of its record, and whether that version is flexible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Form {
    /// The record's version.
    pub version: i16,
    /// Whether the version has compact lengths and tagged fields.
    pub flexible: bool,
}

impl Form {
    pub(crate) fn missing_field(self, record: &'static str, field: &'static str) -> EncodeError {
        EncodeError::MissingField { record, field, version: self.version }
    }
}

/// A value that can be a field of a record.
pub trait Wire: Sized {
    /// The minimum encoded size, used to validate an array's count before reading its elements.
    const SIZE_MIN: usize;

    /// Appends the encoded value.
    fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Decodes a value from `reader`.
    fn get(form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError>;
}

/// A struct that may be null. A presence marker precedes it.
pub trait NullableStruct: Wire {
    /// Whether the fields of this type are tagged. The marker is then a varint (0 or 1), and otherwise a byte (-1 or 1).
    const IS_TAGGED: bool;
}

impl<T: NullableStruct> Wire for Option<T> {
    const SIZE_MIN: usize = 1;

    fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let null = if T::IS_TAGGED { 0 } else { -1 };
        self.as_ref().map_or(null, |_| 1_i8).put(form, out)?;
        self.as_ref().map_or(Ok(()), |value| value.put(form, out))
    }

    fn get(form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let is_null = if T::IS_TAGGED { reader.varint()? == 0 } else { i8::get(form, reader)? < 0 };
        if is_null { Ok(None) } else { T::get(form, reader).map(Some) }
    }
}

/// A top-level record: a [`Wire`] value with its own version range.
pub trait Message: Wire {
    /// Kafka's name for the record.
    const NAME: &'static str;
    /// The supported versions.
    const VERSIONS: RangeInclusive<i16>;
    /// The first flexible version.
    const FLEXIBLE_FROM: Option<i16>;

    /// The encoding of `version`, or `None` if the record does not have it.
    fn form(version: i16) -> Option<Form> {
        let flexible = Self::FLEXIBLE_FROM.is_some_and(|from| version >= from);
        Self::VERSIONS.contains(&version).then_some(Form { version, flexible })
    }

    /// Appends the record in `version`. On error, `out` is unchanged.
    fn encode(&self, version: i16, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let form = Self::form(version).ok_or(EncodeError::Version { record: Self::NAME, version })?;
        let start = out.len();
        self.put(form, out).inspect_err(|_| out.truncate(start))
    }

    /// Decodes a record that must span all of `bytes`.
    fn decode(version: i16, bytes: &[u8]) -> Result<Self, DecodeError> {
        let unknown = || DecodeError::Version { record: Self::NAME, version, known: Self::VERSIONS };
        let form = Self::form(version).ok_or_else(unknown)?;
        let mut reader = Reader::new(bytes);
        let read = Self::get(form, &mut reader).and_then(|message| reader.finish().map(|()| message));
        read.map_err(|cause| DecodeError::Record { record: Self::NAME, version, cause: Box::new(cause) })
    }
}

/// A buffer of encoded tagged fields. The caller adds them in ascending tag order.
#[derive(Default)]
pub struct Tags {
    count: u32,
    bytes: Vec<u8>,
}

impl Tags {
    /// Adds a field.
    pub fn put(&mut self, tag: u32, value: &impl Wire, form: Form) -> Result<(), EncodeError> {
        let mut field = Vec::new();
        value.put(form, &mut field)?;
        put_varint(tag, &mut self.bytes);
        put_varint(values::length(field.len())?, &mut self.bytes);
        self.bytes.extend_from_slice(&field);
        self.count += 1;
        Ok(())
    }

    /// Appends the number of fields and the fields, if the version is flexible.
    pub fn finish(self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        if form.flexible {
            put_varint(self.count, out);
            out.extend_from_slice(&self.bytes);
        }
        Ok(())
    }
}
