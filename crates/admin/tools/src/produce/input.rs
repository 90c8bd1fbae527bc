//! Turns an input line into a record: plain or encoded text, or the JSON that `consume --json` writes.
//!
//! JSON is checked strictly, because a misspelled `value` would otherwise write a tombstone. A key or value that has a
//! schema is returned as its JSON text.

use std::collections::BTreeMap;

use clap::ValueEnum;
use record_formats::encoding::Encoding;
use record_formats::output::DataSchema;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::produce::lines::{BOM, InputLine};

/// A key or a value; `None` is null.
type NullableBytes = Option<Vec<u8>>;

/// The format of the input lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum InputFormat {
    /// The line is the value, or the key and the value.
    #[value(alias = "raw")]
    Text,
    /// One record per line, as written by `kastle consume --json`.
    #[value(alias = "jsonl", alias = "ndjson")]
    Json,
    /// Like text, with the key and the value in hexadecimal.
    Hex,
    /// Like text, with the key and the value in base64.
    Base64,
}

/// The settings that determine the record of a line.
pub struct LineParser<'a> {
    pub format: InputFormat,
    /// Empty if lines have no key.
    pub key_separator: &'a str,
    pub null: Option<&'a str>,
    /// For the key and for the value, whether an option selects a schema.
    pub is_json: [bool; 2],
}

/// The record of one line.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct InputRecord {
    pub key: NullableBytes,
    pub value: NullableBytes,
    pub headers: Vec<(Vec<u8>, NullableBytes)>,
    pub partition: Option<i32>,
    pub timestamp: Option<i64>,
    /// The schemas that the line names for its key and its value.
    pub schemas: [Option<DataSchema>; 2],
}

impl LineParser<'_> {
    /// Returns the line's record, `None` if the line has none, or the reason why it is invalid.
    pub fn parse(&self, mut line: InputLine) -> Result<Option<InputRecord>, String> {
        if self.format == InputFormat::Json {
            // Files that were concatenated each bring their own byte order mark.
            let text = line.strip_prefix(BOM).unwrap_or(&line).trim_ascii();
            return if text.is_empty() { Ok(None) } else { from_json(text, self.is_json).map(Some) };
        }
        if self.is_json.contains(&true) && line.trim_ascii().is_empty() {
            return Ok(None);
        }
        let (mut key, separator) = (None, self.key_separator.as_bytes());
        if !separator.is_empty() {
            // A JSON key may contain the separator.
            let start = if self.is_json[0] { json_length(&line) } else { 0 };
            let at = start
                + line[start..].windows(separator.len()).position(|window| window == separator).ok_or_else(
                    || {
                        format!(
                            "it has no '{}' between key and value (see --key-separator)",
                            self.key_separator
                        )
                    },
                )?;
            key = self.decode(line[..at].to_vec(), self.is_json[0])?;
            line.drain(..at + separator.len());
        }
        Ok(Some(InputRecord { key, value: self.decode(line, self.is_json[1])?, ..InputRecord::default() }))
    }

    fn decode(&self, text: Vec<u8>, is_json: bool) -> Result<NullableBytes, String> {
        match self.format {
            _ if self.null.is_some_and(|null| null.as_bytes() == text) => Ok(None),
            // Serializers write null without a schema.
            _ if is_json && text.trim_ascii() == b"null" => Ok(None),
            InputFormat::Text | InputFormat::Json => Ok(Some(text)),
            // `consume` prints a null as this word, which is also valid base64.
            _ if self.null.is_none() && text == b"null" => {
                Err("`null` is ambiguous (add --null null if it stands for a null key or value)".to_owned())
            }
            InputFormat::Hex => Encoding::Hex.decode(&text).map(Some),
            InputFormat::Base64 => Encoding::Base64.decode(&text).map(Some),
        }
    }
}

impl InputRecord {
    /// Returns the size of the record's data.
    pub fn size_bytes(&self) -> usize {
        let size = |data: &NullableBytes| data.as_ref().map_or(0, Vec::len);
        let headers: usize = self.headers.iter().map(|(key, value)| key.len() + size(value)).sum();
        size(&self.key) + size(&self.value) + headers
    }
}

