//! The records of `_schemas`, in Confluent's format. Keys and values are JSON, and a null value deletes.
//!
//! Compaction compares the bytes of keys, so keys are written exactly as Confluent writes them.
//!
//! Kastle adds two records. Confluent reads both as its `NOOP` key, which has no further fields, and ignores their values:
//!
//! ```text
//! {"keytype":"NOOP","magic":0,"context":"."}         {"highestId":7}
//! {"keytype":"NOOP","magic":0,"context":".","id":7}  {"schemaType":"AVRO","guid":"...","references":[3],"retired":true,"subjects":["s"]}
//! ```

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use model::Offset;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::body::SchemaBody;
use crate::definition::StoredSchema;
use crate::ids::{ContextId, Guid, SchemaId, SubjectVersion, Version};
use crate::settings::{RegistryConfig, RegistryMode};
use crate::subject::{Context, Subject};

/// A record to append to `_schemas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryRecord {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

/// The reason why replay skipped a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipReason {
    #[error("its key type {0} is not supported")]
    UnknownKeyType(String),
    #[error("it is malformed: {0}")]
    Malformed(String),
    /// Redpanda detects concurrent writes in this way. All of its records have this fault in a copy with other offsets.
    #[error("Redpanda wrote it for offset {0}")]
    WrongOffset(Offset),
}

/// The meaning of a key. Other registries, and older Confluent releases, have other bytes for the same key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Schema(SubjectVersion),
    Config(Subject),
    Mode(Subject),
    DeleteSubject(Subject),
    ClearSubject(Subject),
    Context(Context),
    HighestId(Context),
    Pin(ContextId),
    Noop,
}

/// A summary of the schema that an ID stands for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fingerprint {
    pub schema_type: String,
    /// The computed GUID, which no `md5` field overrides.
    pub guid: Guid,
    /// The IDs of the direct references, because a subject can reuse the numbers of permanently deleted versions.
    pub references: Vec<SchemaId>,
}

/// The meaning of an ID, recorded when its `SCHEMA` records no longer determine it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    #[serde(flatten)]
    pub fingerprint: Fingerprint,
    /// Whether the ID's last version was removed. Otherwise several schemas claim the ID, or a subject has lost it.
    pub retired: bool,
    /// The unqualified subjects that had the ID until a permanent delete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subjects: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HighestIdValue {
    pub highest_id: SchemaId,
}

#[derive(Deserialize)]
pub struct ModeValue {
    pub mode: RegistryMode,
}

#[derive(Deserialize)]
pub struct DeleteSubjectValue {
    /// The highest version to soft-delete. Redpanda omits it, and deletes all.
    pub version: Option<Version>,
}

/// The part of a `SCHEMA` value that is still read if the record is skipped.
#[derive(Deserialize)]
pub struct IdValue {
    pub id: SchemaId,
}

pub struct SchemaValue {
    pub id: SchemaId,
    pub schema: StoredSchema,
    pub deleted: bool,
}

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<String>,
    version: Option<Version>,
    context: Option<String>,
    id: Option<SchemaId>,
    seq: Option<i64>,
}

impl Key {
    /// Returns a key, and the offset that Redpanda expected its record to get.
    pub fn decode(bytes: &[u8]) -> Result<(Self, Option<Offset>), SkipReason> {
        let fields: KeyFields = decode(bytes)?;
        let subject = fields.subject.as_deref().map(Subject::parse);
        if subject.as_ref().is_some_and(|it| it.context.is_default() && it.name.starts_with(":.")) {
            return Err(malformed("its subject names two contexts"));
        }
        let context = fields.context.as_deref().map(Context::parse);
        let key = match &*fields.keytype {
            "SCHEMA" => subject
                .zip(fields.version)
                .map(|(subject, version)| Self::Schema(SubjectVersion { subject, version })),
            "CONFIG" => Some(Self::Config(subject.unwrap_or_default())),
            "MODE" => Some(Self::Mode(subject.unwrap_or_default())),
            "DELETE_SUBJECT" => subject.map(Self::DeleteSubject),
            "CLEAR_SUBJECT" => Some(Self::ClearSubject(subject.unwrap_or_default())),
            "CONTEXT" => context.map(Self::Context),
            "NOOP" => Some(match (context, fields.id) {
                (Some(context), Some(id)) => Self::Pin(ContextId { context, id }),
                (Some(context), None) => Self::HighestId(context),
                (None, _) => Self::Noop,
            }),
            _ => return Err(SkipReason::UnknownKeyType(fields.keytype)),
        };
        Ok((key.ok_or_else(|| malformed("its key lacks a field"))?, fields.seq.map(Offset::new)))
    }

