//! What people do with a cluster, or with a node's files, from the command line.
//!
//! Each command is one file with its arguments, its output and its test. Messages are
//! `cannot <do>: <cause>; <what to try>`, and the exit status says what kind of failure
//! it was: 0 done, 1 the cluster said no, 2 typed wrong, 3 could not reach it.
//!
//! Nothing here runs a node: that is the binary's part, which is built while this is.

pub mod acls;
pub mod brokers;
pub mod client;
pub mod cluster;
pub mod config_file;
mod configs;
pub mod consume;
mod coordinator;
pub mod dump;
pub mod failure;
pub mod groups;
pub mod log_output;
pub mod output;
pub mod produce;
pub mod quorum_describe;
pub mod quotas;
mod reassign;
mod size;
pub mod storage;
mod time;
pub mod tokens;
pub mod topics;
pub mod transactions;
pub mod users;
pub mod voters;