/// Whether `consume --json` wrote this line.
pub fn is_consumed_json(line: &[u8]) -> bool {
    line.starts_with(b"{\"headers\":[")
        && from_json(line, [false; 2]).is_ok_and(|record| record.partition.is_some())
}

fn from_json(text: &[u8], is_json: [bool; 2]) -> Result<InputRecord, String> {
    let incomplete = |error: serde_json::Error| {
        format!("it is not one complete JSON object ({})", error.to_string().replace("line 1 ", ""))
    };
    let mut members: BTreeMap<String, &RawValue> = serde_json::from_slice(text).map_err(|error| {
        if error.is_data() { "it is not a JSON object".to_owned() } else { incomplete(error) }
    })?;
    let (key, key_schema) = take_json(&mut members, "key", is_json[0])?;
    let (value, value_schema) = take_json(&mut members, "value", is_json[1])?;
    let fields = members.into_iter().map(|(name, text)| Ok((name, serde_json::from_str(text.get())?)));
    let mut fields = fields.collect::<Result<Map<_, _>, _>>().map_err(incomplete)?;
    let (key, value) = (key.or(take_data(&mut fields, "key")?), value.or(take_data(&mut fields, "value")?));
    let headers = match fields.remove("headers") {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(headers)) => headers.into_iter().map(header).collect::<Result<_, _>>()?,
        Some(_) => return Err("\"headers\" is not a list of objects with \"key\" and \"value\"".to_owned()),
    };
    let partition = take_number(&mut fields, "partition", 0, i32::MAX.into())?.map(|number| number as i32);
    // A record without a timestamp has -1.
    let timestamp = take_number(&mut fields, "timestamp", -1, i64::MAX)?;
    fields.retain(|name, _| name != "topic" && name != "offset");
    reject_unknown(&fields, "key, value, headers, partition and timestamp")?;
    let value = value.ok_or("it has no \"value\" (for a tombstone, write \"value\":null)")?;
    Ok(InputRecord {
        key: key.flatten(),
        value,
        headers,
        partition,
        timestamp,
        schemas: [key_schema, value_schema],
    })
}

/// Removes a key or value that has a schema, and the schema if the line names it.
fn take_json(
    members: &mut BTreeMap<String, &RawValue>,
    name: &str,
    is_json: bool,
) -> Result<(Option<NullableBytes>, Option<DataSchema>), String> {
    let schema_name = format!("{name}_schema");
    let schema =
        members.remove(&schema_name).map(|it| serde_json::from_str::<DataSchema>(it.get())).transpose();
    let schema = schema.map_err(|_| {
        format!("\"{schema_name}\" is not an object with an id or a guid, and optionally a message")
    })?;
    if !is_json && schema.is_none() {
        return Ok((None, None));
    }
    if members
        .keys()
        .any(|it| Encoding::ALL.iter().any(|encoding| it.strip_prefix(name) == Some(encoding.json_suffix())))
    {
        return Err(format!("the {name} is binary, but must be JSON (add --decode {name} to `consume`)"));
    }
    // `consume` names no schema for a null record, so a null with one is an encoded null.
    let json =
        members.remove(name).map(|it| Some(it.get()).filter(|text| *text != "null" || schema.is_some()));
    Ok((json.map(|text| text.map(Vec::from)), schema))
}

/// Returns the length of the JSON value that `text` starts with, or 0.
fn json_length(text: &[u8]) -> usize {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    if matches!(values.next(), Some(Ok(_))) { values.byte_offset() } else { 0 }
}

fn header(header: Value) -> Result<(Vec<u8>, NullableBytes), String> {
    let Value::Object(mut fields) = header else { return Err("a header is not a JSON object".to_owned()) };
    let (key, value) = (take_data(&mut fields, "key")?, take_data(&mut fields, "value")?);
    reject_unknown(&fields, "key and value in a header")?;
    Ok((key.flatten().ok_or("a header has no \"key\"")?, value.flatten()))
}

