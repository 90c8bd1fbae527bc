//! Avro, Protobuf and JSON schemas for the schema registry: parsing, canonical text and compatibility.
//!
//! [`Schema`] is the entry point. Each format has a module with a parser, a printer and the rules for `comparison`.
//!
//! The Avro and Protobuf parsers are the crate's own. `apache-avro` drops the properties of primitive types and the order
//! of all properties, which are part of a schema's identity. `protox` rejects what other registries have stored:
//! editions, packages with a hyphen, and options that nothing defines.
//!
//! [`avro::parse_lenient`] and [`protobuf::parse_lenient`] serve the decoding and encoding of records. Their schemas can come
//! from a registry that validates nothing, so the parsers then enforce only the rules that affect the encoding.
//!
//! Invariants: a schema never causes IO, and no input overflows the stack or takes unbounded time; see [`limits`].

pub mod avro;
mod comparison;
mod compatibility;
mod error;
mod json;
mod json_schema;
pub mod limits;
mod names;
pub mod protobuf;
mod reference;
mod schema;
mod text;

pub use compatibility::{Budget, CheckTooComplex, Incompatibility, Policy};
pub use error::InvalidSchema;
pub use json::{Json, Object};
pub use reference::Reference;
pub use schema::{Schema, SchemaType};
