//! The Kafka protocol: framing, size bounds, API versions and messages.
//!
//! Converts bytes to messages and back, without connections or state. No input makes it panic or allocate out of
//! proportion to its size. This is the only crate that depends on kafka-protocol.
//!
//! Each API has one schema in `proto/kafka`, from which `kastle-codegen` generates the files in `src/generated`.
//! [`api`] lists the versions that Kastle serves.

pub mod api;
pub mod bounds;
pub mod broker_damage;
pub mod broker_health;
pub mod broker_settings;
pub mod client;
pub mod errors;
pub mod frame;
pub mod header;
pub mod inventory;
pub mod list_offsets;
pub mod markers;
pub mod messages;
pub mod quorum;
pub mod remote_sizes;
pub mod remote_start;
pub mod request;
pub mod response;
pub mod server;
pub mod throttle;
pub mod upload_stalls;

mod codec;
mod produce;
