//! A ZooKeeper client with the operations that Kafka uses, for servers since 3.4.
//!
//! It runs on any [`net::Network`] and uses no random source except for SASL, so a simulation can replay it.
//!
//! ```text
//! ZkClient ──PendingRequest──> SessionTask ──> ZkConnection ──> TLS or TCP
//!                              │                └ FrameBuffer
//!                              ├ ZkRequestQueue
//!                              ├ Watches ──> ZkEvent
//!                              └ ZkConnector ──> handshake (session, authentication)
//! ```
//!
//! `address`, `messages`, `operations`, `frames`, `queue`, `watches` and `digest_md5` do no IO.

mod address;
mod client;
mod connection;
mod connector;
mod digest_md5;
mod error;
mod frames;
mod handshake;
mod messages;
mod operations;
mod queue;
mod session;
mod tls;
mod watches;

pub(crate) use address::ConnectString;
pub(crate) use client::SessionOpenError;
pub use client::ZkClient;
pub use error::Error;
pub use messages::Stat;
pub(crate) use messages::ZkAcl;
pub use operations::{CreateMode, MultiError, ZkOp, ZkOpResult};
pub(crate) use session::OutagePolicy;
pub use watches::{WatchKind, ZkEvent, ZkEvents};

#[cfg(test)]
mod tests;
