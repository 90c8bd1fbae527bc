//! Encodes the JSON keys and values of `produce` with registered schemas.
//!
//! The options select the schema. Without them, a line of `consume --decode --json` names its own.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use record_formats::output::DataSchema;
use record_formats::{Encoder, RecordField, SchemaIdentifier, SchemaResolver, schema_target};
use registry::{Guid, SchemaBody, SchemaId};
use serde::Deserialize;

use crate::failure::{CommandResult, Failure};
use crate::produce::input::InputRecord;
use crate::registry_client::{RegistryClient, parse_subject, parse_version, subject_path};

/// The total size of the cached schemas. Each counts as at least a 1,000th of it.
const CACHE_BYTES_MAX: usize = 64 << 20;

#[derive(Args)]
#[command(next_help_heading = "Schemas")]
pub struct EncodeArguments {
    /// Read this part as JSON, and encode it with the latest version of the subject TOPIC-key or TOPIC-value. The
    /// options that select another schema imply it.
    #[arg(long, value_name = "PART", value_enum, value_delimiter = ',')]
    encode: Vec<Part>,
    /// Subject for the values.
    #[arg(long, value_name = "SUBJECT", value_parser = parse_subject)]
    value_subject: Option<String>,
    /// Version of the subject for the values.
    #[arg(long, value_name = "VERSION", value_parser = parse_version)]
    value_version: Option<String>,
    /// ID of the schema for the values.
    #[arg(long, value_name = "ID", conflicts_with = "value_version")]
    value_schema_id: Option<i32>,
    /// Protobuf message for the values. Defaults to the schema's first one.
    #[arg(long, value_name = "NAME")]
    value_message: Option<String>,
    /// Subject for the keys.
    #[arg(long, value_name = "SUBJECT", value_parser = parse_subject)]
    key_subject: Option<String>,
    /// Version of the subject for the keys.
    #[arg(long, value_name = "VERSION", value_parser = parse_version)]
    key_version: Option<String>,
    /// ID of the schema for the keys.
    #[arg(long, value_name = "ID", conflicts_with = "key_version")]
    key_schema_id: Option<i32>,
    /// Protobuf message for the keys. Defaults to the schema's first one.
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
}

/// A record's key or value.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    Key,
    Value,
}

/// The options for one part.
struct Selection<'a> {
    subject: &'a Option<String>,
    version: &'a Option<String>,
    id: Option<i32>,
    message: &'a Option<String>,
}

/// The encoders of one command.
pub struct Encoders<'a> {
    registry: RegistryClient,
    arguments: &'a EncodeArguments,
    topic: &'a str,
    /// For keys and for values, the schema that the options select.
    selected: [Option<DataSchema>; 2],
    cache: [BTreeMap<DataSchema, Encoder>; 2],
    cache_bytes: usize,
}

/// An item of `/schemas/guids/GUID/ids`.
#[derive(Deserialize)]
struct IdInContext {
    id: SchemaId,
}

impl Part {
    pub const ALL: [Self; 2] = [Self::Key, Self::Value];

    pub fn name(self) -> &'static str {
        if self == Self::Key { "key" } else { "value" }
    }

    pub fn field(self) -> RecordField {
        if self == Self::Key { RecordField::Key } else { RecordField::Value }
    }

    /// Returns the `given` subject, or else that of this part of a topic.
    pub fn subject(self, topic: &str, given: &Option<String>) -> String {
        given.clone().unwrap_or_else(|| format!("{topic}-{}", self.name()))
    }
}

impl EncodeArguments {
    /// Whether the options select a schema for a part.
    pub fn applies_to(&self, part: Part) -> bool {
        let Selection { subject, version, id, message } = self.selection(part);
        self.encode.contains(&part)
            || subject.is_some()
            || version.is_some()
            || id.is_some()
            || message.is_some()
    }

    fn selection(&self, part: Part) -> Selection<'_> {
        let (subject, version, id, message) = match part {
            Part::Key => (&self.key_subject, &self.key_version, self.key_schema_id, &self.key_message),
            Part::Value => {
                (&self.value_subject, &self.value_version, self.value_schema_id, &self.value_message)
            }
        };
        Selection { subject, version, id, message }
    }
}

