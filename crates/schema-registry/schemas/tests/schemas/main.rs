//! Tests of the three schema formats through the crate's public API.

mod avro;
mod avro_generator;
mod avro_java;
mod faults;
mod json_schema;
mod json_schema_generated;
mod limits;
mod protobuf;
mod protobuf_descriptors;
mod support;
