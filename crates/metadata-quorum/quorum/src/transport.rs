//! The Raft transport between voters: protobuf messages in Kafka frames.
//!
//! ```text
//! openraft ──> Peer (client) ──frame──> controller listener ──> Server ──> openraft
//! ```
//!
//! The listener, with its TLS, SASL and limits, is in the server crate; this module only handles request and
//! response bodies. Every request has the cluster ID and the node and directory IDs of sender and recipient.
//! A misrouted request is rejected.

mod announced;
mod client;
mod convert;
mod keepalive;
mod receive;
mod server;
mod watchdog;

pub(crate) use client::{PeerClient, PeerFactory, VoterSurvey};
pub(crate) use keepalive::keep_connected;
pub(crate) use receive::SnapshotReceiver;
pub(crate) use server::{QuorumServer, Raft, vote_ignoring_lease};
pub(crate) use watchdog::{WatchedLeader, watch_leader};
