//! Avro, Protobuf and JSON schemas for the schema registry: parsing, canonical text and compatibility.
//!
//! [`Schema`] is the entry point. Each format has a module with a parser, a printer and the rules for `comparison`.
//!
//! The Avro and Protobuf parsers are the crate's own. `apache-avro` drops the properties of primitive types and the order
//! of all properties, which are part of a schema's identity. `protox` rejects what other registries have stored:
//! editions, packages with a hyphen, and options that nothing defines.
//!
//! Invariants: a schema never causes IO, and no input overflows the stack or takes unbounded time; see [`limits`].

mod avro;
mod comparison;
mod compatibility;
mod error;
mod json;
mod json_schema;
pub mod limits;
mod names;
mod protobuf;
mod reference;
mod schema;
mod text;

pub use compatibility::{Budget, CheckTooComplex, Incompatibility, Policy};
pub use error::InvalidSchema;
pub use reference::Reference;
pub use schema::{Schema, SchemaType};
