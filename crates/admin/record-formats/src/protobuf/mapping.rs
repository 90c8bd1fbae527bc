//! Writes a message in Protobuf's JSON mapping, with the schema's field names and with default values.
//!
//! Unlike the mapping of `prost-reflect`, this one sorts maps, and never rejects a whole message because one `Any` or
//! well-known type has no JSON form.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};
use serde::Serialize;

use super::{limit, standard};
use crate::FormatResult;
use crate::json::JsonWriter;

/// The member with the numbers of the fields that the schema lacks.
pub const UNKNOWN_FIELDS: &str = "@unknown_fields";
/// The member with those fields themselves in base64, so that encoding restores them.
pub const UNKNOWN_BYTES: &str = "@unknown_bytes";

pub fn write_message(message: &DynamicMessage, out: &mut JsonWriter) -> FormatResult {
    let descriptor = message.descriptor();
    match descriptor.full_name().strip_prefix("google.protobuf.") {
        Some("Any") if let Some((url, content)) = unpack(message) => {
            return out.object(|out| write_any(&url, &content, out));
        }
        // This fails for a time that is out of range, for example.
        Some("Timestamp" | "Duration" | "FieldMask" | "Struct" | "Value" | "ListValue")
            if out.value(message).is_ok() =>
        {
            return Ok(());
        }
        // A schema can define its own type with such a name, which must not recurse without nesting.
        Some(name)
            if is_wrapper(name)
                && let Some(field) = descriptor.get_field(1)
                && field.kind().as_message().is_none() =>
        {
            return write_value(&message.get_field(&field), &field.kind(), out);
        }
        _ => {}
    }
    out.object(|out| write_fields(message, out))
}

pub fn is_wrapper(name: &str) -> bool {
    let wrapped = ["Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes"];
    name.strip_suffix("Value").is_some_and(|name| wrapped.contains(&name))
}

/// Returns the type URL of an `Any` with its message, or with its bytes if the schema does not describe them.
fn unpack(any: &DynamicMessage) -> Option<(String, Value)> {
    let url = any.get_field_by_number(1)?.as_str()?.to_owned();
    let bytes = any.get_field_by_number(2)?.as_bytes()?.clone();
    let message = any_type(&any.descriptor(), &url).and_then(|it| limit::decode(it, bytes.clone()).ok());
    Some((url, message.map_or(Value::Bytes(bytes), Value::Message)))
}

/// Finds the message that the type URL of an `Any` names.
pub fn any_type(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    let name = url.rsplit('/').next()?;
    any.parent_pool().get_message_by_name(name).or_else(|| standard::message(name))
}

fn write_any(url: &str, content: &Value, out: &mut JsonWriter) -> FormatResult {
    out.key("@type")?.value(url)?;
    match content {
        Value::Message(message) if message.descriptor().package_name() != "google.protobuf" => {
            write_fields(message, out)
        }
        _ => write_value(content, &Kind::Bytes, out.key("value")?),
    }
}

fn write_fields(message: &DynamicMessage, out: &mut JsonWriter) -> FormatResult {
    for field in message.descriptor().fields().filter(|it| message.has_field(it) || !has_presence(it)) {
        write_value(&message.get_field(&field), &field.kind(), out.key(field.name())?)?;
    }
    for (field, value) in message.extensions() {
        write_value(value, &field.kind(), out.key(field.json_name())?)?;
    }
    let unknown: BTreeSet<u32> = message.unknown_fields().map(|field| field.number()).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    let mut bytes = Vec::new();
    message.unknown_fields().for_each(|field| field.encode(&mut bytes));
    out.key(UNKNOWN_FIELDS)?.value(unknown)?;
    out.key(UNKNOWN_BYTES)?.value(STANDARD.encode(bytes))
}

/// Whether a field that is not set differs from one with the default value.
pub fn has_presence(field: &FieldDescriptor) -> bool {
    let is_explicit = field.field_descriptor_proto().proto3_optional()
        || field.containing_oneof().is_some()
        || field.kind().as_message().is_some();
    is_explicit && !field.is_list() && !field.is_map()
}

fn write_value(value: &Value, kind: &Kind, out: &mut JsonWriter) -> FormatResult {
    match value {
        Value::Bool(it) => out.value(it),
        Value::I32(it) => out.value(it),
        Value::I64(it) => out.value(it),
        Value::U32(it) => out.value(it),
        Value::U64(it) => out.value(it),
        Value::F32(it) => write_float(*it, out),
        Value::F64(it) => write_float(*it, out),
        Value::String(it) => out.value(it),
        Value::Bytes(it) => out.value(STANDARD.encode(it)),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|it| it.get_value(*number)) {
            Some(value) if value.parent_enum().full_name() == "google.protobuf.NullValue" => out.value(()),
            Some(value) => out.value(value.name().rsplit('.').next()),
            None => out.value(number),
        },
        Value::Message(message) => write_message(message, out),
        Value::List(items) => out.array(|out| items.iter().try_for_each(|item| write_value(item, kind, out))),
        Value::Map(entries) => {
            let kind = kind.as_message().expect("a map has an entry type").map_entry_value_field().kind();
            let mut entries = Vec::from_iter(entries);
            entries.sort_by_key(|(key, _)| *key);
            out.object(|out| {
                entries
                    .into_iter()
                    .try_for_each(|(key, value)| write_value(value, &kind, out.key(&key_text(key))?))
            })
        }
    }
}

fn write_float(number: impl Copy + Into<f64> + Serialize, out: &mut JsonWriter) -> FormatResult {
    match number.into() {
        f64::INFINITY => out.value("Infinity"),
        f64::NEG_INFINITY => out.value("-Infinity"),
        wide if wide.is_nan() => out.value("NaN"),
        _ => out.value(number),
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(it) => it.to_string(),
        MapKey::I32(it) => it.to_string(),
        MapKey::I64(it) => it.to_string(),
        MapKey::U32(it) => it.to_string(),
        MapKey::U64(it) => it.to_string(),
        MapKey::String(it) => it.clone(),
    }
}
