//! The requests and responses that only Kastle has.
//!
//! [`operations`] declares each operation, and [`call`] carries it in Kafka's protocol. Only `released` knows the
//! encodings of earlier versions. `kastle-codegen` generates `src/generated` from the files of the same names in `proto`.
//!
//! Nodes and tools of different releases exchange these messages, so a released field never changes.

pub mod call;
mod carrier;
pub mod deletion_policy;
pub mod diagnosis;
pub mod operations;
pub mod rebalances;
mod released;
mod standard;

/// The RPC messages of the metadata quorum, generated from `proto/quorum.proto`.
#[allow(clippy::all, missing_docs)]
pub mod quorum {
    include!("generated/quorum.rs");
}
