//! The admin commands of the `kastle` binary, which work on a cluster or on a node's files.
//!
//! Each command is one file with its arguments, output and tests. Errors have the form
//! `cannot <action>: <cause>; <advice>`. The exit status is 0 on success, 1 if the operation was rejected, 2
//! for invalid arguments or configuration, and 3 if the cluster is unreachable.

pub mod acls;
pub mod balancer;
pub mod brokers;
pub mod change;
pub mod client_config;
pub mod cluster;
pub mod configs;
pub mod connection;
pub mod consume;
pub mod delete_records;
pub mod doctor;
pub mod dump;
pub mod explain;
pub mod failure;
pub mod features;
pub mod groups;
mod interrupt;
pub mod leaders;
pub mod log_dirs;
pub mod log_output;
pub mod logs;
pub mod metadata_history;
pub mod migrate;
pub mod mirrors;
mod os;
pub mod output;
mod partition_selection;
pub mod perf;
pub mod produce;
pub mod profile;
mod profile_file;
pub mod progress;
pub mod quorum_describe;
pub mod quorum_recover;
pub mod quotas;
pub mod reassign;
mod registry_client;
pub mod replicas;
pub mod schemas;
mod secret_input;
pub mod size;
pub mod storage;
pub mod tokens;
pub mod topics;
pub mod transactions;
pub mod trash;
pub mod units;
pub mod users;
pub mod voters;
