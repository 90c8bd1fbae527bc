//! Decodes keys and values for display: text, JSON, numbers, the records of `__consumer_offsets`, and Avro,
//! Protobuf or JSON with a registered schema. [`Encoder`] turns the JSON back into bytes.
//!
//! [`Framed`] finds the schema that a value names, and [`SchemaResolver`] collects it from a registry. Records
//! and schemas are untrusted, so the size and the nesting of both are limited. A value that cannot be decoded is
//! shown as text or hex, with the reason.
//!
//! [`output`], [`encoding`] and [`time`] have the text forms of whole records, of binary data and of timestamps.

mod avro;
mod consumer_offsets;
mod encoder;
pub mod encoding;
mod framing;
mod json;
mod json_schema;
pub mod json_text;
mod json_value;
pub mod output;
mod protobuf;
mod resolver;
pub mod time;

pub use registry::{RecordField, SchemaIdentifier};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

pub use self::encoder::Encoder;
pub use self::framing::Framed;
pub use self::json_value::EncodeError;
pub use self::resolver::{ResolveError, SchemaResolver, percent_encode, schema_target};

/// The stack that [`decode`] may need for the most deeply nested value, in an unoptimized build.
pub const STACK_BYTES: usize = 16 << 20;
/// The largest binary value that [`decode`] applies a schema to. Its decoded form can be fifty times as large.
const VALUE_BYTES_MAX: usize = 2 << 20;
/// The longest name of a type with its namespace. Each name in a namespace has a copy of that.
const NAME_BYTES_MAX: usize = 1 << 10;

/// The format in which a key or value was recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    Text,
    Json,
    Binary,
    Avro,
    Protobuf,
    JsonSchema,
    Number,
    ConsumerOffsets,
}

/// The format that a user has chosen for keys or values. Numbers are big-endian, as Kafka's serializers write them.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum ChosenFormat {
    #[default]
    Auto,
    Text,
    Hex,
    Int16,
    Int32,
    Int64,
    Float,
    Double,
}

/// A key or value in readable form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    pub format: Format,
    /// The text itself, hex for [`Format::Binary`], digits for [`Format::Number`], and JSON for the other formats.
    pub text: String,
    /// The schema that was applied, or that could not be applied.
    pub schema: Option<SchemaIdentifier>,
    /// The reason why the schema or the chosen format could not be applied.
    pub error: Option<String>,
}

/// The reason why a schema is invalid, or why a value does not match it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct FormatError(String);

type FormatResult<T = ()> = Result<T, FormatError>;

impl FormatError {
    fn new(cause: impl ToString) -> Self {
        // The messages of the libraries can quote a whole schema or value.
        Self(cause.to_string().chars().take(300).collect())
    }
}

/// A schema that another one refers to.
#[derive(Clone, Debug)]
pub struct Reference {
    /// The name of the Avro type, or the path in Protobuf's `import`.
    pub name: String,
    pub source: String,
}

impl Reference {
    fn borrowed(&self) -> schemas::Reference<'_> {
        schemas::Reference { name: &self.name, text: &self.source }
    }
}

/// The JSON of a key or value, on one line.
pub struct JsonData {
    pub text: String,
    /// The full name of its Protobuf message.
    pub message: Option<String>,
}

/// A compiled schema.
pub struct Schema(Compiled);

enum Compiled {
    Avro(avro::AvroSchema),
    Protobuf(protobuf::ProtobufSchema),
    Json,
}

impl Schema {
    /// Compiles a schema of the registry's type `kind`.
    pub fn compile(kind: &str, source: &str, references: &[Reference]) -> Result<Self, FormatError> {
        Ok(Self(match kind {
            "AVRO" => Compiled::Avro(avro::AvroSchema::compile(source, references)?),
            "PROTOBUF" => Compiled::Protobuf(protobuf::ProtobufSchema::compile(source, references)?),
            "JSON" => Compiled::Json,
            other => return Err(FormatError::new(format!("schema type {other} is not supported"))),
        }))
    }

    /// Decodes a key or value of any size into the JSON that [`Encoder`] accepts.
    pub fn to_json(&self, framed: &Framed<'_>) -> Result<JsonData, FormatError> {
        let (format, data) = self.decode(framed, true)?;
        Ok(if format == Format::JsonSchema {
            JsonData { text: json_text::compact(&data.text), ..data }
        } else {
            data
        })
    }

