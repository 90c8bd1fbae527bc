//! Kafka's requests and responses, and the types of their fields.
//!
//! Re-exports the messages of kafka-protocol, so that no other crate depends on it. Generated types replace or add the
//! APIs that the library does not cover completely.
//!
//! Decoded strings and bytes are slices of the frame. Copy what you store: a single topic name can otherwise keep a
//! 100 MiB frame alive.

mod kinds;
mod types;

pub use bytes::Bytes;
pub use kafka_protocol::protocol::StrBytes;

pub use self::kinds::{ApiKey, ApiRequest, RequestKind, ResponseKind};
pub use self::types::*;

/// The UUID type of message fields.
pub type WireUuid = uuid::Uuid;

/// Kafka's replica ID for debugging. In ListOffsets, it makes any replica report its log end offset.
pub const DEBUGGING_REPLICA_ID: BrokerId = BrokerId(-2);

/// Converts an ID to the type of message fields.
pub const fn to_wire_uuid(id: model::Uuid) -> WireUuid {
    WireUuid::from_bytes(*id.as_bytes())
}

/// Converts the value of a message field to an ID.
pub const fn from_wire_uuid(id: WireUuid) -> model::Uuid {
    model::Uuid::from_bytes(*id.as_bytes())
}

/// Copies `text` into the value of a string field.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Copies `name` into the value of a topic name field.
pub fn topic(name: &str) -> TopicName {
    TopicName(text(name))
}
