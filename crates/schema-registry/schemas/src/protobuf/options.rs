//! Converts between the options of a `.proto` file and the fields of an options message, such as `FieldOptions`.

use super::ast::{Members, Value};
use super::codec::Codec;
use super::link::search;
use crate::error::Result;
use crate::names::Qualifier;

/// Returns the full name of the options message for an `element`, such as `Field`.
pub fn message_name(element: &str) -> String {
    format!("google.protobuf.{element}Options")
}

/// Returns the field that an option sets: `(a).b = 1` becomes `[a] { b: 1 }`.
pub fn to_field(name: &str, value: &Value) -> (String, Value) {
    let (first, rest) = match name.strip_prefix('(').and_then(|name| name.split_once(')')) {
        Some((extension, rest)) => {
            (format!("[{}]", extension.trim_start_matches('.')), rest.strip_prefix('.'))
        }
        None => name
            .split_once('.')
            .map_or((name.to_owned(), None), |(first, rest)| (first.to_owned(), Some(rest))),
    };
    (first, rest.map_or_else(|| value.clone(), |rest| Value::Message(vec![to_field(rest, value)])))
}

/// Returns the options that set the fields. A repeated field takes one option for each value.
pub fn from_fields(fields: &Members) -> Members {
    let mut options = Members::new();
    for (name, value) in fields {
        let name = name.replace('[', "(").replace(']', ")");
        options.extend(value.items().iter().map(|item| (name.clone(), item.clone())));
    }
    options
}

/// Spells options as they are decoded from a descriptor, and sorts them. Those that have no definition, or a value of
/// the wrong type, stay as they are.
pub fn canonicalize(
    options: &mut Members,
    element: &str,
    scope: &str,
    codec: &mut Codec,
    qualifier: &mut Qualifier,
) -> Result {
    if options.is_empty() {
        return Ok(());
    }
    let (message, mut encoded) = (message_name(element), Vec::new());
    for (name, value) in std::mem::take(options) {
        let mut full_name = None;
        if let Some((extension, rest)) = name.strip_prefix('(').and_then(|name| name.split_once(')')) {
            full_name = search(extension, scope, qualifier, |it| {
                codec.extension(&it).map(|_| format!("({it}){rest}"))
            })?;
        }
        let (field, field_value) = to_field(full_name.as_ref().unwrap_or(&name), &value);
        let length = encoded.len();
        if codec.encode(&message, &field, &field_value, &mut encoded).is_none() {
            encoded.truncate(length);
            options.push((name, value));
        }
    }
    options.extend(from_fields(&codec.decode(&message, &encoded, 0)?));
    options.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(())
}