    pub fn encode(&self) -> Vec<u8> {
        let scoped = |keytype: &str, scope: &Subject| match *scope == Subject::default() {
            true => format!(r#"{{"keytype":"{keytype}","magic":0}}"#),
            false => format!(r#"{{"keytype":"{keytype}","subject":{},"magic":0}}"#, json!(scope)),
        };
        let text = match self {
            Self::Schema(SubjectVersion { subject, version }) => {
                format!(
                    r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#,
                    json!(subject)
                )
            }
            Self::Config(scope) => scoped("CONFIG", scope),
            Self::Mode(scope) => scoped("MODE", scope),
            Self::DeleteSubject(subject) => scoped("DELETE_SUBJECT", subject),
            Self::ClearSubject(scope) => scoped("CLEAR_SUBJECT", scope),
            Self::Context(context) => {
                format!(
                    r#"{{"keytype":"CONTEXT","tenant":"default","context":{},"magic":0}}"#,
                    json!(context)
                )
            }
            Self::HighestId(context) => {
                format!(r#"{{"keytype":"NOOP","magic":0,"context":{}}}"#, json!(context))
            }
            Self::Pin(ContextId { context, id }) => {
                format!(r#"{{"keytype":"NOOP","magic":0,"context":{},"id":{id}}}"#, json!(context))
            }
            Self::Noop => scoped("NOOP", &Subject::default()),
        };
        text.into_bytes()
    }

    pub fn with_value(&self, value: &impl Serialize) -> RegistryRecord {
        RegistryRecord {
            key: self.encode(),
            value: Some(serde_json::to_vec(value).expect("all keys are strings")),
        }
    }
}

impl SchemaValue {
    pub fn decode(bytes: &[u8]) -> Result<Self, SkipReason> {
        let body: SchemaBody = decode(bytes)?;
        let (id, deleted) = (body.id.ok_or_else(|| malformed("it has no ID"))?, body.deleted == Some(true));
        let parse_md5 = |text| BASE64_STANDARD.decode(text).ok()?.try_into().ok().map(Guid);
        let guid = body.md5.as_ref().and_then(parse_md5);
        Ok(Self { id, schema: StoredSchema::new(body.into_definition().map_err(malformed)?, guid), deleted })
    }
}

pub fn schema_value(key: &SubjectVersion, id: SchemaId, schema: &StoredSchema, deleted: bool) -> SchemaBody {
    let mut body = SchemaBody {
        subject: Some(key.subject.to_string()),
        version: Some(key.version),
        id: Some(id),
        md5: (schema.guid != schema.definition.guid()).then(|| BASE64_STANDARD.encode(schema.guid.0)),
        deleted: Some(deleted),
        ..SchemaBody::new(&schema.definition)
    };
    body.omit_default_type();
    body
}

pub fn config_value(scope: &Subject, config: &RegistryConfig) -> Json {
    with_subject(scope, config.to_json().into())
}

pub fn mode_value(scope: &Subject, mode: RegistryMode) -> Json {
    with_subject(scope, json!({ "mode": mode }))
}

pub fn context_value(context: &Context) -> Json {
    json!({ "tenant": "default", "context": context })
}

pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, SkipReason> {
    serde_json::from_slice(bytes).map_err(malformed)
}

fn with_subject(scope: &Subject, mut value: Json) -> Json {
    if *scope != Subject::default() {
        value["subject"] = json!(scope);
    }
    value
}

fn malformed(reason: impl ToString) -> SkipReason {
    SkipReason::Malformed(reason.to_string())
}
