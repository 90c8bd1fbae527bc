//! Encoding of the values in generated messages.
//!
//! Flexible versions (KIP-482) store a length as a varint of the length plus one, store null as 0, and end each struct
//! with tagged fields. Older versions store a fixed-width length, and -1 for null. Decoded strings and bytes are slices
//! of the frame. [`crate::bounds`] validates a body first, but decoding never panics or trusts a count on its own.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::{Buf, Bytes, TryGetError};
use kafka_protocol::messages::{BrokerId, GroupId, ProducerId, TopicName, TransactionalId};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use records::varint;
use uuid::Uuid;

/// Encoded tagged fields, by tag.
type Tags = BTreeMap<i32, Bytes>;

/// A request or response without its header: either one of kafka-protocol or a generated one.
pub(crate) trait Body: Sized {
    fn decode_body(bytes: &mut Bytes, version: i16) -> Result<Self, String>;
    fn encode_body(&self, out: &mut Vec<u8>, version: i16) -> Result<(), String>;
}

impl<M: Encodable + Decodable> Body for M {
    fn decode_body(bytes: &mut Bytes, version: i16) -> Result<Self, String> {
        M::decode(bytes, version).map_err(|error| format!("{error:#}"))
    }

    fn encode_body(&self, out: &mut Vec<u8>, version: i16) -> Result<(), String> {
        self.encode(out, version).map_err(|error| format!("{error:#}"))
    }
}

/// Implements [`Body`] for a generated message, given its versions and its first flexible version.
macro_rules! impl_body {
    ($name:ident, $versions:expr, $flexible_from:expr) => {
        impl $crate::codec::Body for $name {
            fn decode_body(bytes: &mut Bytes, version: i16) -> Result<Self, String> {
                Value::read(bytes, Format::new(version, $versions, $flexible_from)?)
            }

            fn encode_body(&self, out: &mut Vec<u8>, version: i16) -> Result<(), String> {
                Value::write(self, out, Format::new(version, $versions, $flexible_from)?)
            }
        }
    };
}

pub(crate) use impl_body;

/// The version of a message, and whether that version is flexible.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Format {
    pub version: i16,
    pub flexible: bool,
}

impl Format {
    /// The format of a value in one of Kastle's own tagged fields, which have no versions.
    pub const TAGGED: Self = Self { version: 0, flexible: true };

    pub fn new(version: i16, known: RangeInclusive<i16>, flexible_from: Option<i16>) -> Result<Self, String> {
        if !known.contains(&version) {
            return Err(format!("the message has versions {} to {}", known.start(), known.end()));
        }
        Ok(Self { version, flexible: flexible_from.is_some_and(|from| version >= from) })
    }

    pub fn unsupported_field(self, field: &str) -> String {
        format!("{field} is set, but version {} does not have it", self.version)
    }

    pub fn unsupported_null(self, field: &str) -> String {
        format!("{field} cannot be null in version {}", self.version)
    }
}

/// The type of a field.
pub(crate) trait Value: Sized {
    fn read(bytes: &mut Bytes, format: Format) -> Result<Self, String>;
    fn write(&self, out: &mut Vec<u8>, format: Format) -> Result<(), String>;

    /// Reads a nullable value. The default is for structs, which start with a presence byte.
    fn read_nullable(bytes: &mut Bytes, format: Format) -> Result<Option<Self>, String> {
        match i8::read(bytes, format)? {
            -1 => Ok(None),
            _ => Self::read(bytes, format).map(Some),
        }
    }

    fn write_nullable(value: Option<&Self>, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
        let Some(value) = value else { return (-1i8).write(out, format) };
        1i8.write(out, format)?;
        value.write(out, format)
    }
}

macro_rules! numbers {
    ($($number:ident $get:ident)*) => {$(
        impl Value for $number {
            fn read(bytes: &mut Bytes, _: Format) -> Result<Self, String> {
                bytes.$get().map_err(truncated)
            }

            fn write(&self, out: &mut Vec<u8>, _: Format) -> Result<(), String> {
                out.extend_from_slice(&self.to_be_bytes());
                Ok(())
            }
        }
    )*};
}