    fn decode(&self, framed: &Framed<'_>, is_lossless: bool) -> FormatResult<(Format, JsonData)> {
        let (format, text, message) = match &self.0 {
            Compiled::Json => {
                let text = std::str::from_utf8(framed.payload).map_err(FormatError::new)?;
                serde_json::from_str::<IgnoredAny>(text).map_err(FormatError::new)?;
                (Format::JsonSchema, text.to_owned(), None)
            }
            Compiled::Avro(schema) => (Format::Avro, avro::decode(schema, framed.payload)?, None),
            Compiled::Protobuf(schema) => {
                let (text, message) =
                    schema.decode(&[framed.header_suffix, framed.payload].concat(), is_lossless)?;
                (Format::Protobuf, text, Some(message))
            }
        };
        Ok((format, JsonData { text, message }))
    }
}

/// Decodes a key or value with the schema that it names. A failure gives text or hex with the reason.
pub fn decode(framed: &Framed<'_>, schema: &Schema) -> Decoded {
    let decoded = if framed.payload.len() > VALUE_BYTES_MAX && !matches!(schema.0, Compiled::Json) {
        Err(FormatError::new(format!("the value is larger than {} MiB", VALUE_BYTES_MAX >> 20)))
    } else {
        schema.decode(framed, false)
    };
    match decoded {
        Ok((format, JsonData { text, .. })) => {
            Decoded { format, text, schema: Some(framed.schema), error: None }
        }
        Err(error) => undecoded(framed, format!("cannot decode with schema {}: {error}", framed.schema)),
    }
}

/// Returns a key or value whose schema could not be applied, with the reason.
pub fn undecoded(framed: &Framed<'_>, error: String) -> Decoded {
    Decoded { schema: Some(framed.schema), error: Some(error), ..decode_without_schema(framed.data) }
}

/// Decodes a key or value in the chosen format. [`ChosenFormat::Auto`] applies no schema here.
pub fn decode_as(bytes: &[u8], chosen: ChosenFormat) -> Decoded {
    fn number<const N: usize, T: ToString>(bytes: &[u8], read: fn([u8; N]) -> T) -> Decoded {
        let number = bytes.try_into().map(|bytes| read(bytes).to_string());
        let mismatch = |_| format!("cannot decode {} bytes as a number of {N} bytes", bytes.len());
        decoded_or_plain(bytes, Format::Number, number.map_err(mismatch))
    }
    match chosen {
        ChosenFormat::Auto => decode_without_schema(bytes),
        ChosenFormat::Text => Decoded::new(Format::Text, String::from_utf8_lossy(bytes).into_owned()),
        ChosenFormat::Hex => Decoded::new(Format::Binary, hex::encode(bytes)),
        ChosenFormat::Int16 => number(bytes, i16::from_be_bytes),
        ChosenFormat::Int32 => number(bytes, i32::from_be_bytes),
        ChosenFormat::Int64 => number(bytes, i64::from_be_bytes),
        ChosenFormat::Float => number(bytes, f32::from_be_bytes),
        ChosenFormat::Double => number(bytes, f64::from_be_bytes),
    }
}

/// Decodes the `value` of a record of `__consumer_offsets`, or without one its `key`.
pub fn decode_consumer_offsets(key: &[u8], value: Option<&[u8]>) -> Decoded {
    let text = match value {
        Some(value) => consumer_offsets::decode_value(key, value),
        None => consumer_offsets::decode_key(key),
    };
    let text = text.map_err(|error| format!("cannot decode the coordinator's record: {error}"));
    decoded_or_plain(value.unwrap_or(key), Format::ConsumerOffsets, text)
}

/// Returns `bytes` as text, unless they are binary and therefore shown as hex.
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    // Escape is allowed because log lines have color codes.
    let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x1b".contains(byte);
    std::str::from_utf8(bytes).ok().filter(|_| !bytes.iter().any(is_binary))
}

impl Decoded {
    fn new(format: Format, text: String) -> Self {
        Self { format, text, schema: None, error: None }
    }
}

fn decoded_or_plain(bytes: &[u8], format: Format, text: Result<String, String>) -> Decoded {
    match text {
        Ok(text) => Decoded::new(format, text),
        Err(error) => Decoded { error: Some(error), ..decode_without_schema(bytes) },
    }
}

fn decode_without_schema(bytes: &[u8]) -> Decoded {
    let Some(text) = as_text(bytes) else { return Decoded::new(Format::Binary, hex::encode(bytes)) };
    let is_json =
        text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok();
    Decoded::new(if is_json { Format::Json } else { Format::Text }, text.to_owned())
}

fn check_name(name: &str) -> FormatResult {
    if name.len() > NAME_BYTES_MAX {
        return Err(FormatError::new(format!("a name is longer than {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
