//! Finds the schema that a key or value names, as Confluent's serializers frame it.
//!
//! Byte 0 and an ID, or byte 1 and a GUID, start either a header or the data itself. The header takes precedence.

use registry::{RecordField, SchemaId, SchemaIdentifier};

/// A key or value that names a schema. Other binary data, such as an integer, can appear to do so.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    pub schema: SchemaIdentifier,
    /// The whole key or value.
    pub(crate) data: &'a [u8],
    /// The bytes after the identifier in a header, which are Protobuf's message indexes.
    pub(crate) header_suffix: &'a [u8],
    /// The data without an identifier.
    pub(crate) payload: &'a [u8],
}

impl<'a> Framed<'a> {
    /// Parses a key or value, given the names and values of its record's headers.
    pub fn parse(
        field: RecordField,
        data: &'a [u8],
        headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<Self> {
        let header = headers.into_iter().filter(|(name, _)| *name == field.header()).last();
        let header = header.and_then(|(_, value)| value);
        let (schema, rest) = SchemaIdentifier::split(header.unwrap_or(data))?;
        let (header_suffix, payload) = if header.is_some() { (rest, data) } else { (&[][..], rest) };
        Some(Self { schema, data, header_suffix, payload })
    }

    /// Whether data of an unknown format probably has a schema. Registries count from 1, but many numbers start with zeros.
    pub fn is_plausible(&self) -> bool {
        !matches!(self.schema, SchemaIdentifier::Id(SchemaId(..=0)))
    }
}
