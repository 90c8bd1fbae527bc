//! Encodes Protobuf's JSON mapping. A field has its name in the schema, or that name in camel case.
//!
//! The deserializer of `prost-reflect` cannot be used: the pool has neither the JSON names nor the syntax of its files,
//! and that deserializer's errors do not name the field.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, FixedOffset};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::prost_types::{Duration, FieldMask, Timestamp};
use prost_reflect::{
    Cardinality, DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind,
    MessageDescriptor,
};

use super::mapping::{UNKNOWN_BYTES, UNKNOWN_FIELDS, any_type, has_presence, is_wrapper};
use crate::json_value::{EncodeError, EncodeResult, JsonValue, parse_time};

/// The properties of a field or an extension that determine its encoding.
struct Field {
    number: u32,
    kind: Kind,
    is_repeated: bool,
    is_group: bool,
    is_packed: bool,
    /// Whether a default value is written.
    has_presence: bool,
}

/// Appends the fields of a message to `out`.
pub fn write_message(message: &MessageDescriptor, value: &JsonValue<'_>, out: &mut Vec<u8>) -> EncodeResult {
    let name = message.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
    let content_field = match (name, value) {
        ("Any", JsonValue::Object(members)) if !members.is_empty() => return write_any(message, value, out),
        ("Timestamp" | "Duration" | "FieldMask", JsonValue::String(text)) => {
            return from_text(name, text).map(|bytes| out.extend(bytes)).map_err(|form| value.expected(form));
        }
        ("Value", JsonValue::Number(_)) => message.get_field(2),
        ("Value", JsonValue::String(_)) => message.get_field(3),
        ("Value", JsonValue::Bool(_)) => message.get_field(4),
        ("Value", JsonValue::Object(_)) => message.get_field(5),
        ("Value", JsonValue::Array(_)) => message.get_field(6),
        ("Value" | "Struct" | "ListValue", _) => message.get_field(1),
        _ => message.get_field(1).filter(|_| is_wrapper(name)),
    };
    // A schema can define its own type with such a name, which must not recurse without nesting.
    match content_field.filter(|_| message.parent_file().name().starts_with("google/protobuf/")) {
        Some(field) => Field::new(&field).write(value, out),
        None => write_fields(message, value, None, out),
    }
}

/// Encodes a well-known type that is a string in JSON, or returns the form that it must have.
fn from_text(name: &str, text: &str) -> Result<Vec<u8>, &'static str> {
    match name {
        "Timestamp" => {
            let time = parse_time::<DateTime<FixedOffset>>(text)
                .filter(|it| it.timestamp_subsec_nanos() < 1_000_000_000);
            let time = time.ok_or("a time such as 2026-01-31T08:30:00Z")?;
            Ok(Timestamp { seconds: time.timestamp(), nanos: time.timestamp_subsec_nanos().cast_signed() }
                .encode_to_vec())
        }
        "Duration" => Ok(parse_time::<Duration>(text).ok_or("a duration such as 1.5s")?.encode_to_vec()),
        _ => {
            let paths = text.split_terminator(',').map(|path| {
                let words = path
                    .chars()
                    .flat_map(|it| [it.is_ascii_uppercase().then_some('_'), Some(it.to_ascii_lowercase())]);
                words.flatten().collect()
            });
            Ok(FieldMask { paths: paths.collect() }.encode_to_vec())
        }
    }
}

fn write_any(any: &MessageDescriptor, value: &JsonValue<'_>, out: &mut Vec<u8>) -> EncodeResult {
    let members = value.as_object()?;
    let url = members.get("@type").unwrap_or(&JsonValue::Null).as_str().map_err(|it| it.in_field("@type"))?;
    let mut content = Vec::new();
    match (any_type(any, url), members.get("value").filter(|_| members.len() == 2)) {
        (Some(message), _) if message.package_name() != "google.protobuf" => {
            write_fields(&message, value, Some("@type"), &mut content)?;
        }
        (Some(message), Some(value)) => {
            write_message(&message, value, &mut content).map_err(|it| it.in_field("value"))?
        }
        (None, Some(value)) => content = base64(value).map_err(|it| it.in_field("value"))?,
        (Some(_), None) => return Err(EncodeError::new("expected only the fields @type and value")),
        (None, None) => return Err(EncodeError::new("the schema has no such message").in_field("@type")),
    }
    for (number, bytes) in [(1, url.as_bytes()), (2, &content)].into_iter().filter(|(_, it)| !it.is_empty()) {
        write_delimited(number, bytes, out);
    }
    Ok(())
}

