//! The identity of a schema: its format, text, references, metadata and rules.
//!
//! The GUID is not an identity. It omits the format, and joins its parts without separators.

use std::sync::OnceLock;

use md5::{Digest, Md5};
use schemas::SchemaType;
use serde::{Deserialize, Serialize};

use crate::ids::{Guid, SubjectVersion, Version};
use crate::metadata::Metadata;
use crate::rule_set::RuleSet;
use crate::subject::Context;

/// Everything that an ID stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchemaDefinition {
    pub schema_type: SchemaType,
    pub text: String,
    pub references: Vec<SchemaReference>,
    pub metadata: Option<Metadata>,
    pub rule_set: Option<Box<RuleSet>>,
}

/// A reference to a version of another subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemaReference {
    /// An Avro full name, an import path or a `$ref` URL.
    pub name: String,
    pub subject: String,
    pub version: Version,
}

/// A schema as the log has it. All versions with its ID share one.
#[derive(Debug)]
pub struct StoredSchema {
    pub definition: SchemaDefinition,
    pub guid: Guid,
    /// Set by the first request that needs it, so that replay parses nothing.
    pub(crate) reprint: OnceLock<Box<Reprint>>,
}

/// The results of parsing a stored schema. Texts are reduced to their SHA-256 digests.
#[derive(Debug)]
pub(crate) struct Reprint {
    pub canonical: [u8; 32],
    pub normalized: [u8; 32],
    /// The canonical text of an Avro schema with its references inlined.
    pub resolved: Option<[u8; 32]>,
    pub record_names: Vec<String>,
}

impl SchemaDefinition {
    /// Computes the GUID as Confluent does.
    pub fn guid(&self) -> Guid {
        let mut md5 = Md5::new_with_prefix(&self.text);
        for reference in &self.references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.0.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            md5.update([1]);
            metadata.digest(&mut md5);
        }
        if let Some(rule_set) = &self.rule_set {
            md5.update([1]);
            rule_set.digest(&mut md5);
        }
        Guid(md5.finalize().into())
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(name).map(String::as_str)
    }
}

impl SchemaReference {
    /// Returns the referenced version, for a referrer in `context`.
    pub fn target(&self, context: &Context) -> SubjectVersion {
        SubjectVersion { subject: context.subject(&self.subject), version: self.version }
    }
}

impl StoredSchema {
    /// `guid` overrides the computed one.
    pub(crate) fn new(definition: SchemaDefinition, guid: Option<Guid>) -> Self {
        Self { guid: guid.unwrap_or_else(|| definition.guid()), definition, reprint: OnceLock::new() }
    }
}

impl PartialEq for StoredSchema {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other) || self.guid == other.guid && self.definition == other.definition
    }
}
