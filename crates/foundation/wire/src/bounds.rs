//! Validation of a message body before it is decoded.
//!
//! kafka-protocol allocates whatever length the body claims, so six bytes could abort the process. The validator
//! therefore walks the whole body along the layout from its schema. It checks that every count and length fits in the
//! remaining bytes, that every string is UTF-8, and that every tagged field has its declared size. It allocates nothing.
//!
//! A decoded message is larger than its encoding: an empty string grows from 1 byte to 32. The validator also adds up
//! the memory that decoding needs, and rejects more than [`request_memory_max`].

mod layout;
mod shape;

use crate::messages::{ApiKey, RequestKind};
use layout::{Direction, Field, Kind, Layout};

/// The maximum number of elements in an array, as in Kafka 4.4.
pub const ELEMENTS_MAX: usize = 1_000_000;
/// The maximum number of tagged fields in a struct, as in Kafka 4.4.
pub const TAGGED_FIELDS_MAX: usize = 10_000;

/// A request decodes to at most this many times its size.
const REQUEST_GROWTH_MAX: usize = 4;
/// A response may grow more: partitions without records or with one replica have a small encoding, and this node
/// chose the peer.
const RESPONSE_GROWTH_MAX: usize = 8;
/// Additional memory for any message, equal to what the largest unauthenticated frame may need. Lists of short names
/// grow up to 24-fold, and a list of 100,000 names must remain valid.
const MEMORY_ALLOWANCE: usize = REQUEST_GROWTH_MAX * crate::frame::FRAME_BYTES_MAX_UNAUTHENTICATED;

/// The memory for a struct's map of tagged fields: one B-tree node holds 11, and further nodes are at least half full.
const TAG_NODE_BYTES: usize = 408;
const TAG_NODE_ENTRIES: usize = 11;
const TAG_BYTES_OF_MANY: usize = 112;

/// An invalid body.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BoundsError {
    /// The API's schema does not have this version.
    #[error("{api:?} has no version {version}")]
    Unknown {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
    },
    /// The body ends inside a field.
    #[error("the body is truncated at {field}: expected {needed} bytes, {left} remain")]
    Truncated {
        /// The field.
        field: &'static str,
        /// The minimum number of bytes needed.
        needed: usize,
        /// The number of remaining bytes.
        left: usize,
    },
    /// A length or count below -1.
    #[error("{field} has the invalid length {length}")]
    Negative {
        /// The field.
        field: &'static str,
        /// The length.
        length: i32,
    },
    /// A non-nullable field is null.
    #[error("{field} is null")]
    Null {
        /// The field.
        field: &'static str,
    },
    /// An array has more elements than the remaining bytes can hold, or more than the limit.
    #[error("{field} declares {count} elements, but {left} bytes remain and the limit is {ELEMENTS_MAX}")]
    Elements {
        /// The field.
        field: &'static str,
        /// The declared count.
        count: usize,
        /// The number of remaining bytes.
        left: usize,
    },
    /// A struct has too many tagged fields.
    #[error("a struct declares {count} tagged fields, but the limit is {TAGGED_FIELDS_MAX}")]
    TaggedFields {
        /// The declared count.
        count: usize,
    },
    /// A known tagged field does not have its declared size.
    #[error("the tagged field {field} declares {declared} bytes, but has {actual}")]
    TaggedLength {
        /// The field.
        field: &'static str,
        /// The declared size.
        declared: usize,
        /// The size of the value.
        actual: usize,
    },
    /// A string that is not UTF-8.
    #[error("{field} is not UTF-8")]
    Text {
        /// The field.
        field: &'static str,
    },
    /// A varint that is longer than five bytes or exceeds 32 bits.
    #[error("the varint at {field} exceeds 32 bits")]
    Varint {
        /// The field.
        field: &'static str,
    },
    /// A presence byte that is neither 1 nor -1.
    #[error("{field} has the presence byte {byte}; expected 1 (present) or -1 (null)")]
    Presence {
        /// The field.
        field: &'static str,
        /// The presence byte.
        byte: i8,
    },
    /// Decoding would need too much memory.
    #[error(
        "decoding {field} needs {needed} bytes of memory, but the limit for a {body}-byte body is {allowed}"
    )]
    Memory {
        /// The field that exceeded the limit.
        field: &'static str,
        /// The memory needed up to this field.
        needed: usize,
        /// The limit.
        allowed: usize,
        /// The size of the body.
        body: usize,
    },
    /// A response has trailing bytes.
    #[error("the message has {left} trailing bytes")]
    Trailing {
        /// The number of trailing bytes.
        left: usize,
    },
}

