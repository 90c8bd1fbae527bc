//! Validation on the broker: checks that a record names a schema that is registered under its topic's subject.
//!
//! Payloads are not inspected. A subject with the expected name counts in any context, unless the default one has it.

use std::collections::BTreeSet;
use std::fmt;

use crate::ids::{Guid, SchemaId};
use crate::image::{Image, StoredVersion};
use crate::subject::Subject;

/// The size of a validator's table of accepted IDs. A topic's producers rarely use more schemas at once.
const RECENT_IDS: usize = 32;

/// The part of a record that has a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordField {
    Key,
    Value,
}

/// The topic config `confluent.{key,value}.subject.name.strategy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SubjectNameStrategy {
    /// `T-key` or `T-value`.
    #[default]
    TopicName,
    /// The full name of the schema's record or message, or its title.
    RecordName,
    /// The topic, a hyphen and that name.
    TopicRecordName,
}

/// The schema that a record names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaIdentifier {
    Id(SchemaId),
    Guid(Guid),
}

/// The reason why a key or a value is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecord {
    #[error("it has no schema ID; use a serializer for the schema registry")]
    Unframed,
    /// The broker catches up with the leader and validates again before it returns this.
    #[error("schema {schema} is not registered under {expected}")]
    NotRegistered { schema: SchemaIdentifier, expected: String },
}

/// Validates the keys or the values of one batch.
pub struct RecordValidator<'a> {
    image: &'a Image,
    topic: &'a str,
    field: RecordField,
    strategy: SubjectNameStrategy,
    /// The schemas that were accepted, so that each is looked up once.
    accepted: BTreeSet<SchemaIdentifier>,
    /// Valid IDs, each at its value modulo the length. Most records need only this table.
    recent: [Option<SchemaId>; RECENT_IDS],
}

impl RecordField {
    /// Returns the name of the header that identifies this field's schema.
    pub fn header(self) -> &'static [u8] {
        match self {
            Self::Key => b"__key_schema_id",
            Self::Value => b"__value_schema_id",
        }
    }
}

impl SubjectNameStrategy {
    /// Parses the name of one of Confluent's classes, with or without its package.
    pub fn from_name(name: &str) -> Option<Self> {
        match name.strip_prefix("io.confluent.kafka.serializers.subject.").unwrap_or(name) {
            "TopicNameStrategy" => Some(Self::TopicName),
            "RecordNameStrategy" => Some(Self::RecordName),
            "TopicRecordNameStrategy" => Some(Self::TopicRecordName),
            _ => None,
        }
    }
}

impl SchemaIdentifier {
    /// Splits the start of a key, a value or a header: byte 0 and an ID, or byte 1 and a GUID.
    #[inline]
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes.split_first()? {
            (0, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (Self::Id(SchemaId(i32::from_be_bytes(*id))), rest))
            }
            (1, rest) => rest.split_first_chunk().map(|(guid, rest)| (Self::Guid(Guid(*guid)), rest)),
            _ => None,
        }
    }
}

impl<'a> RecordValidator<'a> {
    pub fn new(image: &'a Image, topic: &'a str, field: RecordField, strategy: SubjectNameStrategy) -> Self {
        let mut this = Self { image, topic, field, strategy, accepted: BTreeSet::new(), recent: [None; _] };
        if strategy == SubjectNameStrategy::TopicName {
            // One scan of the subject is faster than a lookup for each ID.
            let subject =
                image.resolve_alias(&Subject { name: this.topic_subject().into(), ..Subject::default() });
            for version in image.versions_of(&subject).rev().take(RECENT_IDS).filter(|it| !it.deleted) {
                this.recent[slot(version.id)].get_or_insert(version.id);
            }
        }
        this
    }

    /// Whether the key or value of a record without headers is already known to be valid.
    #[inline]
    pub fn is_known_valid(&self, payload: Option<&[u8]>) -> bool {
        payload.is_none_or(|it| SchemaIdentifier::split(it).is_some_and(|(schema, _)| self.is_recent(schema)))
    }

