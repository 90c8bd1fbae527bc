//! The JSON form of a record: a preview for lists, or the detail of one record.

use std::collections::BTreeMap;

use client::fetch::Bounds;
use record_formats::encoding::Encoding;
use record_formats::{ChosenFormat, Decoded, Format, RecordField, SchemaIdentifier};
use registry::{Guid, SchemaId};
use serde::Serialize;

use super::batches::OwnedRecord;
use super::decoder::{DATA_BYTES_MAX, Decoder, FieldData};
use crate::int64::Int64;

/// The number of open transactions that a response lists.
const OPEN_TRANSACTIONS_MAX: usize = 100;

/// The size limits of a view.
#[derive(Clone, Copy)]
pub(super) struct ViewLimits {
    text_bytes: usize,
    header_count: usize,
    header_bytes: usize,
    has_base64: bool,
}

pub(super) const PREVIEW: ViewLimits =
    ViewLimits { text_bytes: 1 << 10, header_count: 16, header_bytes: 256, has_base64: false };
pub(super) const DETAIL: ViewLimits = ViewLimits {
    text_bytes: 2 * DATA_BYTES_MAX,
    header_count: usize::MAX,
    header_bytes: 16 << 10,
    has_base64: true,
};

#[derive(Serialize)]
pub(super) struct RecordView {
    partition: i32,
    offset: Int64,
    timestamp: Int64,
    key: Option<DataView>,
    value: Option<DataView>,
    headers: Vec<HeaderView>,
    header_count: usize,
    compression: &'static str,
    transactional: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<&'static str>,
}

#[derive(Serialize)]
struct HeaderView {
    key: String,
    value: Option<DataView>,
}

#[derive(Serialize)]
struct DataView {
    format: Format,
    text: String,
    size_bytes: usize,
    truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<SchemaId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_guid: Option<Guid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

/// The records of a partition that `read_committed` does not return yet.
#[derive(Serialize)]
pub(super) struct OpenTransaction {
    partition: i32,
    offset: Int64,
    hidden_offsets: Int64,
}

impl RecordView {
    pub async fn new(decoder: &Decoder, partition: i32, record: &OwnedRecord, limits: ViewLimits) -> Self {
        let mut views = [None, None];
        for (part, data) in [(RecordField::Key, &record.key), (RecordField::Value, &record.value)] {
            let Some(data) = data else { continue };
            let start = prefix(data, DATA_BYTES_MAX);
            let decoded = if start.len() < data.len() {
                decoder.decode_start(part, start)
            } else {
                let headers = record.headers.iter().map(|(key, value)| (&key[..], value.as_deref()));
                let data = FieldData::new(part, data, record.key.as_deref(), headers);
                decoder.decode(data).await
            };
            views[part as usize] = Some(DataView::new(decoded, start, data.len(), limits));
        }
        let header = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| HeaderView {
            key: String::from_utf8_lossy(prefix(key, limits.header_bytes)).into_owned(),
            value: value.as_ref().map(|value| {
                let start = prefix(value, limits.header_bytes);
                DataView::new(
                    record_formats::decode_as(start, ChosenFormat::Auto),
                    start,
                    value.len(),
                    limits,
                )
            }),
        };
        let [key, value] = views;
        Self {
            partition,
            offset: record.offset.into(),
            timestamp: record.timestamp.into(),
            key,
            value,
            headers: record.headers.iter().take(limits.header_count).map(header).collect(),
            header_count: record.header_count,
            compression: record.compression,
            transactional: record.is_transactional,
            transaction: None,
        }
    }
}

impl DataView {
    fn new(decoded: Decoded, start: &[u8], size_bytes: usize, limits: ViewLimits) -> Self {
        let Decoded { format, mut text, schema, error } = decoded;
        let (schema_id, schema_guid) = match schema {
            Some(SchemaIdentifier::Id(id)) => (Some(id), None),
            Some(SchemaIdentifier::Guid(guid)) => (None, Some(guid)),
            None => (None, None),
        };
        let truncated = start.len() < size_bytes || text.len() > limits.text_bytes;
        text.truncate(prefix(text.as_bytes(), limits.text_bytes).len());
        let base64 = limits.has_base64.then(|| Encoding::Base64.encode(start));
        Self { format, text, size_bytes, truncated, schema_id, schema_guid, error, base64 }
    }
}

pub(super) fn open_transactions(bounds: &BTreeMap<i32, Bounds>) -> Vec<OpenTransaction> {
    let open =
        bounds.iter().filter(|(_, bounds)| bounds.end < bounds.high_watermark).take(OPEN_TRANSACTIONS_MAX);
    let describe = |(partition, bounds): (&i32, &Bounds)| OpenTransaction {
        partition: *partition,
        offset: bounds.end.into(),
        hidden_offsets: (bounds.high_watermark - bounds.end).into(),
    };
    open.map(describe).collect()
}

/// Returns at most `max` bytes, without splitting a UTF-8 sequence.
fn prefix(data: &[u8], max: usize) -> &[u8] {
    if data.len() <= max {
        return data;
    }
    let starts_character = |at: &usize| data[*at] & 0xc0 != 0x80;
    &data[..(max.saturating_sub(3)..=max).rev().find(starts_character).unwrap_or(max)]
}
