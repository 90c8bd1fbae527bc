//! The schema registry's rules, with Confluent's REST API and the format of its `_schemas` topic.
//!
//! ```text
//! HTTP request --Request::parse--> ReadRequest  --read---> result --HttpResponse::new--> status and body
//!                                  WriteRequest --decide-> result, and records for one batch
//!                                                                       |
//!                                  Image <--Image::replay-- `_schemas` <+
//! ```
//!
//! [`read()`] and [`decide`] take an immutable [`Image`] and change nothing. They may parse and compare schemas, so they
//! must not run on a connection thread. [`Image::replay`] applies no policy and parses no schema.
//!
//! Invariant: an acknowledged ID never changes its meaning and is never reused, however the log is compacted.

mod access;
mod body;
mod candidate;
mod compatibility;
mod definition;
mod error;
mod findings;
mod ids;
mod image;
mod metadata;
mod read;
mod record;
mod references;
mod request;
mod response;
mod route;
mod rule_set;
mod serde_fields;
mod settings;
mod subject;
mod validation;
mod write;

pub use access::{Access, Authorizer, Permission, Resource, subject_topic};
pub use body::SchemaBody;
pub use compatibility::PassedChecks;
pub use definition::{SchemaDefinition, SchemaReference, StoredSchema};
pub use error::{RegistryError, RegistryErrorCode};
pub use findings::{Finding, findings};
pub use ids::{ContextId, Guid, SchemaId, SubjectVersion, Version};
pub use image::{Image, StoredVersion};
pub use metadata::Metadata;
pub use read::{ReadOutcome, may_belong_to_new_context, read};
pub use record::{RegistryRecord, SkipReason};
pub use request::{
    Deleted, Page, ReadRequest, Request, SchemaPart, Submission, VersionSelector, WriteRequest,
};
pub use response::{CONTENT_TYPE, ClientFields, HttpResponse, Response};
pub use rule_set::{Rule, RuleSet};
pub use settings::{CompatibilityLevel, ConfigUpdate, RegistryConfig, RegistryMode};
pub use subject::{Context, Subject, SubjectPrefix};
pub use validation::{InvalidRecord, RecordField, RecordValidator, SchemaIdentifier, SubjectNameStrategy};
pub use write::{Decision, decide, takeover_records};
