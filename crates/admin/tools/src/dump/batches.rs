//! Streams the record batches of a segment or snapshot.

use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::path::Path;

use record_schemas::control::ControlRecord;
use record_schemas::metadata::MetadataRecord;
use records::batch::{BatchError, BatchHeader, BatchRef, HEADER_BYTES, Record};
use serde_json::{Value, json};

use crate::dump::{DumpError, DumpWriter, metadata};

/// The largest batch that is read. A greater length is corrupt, and must not exhaust memory.
const BATCH_BYTES_MAX: usize = 256 << 20;
/// The largest batch that is decompressed.
const RECORDS_BYTES_MAX: usize = 1 << 30;
/// The version of the index that follows the batches of a remote segment. No base offset is that large.
const REMOTE_INDEX_START: [u8; 2] = [0, 1];

pub fn dump<W: Write>(path: &Path, is_metadata: bool, out: &mut DumpWriter<W>) -> Result<(), DumpError> {
    let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
    let mut buffer = Vec::new();
    let (mut position, mut mismatch) = (0_u64, None);
    let is_remote = path.extension().is_some_and(|it| it == "segment");
    loop {
        match read_batch(&mut file, position, &mut buffer) {
            _ if is_remote && buffer.starts_with(&REMOTE_INDEX_START) => break,
            Ok(true) => {}
            Ok(false) => break,
            Err(error) => return Err(mismatch.unwrap_or(error)),
        }
        let corrupt = |reason: String| DumpError::Corrupt(format!("at byte {position}: {reason}"));
        let batch = BatchRef::parse(&buffer).map_err(|error| corrupt(error.to_string()))?;
        print_batch(&batch, position, out)?;
        if let Err(error) = batch.check_crc() {
            mismatch.get_or_insert(corrupt(error.to_string()));
        } else if out.with_records {
            let records = batch.records(RECORDS_BYTES_MAX).map_err(|error| corrupt(error.to_string()))?;
            for record in records.iter() {
                let record = record.map_err(|error| corrupt(error.to_string()))?;
                print_record(&batch, &record, is_metadata, out)?;
            }
        }
        position += buffer.len() as u64;
    }
    mismatch.map_or(Ok(()), Err)
}

/// Reads the next batch into `buffer`. Returns `false` at the end of the file, or at the zeros of a
/// preallocated segment.
fn read_batch(file: &mut BufReader<File>, position: u64, buffer: &mut Vec<u8>) -> Result<bool, DumpError> {
    buffer.clear();
    file.by_ref().take(HEADER_BYTES as u64).read_to_end(buffer)?;
    if buffer.iter().all(|&byte| byte == 0) {
        return Ok(false);
    }
    let corrupt = |reason: String| DumpError::Corrupt(format!("at byte {position}: {reason}"));
    let header = BatchHeader::parse(buffer).map_err(|error| match error {
        BatchError::Partial { got, .. } => corrupt(format!("a batch header is truncated after {got} bytes")),
        error => corrupt(error.to_string()),
    })?;
    if header.size_bytes > BATCH_BYTES_MAX {
        return Err(corrupt(format!(
            "a batch declares {} bytes, more than any broker accepts",
            header.size_bytes
        )));
    }
    let Some(rest) = header.size_bytes.checked_sub(buffer.len()) else {
        // A message of format 0 or 1 can be shorter than a header of format 2.
        file.seek_relative(header.size_bytes as i64 - buffer.len() as i64)?;
        buffer.truncate(header.size_bytes);
        return Ok(true);
    };
    let read = file.by_ref().take(rest as u64).read_to_end(buffer)?;
    if read < rest {
        return Err(corrupt(format!(
            "a batch of {} bytes is truncated after {}",
            header.size_bytes,
            buffer.len()
        )));
    }
    Ok(true)
}

