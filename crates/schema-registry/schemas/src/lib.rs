//! Avro, Protobuf and JSON schemas for the schema registry: parsing, canonical text and compatibility.

mod compatibility;
mod error;
pub mod limits;
mod schema;

pub use compatibility::{Budget, CheckTooComplex, Incompatibility, Policy};
pub use error::InvalidSchema;
pub use schema::{Reference, Schema, SchemaType};
