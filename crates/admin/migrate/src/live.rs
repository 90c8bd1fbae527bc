//! Live migration: replaces the nodes of a running Kafka cluster one at a time.
//!
//! ```text
//!           join              join              switch              finalize
//!   kafka <──────> mixed <──────> brokers <──────────> switched ──────────> final
//!           leave             leave
//! ```
//!
//! This module decides and changes files. The caller queries the running cluster.

mod kraft;
mod kraft_cluster;
mod status;
pub mod zookeeper;

pub use crate::split::{controller_dir, controller_file, is_split, is_split_controller, merge};
pub use kraft::{
    has_run_as_controller, is_unchecked_broker, prepare_join, prepare_switch, processes, switch_changes,
};
pub use kraft_cluster::{KraftCluster, check_all_joined};
pub use status::{ClusterNode, ClusterStatus, NodeRole, Phase, Software};