/// Writes the members of an object, except `ignored`, in the order of their numbers.
fn write_fields(
    message: &MessageDescriptor,
    value: &JsonValue<'_>,
    ignored: Option<&str>,
    out: &mut Vec<u8>,
) -> EncodeResult {
    let members = value.as_object()?;
    let unknown = members.get(UNKNOWN_BYTES);
    let (mut fields, mut oneofs) = (BTreeMap::new(), BTreeMap::new());
    for (name, value) in members {
        if ignored == Some(name)
            || unknown.is_some() && [UNKNOWN_BYTES, UNKNOWN_FIELDS].contains(&name.as_str())
        {
            continue;
        }
        let declared = message
            .get_field_by_name(name)
            .or_else(|| message.fields().find(|it| camel_case(it.name()) == *name));
        let field = declared
            .as_ref()
            .map(Field::new)
            .or_else(|| message.get_extension_by_json_name(name).as_ref().map(Field::extension));
        let field = field.ok_or_else(|| EncodeError::unknown_field(name))?;
        if matches!(value, JsonValue::Null) && !field.has_null_value() {
            continue;
        }
        let oneof = declared.and_then(|it| it.field_descriptor_proto().oneof_index);
        let excluded = oneof.and_then(|oneof| oneofs.insert(oneof, name));
        if let Some(other) = excluded.or(fields.insert(field.number, (name, field, value)).map(|it| it.0)) {
            return Err(
                EncodeError::new(format_args!("it cannot be set together with {other}")).in_field(name)
            );
        }
    }
    if let Some(field) = message
        .fields()
        .find(|it| it.cardinality() == Cardinality::Required && !fields.contains_key(&it.number()))
    {
        return Err(EncodeError::new("it is missing, and is required").in_field(field.name()));
    }
    for (name, field, value) in fields.into_values() {
        field.write(value, out).map_err(|it| it.in_field(name))?;
    }
    unknown
        .map_or(Ok(()), |value| write_unknown(message, value, out).map_err(|it| it.in_field(UNKNOWN_BYTES)))
}

fn write_unknown(message: &MessageDescriptor, value: &JsonValue<'_>, out: &mut Vec<u8>) -> EncodeResult {
    let bytes = base64(value)?;
    match DynamicMessage::decode(message.clone(), &bytes[..]) {
        Ok(decoded) if decoded.fields().next().is_none() => out.extend(bytes),
        _ => return Err(value.expected("fields that the schema lacks")),
    }
    Ok(())
}

impl Field {
    fn new(field: &FieldDescriptor) -> Self {
        Self {
            number: field.number(),
            kind: field.kind(),
            is_repeated: field.cardinality() == Cardinality::Repeated,
            is_group: field.is_group(),
            // This is the default of proto3. The pool has no options, but parsers accept both encodings.
            is_packed: !field.field_descriptor_proto().proto3_optional(),
            has_presence: has_presence(field) || field.parent_message().is_map_entry(),
        }
    }

    fn extension(field: &ExtensionDescriptor) -> Self {
        let (number, kind, is_repeated, is_group) =
            (field.number(), field.kind(), field.is_list(), field.is_group());
        Self { number, kind, is_repeated, is_group, is_packed: false, has_presence: true }
    }

    /// Whether `null` is a value, rather than an omitted field.
    fn has_null_value(&self) -> bool {
        !self.is_repeated
            && match &self.kind {
                Kind::Message(message) => message.full_name() == "google.protobuf.Value",
                Kind::Enum(values) => values.full_name() == "google.protobuf.NullValue",
                _ => false,
            }
    }

    fn write(&self, value: &JsonValue<'_>, out: &mut Vec<u8>) -> EncodeResult {
        if let Some(entry) = self.kind.as_message().filter(|it| self.is_repeated && it.is_map_entry()) {
            let mut entries = value.as_object()?.iter();
            return entries.try_for_each(|(key, value)| {
                self.write_entry(entry, key, value, out).map_err(|it| it.in_field(key))
            });
        }
        let mut content = Vec::new();
        if !self.is_repeated {
            write_content(&self.kind, value, &mut content)?;
            let is_delimited = self.kind.wire_type() == WireType::LengthDelimited;
            let is_default =
                if is_delimited { content.is_empty() } else { content.iter().all(|byte| *byte == 0) };
            if self.has_presence || !is_default {
                self.write_item(&content, out);
            }
            return Ok(());
        }
        let is_packed = self.is_packed && self.kind.wire_type() != WireType::LengthDelimited;
        for (index, item) in value.as_array()?.iter().enumerate() {
            write_content(&self.kind, item, &mut content).map_err(|it| it.in_item(index))?;
            if !is_packed {
                self.write_item(&content, out);
                content.clear();
            }
        }
        if !content.is_empty() {
            write_delimited(self.number, &content, out);
        }
        Ok(())
    }

