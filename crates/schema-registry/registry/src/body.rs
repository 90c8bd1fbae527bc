//! The JSON form of a schema, which requests, responses and the values of `SCHEMA` records share.

use schemas::SchemaType;
use serde::{Deserialize, Serialize};

use crate::definition::{SchemaDefinition, SchemaReference};
use crate::error::{RegistryError, Result};
use crate::ids::{Guid, SchemaId, Version};
use crate::metadata::Metadata;
use crate::rule_set::RuleSet;
use crate::serde_fields::{is_default, nullable};

/// A schema, and optionally the version that holds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SchemaBody {
    #[serde(skip_serializing_if = "is_default")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub version: Option<Version>,
    #[serde(skip_serializing_if = "is_default")]
    pub id: Option<SchemaId>,
    #[serde(skip_serializing_if = "is_default")]
    pub guid: Option<Guid>,
    /// The GUID in base64. Only records have it, if it may differ from the computed one.
    #[serde(skip_serializing_if = "is_default")]
    pub md5: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub schema_type: Option<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub references: Vec<SchemaReference>,
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "is_default")]
    pub rule_set: Option<RuleSet>,
    #[serde(skip_serializing_if = "is_default")]
    pub schema: Option<String>,
    /// The timestamp of the version's record.
    #[serde(skip_serializing_if = "is_default")]
    pub ts: Option<i64>,
    #[serde(skip_serializing_if = "is_default")]
    pub deleted: Option<bool>,
    /// The context's highest ID.
    #[serde(skip_serializing_if = "is_default")]
    pub max_id: Option<SchemaId>,
}

impl SchemaBody {
    pub fn new(definition: &SchemaDefinition) -> Self {
        Self {
            schema_type: Some(definition.schema_type.name().to_owned()),
            references: definition.references.clone(),
            metadata: definition.metadata.clone(),
            rule_set: definition.rule_set.as_deref().cloned(),
            schema: Some(definition.text.clone()),
            ..Self::default()
        }
    }

    pub fn into_definition(self) -> Result<SchemaDefinition> {
        let schema_type = match self.schema_type.as_deref() {
            None | Some("") => SchemaType::Avro,
            Some(name) => SchemaType::from_name(name).ok_or_else(|| {
                RegistryError::invalid_schema(format_args!(
                    "unknown type '{name}'; use AVRO, JSON or PROTOBUF"
                ))
            })?,
        };
        Ok(SchemaDefinition {
            schema_type,
            text: self
                .schema
                .ok_or_else(|| RegistryError::invalid_schema("the field 'schema' is missing"))?,
            references: self.references,
            metadata: self.metadata,
            rule_set: self.rule_set.map(|rules| Box::new(rules.with_defaults())),
        })
    }

    /// Omits the type `AVRO`, as Confluent did before it had other formats.
    pub(crate) fn omit_default_type(&mut self) {
        self.schema_type.take_if(|name| name == SchemaType::Avro.name());
    }
}
