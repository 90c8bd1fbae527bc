//! Converts metadata records to JSON, and hides the secrets in them.
//!
//! Dumps end up in bug reports. The secrets are SCRAM credentials, sensitive broker configs and mirrors. A delegation token's
//! record has none: its HMAC is derived from `delegation.token.secret.key` and is never stored.

use diagnosis::history::is_sensitive;
use record_schemas::metadata::{MetadataRecord, NoOpRecord};
use serde_json::{Value, json};

/// Printed in place of a secret.
const HIDDEN: &str = "[hidden]";

/// Returns the record's type name and fields.
pub fn to_json(record: &MetadataRecord, show_secrets: bool) -> (String, Value) {
    let name = record.name();
    let mut fields = json!(record);
    if fields.as_object().is_some_and(serde_json::Map::is_empty) || *record == NoOpRecord::default().into() {
        // The output format for a record without fields: `"kind":"NoOp","data":"NoOpRecord"`.
        return (name.trim_end_matches("Record").to_owned(), json!(name));
    }
    if !show_secrets {
        for field in secret_fields(record) {
            fields[field] = json!(HIDDEN);
        }
    }
    (name.to_owned(), fields)
}

/// Returns the names of the record's fields that hold secrets.
pub fn secret_fields(record: &MetadataRecord) -> &'static [&'static str] {
    match record {
        MetadataRecord::UserScramCredential(_) => &["salt", "stored_key", "server_key"],
        MetadataRecord::Config(config) if is_sensitive(config) => &["value"],
        MetadataRecord::NoOp(record) if !record.mirrors.is_empty() => &["mirrors"],
        _ => &[],
    }
}
