//! Finds the values of well-known types whose JSON would be encoded as another value.

use prost_reflect::{DynamicMessage, ReflectMessage, Value};

use super::limit;
use super::mapping::{any_type, is_wrapper};
use crate::{FormatError, FormatResult};

/// Fails if `message` contains such a value. Its JSON must have been written, which bounds the nesting.
pub fn check(message: &DynamicMessage) -> FormatResult {
    let descriptor = message.descriptor();
    let field = |number| message.get_field_by_number(number);
    let has_unknown_fields = message.unknown_fields().next().is_some();
    let is_lossless = match descriptor.full_name().strip_prefix("google.protobuf.") {
        Some("Timestamp" | "Duration" | "FieldMask" | "Struct" | "Value" | "ListValue" | "Any")
            if has_unknown_fields =>
        {
            false
        }
        Some(name @ ("Timestamp" | "Duration")) => {
            let seconds = field(1).and_then(|it| it.as_i64()).unwrap_or_default();
            let nanos = field(2).and_then(|it| it.as_i32()).unwrap_or_default();
            let has_valid_sign = match name {
                "Timestamp" => nanos >= 0,
                _ => seconds.signum() * i64::from(nanos.signum()) >= 0,
            };
            has_valid_sign && nanos.unsigned_abs() < 1_000_000_000
        }
        Some("FieldMask") => field(1).is_none_or(|paths| {
            let mut paths = paths.as_list().into_iter().flatten().filter_map(Value::as_str);
            paths.all(|path| !path.is_empty() && !path.contains(','))
        }),
        Some("Value") => {
            message.fields().next().is_some_and(|(_, kind)| kind.as_f64().is_none_or(f64::is_finite))
        }
        Some("Any") => {
            let known = field(1).and_then(|url| any_type(&descriptor, url.as_str()?));
            match known.zip(field(2).and_then(|it| it.as_bytes().cloned())) {
                Some((content, bytes)) => limit::decode(content, bytes).is_ok_and(|it| check(&it).is_ok()),
                None => true,
            }
        }
        Some(name) => !(is_wrapper(name) && has_unknown_fields),
        None => true,
    };
    if !is_lossless {
        return Err(FormatError::new(format!(
            "a {} has a value that JSON cannot represent",
            descriptor.full_name()
        )));
    }
    let mut values =
        message.fields().map(|(_, value)| value).chain(message.extensions().map(|(_, value)| value));
    values.try_for_each(check_value)
}

fn check_value(value: &Value) -> FormatResult {
    match value {
        Value::Message(message) => check(message),
        Value::List(items) => items.iter().try_for_each(check_value),
        Value::Map(entries) => entries.values().try_for_each(check_value),
        _ => Ok(()),
    }
}