/// The memory limit for decoding a request of `body` bytes, excluding the frame itself.
pub const fn request_memory_max(body: usize) -> usize {
    body.saturating_mul(REQUEST_GROWTH_MAX).saturating_add(MEMORY_ALLOWANCE)
}

/// The memory limit for decoding a response of `body` bytes, excluding the frame itself.
pub const fn response_memory_max(body: usize) -> usize {
    body.saturating_mul(RESPONSE_GROWTH_MAX).saturating_add(MEMORY_ALLOWANCE)
}

/// Validates a request body, and returns an upper bound on the memory needed to decode it.
///
/// Ignores trailing bytes, as Kafka does: librdkafka sends three extra bytes with Metadata version 13.
pub fn check(api: ApiKey, version: i16, body: &[u8]) -> Result<usize, BoundsError> {
    Ok(walk(Direction::Request, api, version, body, request_memory_max(body.len()))?.0)
}

/// Like [`check`], for a control request of ZooKeeper mode. It may list every partition of the cluster, and so may grow
/// as much as a response.
pub fn check_control(api: ApiKey, version: i16, body: &[u8]) -> Result<usize, BoundsError> {
    Ok(walk(Direction::Request, api, version, body, response_memory_max(body.len()))?.0)
}

/// Validates a response body, and returns an upper bound on the memory needed to decode it.
pub fn check_response(api: ApiKey, version: i16, body: &[u8]) -> Result<usize, BoundsError> {
    match walk(Direction::Response, api, version, body, response_memory_max(body.len()))? {
        (memory, 0) => Ok(memory),
        (_, left) => Err(BoundsError::Trailing { left }),
    }
}

/// Returns the memory needed for decoding and the number of trailing bytes.
fn walk(
    direction: Direction,
    api: ApiKey,
    version: i16,
    body: &[u8],
    allowed: usize,
) -> Result<(usize, usize), BoundsError> {
    let layout = layout::of(direction, api, version).ok_or(BoundsError::Unknown { api, version })?;
    // A decoded request is boxed, at the size of the largest variant.
    let memory = if direction == Direction::Request { size_of::<RequestKind>() } else { 0 };
    let mut walk = Walk { rest: body, body: body.len(), memory, allowed };
    walk.structure(layout)?;
    Ok((walk.memory, walk.rest.len()))
}

struct Walk<'a> {
    rest: &'a [u8],
    body: usize,
    /// The memory needed to decode the fields so far.
    memory: usize,
    allowed: usize,
}

impl<'a> Walk<'a> {
    fn structure(&mut self, layout: &Layout) -> Result<(), BoundsError> {
        for field in &layout.fields {
            self.field(field, layout.flexible)?;
        }
        if layout.flexible { self.tagged_fields(layout) } else { Ok(()) }
    }

    fn field(&mut self, field: &Field, flexible: bool) -> Result<(), BoundsError> {
        if let (Kind::Struct(layout), true) = (&field.kind, field.nullable) {
            return if self.is_present(field.name)? { self.structure(layout) } else { Ok(()) };
        }
        let is_present = self.value(field.name, &field.kind, flexible)?;
        if is_present || field.nullable { Ok(()) } else { Err(BoundsError::Null { field: field.name }) }
    }

    /// Validates one value. Returns `false` if it is null.
    fn value(&mut self, name: &'static str, kind: &Kind, flexible: bool) -> Result<bool, BoundsError> {
        match kind {
            Kind::Fixed(size) => self.take(name, *size).map(|_| true),
            Kind::Text => {
                let Some(length) = self.length(name, flexible, 2)? else { return Ok(false) };
                let text = self.take(name, length)?;
                std::str::from_utf8(text).map(|_| true).map_err(|_| BoundsError::Text { field: name })
            }
            Kind::Bytes => {
                let Some(length) = self.length(name, flexible, 4)? else { return Ok(false) };
                self.take(name, length).map(|_| true)
            }
            Kind::Array(element) => {
                let Some(count) = self.length(name, flexible, 4)? else { return Ok(false) };
                self.elements(name, element, count, flexible).map(|()| true)
            }
            Kind::Struct(layout) => self.structure(layout).map(|()| true),
        }
    }

