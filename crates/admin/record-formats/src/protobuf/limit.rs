//! Decodes a message in bounded memory. A decoded message can be hundreds of times as large as its encoding.

use prost::bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

use crate::{FormatError, FormatResult};

/// The most values in a message, which then take about 50 MB.
const VALUES_MAX: usize = 500_000;
/// The number of values that take as much memory as an empty nested message.
const VALUES_PER_MESSAGE: usize = 8;

pub fn decode(descriptor: MessageDescriptor, bytes: Bytes) -> FormatResult<DynamicMessage> {
    // No message takes less than two bytes.
    if bytes.len() / 2 * VALUES_PER_MESSAGE > VALUES_MAX && count(&descriptor, &bytes) > VALUES_MAX {
        return Err(FormatError::new("the value has too many fields"));
    }
    DynamicMessage::decode(descriptor, bytes).map_err(FormatError::new)
}

/// Estimates the values, and stops above the limit. It skips what is invalid, because decoding fails there.
fn count(descriptor: &MessageDescriptor, bytes: &[u8]) -> usize {
    let (mut total, mut pending) = (0, vec![(descriptor.clone(), bytes)]);
    while let Some((message, mut rest)) = pending.pop() {
        while total <= VALUES_MAX
            && let Some((number, wire_type, content)) = next_field(&mut rest)
        {
            let kind = message.get_field(number).map(|field| field.kind());
            total += match (wire_type, kind.or_else(|| Some(message.get_extension(number)?.kind()))) {
                (WireType::StartGroup, _) => content.len().div_ceil(2) * VALUES_PER_MESSAGE,
                (WireType::LengthDelimited, Some(Kind::Message(nested))) => {
                    pending.push((nested, content));
                    VALUES_PER_MESSAGE
                }
                (WireType::LengthDelimited, Some(Kind::String | Kind::Bytes) | None) => 1,
                (WireType::LengthDelimited, Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64)) => {
                    content.len() / 8
                }
                (WireType::LengthDelimited, Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32)) => {
                    content.len() / 4
                }
                (WireType::LengthDelimited, _) => content.iter().filter(|byte| **byte < 0x80).count(),
                _ => 1,
            };
        }
    }
    total
}

/// Reads a field's number, its wire type, and its content without the length.
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, WireType, &'a [u8])> {
    let (number, wire_type) = decode_key(rest).ok()?;
    let start = *rest;
    skip_field(wire_type, number, rest, DecodeContext::default()).ok()?;
    let mut content = &start[..start.len() - rest.len()];
    if wire_type == WireType::LengthDelimited {
        decode_varint(&mut content).ok()?;
    }
    Some((number, wire_type, content))
}
