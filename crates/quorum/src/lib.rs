//! The metadata quorum: Raft over a log in Kafka's format.
//!
//! A voter opens a [`Quorum`]: it elects, replicates, stores and snapshots
//! `__cluster_metadata`, and feeds what is committed to a [`StateMachine`]. A node
//! that only follows opens an [`Observer`], which fetches the same log as any Kafka
//! broker would. What the records mean is no business of this crate, with one
//! exception: the level of `metadata.version` decides how they are encoded.
//!
//! The only crate that names openraft.

mod applier;
mod change;
mod contact;
mod describe;
mod errors;
pub mod format;
mod history;
mod inspect;
mod level;
mod links;
mod machine;
mod observer;
mod options;
mod peers;
mod quorum;
mod raft;
mod snapshot;
mod snapshot_id;
mod standing;
mod status;
mod store;
pub mod takeover;
#[cfg(test)]
mod testbed;
mod thread;
mod transport;
mod voters;

pub use change::{VoterChange, VoterError};
pub use describe::{QuorumDescription, ReplicaState, VoterHealth};
pub use errors::{APPEND_BYTES_MAX, APPEND_RECORDS_MAX, AppendError, OpenError, ReadError, Stopped};
pub use inspect::{Ballot, QuorumInspection, RaftLogInspection};
pub use machine::{CommittedBatch, LoadedSnapshot, StateMachine};
pub use observer::{ControllerSource, Observer, ObserverOptions};
pub use options::{Blocking, QuorumOptions, Retention, Tuning, VoterSource};
pub use quorum::{Quorum, Read, ReadFrom, ReadOutcome, SnapshotChunk};
pub use snapshot_id::SnapshotId;
pub use status::QuorumStatus;
pub use voters::{Endpoint, Voter, Voters, VotersError};

/// A log filter's part that every node wants: the Raft library tells each message at `info`, and at `warn`
/// each of the many requests that a dead peer does not answer.
pub const LOG_FILTER: &str = "openraft=error";
