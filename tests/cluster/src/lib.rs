//! Clusters of real processes on this machine, for tests and measurements.
//!
//! [`Cluster`] formats and starts `kastle` nodes from `server.properties` files as an operator would, kills
//! and restarts them, and cleans up. The scenarios run at full size in the `kastle-cluster` binary, and in
//! short form in the tests.

mod admin;
mod binary;
mod cluster;
mod collector;
mod disk;
mod http;
mod integrity;
mod issuer;
mod links;
mod member;
mod node;
pub mod scenarios;
mod secure;

pub use admin::{commit_offsets, start_reassignment};
pub use binary::{binary, released_binary};
pub use cluster::{Cluster, ClusterSpec, run};
pub use collector::Collector;
pub use disk::{Disk, DiskFailure};
pub use http::{get, http_address};
pub use integrity::verify_logs;
pub use links::{Direction, Links};
pub use member::Member;
pub use needs::ports::{free_port, free_ports};
pub use node::Node;
pub use secure::{SecureCluster, certify, certify_for, create_ca};
