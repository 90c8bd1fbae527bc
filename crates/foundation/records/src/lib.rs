//! Kafka's record format: record batches ([`batch`]) and their compression ([`codec`]).
//!
//! Every record that a node handles passes through this crate. Requests and responses are defined in `wire`.

pub mod batch;
pub mod codec;
pub mod varint;
