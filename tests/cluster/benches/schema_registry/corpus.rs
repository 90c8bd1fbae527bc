//! Generates schema versions, and their records in Confluent's format.
//!
//! Of five subjects, three have Avro, one Protobuf and one JSON Schema. Each version adds a field, and all schemas differ.

use std::ops::Range;

use anyhow::Result;
use model::{LeaderEpoch, Offset};
use records::batch::{BatchBuilder, NewRecord};
use serde_json::{Value, json};

use crate::produce;

pub const VERSIONS_PER_SUBJECT: usize = 10;
/// The number of fields in a subject's first version.
const FIELDS_MIN: usize = 12;
const FIELD_NAMES: [&str; 6] =
    ["customer_id", "created_at", "status", "amount", "shipping_address", "is_active"];
/// Keeps a batch below the default of `message.max.bytes`.
const RECORDS_PER_BATCH: usize = 200;

/// A version of a subject.
#[derive(Clone, Copy)]
pub struct SchemaVersion {
    pub subject: usize,
    pub version: usize,
}

impl SchemaVersion {
    /// Returns the stored version whose schema has the ID `index + 1`.
    pub fn at(index: usize) -> Self {
        Self { subject: index / VERSIONS_PER_SUBJECT, version: index % VERSIONS_PER_SUBJECT + 1 }
    }

    pub fn topic(self) -> String {
        format!("orders-{}", self.subject)
    }

    /// Returns the body of a request that registers or looks up the schema.
    pub fn body(self) -> Value {
        match self.subject % 5 {
            3 => json!({ "schemaType": "PROTOBUF", "schema": self.protobuf() }),
            4 => json!({ "schemaType": "JSON", "schema": self.json() }),
            _ => json!({ "schema": self.avro() }),
        }
    }

    fn avro(self) -> String {
        let types = [
            r#""string","default":"""#,
            r#"{"type":"long","logicalType":"timestamp-millis"},"default":0"#,
            r#"["null","string"],"doc":"The state in the order workflow.","default":null"#,
            r#""double","default":0.0"#,
            r#"{"type":"array","items":"string"},"default":[]"#,
            r#""boolean","default":false"#,
        ];
        let fields =
            self.fields(",", |name, kind, _| format!(r#"{{"name":"{name}","type":{}}}"#, types[kind]));
        format!(
            r#"{{"type":"record","name":"Order{}","namespace":"com.example.shop","fields":[{fields}]}}"#,
            self.subject
        )
    }

    fn protobuf(self) -> String {
        let types =
            ["string", "google.protobuf.Timestamp", "optional string", "double", "repeated string", "bool"];
        let fields = self.fields("", |name, kind, number| format!("  {} {name} = {number};\n", types[kind]));
        format!(
            "syntax = \"proto3\";\npackage com.example.shop;\n\nimport \"google/protobuf/timestamp.proto\";\n\n\
             message Order{} {{\n{fields}}}\n",
            self.subject
        )
    }

    fn json(self) -> String {
        let types = [
            r#""string","maxLength":64"#,
            r#""string","format":"date-time""#,
            r#"["null","string"],"description":"The state in the order workflow.""#,
            r#""number","minimum":0"#,
            r#""array","items":{"type":"string"}"#,
            r#""boolean""#,
        ];
        let fields = self.fields(",", |name, kind, _| format!(r#""{name}":{{"type":{}}}"#, types[kind]));
        format!(
            r#"{{"title":"Order{}","type":"object","additionalProperties":false,"properties":{{{fields}}}}}"#,
            self.subject
        )
    }

    /// Joins the fields, each formatted from its name, the index of its type and its number.
    fn fields(self, separator: &str, format: impl Fn(&str, usize, usize) -> String) -> String {
        let fields = (1..FIELDS_MIN + self.version).map(|number| {
            let kind = number % FIELD_NAMES.len();
            format(&format!("{}_{number}", FIELD_NAMES[kind]), kind, number)
        });
        fields.collect::<Vec<_>>().join(separator)
    }
}

/// Returns the Produce requests that store the versions with these indexes.
pub fn requests(indexes: Range<usize>) -> Result<Vec<Vec<u8>>> {
    let indexes: Vec<usize> = indexes.collect();
    let requests = indexes.chunks(RECORDS_PER_BATCH).map(|indexes| {
        let mut batch = BatchBuilder::new(Offset::new(0), LeaderEpoch::new(-1));
        for &index in indexes {
            let stored = SchemaVersion::at(index);
            let name = format!(r#""subject":"{}-value","version":{}"#, stored.topic(), stored.version);
            let key = format!(r#"{{"keytype":"SCHEMA",{name},"magic":1}}"#);
            let body = stored.body().to_string();
            let value =
                format!(r#"{{{name},"id":{},{},"deleted":false}}"#, index + 1, &body[1..body.len() - 1]);
            let (key, value) = (Some(key.as_bytes()), Some(value.as_bytes()));
            batch.push(&NewRecord { timestamp: produce::now(), key, value, headers: &[] });
        }
        produce::request("_schemas", &batch)
    });
    requests.collect()
}