    /// Validates a key or a value, given the record's headers as names and values. Null is valid.
    ///
    /// With a record name strategy, the first use of a schema in this process parses it.
    #[inline]
    pub fn validate<'h>(
        &mut self,
        payload: Option<&[u8]>,
        headers: impl IntoIterator<Item = (&'h [u8], Option<&'h [u8]>)>,
    ) -> Result<(), InvalidRecord> {
        let Some(payload) = payload else { return Ok(()) };
        let header = headers.into_iter().filter(|(name, _)| *name == self.field.header()).last();
        let framed = header.and_then(|(_, value)| value).unwrap_or(payload);
        let (schema, _) = SchemaIdentifier::split(framed).ok_or(InvalidRecord::Unframed)?;
        if self.is_recent(schema) { Ok(()) } else { self.validate_schema(schema) }
    }

    #[inline]
    fn is_recent(&self, schema: SchemaIdentifier) -> bool {
        matches!(schema, SchemaIdentifier::Id(id) if self.recent[slot(id)] == Some(id))
    }

    fn validate_schema(&mut self, schema: SchemaIdentifier) -> Result<(), InvalidRecord> {
        let is_new = !self.accepted.contains(&schema);
        if is_new && !self.is_registered(schema) {
            let expected = match self.strategy {
                SubjectNameStrategy::TopicName => format!("subject '{}'", self.topic_subject()),
                SubjectNameStrategy::RecordName => "its record name".to_owned(),
                SubjectNameStrategy::TopicRecordName => format!("'{}-' and its record name", self.topic),
            };
            return Err(InvalidRecord::NotRegistered { schema, expected });
        }
        self.accepted.extend(is_new.then_some(schema));
        if let SchemaIdentifier::Id(id) = schema {
            self.recent[slot(id)] = Some(id);
        }
        Ok(())
    }

    fn is_registered(&self, schema: SchemaIdentifier) -> bool {
        let image = self.image;
        let ids: Vec<_> = match schema {
            SchemaIdentifier::Id(id) => image.used_contexts().map(|context| context.id(id)).collect(),
            SchemaIdentifier::Guid(guid) => image.ids_of(guid).cloned().collect(),
        };
        ids.iter().any(|id| {
            let Some(version) = image.versions_with(id).next() else { return false };
            self.subject_names(version).iter().any(|name| {
                // The subject may be an alias in the ID's context, or an alias in the default context that leads there.
                let subject = Subject { name: name.as_str().into(), ..Subject::default() };
                let targets = [subject.clone(), subject.within(&id.context)]
                    .map(|subject| image.resolve_alias(&subject));
                // A principal that may write to the topic can create a context, and must not evade the default one's rules with it.
                let eligible = if image.latest(&targets[0]).is_some() { &targets[..1] } else { &targets[..] };
                eligible.iter().any(|it| {
                    it.context == id.context && image.versions_under(it, id.id).any(|it| !it.deleted)
                })
            })
        })
    }

    fn subject_names(&self, version: &StoredVersion) -> Vec<String> {
        let record_names = || self.image.reprint(version).into_iter().flat_map(|it| &it.record_names);
        match self.strategy {
            SubjectNameStrategy::TopicName => vec![self.topic_subject()],
            SubjectNameStrategy::RecordName => record_names().cloned().collect(),
            SubjectNameStrategy::TopicRecordName => {
                record_names().map(|name| format!("{}-{name}", self.topic)).collect()
            }
        }
    }

    fn topic_subject(&self) -> String {
        format!("{}-{}", self.topic, if self.field == RecordField::Key { "key" } else { "value" })
    }
}

#[inline]
fn slot(id: SchemaId) -> usize {
    id.0.cast_unsigned() as usize % RECENT_IDS
}

impl fmt::Display for SchemaIdentifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}
