//! A parsed schema of any format.

use crate::avro::{self, AvroSchema, Form};
use crate::error::check_limit;
use crate::json_schema::{self, JsonSchema};
use crate::limits::{REFERENCES_MAX, TEXT_BYTES_MAX, TOTAL_BYTES_MAX};
use crate::protobuf::ProtobufSchema;
use crate::{Budget, CheckTooComplex, Incompatibility, InvalidSchema, Policy, Reference};

/// A schema's format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

/// A parsed schema with its references.
#[derive(Debug)]
pub struct Schema {
    parsed: Parsed,
    canonical_text: String,
}

#[derive(Debug)]
enum Parsed {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(Box<ProtobufSchema>),
}

impl SchemaType {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Json, Self::Protobuf];

    /// Returns the value of `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|schema_type| schema_type.name() == name)
    }
}

impl Schema {
    /// Parses a schema. `references` has the direct and indirect references, each after those that it depends on.
    ///
    /// Accepts what other registries may have stored. Call [`Self::validate`] as well for a new schema.
    pub fn parse(
        schema_type: SchemaType,
        text: &str,
        references: &[Reference],
    ) -> Result<Self, InvalidSchema> {
        check_limit(references.len(), REFERENCES_MAX, "references")?;
        let lengths = || references.iter().map(|reference| reference.text.len()).chain([text.len()]);
        lengths().try_for_each(|length| check_limit(length, TEXT_BYTES_MAX, "bytes"))?;
        check_limit(lengths().sum(), TOTAL_BYTES_MAX, "bytes with its references")?;
        let parsed = match schema_type {
            SchemaType::Avro => Parsed::Avro(avro::parse(text, references)?),
            SchemaType::Json => Parsed::Json(json_schema::parse(text, references)?),
            SchemaType::Protobuf => Parsed::Protobuf(Box::new(ProtobufSchema::parse(text, references)?)),
        };
        let canonical_text = match &parsed {
            Parsed::Avro(schema) => avro::print(schema, Form::Canonical)?,
            Parsed::Json(schema) => schema.document().to_string(),
            Parsed::Protobuf(schema) => schema.canonical_text(),
        };
        check_limit(canonical_text.len(), TEXT_BYTES_MAX, "bytes in canonical form")?;
        Ok(Self { parsed, canonical_text })
    }

    /// Applies the rules that only new schemas must follow: valid names and defaults in Avro, the draft's meta-schema
    /// and resolvable `$ref`s in JSON Schema, and defined types and unique fields in Protobuf.
    ///
    /// Both the canonical and the normalized text of a valid schema can be parsed again.
    pub fn validate(&self) -> Result<(), InvalidSchema> {
        match &self.parsed {
            Parsed::Avro(schema) => avro::validate(schema)?,
            Parsed::Json(schema) => json_schema::validate(schema)?,
            Parsed::Protobuf(schema) => schema.validate()?,
        }
        check_limit(self.normalized_text().len(), TEXT_BYTES_MAX, "bytes in normalized form")
    }

    pub fn schema_type(&self) -> SchemaType {
        match self.parsed {
            Parsed::Avro(_) => SchemaType::Avro,
            Parsed::Json(_) => SchemaType::Json,
            Parsed::Protobuf(_) => SchemaType::Protobuf,
        }
    }

    /// Returns the text that the registry stores and compares. Parsing it gives the same text again.
    pub fn canonical_text(&self) -> &str {
        &self.canonical_text
    }

    /// Returns the text that the registry stores and compares with `normalize`.
    ///
    /// It is in canonical form itself, so a schema that was stored normalized is also found by its canonical text.
    pub fn normalized_text(&self) -> String {
        match &self.parsed {
            Parsed::Avro(schema) => {
                avro::print(schema, Form::Normalized).expect("it nests as the canonical text does")
            }
            Parsed::Json(schema) => schema.document().sorted().to_string(),
            Parsed::Protobuf(schema) => schema.normalized_text(),
        }
    }

    /// Returns the text for the parameter `format`, or `None` if this schema has no such format.
    ///
    /// `serialized` is a Protobuf schema as a base64 `FileDescriptorProto`. `resolved` is the canonical text of an Avro
    /// schema with its references inlined, unless that is nested too deeply.
    pub fn formatted(&self, format: &str) -> Option<String> {
        match (&self.parsed, format) {
            (Parsed::Avro(schema), "resolved") => avro::print(schema, Form::Resolved).ok(),
            (Parsed::Protobuf(schema), "serialized") => Some(schema.serialized()),
            _ => None,
        }
    }

    /// Returns the names that the record name strategies can derive from this schema: the full name of an Avro record
    /// or of each record in a union, the title of a JSON schema, or the full name of each Protobuf message. The first
    /// is the default.
    pub fn record_names(&self) -> Vec<String> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.record_names(),
            Parsed::Json(schema) => schema.title().map(str::to_owned).into_iter().collect(),
            Parsed::Protobuf(schema) => schema.record_names(),
        }
    }

    /// Returns the reasons why this schema, the reader, cannot read data that was written with `writer`.
    ///
    /// For `BACKWARD`, the reader is the new schema. Schemas of different types are incompatible.
    pub fn incompatibilities_with(
        &self,
        writer: &Self,
        policy: Policy,
        budget: &mut Budget,
    ) -> Result<Vec<Incompatibility>, CheckTooComplex> {
        match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => avro::compare(reader, writer, budget),
            (Parsed::Json(reader), Parsed::Json(writer)) => {
                json_schema::compare(reader, writer, policy, budget)
            }
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.compare(writer, budget),
            _ => {
                let (reader, writer) = (self.schema_type().name(), writer.schema_type().name());
                let message = format!(
                    "the reader's type is {reader} and the writer's is {writer}; use another subject"
                );
                Ok(vec![Incompatibility {
                    rule: "SCHEMA_TYPE_CHANGED",
                    path: "schemaType".to_owned(),
                    message,
                }])
            }
        }
    }
}