    fn write_entry(
        &self,
        entry: &MessageDescriptor,
        key: &str,
        value: &JsonValue<'_>,
        out: &mut Vec<u8>,
    ) -> EncodeResult {
        let (key_field, mut content) = (Self::new(&entry.map_entry_key_field()), Vec::new());
        let key = match (&key_field.kind, key) {
            (Kind::Bool, "true" | "false") => JsonValue::Bool(key == "true"),
            // Two spellings of a number would be one key.
            (kind, _)
                if *kind != Kind::String && key.parse::<i128>().is_ok_and(|it| it.to_string() != key) =>
            {
                return Err(EncodeError::new("expected a key without a plus sign or leading zeros"));
            }
            _ => JsonValue::String(key.to_owned()),
        };
        key_field.write(&key, &mut content)?;
        Self::new(&entry.map_entry_value_field()).write(value, &mut content)?;
        write_delimited(self.number, &content, out);
        Ok(())
    }

    fn write_item(&self, content: &[u8], out: &mut Vec<u8>) {
        let wire_type = if self.is_group { WireType::StartGroup } else { self.kind.wire_type() };
        if wire_type == WireType::LengthDelimited {
            return write_delimited(self.number, content, out);
        }
        encode_key(self.number, wire_type, out);
        out.extend_from_slice(content);
        if self.is_group {
            encode_key(self.number, WireType::EndGroup, out);
        }
    }
}

/// Appends a value without its key and length.
fn write_content(kind: &Kind, value: &JsonValue<'_>, out: &mut Vec<u8>) -> EncodeResult {
    // The mapping allows integers in strings.
    let number = if let JsonValue::String(digits) = value { &JsonValue::Number(digits) } else { value };
    let (int32, int64) = (|| number.as_integer(i32::MIN, i32::MAX), || number.as_integer(i64::MIN, i64::MAX));
    let (uint32, uint64) = (|| number.as_integer(0, u32::MAX), || number.as_integer(0, u64::MAX));
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)).cast_unsigned();
    match kind {
        Kind::Double => out.extend(value.as_float::<f64>()?.to_le_bytes()),
        Kind::Float => out.extend(value.as_float::<f32>()?.to_le_bytes()),
        Kind::Int32 => encode_varint(i64::from(int32()?).cast_unsigned(), out),
        Kind::Int64 => encode_varint(int64()?.cast_unsigned(), out),
        Kind::Uint32 => encode_varint(uint32()?.into(), out),
        Kind::Uint64 => encode_varint(uint64()?, out),
        Kind::Sint32 => encode_varint(zigzag(int32()?.into()), out),
        Kind::Sint64 => encode_varint(zigzag(int64()?), out),
        Kind::Fixed32 => out.extend(uint32()?.to_le_bytes()),
        Kind::Fixed64 => out.extend(uint64()?.to_le_bytes()),
        Kind::Sfixed32 => out.extend(int32()?.to_le_bytes()),
        Kind::Sfixed64 => out.extend(int64()?.to_le_bytes()),
        Kind::Bool => out.push(value.as_bool()?.into()),
        Kind::String => out.extend(value.as_str()?.as_bytes()),
        Kind::Bytes => out.extend(base64(value)?),
        Kind::Enum(values) => encode_varint(i64::from(enum_number(values, value)?).cast_unsigned(), out),
        Kind::Message(message) => write_message(message, value, out)?,
    }
    Ok(())
}

fn enum_number(values: &EnumDescriptor, value: &JsonValue<'_>) -> EncodeResult<i32> {
    let prefix = format!("{}.", values.name());
    let found = match value {
        JsonValue::Null if values.full_name() == "google.protobuf.NullValue" => return Ok(0),
        JsonValue::Number(_) => return value.as_integer(i32::MIN, i32::MAX),
        JsonValue::String(name) => values.get_value_by_name(&format!("{prefix}{name}")),
        _ => None,
    };
    found.map(|it| it.number()).ok_or_else(|| {
        let names = Vec::from_iter(values.values().map(|it| it.name().replacen(&prefix, "", 1)));
        value.expected(format_args!("one of {}", names.join(", ")))
    })
}

fn base64(value: &JsonValue<'_>) -> EncodeResult<Vec<u8>> {
    value
        .as_str()
        .ok()
        .and_then(|text| STANDARD.decode(text).ok())
        .ok_or_else(|| value.expected("bytes in base64"))
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_').map(str::chars);
    let first = words.next().into_iter().flatten();
    first
        .chain(words.flat_map(|mut it| it.next().map(|it| it.to_ascii_uppercase()).into_iter().chain(it)))
        .collect()
}

fn write_delimited(number: u32, content: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(content.len() as u64, out);
    out.extend_from_slice(content);
}
