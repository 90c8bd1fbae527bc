//! The Kafka protocol: framing, bounds, versions, messages.
//!
//! The only crate that names kafka-protocol, whose messages are re-exported as
//! [`messages`]. It turns bytes into messages and back; it knows no connection
//! and keeps no state. No input makes it panic or allocate out of proportion.

pub mod api;
pub mod beyond;
pub mod bounds;
pub mod client;
pub mod cordoned;
pub mod errors;
pub mod frame;
pub mod header;
pub mod inventory;
pub mod markers;
pub mod messages;
pub mod request;
pub mod response;
pub mod server;
pub mod share;
pub mod share_lag;
pub mod share_states;
pub mod streams;
pub mod throttle;
pub mod topic_ids;
pub mod transaction_topics;
pub mod unregister;
pub mod upload_stalls;
pub mod voters;

mod body;
mod compact;
mod kinds;
mod rewrite;
