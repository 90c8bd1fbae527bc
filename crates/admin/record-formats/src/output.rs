//! Formats consumed records, by a pattern or as one JSON object per line.
//!
//! Record data is written unchanged to files and pipes. On a terminal, its control characters are escaped. A JSON
//! string cannot hold data that is not UTF-8, so such data also gets a field in base64, such as `valueBase64`.
//! Decoded data is embedded as JSON, and followed by its schema, such as `value_schema`.

use std::borrow::Cow;
use std::io::{self, Write};

use model::escape_controls_in_lines;
use records::batch::Record;
use registry::{Guid, SchemaId};
use serde::{Deserialize, Serialize};

use crate::encoding::Encoding;

/// A key or value that was decoded with a schema.
pub struct DecodedField {
    pub json: String,
    pub schema: DataSchema,
}

/// The fields `key_schema` and `value_schema`. The GUID identifies the schema in other clusters too.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DataSchema {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<SchemaId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<Guid>,
    /// The full name of the Protobuf message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The decoded key and the decoded value.
pub type DecodedFields = [Option<DecodedField>; 2];

/// The output format of records: a parsed pattern, or JSON.
#[derive(Debug, PartialEq, Eq)]
pub struct RecordFormat {
    /// `None` for JSON.
    parts: Option<Vec<FormatPart>>,
    /// The encoding that JSON adds for all data.
    json_encoding: Option<Encoding>,
    is_for_terminal: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum FormatPart {
    Text(Vec<u8>),
    Key(Option<Encoding>),
    Value(Option<Encoding>),
    Headers(Option<Encoding>),
    Offset,
    Partition,
    Timestamp,
    Topic,
}

/// The reason why a text is neither the name of a format nor a pattern.
#[derive(Debug, thiserror::Error)]
pub enum InvalidFormat {
    #[error("unknown format name; use text, json, hex, base64, or a pattern such as '%k %v\\n'")]
    Name,
    #[error(
        "unknown sequence '{0}'; use %k %v %h %o %p %T %t %% \\n \\t \\0 \\\\, and {{hex}} or {{base64}} after %k, %v or %h"
    )]
    Sequence(String),
}

impl RecordFormat {
    /// One JSON object per line.
    pub const JSON: Self = Self { parts: None, json_encoding: None, is_for_terminal: false };

    /// Parses the name of a format, or a pattern such as `%k=%v\n`.
    pub fn parse(format: &str, mut json: bool) -> Result<Self, InvalidFormat> {
        let encoding = Encoding::from_name(format);
        let is_name = !format.contains(['%', '\\']) && format.contains(char::is_alphabetic);
        let parts = match format.to_ascii_lowercase().as_str() {
            _ if !is_name && json => Vec::new(),
            _ if !is_name => parse_pattern(format)?,
            "json" | "jsonl" | "ndjson" => {
                json = true;
                Vec::new()
            }
            name if encoding.is_some() || name == "text" || name == "raw" => {
                vec![FormatPart::Value(encoding), FormatPart::Text(b"\n".into())]
            }
            _ => return Err(InvalidFormat::Name),
        };
        Ok(Self { parts: (!json).then_some(parts), json_encoding: encoding, is_for_terminal: false })
    }

    /// Sets whether the output is a terminal.
    pub fn for_terminal(self, is_for_terminal: bool) -> Self {
        Self { is_for_terminal, ..self }
    }

    /// Whether each record is a JSON object.
    pub fn is_json(&self) -> bool {
        self.parts.is_none()
    }

    /// Appends one record to `out`.
    pub fn write(
        &self,
        topic: &str,
        partition: i32,
        record: &Record<'_>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.write_decoded(topic, partition, record, &[None, None], out)
    }

