//! The typed responses of the REST API, and their HTTP statuses and bodies.

use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::body::SchemaBody;
use crate::error::RegistryError;
use crate::ids::{ContextId, SchemaId, SubjectVersion, Version};
use crate::image::{Image, StoredVersion};
use crate::settings::RegistryMode;
use crate::subject::{Context, Subject};

/// The `Content-Type` of all responses.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Response {
    /// The version that a registration created or found.
    Registered(Box<SchemaBody>),
    /// A version that was requested by its subject.
    Version(Box<SchemaBody>),
    /// A schema that was requested by its ID or GUID.
    Schema(Box<SchemaBody>),
    Schemas(Vec<SchemaBody>),
    /// The text of a schema, which is the whole body.
    Text(String),
    SchemaTypes([&'static str; 3]),
    Contexts(Vec<Context>),
    Subjects(Vec<Subject>),
    VersionNumber(Version),
    VersionNumbers(Vec<Version>),
    SubjectVersions(Vec<SubjectVersion>),
    Ids(Vec<SchemaId>),
    ContextIds(Vec<ContextId>),
    Compatibility {
        is_compatible: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        messages: Option<Vec<String>>,
    },
    Config(Map<String, Value>),
    Mode {
        mode: RegistryMode,
    },
    /// Information about the server.
    Server(Value),
    NoContent,
}

/// The fields that a client accepts in a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientFields {
    All,
    /// Those that Java's client knew before version 6.2, which rejects others. Metadata and rules are never omitted,
    /// because a client that does not get a rule writes its records unencrypted.
    Original,
}

/// A response for the HTTP server to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    pub status: u16,
    pub body: String,
}

impl Response {
    pub fn cluster_id(kafka_cluster: &str, registry_cluster: &str) -> Self {
        let clusters = json!({ "kafka-cluster": kafka_cluster, "schema-registry-cluster": registry_cluster });
        Self::Server(json!({ "id": "", "scope": { "path": [], "clusters": clusters } }))
    }

    pub fn server_version(version: &str, commit: &str) -> Self {
        Self::Server(json!({ "version": version, "commitId": commit }))
    }

    fn omit_later_fields(&mut self) {
        let omit = |body: &mut SchemaBody| {
            (body.guid, body.ts, body.deleted) = (None, None, None);
            body.omit_default_type();
        };
        match self {
            Self::Registered(body) if body.metadata.is_none() && body.rule_set.is_none() => {
                **body = SchemaBody { id: body.id, ..SchemaBody::default() };
            }
            Self::Registered(body) | Self::Version(body) => omit(body),
            Self::Schema(body) => {
                (body.subject, body.version, body.id) = (None, None, None);
                omit(body);
            }
            Self::Schemas(bodies) => bodies.iter_mut().for_each(omit),
            _ => {}
        }
    }
}

impl ClientFields {
    /// The header with which later Java clients accept all fields.
    pub const HEADER: &str = "Confluent-Accept-Unknown-Properties";

    /// The header alone does not decide, because Python's client needs the GUID but sends no such header with `GET`.
    pub fn of(user_agent: Option<&str>, has_header: bool) -> Self {
        if !has_header && user_agent.is_some_and(|it| it.starts_with("Java/")) {
            Self::Original
        } else {
            Self::All
        }
    }
}

impl HttpResponse {
    pub fn new(result: Result<Response, RegistryError>, fields: ClientFields) -> Self {
        match result {
            Ok(Response::NoContent) => Self { status: 204, body: String::new() },
            Ok(Response::Text(body)) => Self { status: 200, body },
            Ok(mut response) => {
                if fields == ClientFields::Original {
                    response.omit_later_fields();
                }
                Self { status: 200, body: serde_json::to_string(&response).expect("all keys are strings") }
            }
            Err(RegistryError { code, message, .. }) => Self {
                status: code.http_status(),
                body: json!({ "error_code": code as u16, "message": message }).to_string(),
            },
        }
    }
}

/// Describes a version. The text is the stored one, unless the schema can be parsed and has the requested format.
pub(crate) fn version_body(image: &Image, version: &StoredVersion, format: Option<&str>) -> Box<SchemaBody> {
    let definition = &version.schema.definition;
    let formatted =
        format.and_then(|format| image.parse(version.context(), definition).ok()?.formatted(format));
    let stored = SchemaBody::new(definition);
    Box::new(SchemaBody {
        subject: Some(version.key.subject.to_string()),
        version: Some(version.key.version),
        id: Some(version.id),
        guid: Some(version.schema.guid),
        ts: Some(version.timestamp.get()),
        deleted: Some(version.deleted),
        schema: formatted.or(stored.schema),
        ..stored
    })
}
