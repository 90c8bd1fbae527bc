//! The Kafka client under the CLI, the console and the operator.
//!
//! [`ClusterClient`] connects, authenticates and routes requests. Each other module has the operations on one kind of
//! resource, as functions that take the client and return typed results.
//!
//! This crate has no presentation: it does not print, and knows no options, JSON shapes or exit codes. A front end
//! chooses those, and its advice, from the fields of an [`Error`].

// Connections, routing, retries and errors.
mod address;
mod batch;
mod cluster_client;
mod connection_error;
pub mod coordinator;
mod error;
mod fan_out;
mod retry;

// Records.
pub mod consumer;
pub mod fetch;
pub mod offsets;
pub mod produce;
pub mod schemas;

// Topics, groups and transactions.
pub mod balancer;
pub mod configs;
pub mod groups;
pub mod mirrors;
pub mod topics;
pub mod transactions;
pub mod trash;

// Access.
pub mod acls;
pub mod quotas;
pub mod tokens;
pub mod users;

// Nodes, and the placement of replicas.
pub mod features;
pub mod leaders;
pub mod log_dirs;
pub mod nodes;
pub mod partitions;
pub mod quorum;
pub mod reassignments;

// Diagnostics.
pub mod health;
pub mod history;
pub mod logs;
pub mod replicas;
pub mod statistics;

pub use address::{Address, format_address, parse_addresses};
pub use batch::Outcomes;
pub use cluster_client::{
    ClusterClient, ConnectFailure, ConnectionPool, Connector, Destination, REQUEST_TIMEOUT, TopicLeaders,
    UnreachableAddresses, within,
};
pub(crate) use cluster_client::{PipelinedConnection, PipelinedConnections};
pub use connection_error::{ConnectionError, ConnectionErrorKind, Sources};
pub use error::{Error, Resource, ResponseError, Result};
pub use fan_out::{FanOut, from_coordinator};
pub use retry::{RETRY_BACKOFF, RETRY_TIMEOUT};