/// Removes the field `name` and its encoded forms, and returns their data, or `None` if there is no such field.
fn take_data(fields: &mut Map<String, Value>, name: &str) -> Result<Option<NullableBytes>, String> {
    let mut take = |name: &str| match fields.remove(name) {
        None => Ok(None),
        Some(Value::Null) => Ok(Some(None)),
        Some(Value::String(text)) => Ok(Some(Some(text.into_bytes()))),
        Some(_) => Err(format!("\"{name}\" is neither a string nor null")),
    };
    let mut data = take(name)?;
    for encoding in Encoding::ALL {
        let encoded_name = [name, encoding.json_suffix()].concat();
        let Some(encoded) = take(&encoded_name)? else { continue };
        let decoded = encoded.map(|text| encoding.decode(&text)).transpose();
        let decoded = decoded.map_err(|cause| format!("\"{encoded_name}\" is {cause}"))?;
        let as_text =
            |data: &NullableBytes| data.as_deref().map(|it| String::from_utf8_lossy(it).into_owned());
        // An edit of one field must not be lost because of the other.
        if data.as_ref().is_some_and(|data| as_text(data) != as_text(&decoded)) {
            return Err(format!("\"{name}\" and \"{encoded_name}\" differ (remove one of them)"));
        }
        data = Some(decoded);
    }
    Ok(data)
}

fn take_number(
    fields: &mut Map<String, Value>,
    name: &str,
    min: i64,
    max: i64,
) -> Result<Option<i64>, String> {
    let Some(value) = fields.remove(name).filter(|value| !value.is_null()) else { return Ok(None) };
    let number = value.as_i64().filter(|number| (min..=max).contains(number));
    number.map(Some).ok_or_else(|| format!("\"{name}\" is not a whole number from {min} to {max}"))
}

fn reject_unknown(fields: &Map<String, Value>, known: &str) -> Result<(), String> {
    fields.keys().next().map_or(Ok(()), |name| Err(format!("the field \"{name}\" is unknown (use {known})")))
}

#[cfg(test)]
mod tests {
    use super::{InputFormat, InputRecord, LineParser};

    fn parse(format: InputFormat, line: &str) -> Result<Option<InputRecord>, String> {
        LineParser { format, key_separator: ":", null: None, is_json: [false; 2] }.parse(line.into())
    }

    #[test]
    fn encoded_lines_and_minimal_json_are_parsed() {
        for (format, line) in [
            (InputFormat::Text, "k:v:"),
            (InputFormat::Hex, "6B:763a "),
            (InputFormat::Base64, "aw==:djo="),
            (InputFormat::Json, "\u{feff} {\"key\":\"k\",\"valueHex\":\"763a\",\"headers\":null}"),
        ] {
            let expected =
                InputRecord { key: Some(b"k".into()), value: Some(b"v:".into()), ..Default::default() };
            assert_eq!(parse(format, line), Ok(Some(expected)), "{line}");
        }
        assert_eq!(parse(InputFormat::Json, " "), Ok(None));
    }

    #[test]
    fn invalid_lines_are_rejected_with_the_cause() {
        for (format, line, cause) in [
            (InputFormat::Text, "v", "no ':'"),
            (InputFormat::Hex, "6b:7", "invalid hex"),
            (InputFormat::Base64, "aw==:null", "--null null"),
            (InputFormat::Json, "{", "not one complete JSON object"),
            (InputFormat::Json, "[1]", "not a JSON object"),
            (InputFormat::Json, r#"{"key":"k"}"#, "tombstone"),
            (InputFormat::Json, r#"{"vaule":"v"}"#, "\"vaule\" is unknown"),
            (InputFormat::Json, r#"{"value":{"a":1}}"#, "neither a string nor null"),
            (InputFormat::Json, r#"{"value":"edited","valueBase64":"/w=="}"#, "differ"),
            (InputFormat::Json, r#"{"value":"v","partition":-1}"#, "\"partition\" is not"),
            (InputFormat::Json, r#"{"value":"v","headers":[{"value":"1"}]}"#, "no \"key\""),
        ] {
            let error = parse(format, line).expect_err(line);
            assert!(error.contains(cause), "{line}: {error}");
        }
    }
}