    /// Appends one record whose key or value may be decoded. In a pattern, hex and base64 still show the bytes.
    pub fn write_decoded(
        &self,
        topic: &str,
        partition: i32,
        record: &Record<'_>,
        decoded: &DecodedFields,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let Some(parts) = &self.parts else {
            let start = out.len();
            self.write_json(topic, partition, record, decoded, out)?;
            if self.is_for_terminal {
                let json = out.split_off(start);
                self.write_data(&json, out)?;
            }
            return out.write_all(b"\n");
        };
        for part in parts {
            match part {
                FormatPart::Text(text) => out.write_all(text)?,
                FormatPart::Key(None) if let Some(key) = &decoded[0] => {
                    self.write_data(key.json.as_bytes(), out)?
                }
                FormatPart::Value(None) if let Some(value) = &decoded[1] => {
                    self.write_data(value.json.as_bytes(), out)?
                }
                FormatPart::Key(encoding) => self.write_nullable(record.key, *encoding, out)?,
                FormatPart::Value(encoding) => self.write_nullable(record.value, *encoding, out)?,
                FormatPart::Headers(encoding) => self.write_headers(record, *encoding, out)?,
                FormatPart::Offset => write!(out, "{}", record.offset)?,
                FormatPart::Partition => write!(out, "{partition}")?,
                FormatPart::Timestamp => write!(out, "{}", record.timestamp)?,
                FormatPart::Topic => out.write_all(topic.as_bytes())?,
            }
        }
        Ok(())
    }

    fn write_headers(
        &self,
        record: &Record<'_>,
        encoding: Option<Encoding>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        for (at, header) in record.headers.enumerate() {
            if at > 0 {
                out.write_all(b",")?;
            }
            self.write_data(header.key, out)?;
            out.write_all(b"=")?;
            self.write_nullable(header.value, encoding, out)?;
        }
        Ok(())
    }

    fn write_nullable(
        &self,
        data: Option<&[u8]>,
        encoding: Option<Encoding>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        match (data, encoding) {
            (None, _) => out.write_all(b"null"),
            (Some(data), None) => self.write_data(data, out),
            (Some(data), Some(encoding)) => out.write_all(encoding.encode(data).as_bytes()),
        }
    }

    fn write_data(&self, data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        if self.is_for_terminal {
            out.write_all(escape_controls_in_lines(&String::from_utf8_lossy(data)).as_bytes())
        } else {
            out.write_all(data)
        }
    }

    fn write_json(
        &self,
        topic: &str,
        partition: i32,
        record: &Record<'_>,
        [key, value]: &DecodedFields,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        out.write_all(b"{\"headers\":[")?;
        for (at, header) in record.headers.enumerate() {
            out.write_all(if at > 0 { b",{" } else { b"{" })?;
            write_json_field("key", Some(header.key), None, out)?;
            out.write_all(b",")?;
            write_json_field("value", header.value, self.json_encoding, out)?;
            out.write_all(b"}")?;
        }
        out.write_all(b"],")?;
        match key {
            Some(key) => key.write_json("key", out)?,
            None => write_json_field("key", record.key, self.json_encoding, out)?,
        }
        let (offset, timestamp) = (record.offset.get(), record.timestamp.get());
        write!(out, ",\"offset\":{offset},\"partition\":{partition},\"timestamp\":{timestamp},")?;
        write_json_field("topic", Some(topic.as_bytes()), None, out)?;
        out.write_all(b",")?;
        match value {
            Some(value) => value.write_json("value", out)?,
            None => write_json_field("value", record.value, self.json_encoding, out)?,
        }
        out.write_all(b"}")
    }
}

impl DecodedField {
    fn write_json(&self, name: &str, out: &mut Vec<u8>) -> io::Result<()> {
        write!(out, "\"{name}\":{},\"{name}_schema\":", self.json)?;
        Ok(serde_json::to_writer(out, &self.schema)?)
    }
}

fn write_json_field(
    name: &str,
    data: Option<&[u8]>,
    encoding: Option<Encoding>,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    write!(out, "\"{name}\":")?;
    let text = data.map(String::from_utf8_lossy);
    serde_json::to_writer(&mut *out, &text.as_deref())?;
    let is_lossy = matches!(text, Some(Cow::Owned(_)));
    match data.zip(encoding.or(is_lossy.then_some(Encoding::Base64))) {
        Some((data, encoding)) => {
            write!(out, ",\"{name}{}\":\"{}\"", encoding.json_suffix(), encoding.encode(data))
        }
        None => Ok(()),
    }
}

