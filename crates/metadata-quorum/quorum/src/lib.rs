//! The metadata quorum: Raft over a log in Kafka's format.
//!
//! A controller opens a [`Quorum`], which elects a leader, replicates, stores and snapshots
//! `__cluster_metadata`, and applies committed records to a [`StateMachine`]. A broker opens an [`Observer`],
//! which fetches the same log as any Kafka broker would. Records are mostly opaque to this crate, except that
//! `metadata.version` determines how they are encoded.
//!
//! This is the only crate that depends on openraft.

mod applier;
mod backup;
mod change;
mod contact;
mod damage;
mod eligibility;
mod errors;
pub mod files;
pub mod format;
mod history;
mod inspect;
mod links;
mod machine;
mod metadata_version;
pub mod migration;
mod observer;
mod options;
mod peers;
mod quorum;
mod raft;
pub mod recovery;
mod rollback_guard;
mod snapshot;
mod snapshot_id;
mod status;
mod store;
#[cfg(test)]
mod testbed;
mod thread;
mod transport;
mod voters;

pub use change::{VoterChange, VoterError};
pub use contact::MAJORITY_LOST_ADVICE;
pub use damage::damaged_copies;
pub use errors::{APPEND_BYTES_MAX, APPEND_RECORDS_MAX, AppendError, OpenError, ReadError, Stopped};
pub use inspect::{PersistedVote, QuorumInspection, RaftLogInspection};
pub use machine::{CommittedBatch, LoadedSnapshot, StateMachine};
pub use observer::{ControllerSource, Observer, ObserverOptions};
pub use options::{Blocking, MetadataRetention, QuorumOptions, QuorumTuning, VoterSource};
pub use quorum::{MetadataRead, MetadataReadParams, Quorum, ReadOutcome, SnapshotChunk};
pub use snapshot_id::SnapshotId;
pub use status::QuorumStatus;
pub use voters::{Endpoint, Voter, Voters, VotersError};

/// The log filter directive that every node should use. openraft logs each message at `info`, and each failed
/// request to a dead peer at `warn`.
pub const LOG_FILTER: &str = "openraft=error";