impl<'a> Encoders<'a> {
    /// Loads the schemas that the options select. Without such options, it sends no request.
    pub async fn new(
        registry: RegistryClient,
        arguments: &'a EncodeArguments,
        topic: &'a str,
    ) -> CommandResult<Self> {
        let (selected, cache, cache_bytes) = Default::default();
        let mut encoders = Self { registry, arguments, topic, selected, cache, cache_bytes };
        for part in Part::ALL.into_iter().filter(|part| arguments.applies_to(*part)) {
            let Selection { subject, version, id, message } = arguments.selection(part);
            let mut schema = DataSchema { id: id.map(SchemaId), guid: None, message: message.clone() };
            if id.is_none() {
                let target = format!(
                    "{}/versions/{}",
                    subject_path(part.subject(topic, subject)),
                    version.as_deref().unwrap_or("latest")
                );
                let action = format!("find the schema for the {}s", part.name());
                let found: SchemaBody = encoders.registry.get(&target, action).await?.parse()?;
                (schema.id, schema.guid) = (found.id, found.guid);
            }
            encoders.load(part, &schema).await?;
            encoders.selected[part as usize] = Some(schema);
        }
        Ok(encoders)
    }

    /// Replaces the JSON of the parts that have a schema with its encoding.
    pub async fn encode(&mut self, record: &mut InputRecord) -> CommandResult {
        for (part, data) in Part::ALL.into_iter().zip([&mut record.key, &mut record.value]) {
            let Some(data) = data else { continue };
            let schema = match (self.selected[part as usize].clone(), record.schemas[part as usize].take()) {
                (Some(it), Some(own)) => DataSchema { message: it.message.or(own.message), ..it },
                (Some(schema), None) | (None, Some(schema)) => schema,
                (None, None) => continue,
            };
            if !self.cache[part as usize].contains_key(&schema) {
                Box::pin(self.load(part, &schema)).await?;
            }
            *data = self.cache[part as usize][&schema].encode(data).map_err(|error| {
                Failure::usage(format!("the {} does not match its schema: {error}", part.name()))
            })?;
            // The header would take precedence over the ID in the data.
            record.headers.retain(|(name, _)| name != part.field().header());
        }
        Ok(())
    }

    async fn load(&mut self, part: Part, schema: &DataSchema) -> CommandResult {
        let action = format!("load the schema for the {}s", part.name());
        let subject = part.subject(self.topic, self.arguments.selection(part).subject);
        let mut ids = match (schema.guid, schema.id) {
            (Some(guid), _) => self.ids_of(guid, &action).await?,
            (None, Some(id)) => vec![id],
            (None, None) => {
                return Err(Failure::usage(format!(
                    "\"{}_schema\" has neither an id nor a guid",
                    part.name()
                )));
            }
        };
        ids.sort_by_key(|id| Some(*id) != schema.id);
        let mut ids = ids.into_iter();
        // Consumers find the schema by its ID and this subject, which may select another context than the GUID's.
        let (id, resolver) = loop {
            let id = ids.next().ok_or_else(|| {
                Failure::rejected(format!(
                    "cannot {action}: its ID means another schema for the subject {subject}; register the schema under that \
                     subject, or give its own with --{}-subject to produce and consume",
                    part.name()
                ))
            })?;
            let resolver =
                SchemaResolver::for_encoding(schema_target(SchemaIdentifier::Id(id), Some(&subject)));
            let resolver = self.registry.resolve(resolver, &action).await?;
            if schema.guid.is_none() || resolver.root().is_some_and(|it| it.guid == schema.guid) {
                break (id, resolver);
            }
        };
        let encoder = resolver.encoder(id, schema.message.as_deref());
        let encoder =
            encoder.map_err(|error| Failure::rejected(format!("cannot encode with schema {id}: {error}")))?;
        if self.cache_bytes > CACHE_BYTES_MAX {
            (self.cache, self.cache_bytes) = Default::default();
        }
        self.cache_bytes += resolver.size_bytes().max(CACHE_BYTES_MAX / 1_000);
        self.cache[part as usize].insert(schema.clone(), encoder);
        Ok(())
    }

    /// Returns the IDs that a schema has in this cluster, in any context.
    async fn ids_of(&self, guid: Guid, action: &str) -> CommandResult<Vec<SchemaId>> {
        let ids: Vec<IdInContext> =
            self.registry.get(&format!("/schemas/guids/{guid}/ids"), action).await?.parse()?;
        Ok(ids.into_iter().map(|it| it.id).collect())
    }
}
