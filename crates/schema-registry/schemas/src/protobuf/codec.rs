//! Converts between values and the binary format, for descriptors and the options in them.
//!
//! `prost-reflect` could do that only for custom options whose files pass all checks of `protoc`.

use std::collections::BTreeMap;

use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

use super::ast::{FIELD_NUMBER_MAX, Label, Members, Target, Value};
use super::literals::{float_text, parse_float, parse_integer};
use super::symbols::{Definition, EnumType, LinkedField, Symbols};
use crate::error::{Result, check_limit, malformed};
use crate::limits::{PROTOBUF_DEPTH_MAX, TOTAL_BYTES_MAX};

/// The levels of a descriptor that do not count as nesting in its text: the file, an enum, its value and the options.
const DESCRIPTOR_DEPTH: usize = 4;
/// The length that a decoded value counts for besides its text, so that empty messages are limited too.
const VALUE_BYTES: usize = 8;

pub struct Codec<'a> {
    symbols: &'a Symbols,
    /// The length of the names and words that were decoded. A number of one byte can stand for a long name.
    decoded_bytes: usize,
}

#[derive(Clone, Copy)]
enum Raw<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Codec<'a> {
    pub fn new(symbols: &'a Symbols) -> Self {
        Self { symbols, decoded_bytes: 0 }
    }

    /// Appends a field of `message`. Returns `None` if the field is unknown, or the value does not have its type.
    pub fn encode(&self, message: &str, name: &str, value: &Value, out: &mut Vec<u8>) -> Option<()> {
        let field = match name.strip_prefix('[').and_then(|name| name.strip_suffix(']')) {
            Some(extension) => self.extension(extension).filter(|it| it.1 == message).map(|it| &it.0)?,
            None => {
                self.definition(message)?.as_message().and_then(|it| it.fields.get(it.numbers.get(name)?))?
            }
        };
        let is_valid = (1..=FIELD_NUMBER_MAX).contains(&field.number)
            && (field.label == Label::Repeated || value.items().len() == 1);
        let wire_type = wire_type(field).filter(|_| is_valid)?;
        for item in value.items() {
            encode_key(field.number.unsigned_abs(), wire_type, out);
            match (&field.target, item, wire_type) {
                (Target::Scalar("string" | "bytes"), Value::Bytes(bytes), _) => encode_bytes(bytes, out),
                (Target::Message(message), Value::Message(members), _) => {
                    let mut bytes = Vec::new();
                    members
                        .iter()
                        .try_for_each(|(name, value)| self.encode(message, name, value, &mut bytes))?;
                    encode_bytes(&bytes, out);
                }
                (target, Value::Word(word), WireType::Varint) => encode_varint(self.bits(target, word)?, out),
                (target, Value::Word(word), _) => {
                    out.extend(&self.bits(target, word)?.to_le_bytes()[..width(wire_type)])
                }
                _ => return None,
            }
        }
        Some(())
    }

    /// Returns the known fields of a message, ordered by number. Each repeated field is a list.
    pub fn decode(&mut self, message: &str, mut bytes: &[u8], depth: usize) -> Result<Members> {
        check_limit(depth.saturating_sub(DESCRIPTOR_DEPTH), PROTOBUF_DEPTH_MAX, "levels of nesting")?;
        let declared = self.definition(message).and_then(Definition::as_message);
        let mut found: BTreeMap<i32, (&LinkedField, Vec<Raw>)> = BTreeMap::new();
        while !bytes.is_empty() {
            self.count(message.len() / 64)?;
            let Ok((tag, actual)) = decode_key(&mut bytes) else { return invalid() };
            let number = tag.cast_signed();
            let field = declared
                .and_then(|it| it.fields.get(&number))
                .or_else(|| self.extension_by_number(message, number));
            let Some((field, expected)) = field.and_then(|field| Some((field, wire_type(field)?))) else {
                skip_field(actual, tag, &mut bytes, DecodeContext::default()).or_else(|_| invalid())?;
                continue;
            };
            let raws = &mut found.entry(number).or_insert((field, Vec::new())).1;
            match read(actual, &mut bytes)? {
                raw if actual == expected => raws.push(raw),
                Raw::Bytes(mut packed) => {
                    while !packed.is_empty() {
                        raws.push(read(expected, &mut packed)?);
                    }
                }
                Raw::Number(_) => return invalid(),
            }
        }
        let found = found.into_values().filter(|(_, raws)| !raws.is_empty());
        found.map(|(field, raws)| Ok((field.name.clone(), self.field_value(field, &raws, depth)?))).collect()
    }

    pub fn extension(&self, name: &str) -> Option<&'a (LinkedField, String)> {
        self.symbols.layers().find_map(|layer| layer.extensions.get(name))
    }

    fn field_value(&mut self, field: &LinkedField, raws: &[Raw], depth: usize) -> Result<Value> {
        self.count(field.name.len() / 4)?;
        if field.label == Label::Repeated {
            return raws
                .iter()
                .map(|&raw| self.value(field, raw, depth))
                .collect::<Result<_>>()
                .map(Value::List);
        }
        // The occurrences of a message are merged. Of a scalar, the last one applies.
        if let (Target::Message(_), [_, _, ..]) = (&field.target, raws) {
            let parts = raws.iter().flat_map(|raw| if let Raw::Bytes(bytes) = raw { *bytes } else { &[] });
            let merged: Vec<u8> = parts.copied().collect();
            return self.value(field, Raw::Bytes(&merged), depth);
        }
        self.value(field, raws[raws.len() - 1], depth)
    }

    fn value(&mut self, field: &LinkedField, raw: Raw, depth: usize) -> Result<Value> {
        self.count(VALUE_BYTES)?;
        let word = match (&field.target, raw) {
            (Target::Message(name), Raw::Bytes(bytes)) => {
                return self.decode(name, bytes, depth + 1).map(Value::Message);
            }
            (_, Raw::Bytes(bytes)) => return Ok(Value::Bytes(bytes.to_vec())),
            (Target::Enum(name), Raw::Number(bits)) => {
                let name = self.enumeration(name).and_then(|it| it.names.get(&(bits as i32)));
                name.cloned().unwrap_or_else(|| (bits as i32).to_string())
            }
            (Target::Scalar("bool"), Raw::Number(bits)) => (bits != 0).to_string(),
            (Target::Scalar("float"), Raw::Number(bits)) => float_text(f32::from_bits(bits as u32)),
            (Target::Scalar("double"), Raw::Number(bits)) => float_text(f64::from_bits(bits)),
            (Target::Scalar("int32" | "sfixed32"), Raw::Number(bits)) => (bits as i32).to_string(),
            (Target::Scalar("int64" | "sfixed64"), Raw::Number(bits)) => bits.cast_signed().to_string(),
            (Target::Scalar("sint32" | "sint64"), Raw::Number(bits)) => {
                ((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()).to_string()
            }
            (_, Raw::Number(bits)) => bits.to_string(),
        };
        self.count(word.len()).map(|()| Value::Word(word))
    }

    /// Returns the number that the binary format has for a word.
    fn bits(&self, target: &Target, word: &str) -> Option<u64> {
        let int32 = || parse_integer::<i32>(word).map(i64::from);
        let zigzag = |number: i64| (number << 1) ^ (number >> 63);
        let signed = match target {
            Target::Enum(name) => {
                self.enumeration(name)?.numbers.get(word).map(|&it| i64::from(it)).or_else(int32)?
            }
            Target::Scalar("bool") => i64::from(word.to_ascii_lowercase().parse::<bool>().ok()?),
            Target::Scalar("float") => i64::from((parse_float(word)? as f32).to_bits()),
            Target::Scalar("double") => return parse_float(word).map(f64::to_bits),
            Target::Scalar("int32" | "sfixed32") => int32()?,
            Target::Scalar("int64" | "sfixed64") => parse_integer(word)?,
            Target::Scalar("sint32") => zigzag(int32()?),
            Target::Scalar("sint64") => zigzag(parse_integer(word)?),
            Target::Scalar("uint32" | "fixed32") => i64::from(parse_integer::<u32>(word)?),
            Target::Scalar("uint64" | "fixed64") => return parse_integer(word),
            _ => return None,
        };
        Some(signed.cast_unsigned())
    }

    fn count(&mut self, bytes: usize) -> Result {
        self.decoded_bytes += bytes;
        check_limit(self.decoded_bytes, TOTAL_BYTES_MAX, "bytes in its decoded descriptor and options")
    }

    /// Prefers the built-in `google.protobuf`, so that a schema cannot change the format of descriptors.
    fn definition(&self, name: &str) -> Option<&'a Definition> {
        let mut symbols = self.symbols.layers().filter_map(|layer| layer.types.get(name));
        if name.starts_with("google.protobuf.") { symbols.next_back() } else { symbols.next() }
            .map(|it| &it.definition)
    }

    fn enumeration(&self, name: &str) -> Option<&'a EnumType> {
        if let Definition::Enum(values) = self.definition(name)? { Some(values) } else { None }
    }

    fn extension_by_number(&self, message: &str, number: i32) -> Option<&'a LinkedField> {
        let key = (message.to_owned(), number);
        let name = self.symbols.layers().find_map(|layer| layer.extension_names.get(&key))?;
        self.extension(name).map(|(field, _)| field)
    }
}

