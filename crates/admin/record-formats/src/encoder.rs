//! Encodes JSON with a registered schema, framed as by Confluent's serializers.
//!
//! Invariant: the encoder accepts what the decoders write. It drops no field, and rounds nothing but floats.

use prost_reflect::MessageDescriptor;
use registry::SchemaId;

use crate::avro::{self, AvroSchema};
use crate::json_schema::JsonValidator;
use crate::json_value::{EncodeError, JsonValue};
use crate::protobuf::{self, ProtobufSchema};
use crate::{FormatError, Reference};

/// Encodes keys or values with one schema.
pub struct Encoder {
    /// Byte 0, the ID, and Protobuf's message indexes.
    prefix: Vec<u8>,
    format: EncoderFormat,
}

enum EncoderFormat {
    Avro(AvroSchema),
    Protobuf(MessageDescriptor),
    Json(JsonValidator),
}

impl Encoder {
    /// Compiles a schema of the registry's type `kind`. `message` selects a Protobuf message other than the first.
    pub fn compile(
        id: SchemaId,
        kind: &str,
        source: &str,
        references: &[Reference],
        message: Option<&str>,
    ) -> Result<Self, FormatError> {
        let mut prefix = [&[0], &id.0.to_be_bytes()[..]].concat();
        let format = match (kind, message) {
            ("PROTOBUF", _) => EncoderFormat::Protobuf(
                ProtobufSchema::compile(source, references)?.write_indexes(message, &mut prefix)?,
            ),
            (_, Some(name)) => {
                return Err(FormatError::new(format!("it has no message {name}, since its type is {kind}")));
            }
            ("AVRO", None) => EncoderFormat::Avro(AvroSchema::compile(source, references)?),
            ("JSON", None) => EncoderFormat::Json(JsonValidator::compile(source, references)?),
            (other, None) => return Err(FormatError::new(format!("schema type {other} is not supported"))),
        };
        Ok(Self { prefix, format })
    }

    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, EncodeError> {
        let (value, mut out) = (JsonValue::parse(json)?, self.prefix.clone());
        match &self.format {
            EncoderFormat::Avro(schema) => avro::encode(schema, &value, &mut out)?,
            EncoderFormat::Protobuf(message) => protobuf::write_message(message, &value, &mut out)?,
            EncoderFormat::Json(validator) => {
                validator.validate(json).map(|()| out.extend(json.trim_ascii()))?
            }
        }
        Ok(out)
    }
}