    fn elements(
        &mut self,
        name: &'static str,
        element: &Kind,
        count: usize,
        flexible: bool,
    ) -> Result<(), BoundsError> {
        // Count at least one byte per element, so that the work is bounded by the size of the body.
        let needed = count.saturating_mul(element.wire_min(flexible).max(1));
        if count > ELEMENTS_MAX || needed > self.rest.len() {
            return Err(BoundsError::Elements { field: name, count, left: self.rest.len() });
        }
        self.charge(name, count * element.memory())?;
        if let Kind::Fixed(size) = element {
            return self.take(name, count * size).map(drop);
        }
        for _ in 0..count {
            if !self.value(name, element, flexible)? {
                return Err(BoundsError::Null { field: name });
            }
        }
        Ok(())
    }

    fn tagged_fields(&mut self, layout: &Layout) -> Result<(), BoundsError> {
        const TAGS: &str = "tagged fields";
        let count = self.varint(TAGS)? as usize;
        if count > TAGGED_FIELDS_MAX {
            return Err(BoundsError::TaggedFields { count });
        }
        let mut unknown = 0;
        for _ in 0..count {
            let tag = self.varint(TAGS)?;
            let declared = self.varint(TAGS)? as usize;
            match layout.tagged.iter().find(|(known, _)| *known == tag) {
                Some((_, field)) => self.tagged_field(field, declared)?,
                None => {
                    self.take(TAGS, declared)?;
                    unknown += 1;
                }
            }
        }
        match unknown {
            0 => Ok(()),
            1..=TAG_NODE_ENTRIES => self.charge(TAGS, TAG_NODE_BYTES),
            many => self.charge(TAGS, 2 * TAG_NODE_BYTES + many * TAG_BYTES_OF_MANY),
        }
    }

    /// The library ignores the declared size of a known tagged field. With a wrong size, it would decode other bytes
    /// than were validated.
    fn tagged_field(&mut self, field: &Field, declared: usize) -> Result<(), BoundsError> {
        let before = self.rest.len();
        if declared > before {
            return Err(BoundsError::Truncated { field: field.name, needed: declared, left: before });
        }
        self.field(field, true)?;
        let actual = before - self.rest.len();
        if actual == declared {
            Ok(())
        } else {
            Err(BoundsError::TaggedLength { field: field.name, declared, actual })
        }
    }

    /// Reads a length prefix, or `None` for null: a varint of the length plus one in flexible versions, otherwise a
    /// signed number of `width` bytes.
    fn length(
        &mut self,
        field: &'static str,
        flexible: bool,
        width: usize,
    ) -> Result<Option<usize>, BoundsError> {
        if flexible {
            let value = self.varint(field)?;
            return Ok((value as usize).checked_sub(1));
        }
        let length = match *self.take(field, width)? {
            [a, b] => i32::from(i16::from_be_bytes([a, b])),
            [a, b, c, d] => i32::from_be_bytes([a, b, c, d]),
            _ => unreachable!("lengths are two or four bytes wide"),
        };
        match usize::try_from(length) {
            Ok(length) => Ok(Some(length)),
            Err(_) if length == -1 => Ok(None),
            Err(_) => Err(BoundsError::Negative { field, length }),
        }
    }

    fn is_present(&mut self, field: &'static str) -> Result<bool, BoundsError> {
        match self.take(field, 1)?[0] as i8 {
            1 => Ok(true),
            -1 => Ok(false),
            byte => Err(BoundsError::Presence { field, byte }),
        }
    }

    fn varint(&mut self, field: &'static str) -> Result<u32, BoundsError> {
        let mut value = 0u64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.take(field, 1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u32::try_from(value).map_err(|_| BoundsError::Varint { field });
            }
        }
        Err(BoundsError::Varint { field })
    }

    fn take(&mut self, field: &'static str, count: usize) -> Result<&'a [u8], BoundsError> {
        let Some((taken, rest)) = self.rest.split_at_checked(count) else {
            return Err(BoundsError::Truncated { field, needed: count, left: self.rest.len() });
        };
        self.rest = rest;
        Ok(taken)
    }

    fn charge(&mut self, field: &'static str, bytes: usize) -> Result<(), BoundsError> {
        self.memory = self.memory.saturating_add(bytes);
        if self.memory > self.allowed {
            let Self { memory, allowed, body, .. } = *self;
            return Err(BoundsError::Memory { field, needed: memory, allowed, body });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
