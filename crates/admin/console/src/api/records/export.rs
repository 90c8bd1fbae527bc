//! `/api/v1/records/export`: returns the records at given offsets as a file, with their full contents.
//!
//! The file is built in memory, so that a failure is an HTTP error and never a file that looks complete. Records are
//! ordered by partition and offset, so that producing the file again keeps the last value of each key.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderName};
use axum::response::{IntoResponse, Response};
use record_formats::output::RecordFormat;
use record_formats::{ChosenFormat, Decoded, Format, RecordField};
use records::batch::{BatchRef, Record};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use super::decoder::{Decoder, FieldData};
use super::limits::Work;
use super::lookup::{self, RecordSink};
use super::query::check_partition;
use super::source::Source;
use crate::caller::ReadOnly;
use crate::error::{ApiError, ApiResult};
use crate::int64::Int64;

const RECORDS_MAX: usize = 10_000;
const FILE_BYTES_MAX: usize = 64 << 20;
/// The number of requested records that no longer exist.
const MISSING_RECORDS: HeaderName = HeaderName::from_static("kastle-missing-records");
/// Starts with a byte order mark, without which Excel does not read UTF-8.
const CSV_HEADER: &str =
    "\u{feff}topic,partition,offset,timestamp,key,value,headers,key_format,value_format\r\n";
/// The most digits that a spreadsheet shows as they are.
const NUMBER_DIGITS_MAX: usize = 11;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportRequest {
    topic: String,
    format: ExportFormat,
    records: Vec<RecordPosition>,
    #[serde(default)]
    key_format: ChosenFormat,
    #[serde(default)]
    value_format: ChosenFormat,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ExportFormat {
    Json,
    Csv,
}

#[derive(Deserialize)]
struct RecordPosition {
    partition: i32,
    offset: Int64,
}

struct ExportFile {
    topic: String,
    writer: RecordWriter,
    bytes: Vec<u8>,
    record_count: usize,
}

enum RecordWriter {
    Json(RecordFormat),
    Csv(Arc<Decoder>, Handle),
}

#[derive(Serialize)]
struct CsvHeader<'a> {
    key: Cow<'a, str>,
    value: Option<String>,
}

pub(super) async fn post(
    ReadOnly(caller): ReadOnly,
    Json(request): Json<ExportRequest>,
) -> ApiResult<Response> {
    if request.records.len() > RECORDS_MAX {
        return Err(too_large(&format!("{RECORDS_MAX} records")));
    }
    let formats = [request.key_format, request.value_format];
    let mut source = Source::open(&caller, Work::Search, &request.topic, false, formats).await?;
    let mut wanted: BTreeMap<i32, BTreeSet<i64>> = BTreeMap::new();
    for RecordPosition { partition, offset } in request.records {
        check_partition(&source.reader, partition)?;
        wanted.entry(partition).or_default().insert(offset.0);
    }
    let bounds = source.authorized_bounds(&Vec::from_iter(wanted.keys().copied())).await?;
    let (writer, header, extension, content_type) = match request.format {
        ExportFormat::Json => (RecordWriter::Json(RecordFormat::JSON), "", "jsonl", "application/x-ndjson"),
        ExportFormat::Csv => (
            RecordWriter::Csv(source.decoder.clone(), Handle::current()),
            CSV_HEADER,
            "csv",
            "text/csv; charset=utf-8",
        ),
    };
    let mut file = ExportFile { topic: request.topic, writer, bytes: header.into(), record_count: 0 };
    for (&partition, offsets) in &wanted {
        let bounds = *bounds.get(&partition).ok_or_else(|| lookup::unavailable(&source, partition))?;
        let offsets = Vec::from_iter(offsets.iter().copied());
        file = lookup::read(&mut source, partition, bounds, &offsets, file).await?;
    }
    let missing = wanted.values().map(BTreeSet::len).sum::<usize>().saturating_sub(file.record_count);
    let is_safe = |it: &char| it.is_ascii_alphanumeric() || "._-".contains(*it);
    let name: String = file.topic.chars().filter(is_safe).take(100).collect();
    let headers = [
        (CONTENT_TYPE, content_type.to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"records-{name}.{extension}\"")),
        (MISSING_RECORDS, missing.to_string()),
    ];
    Ok((headers, file.bytes).into_response())
}

fn too_large(limit: &str) -> ApiError {
    let message =
        format!("an export is limited to {limit}; export fewer records, or use `kastle consume --json`");
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "EXPORT_TOO_LARGE", message)
}

impl RecordSink for ExportFile {
    const IS_PACED: bool = true;

