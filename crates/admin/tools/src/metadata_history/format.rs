//! Formats events and the extent of a metadata log, as text and as JSON.

use diagnosis::history::{Change, Event, FieldChange, FieldValue};
use record_formats::time;
use serde_json::{Value, json};

use crate::metadata_history::log::MetadataLog;

pub(crate) fn event_line(event: &Event) -> String {
    let Event { offset, time, change, cause } = event;
    let cause = cause.as_ref().map(|cause| format!("  cause: {}", cause.text)).unwrap_or_default();
    let time = if *time > 0 { time::text(*time) } else { "-".to_owned() };
    format!("{time:24}  offset {offset}  {}  {}{cause}", change.resource, change.summary())
}

pub(crate) fn event_json(event: &Event) -> Value {
    let mut value = change_json(&event.change);
    value["offset"] = json!(event.offset);
    value["at"] = json!(event.time);
    value["cause"] =
        json!(event.cause.as_ref().map(|cause| json!({ "code": cause.code, "text": cause.text })));
    value
}

pub(crate) fn change_json(Change { resource, action, fields }: &Change) -> Value {
    json!({
        "type": resource.kind.name(), "name": resource.name, "partition": resource.partition,
        "config": resource.is_config, "action": action.name(), "fields": fields.iter().map(field_json).collect::<Value>(),
    })
}

/// An absent value is `null`, and an unknown one is left out.
fn field_json(field: &FieldChange) -> Value {
    let mut object = json!({ "name": field.name });
    for (key, value) in [("before", &field.before), ("after", &field.after)] {
        match value {
            FieldValue::Unknown => {}
            FieldValue::Absent => object[key] = Value::Null,
            FieldValue::Hidden => object[key] = json!(value.to_string()),
            FieldValue::Text(text) => object[key] = json!(text),
        }
    }
    object
}

/// Says where the log begins, and what the history lacks.
pub(crate) fn extent_lines(log: &MetadataLog) -> Vec<String> {
    let extent = &log.extent;
    let time = extent.start_time.map(|at| format!(" ({})", time::text(at))).unwrap_or_default();
    let earlier = if extent.start_offset > 0 { "; earlier changes are no longer retained" } else { "" };
    let mut lines = vec![format!(
        "the metadata log {} begins at offset {}{time}{earlier}",
        log.location(),
        extent.start_offset
    )];
    if extent.hidden_records > 0 {
        lines.push(format!(
            "{} records are hidden, because the principal may not describe their resources",
            extent.hidden_records
        ));
    }
    if extent.unreadable_records > 0 {
        lines.push(format!(
            "{} records were skipped, because this release cannot read them",
            extent.unreadable_records
        ));
    }
    lines.extend(
        log.uncommitted_from
            .map(|offset| format!("the records from offset {offset} on may not have been committed")),
    );
    lines
        .extend(log.torn_file().map(|file| format!("{file} ends in an incomplete batch, which was skipped")));
    lines
}

pub(crate) fn extent_json(log: &MetadataLog) -> Value {
    let extent = &log.extent;
    json!({
        "source": log.location(), "startOffset": extent.start_offset, "startTime": extent.start_time, "endOffset": extent.end_offset,
        "hiddenRecords": extent.hidden_records, "unreadableRecords": extent.unreadable_records,
        "uncommittedFrom": log.uncommitted_from, "damage": extent.damage,
    })
}