numbers! { i8 try_get_i8 i16 try_get_i16 u16 try_get_u16 i32 try_get_i32 i64 try_get_i64 f64 try_get_f64 }

impl Value for bool {
    fn read(bytes: &mut Bytes, format: Format) -> Result<Self, String> {
        i8::read(bytes, format).map(|byte| byte != 0)
    }

    fn write(&self, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
        i8::from(*self).write(out, format)
    }
}

impl Value for Uuid {
    fn read(bytes: &mut Bytes, _: Format) -> Result<Self, String> {
        bytes.try_get_u128().map(Self::from_u128).map_err(truncated)
    }

    fn write(&self, out: &mut Vec<u8>, _: Format) -> Result<(), String> {
        out.extend_from_slice(self.as_bytes());
        Ok(())
    }
}

impl<T: Value> Value for Option<T> {
    fn read(bytes: &mut Bytes, format: Format) -> Result<Self, String> {
        T::read_nullable(bytes, format)
    }

    fn write(&self, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
        T::write_nullable(self.as_ref(), out, format)
    }
}

/// Defines `read` and `write` for a type whose length prefix can also mean null.
macro_rules! non_null {
    () => {
        fn read(bytes: &mut Bytes, format: Format) -> Result<Self, String> {
            Self::read_nullable(bytes, format)?.ok_or_else(|| "a non-nullable field is null".to_owned())
        }

        fn write(&self, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
            Self::write_nullable(Some(self), out, format)
        }
    };
}

impl Value for StrBytes {
    non_null!();

    fn read_nullable(bytes: &mut Bytes, format: Format) -> Result<Option<Self>, String> {
        let Some(length) = read_length::<i16>(bytes, format)? else { return Ok(None) };
        Self::from_utf8(take(bytes, length)?).map(Some).map_err(|error| error.to_string())
    }

    fn write_nullable(value: Option<&Self>, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
        write_length::<i16>(value.map(|text| text.len()), out, format)?;
        out.extend_from_slice(value.map_or(&[], |text| text.as_bytes()));
        Ok(())
    }
}

impl Value for Bytes {
    non_null!();

    fn read_nullable(bytes: &mut Bytes, format: Format) -> Result<Option<Self>, String> {
        read_length::<i32>(bytes, format)?.map(|length| take(bytes, length)).transpose()
    }

    fn write_nullable(value: Option<&Self>, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
        write_length::<i32>(value.map(Self::len), out, format)?;
        out.extend_from_slice(value.map_or(&[], |bytes| &bytes[..]));
        Ok(())
    }
}

impl<T: Value> Value for Vec<T> {
    non_null!();

    fn read_nullable(bytes: &mut Bytes, format: Format) -> Result<Option<Self>, String> {
        let Some(count) = read_length::<i32>(bytes, format)? else { return Ok(None) };
        // Every element takes at least one byte.
        if count > bytes.len() {
            return Err(format!("{count} elements do not fit in {} bytes", bytes.len()));
        }
        let mut elements = Self::with_capacity(count);
        for _ in 0..count {
            elements.push(T::read(bytes, format)?);
        }
        Ok(Some(elements))
    }

    fn write_nullable(value: Option<&Self>, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
        write_length::<i32>(value.map(Self::len), out, format)?;
        value.into_iter().flatten().try_for_each(|element| element.write(out, format))
    }
}

macro_rules! newtypes {
    ($($name:ident)*) => {$(
        impl Value for $name {
            fn read(bytes: &mut Bytes, format: Format) -> Result<Self, String> {
                Value::read(bytes, format).map(Self)
            }

            fn write(&self, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
                self.0.write(out, format)
            }

            fn read_nullable(bytes: &mut Bytes, format: Format) -> Result<Option<Self>, String> {
                Ok(Value::read_nullable(bytes, format)?.map(Self))
            }

            fn write_nullable(value: Option<&Self>, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
                Value::write_nullable(value.map(|newtype| &newtype.0), out, format)
            }
        }
    )*};
}