    fn add(&mut self, partition: i32, record: &Record<'_>, _: &BatchRef<'_>) -> ApiResult<()> {
        let exceeded = || too_large(&format!("{} MiB", FILE_BYTES_MAX >> 20));
        // Checked before the record is encoded, which can multiply its size.
        if self.bytes.len() + record.size_bytes + 24 * record.headers.count() > FILE_BYTES_MAX {
            return Err(exceeded());
        }
        match &self.writer {
            RecordWriter::Json(format) => {
                format
                    .write(&self.topic, partition, record, &mut self.bytes)
                    .expect("writing to memory succeeds");
            }
            RecordWriter::Csv(decoder, runtime) => {
                let decoded = [(RecordField::Key, record.key), (RecordField::Value, record.value)].map(
                    |(part, data)| {
                        data.map(|it| {
                            runtime.block_on(decoder.decode(FieldData::of_record(part, it, record)))
                        })
                    },
                );
                write_csv_row(&self.topic, partition, record, &decoded, &mut self.bytes);
            }
        }
        self.record_count += 1;
        if self.bytes.len() > FILE_BYTES_MAX { Err(exceeded()) } else { Ok(()) }
    }
}

/// `decoded` has the key and the value.
fn write_csv_row(
    topic: &str,
    partition: i32,
    record: &Record<'_>,
    decoded: &[Option<Decoded>; 2],
    out: &mut Vec<u8>,
) {
    let headers: Vec<_> = record
        .headers
        .map(|header| CsvHeader {
            key: String::from_utf8_lossy(header.key),
            value: header.value.map(|value| record_formats::decode_as(value, ChosenFormat::Auto).text),
        })
        .collect();
    let [key, value] = decoded.each_ref().map(|data| data.as_ref().map_or("", |data| &data.text));
    let [key_format, value_format] =
        decoded.each_ref().map(|data| match data.as_ref().map(|data| data.format) {
            None => "null",
            Some(Format::Text) => "text",
            Some(Format::Json) => "json",
            Some(Format::Binary) => "hex",
            Some(Format::Avro) => "avro",
            Some(Format::Protobuf) => "protobuf",
            Some(Format::JsonSchema) => "json_schema",
            Some(Format::Number) => "number",
            Some(Format::ConsumerOffsets) => "consumer_offsets",
        });
    let cells: [&str; 9] = [
        topic,
        &partition.to_string(),
        &record.offset.get().to_string(),
        &record_formats::time::text(record.timestamp.get()),
        key,
        value,
        &serde_json::to_string(&headers).expect("headers are text"),
        key_format,
        value_format,
    ];
    let mut builder = csv::WriterBuilder::new();
    let mut writer =
        builder.quote_style(csv::QuoteStyle::Always).terminator(csv::Terminator::CRLF).from_writer(out);
    writer.write_record(cells.map(as_text)).expect("writing to memory succeeds");
    writer.flush().expect("writing to memory succeeds");
}

/// Adds an apostrophe wherever a spreadsheet would start a formula or change a number.
///
/// A spreadsheet that expects semicolons or tabs as separators ignores the quotes of a comma-separated file, so a cell
/// can also start after one of those, or after a line break.
fn as_text(cell: &str) -> String {
    let mut text = String::with_capacity(cell.len() + 1);
    let starts_formula = |part: &str| {
        let is_ignored = |it: char| it.is_whitespace() || matches!(it, '"' | '\u{feff}' | '\u{200b}');
        part.trim_start_matches(is_ignored).starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
    };
    if starts_formula(cell)
        || cell.trim_start_matches(' ').starts_with(['\t', '\r', '\n'])
        || is_altered_number(cell)
    {
        text.push('\'');
    }
    for (at, part) in cell.split_inclusive([';', '\t', '\r', '\n']).enumerate() {
        if at > 0 && starts_formula(part) {
            text.push('\'');
        }
        text.push_str(part);
    }
    text
}

/// Whether a spreadsheet would round the number, drop its leading zeros, or apply an exponent.
fn is_altered_number(cell: &str) -> bool {
    let cell = cell.trim();
    let digits = cell.bytes().filter(u8::is_ascii_digit).count();
    let has_leading_zero = cell.len() > 1 && cell.starts_with('0') && !cell.starts_with("0.");
    digits > 0
        && cell.parse::<f64>().is_ok()
        && (digits > NUMBER_DIGITS_MAX || has_leading_zero || cell.contains(['e', 'E']))
}

#[cfg(test)]
mod tests {
    use super::as_text;

    #[test]
    fn no_cell_becomes_a_formula_or_another_number() {
        let altered = [
            "=1+1",
            "+1",
            "-1",
            "@SUM(A1)",
            "  =1",
            "\u{a0}=1",
            "＝1",
            "\tx",
            " \rx",
            "123456789012",
            "007",
            "1e5",
        ];
        for cell in altered {
            assert_eq!(as_text(cell), format!("'{cell}"));
        }
        for cell in ["", "a=1", "0", "0.5", "12345678901", "{\"a\":-1}", "2026-01-31T08:30:00.000Z", "a; b"] {
            assert_eq!(as_text(cell), cell);
        }
        assert_eq!(as_text("a;=1\n \"@b;"), "a;'=1\n' \"@b;");
    }
}
