//! The Kafka client under the CLI, the console and the operator.
//!
//! [`ClusterClient`] connects, authenticates and routes requests. Each other module has the operations on one kind of
//! resource, as functions that take the client and return typed results.
//!
//! This crate has no presentation: it does not print, and knows no options, JSON shapes or exit codes. A front end
//! chooses those, and its advice, from the fields of an [`Error`].

pub mod acls;
mod address;
mod batch;
mod cluster_client;
pub mod configs;
mod connection_error;
pub mod consumer;
pub mod coordinator;
pub mod cordons;
pub mod dir_moves;
mod error;
mod fan_out;
pub mod features;
pub mod fetch;
pub mod groups;
pub mod health;
pub mod history;
pub mod layout;
pub mod leaders;
pub mod log_dirs;
pub mod logs;
pub mod nodes;
pub mod offsets;
pub mod partitions;
pub mod produce;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod registered;
mod retry;
pub mod statistics;
pub mod throttles;
pub mod tokens;
pub mod topics;
pub mod transactions;
pub mod trash;
pub mod users;
pub mod voters;

pub use address::{Address, format_address, parse_addresses};
pub use batch::Outcomes;
pub use cluster_client::{
    ClusterClient, ConnectFailure, ConnectionPool, Connector, Destination, DiagnosisReply,
    PipelinedConnection, PipelinedConnections, REQUEST_TIMEOUT, TopicLeaders, UnreachableAddresses, within,
};
pub use connection_error::{ConnectionError, ConnectionErrorKind, Sources};
pub use error::{Error, Resource, ResponseError, Result};
pub use fan_out::{FanOut, from_coordinator};
pub use retry::{PropagationWait, RETRY_BACKOFF, RETRY_TIMEOUT, UnreachableRetry};
