//! Generated codecs for the requests and responses that only Kastle has.
//!
//! `kastle-codegen` generates `src/generated` from `proto/diagnosis.schema`, `proto/rebalances.schema` and
//! `proto/quorum.proto`. The first two share the encoding of stored records, [`record_schemas::codec`].
//!
//! Nodes and tools of different releases exchange these messages, so a released field never changes.

pub mod diagnosis;
pub mod private_tags;
pub mod rebalances;

/// The RPC messages of the metadata quorum, generated from `proto/quorum.proto`.
#[allow(clippy::all, missing_docs)]
pub mod quorum {
    include!("generated/quorum.rs");
}