newtypes! { BrokerId GroupId ProducerId TopicName TransactionalId }

/// Reads the tagged fields at the end of a struct, and returns the unknown ones. `known` decodes a field and returns
/// `true`, or returns `false` if it does not know the tag.
pub(crate) fn read_tags(
    bytes: &mut Bytes,
    format: Format,
    mut known: impl FnMut(i32, &mut Bytes) -> Result<bool, String>,
) -> Result<Tags, String> {
    let mut unknown = Tags::new();
    if format.flexible {
        for _ in 0..read_varint(bytes)? {
            // Like kafka-protocol, keep a tag above `i32::MAX` as a negative number.
            let tag = read_varint(bytes)?.cast_signed();
            let length = read_varint(bytes)? as usize;
            let mut field = take(bytes, length)?;
            if !known(tag, &mut field)? {
                unknown.insert(tag, field);
            }
        }
    }
    Ok(unknown)
}

/// Encodes `value` as a tagged field.
pub(crate) fn put_tag(tags: &mut Tags, tag: i32, value: &impl Value, format: Format) -> Result<(), String> {
    let mut bytes = Vec::new();
    value.write(&mut bytes, format)?;
    tags.insert(tag, bytes.into());
    Ok(())
}

/// Writes the tagged fields at the end of a struct. Versions that are not flexible drop them.
pub(crate) fn write_tags(tags: &Tags, out: &mut Vec<u8>, format: Format) -> Result<(), String> {
    if format.flexible {
        write_varint(tags.len(), out)?;
        for (&tag, value) in tags {
            varint::write_u32(tag.cast_unsigned(), out);
            write_varint(value.len(), out)?;
            out.extend_from_slice(value);
        }
    }
    Ok(())
}

/// Reads a length, or `None` for null. `Fixed` is the type of the length in versions that are not flexible.
fn read_length<Fixed: Value + Into<i32>>(bytes: &mut Bytes, format: Format) -> Result<Option<usize>, String> {
    if format.flexible {
        return Ok((read_varint(bytes)? as usize).checked_sub(1));
    }
    match Fixed::read(bytes, format)?.into() {
        -1 => Ok(None),
        length => usize::try_from(length).map(Some).map_err(|_| format!("invalid length {length}")),
    }
}

fn write_length<Fixed>(length: Option<usize>, out: &mut Vec<u8>, format: Format) -> Result<(), String>
where
    Fixed: Value + TryFrom<usize> + From<i8>,
{
    match length {
        _ if format.flexible => write_varint(length.map_or(0, |length| length + 1), out),
        None => Fixed::from(-1).write(out, format),
        Some(length) => TryFrom::try_from(length)
            .map_err(|_| too_long(length))
            .and_then(|it: Fixed| it.write(out, format)),
    }
}

fn read_varint(bytes: &mut Bytes) -> Result<u32, String> {
    let mut rest = &bytes[..];
    let value = varint::read_u32(&mut rest).map_err(|error| error.to_string())?;
    bytes.advance(bytes.len() - rest.len());
    Ok(value)
}

fn write_varint(value: usize, out: &mut Vec<u8>) -> Result<(), String> {
    varint::write_u32(u32::try_from(value).map_err(|_| too_long(value))?, out);
    Ok(())
}

fn take(bytes: &mut Bytes, length: usize) -> Result<Bytes, String> {
    if length > bytes.len() {
        return Err(format!("expected {length} bytes, but only {} remain", bytes.len()));
    }
    Ok(bytes.split_to(length))
}

fn truncated(error: TryGetError) -> String {
    error.to_string()
}

fn too_long(length: usize) -> String {
    format!("the length {length} is too large to encode")
}