fn parse_pattern(pattern: &str) -> Result<Vec<FormatPart>, InvalidFormat> {
    let mut parts = Vec::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        if character != '%' && character != '\\' {
            parts.push(FormatPart::Text(character.to_string().into()));
            continue;
        }
        let letter = characters.next();
        let mut encoding = || {
            let braces = characters.as_str().strip_prefix('{').and_then(|rest| rest.split_once('}'));
            let is_name = |name: &str| !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric());
            let Some((name, rest)) = braces.filter(|(name, _)| is_name(name)) else { return Ok(None) };
            characters = rest.chars();
            Encoding::from_name(name).map(Some).ok_or_else(|| InvalidFormat::Sequence(format!("{{{name}}}")))
        };
        parts.push(match (character, letter) {
            ('%', Some('k')) => FormatPart::Key(encoding()?),
            ('%', Some('v' | 's')) => FormatPart::Value(encoding()?),
            ('%', Some('h')) => FormatPart::Headers(encoding()?),
            ('%', Some('o')) => FormatPart::Offset,
            ('%', Some('p')) => FormatPart::Partition,
            ('%', Some('T')) => FormatPart::Timestamp,
            ('%', Some('t')) => FormatPart::Topic,
            ('%', Some('%')) => FormatPart::Text(b"%".into()),
            ('\\', Some('n')) => FormatPart::Text(b"\n".into()),
            ('\\', Some('t')) => FormatPart::Text(b"\t".into()),
            ('\\', Some('0')) => FormatPart::Text(b"\0".into()),
            ('\\', Some('\\')) => FormatPart::Text(b"\\".into()),
            _ => return Err(InvalidFormat::Sequence([character].into_iter().chain(letter).collect())),
        });
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};
    use records::batch::{BatchBuilder, BatchRef, NewRecord};

    use super::RecordFormat;

    /// Formats a sample record with `pattern` and compares the output.
    fn check(pattern: &str, json: bool, expected: &str) {
        let mut builder = BatchBuilder::new(Offset::new(7), LeaderEpoch::new(0));
        builder.push(&NewRecord {
            timestamp: Timestamp::new(1_000),
            key: Some(b"k"),
            value: None,
            headers: &[(b"a", Some(b"1")), (b"a", None)],
        });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("small");
        let batch = BatchRef::parse(&bytes).expect("complete");
        let records = batch.records(1_000).expect("uncompressed");
        let record = records.iter().next().expect("one").expect("valid");
        let format = RecordFormat::parse(pattern, json).expect("a valid pattern");
        let mut out = Vec::new();
        format.write("t", 3, &record, &mut out).expect("memory");
        assert_eq!(String::from_utf8_lossy(&out), expected);
    }

    #[test]
    fn patterns_show_every_part_of_a_record() {
        check("%v\\n", false, "null\n");
        check("%t-%p@%o %T %k=%v [%h]%%\\t\\\\", false, "t-3@7 1000 k=null [a=1,a=null]%\t\\");
        check("é%k", false, "ék");
        check("", false, "");
        check("%k{hex} %k{base64} %v{hex} %h{hex} %k{%o}", false, "6b aw== null a=31,a=null k{7}");
        check(
            "",
            true,
            "{\"headers\":[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"a\",\"value\":null}],\"key\":\"k\",\"offset\":7,\
             \"partition\":3,\"timestamp\":1000,\"topic\":\"t\",\"value\":null}\n",
        );
    }

    #[test]
    fn record_data_is_escaped_on_a_terminal_only() {
        let data = b"a\n\x1b[2J\xff";
        for (is_terminal, expected) in [(false, &data[..]), (true, "a\n\\u001b[2J\u{fffd}".as_bytes())] {
            let mut out = Vec::new();
            let format = RecordFormat::parse("%v", false).expect("a valid pattern").for_terminal(is_terminal);
            format.write_data(data, &mut out).expect("memory");
            assert_eq!(out, expected);
        }
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        for pattern in ["%x", "%", "\\q", "\\", "%v%", "avro", "%v{hexx}"] {
            assert!(RecordFormat::parse(pattern, false).is_err(), "{pattern}");
        }
    }
}
