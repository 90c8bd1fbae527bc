//! Decodes the keys and values of `consume` with the schemas that they name.
//!
//! Records are printed synchronously, so the caller loads each [missing](Decoders::missing) schema first.

use std::collections::BTreeMap;

use clap::Args;
use record_formats::output::{DataSchema, DecodedField, DecodedFields};
use record_formats::{Framed, JsonData, Schema, SchemaIdentifier, SchemaResolver};
use records::batch::Record;

use crate::failure::{CommandResult, Failure};
use crate::produce::encoders::Part;
use crate::registry_client::{RegistryClient, parse_subject};

/// The total size of the cached schemas. Each counts as at least a 1,000th of it.
const CACHE_BYTES_MAX: usize = 64 << 20;

#[derive(Args)]
#[command(next_help_heading = "Schemas")]
pub struct DecodeArguments {
    /// Decode this part with its registered schema, and print it as JSON. A record that cannot be decoded ends the
    /// command.
    #[arg(long, value_name = "PART", value_enum, value_delimiter = ',')]
    decode: Vec<Part>,
    /// Subject that selects the context of the values' IDs. Defaults to TOPIC-value. Implies --decode value.
    #[arg(long, value_name = "SUBJECT", value_parser = parse_subject)]
    value_subject: Option<String>,
    /// Subject that selects the context of the keys' IDs. Defaults to TOPIC-key. Implies --decode key.
    #[arg(long, value_name = "SUBJECT", value_parser = parse_subject)]
    key_subject: Option<String>,
}

/// A schema, with the subject that selects its context.
pub type SchemaKey = (SchemaIdentifier, String);

pub struct Decoders {
    registry: RegistryClient,
    /// The parts to decode, each with the subject that an option names.
    parts: Vec<(Part, Option<String>)>,
    /// A failure is reported with the first record that needs the schema.
    cache: BTreeMap<SchemaKey, CommandResult<(Schema, DataSchema)>>,
    cache_bytes: usize,
}

impl Decoders {
    pub fn new(registry: RegistryClient, arguments: &DecodeArguments) -> Self {
        let parts =
            Part::ALL.into_iter().zip([arguments.key_subject.clone(), arguments.value_subject.clone()]);
        let parts =
            parts.filter(|(part, subject)| subject.is_some() || arguments.decode.contains(part)).collect();
        Self { registry, parts, cache: BTreeMap::new(), cache_bytes: 0 }
    }

    pub fn is_enabled(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Returns the schemas of a record that have not been loaded.
    pub fn missing(&self, topic: &str, record: &Record<'_>) -> Vec<SchemaKey> {
        let keys = self
            .parts
            .iter()
            .filter_map(|(part, subject)| Some((parse(*part, record)?.schema, part.subject(topic, subject))));
        keys.filter(|key| !self.cache.contains_key(key)).collect()
    }

    /// Loads schemas until one fails, because no record after that one is printed.
    pub async fn load(&mut self, keys: Vec<SchemaKey>) {
        for key in keys {
            if self.cache.contains_key(&key) {
                continue;
            }
            let loaded = Box::pin(self.fetch(&key)).await;
            if self.cache.entry(key).or_insert(loaded).is_err() {
                break;
            }
        }
    }

    /// Empties a full cache. The caller must look for missing schemas again.
    pub fn evict(&mut self) {
        if self.cache_bytes > CACHE_BYTES_MAX {
            (self.cache, self.cache_bytes) = Default::default();
        }
    }

    /// Decodes a record that has no missing schema. A null key or value stays null.
    pub fn decode(
        &mut self,
        topic: &str,
        record: &Record<'_>,
        is_json_output: bool,
    ) -> CommandResult<DecodedFields> {
        let mut fields = [None, None];
        for (part, subject) in self.parts.iter().filter(|(part, _)| data(*part, record).is_some()) {
            let invalid =
                |cause: &str| Failure::rejected(format!("cannot decode the {}: {cause}", part.name()));
            let framed = parse(*part, record).ok_or_else(|| invalid("it has no schema ID"))?;
            let key = (framed.schema, part.subject(topic, subject));
            let Some(Ok((schema, identity))) = self.cache.get(&key) else {
                return Err(self.cache.remove(&key).and_then(Result::err).expect("the schema was requested"));
            };
            let JsonData { text, message } = schema
                .to_json(&framed)
                .map_err(|error| invalid(&format!("it does not match schema {}: {error}", framed.schema)))?;
            if text == "null" && !is_json_output {
                return Err(invalid("it is an encoded null, which only --json can tell from a null record"));
            }
            fields[*part as usize] =
                Some(DecodedField { json: text, schema: DataSchema { message, ..identity.clone() } });
        }
        Ok(fields)
    }

    async fn fetch(&mut self, (identifier, subject): &SchemaKey) -> CommandResult<(Schema, DataSchema)> {
        let action = format!("load schema {identifier}");
        let resolver =
            self.registry.resolve(SchemaResolver::new(*identifier, Some(subject)), &action).await?;
        self.cache_bytes += resolver.size_bytes().max(CACHE_BYTES_MAX / 1_000);
        let schema =
            resolver.compile().map_err(|error| Failure::rejected(format!("cannot {action}: {error}")))?;
        let (id, guid) = resolver.root().map_or((None, None), |it| (it.id, it.guid));
        Ok((schema, DataSchema { id, guid, message: None }))
    }
}

fn data<'a>(part: Part, record: &Record<'a>) -> Option<&'a [u8]> {
    if part == Part::Key { record.key } else { record.value }
}

fn parse<'a>(part: Part, record: &Record<'a>) -> Option<Framed<'a>> {
    Framed::parse(part.field(), data(part, record)?, record.headers.map(|header| (header.key, header.value)))
}