fn print_batch<W: Write>(
    batch: &BatchRef<'_>,
    position: u64,
    out: &mut DumpWriter<W>,
) -> Result<(), DumpError> {
    let header = &batch.header;
    let codec = header.codec().map_or_else(|| "unknown".to_owned(), |codec| codec.to_string());
    let flags: Vec<&str> = [
        (header.is_control(), "control"),
        (header.is_transactional(), "transactional"),
        (header.has_delete_horizon(), "delete-horizon"),
    ]
    .into_iter()
    .filter_map(|(set, name)| set.then_some(name))
    .collect();
    let (base, last, epoch) = (batch.first_offset(), header.last_offset(), header.leader_epoch);
    let wrapped = header.is_legacy_wrapper().then(|| batch.records(RECORDS_BYTES_MAX).ok()).flatten();
    let count = wrapped.map_or(i64::from(header.count), |records| records.iter().count() as i64);
    let mut text = format!(
        "batch {base}..{last} epoch={epoch} count={count} position={position} size={} codec={codec} max-timestamp={} \
         crc={:08x}",
        header.size_bytes, header.max_timestamp, header.crc
    );
    if header.is_legacy() {
        text.push_str(&format!(" magic={}", header.magic));
    }
    if header.producer_id >= 0 {
        let (id, epoch, sequence) = (header.producer_id, header.producer_epoch, header.base_sequence);
        text.push_str(&format!(" producer={id}/{epoch} sequence={sequence}"));
    }
    for flag in &flags {
        text.push(' ');
        text.push_str(flag);
    }
    let object = json!({
        "type": "batch", "baseOffset": base.get(), "lastOffset": last.get(), "leaderEpoch": epoch.get(),
        "magic": header.magic, "count": count, "position": position, "sizeBytes": header.size_bytes, "codec": codec,
        "timestampType": format!("{:?}", header.timestamp_type()), "maxTimestamp": header.max_timestamp.get(),
        "producerId": header.producer_id, "producerEpoch": header.producer_epoch,
        "baseSequence": header.base_sequence, "crc": header.crc, "flags": flags,
    });
    out.item(2, &text, &object)
}

fn print_record<W: Write>(
    batch: &BatchRef<'_>,
    record: &Record<'_>,
    is_metadata: bool,
    out: &mut DumpWriter<W>,
) -> Result<(), DumpError> {
    let (offset, timestamp) = (record.offset.get(), record.timestamp.get());
    let decoded = decode(batch, record, is_metadata, out.show_secrets);
    if let Some((name, body)) = decoded {
        let object =
            json!({"type": "record", "offset": offset, "timestamp": timestamp, "kind": name, "data": body});
        return out.item(4, &format!("{offset} {name} {body}"), &object);
    }
    let headers: Vec<(String, Option<String>)> =
        record.headers.map(|header| (lossy(header.key), header.value.map(lossy))).collect();
    let show =
        |bytes: Option<&[u8]>| bytes.map_or_else(|| "null".to_owned(), |bytes| format!("{:?}", lossy(bytes)));
    let mut text =
        format!("{offset} timestamp={timestamp} key={} value={}", show(record.key), show(record.value));
    for (key, value) in &headers {
        text.push_str(&format!(" {key}={}", value.as_deref().unwrap_or("null")));
    }
    let headers: Vec<Value> =
        headers.into_iter().map(|(key, value)| json!({"key": key, "value": value})).collect();
    let object = json!({
        "type": "record", "offset": offset, "timestamp": timestamp, "key": record.key.map(lossy),
        "value": record.value.map(lossy), "headers": headers,
    });
    out.item(4, &text, &object)
}

/// Returns the name and fields of a metadata or control record, or `None` for a client record.
fn decode(
    batch: &BatchRef<'_>,
    record: &Record<'_>,
    is_metadata: bool,
    show_secrets: bool,
) -> Option<(String, Value)> {
    let (key, value) = (record.key.unwrap_or_default(), record.value.unwrap_or_default());
    if batch.header.is_control() {
        return Some(match ControlRecord::from_key_value(key, value) {
            Ok(control) => (control.name().to_owned(), json!(control)),
            Err(_) => decode_marker(key, value),
        });
    }
    if !is_metadata {
        // A metadata segment that was copied out of its directory looks like any other segment.
        let decoded =
            (record.key.is_none() && !show_secrets).then(|| MetadataRecord::from_value(value).ok())??;
        return (!metadata::secret_fields(&decoded).is_empty()).then(|| metadata::to_json(&decoded, false));
    }
    Some(match MetadataRecord::from_value(value) {
        Ok(decoded) => metadata::to_json(&decoded, show_secrets),
        Err(error) => ("undecodable".to_owned(), json!({"error": error.to_string()})),
    })
}

/// Decodes a transaction marker (KIP-98): type 0 is an abort, type 1 a commit.
fn decode_marker(key: &[u8], value: &[u8]) -> (String, Value) {
    let name = match records::batch::control_type(key) {
        Some(0) => "AbortMarker".to_owned(),
        Some(1) => "CommitMarker".to_owned(),
        Some(other) => format!("control {other}"),
        None => "control".to_owned(),
    };
    let epoch = value.get(2..6).and_then(|bytes| bytes.try_into().ok()).map(i32::from_be_bytes);
    (name, json!({"coordinatorEpoch": epoch}))
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
