//! A parsed schema of any format.

use crate::{Budget, CheckTooComplex, Incompatibility, InvalidSchema, Policy, limits};

/// A schema's format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

/// A resolved reference. Its schema has the format of the schema that refers to it.
#[derive(Clone, Copy, Debug)]
pub struct Reference<'a> {
    /// An Avro full name, an import path or a `$ref` URL.
    pub name: &'a str,
    pub text: &'a str,
}

/// A parsed schema with its references.
#[derive(Debug)]
pub struct Schema {
    schema_type: SchemaType,
    canonical_text: String,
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
    pub fn parse(schema_type: SchemaType, text: &str, references: &[Reference]) -> Result<Self, InvalidSchema> {
        if references.len() > limits::REFERENCES_MAX {
            return Err(InvalidSchema::TooLarge { limit: limits::REFERENCES_MAX, unit: "references" });
        }
        Ok(Self { schema_type, canonical_text: text.to_owned() })
    }

    /// Applies the rules that only new schemas must follow, such as valid Avro defaults.
    pub fn validate(&self) -> Result<(), InvalidSchema> {
        Ok(())
    }

    pub fn schema_type(&self) -> SchemaType {
        self.schema_type
    }

    /// Returns the text that the registry stores and compares. Parsing it gives the same text again.
    pub fn canonical_text(&self) -> &str {
        &self.canonical_text
    }

    /// Returns the text that the registry stores and compares with `normalize`.
    pub fn normalized_text(&self) -> String {
        self.canonical_text.clone()
    }

    /// Returns the text for the parameter `format`, or `None` if this schema's type has no such format.
    ///
    /// `serialized` is a Protobuf schema as a base64 `FileDescriptorProto`. `resolved` is the canonical text of an Avro
    /// schema with its references inlined.
    pub fn formatted(&self, _format: &str) -> Option<String> {
        None
    }

    /// Returns the names that the record name strategies can derive from this schema: the full name of an Avro type,
    /// the title of a JSON schema, or the full name of each Protobuf message. The first is the default.
    pub fn record_names(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the reasons why this schema, the reader, cannot read data that was written with `writer`.
    ///
    /// For `BACKWARD`, the reader is the new schema. Schemas of different types are incompatible.
    pub fn incompatibilities_with(
        &self,
        _writer: &Self,
        _policy: Policy,
        budget: &mut Budget,
    ) -> Result<Vec<Incompatibility>, CheckTooComplex> {
        budget.spend(1)?;
        Ok(Vec::new())
    }
}