fn wire_type(field: &LinkedField) -> Option<WireType> {
    match field.target {
        Target::Undefined => None,
        Target::Message(_) if field.is_group => None,
        Target::Message(_) | Target::Scalar("string" | "bytes") => Some(WireType::LengthDelimited),
        Target::Scalar("float" | "fixed32" | "sfixed32") => Some(WireType::ThirtyTwoBit),
        Target::Scalar("double" | "fixed64" | "sfixed64") => Some(WireType::SixtyFourBit),
        Target::Scalar(_) | Target::Enum(_) => Some(WireType::Varint),
    }
}

fn width(fixed: WireType) -> usize {
    if fixed == WireType::ThirtyTwoBit { 4 } else { 8 }
}

fn encode_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn read<'a>(wire_type: WireType, bytes: &mut &'a [u8]) -> Result<Raw<'a>> {
    let raw = match wire_type {
        WireType::Varint => decode_varint(bytes).ok().map(Raw::Number),
        WireType::LengthDelimited => {
            let length = decode_varint(bytes).ok().and_then(|length| usize::try_from(length).ok());
            length.and_then(|length| bytes.split_off(..length)).map(Raw::Bytes)
        }
        WireType::ThirtyTwoBit | WireType::SixtyFourBit => {
            let little_endian = bytes.split_off(..width(wire_type));
            little_endian.map(|it| Raw::Number(it.iter().rfold(0, |bits, &byte| bits << 8 | u64::from(byte))))
        }
        WireType::StartGroup | WireType::EndGroup => None,
    };
    raw.map_or_else(invalid, Ok)
}

fn invalid<T>() -> Result<T> {
    malformed("the schema is neither Protobuf text nor a valid FileDescriptorProto in base64")
}
