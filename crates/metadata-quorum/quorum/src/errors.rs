//! Errors of the quorum's API, and their Kafka error codes.

use std::path::PathBuf;
use std::time::Duration;

use locks::watch;
use model::{DirectoryId, ErrorCode, LeaderEpoch, NodeId, Offset};

use crate::snapshot_id::SnapshotId;
use crate::status::QuorumStatus;
use crate::voters::Voters;

/// The maximum total size of record values in one append: Kafka's limit for a metadata batch.
pub const APPEND_BYTES_MAX: usize = 8 << 20;
/// The maximum number of records in one append. Kafka's controller also stays below it.
pub const APPEND_RECORDS_MAX: usize = 100_000;

/// An error while opening the quorum.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// An IO error.
    #[error("cannot use {path}: {source}")]
    Io {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The log or the vote is corrupt, or a snapshot is missing. Opening repairs this once.
    #[error("the metadata log in {dir} is damaged: {cause}")]
    Damaged {
        /// The log's directory.
        dir: PathBuf,
        /// The damage.
        cause: String,
    },
    /// A controller's log is damaged, and the other voters cannot replace it.
    #[error(
        "the metadata log in {dir} is damaged: {cause}. {obstacle}. If no majority of the voters has an intact log, \
         delete nothing, stop every node, and run `kastle quorum recover`"
    )]
    Unrepairable {
        /// The log's directory.
        dir: PathBuf,
        /// The damage.
        cause: String,
        /// The reason that there is no repair.
        obstacle: &'static str,
    },
    /// The log is unusable for another reason.
    #[error("cannot open the metadata log in {dir}: {cause}")]
    Log {
        /// The log's directory.
        dir: PathBuf,
        /// The cause.
        cause: String,
    },
    /// The configured voters differ from those in the log.
    #[error(
        "controller.quorum.voters lists {configured}, but the voters in the metadata log are {logged}; \
         restore the old value: the configuration cannot change the voters of an existing cluster"
    )]
    Voters {
        /// The voters in the configuration.
        configured: Voters,
        /// The voters in the log.
        logged: Voters,
    },
    /// This node is a controller and not among the voters.
    #[error(
        "node {node} is not among the voters {voters}; add it there, or remove 'controller' from its process.roles"
    )]
    NotAVoter {
        /// This node.
        node: NodeId,
        /// The voters.
        voters: Voters,
    },
    /// The voter set has a different directory ID for this node.
    #[error(
        "the voter set has metadata directory {expected} for node {node}, but this one is {got}: it was \
         formatted again, or belongs to another node"
    )]
    Directory {
        /// This node.
        node: NodeId,
        /// The directory ID in the voter set.
        expected: DirectoryId,
        /// The directory ID in `meta.properties`.
        got: DirectoryId,
    },
    /// Raft did not start.
    #[error("cannot start the metadata quorum: {0}")]
    Raft(String),
    /// The quorum's thread could not be spawned.
    #[error("cannot start the metadata quorum's thread: {0}")]
    Thread(String),
}

/// The quorum of this node has stopped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the metadata quorum of this node has stopped{}", .reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default())]
pub struct Stopped {
    /// The failure; `None` after a requested shutdown.
    pub reason: Option<String>,
}

impl Stopped {
    pub(super) fn from_status(status: &watch::Receiver<QuorumStatus>) -> Self {
        Self { reason: status.borrow().failure.clone() }
    }
}

/// An append that failed or whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// This node is not the leader of the given epoch. Nothing was appended.
    #[error("this node does not lead the metadata quorum; {}", leader_text(.leader, .epoch))]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// Leadership was lost before the commit. The records may or may not be committed.
    #[error("leadership of the metadata quorum was lost before the records were committed; {}", leader_text(.leader, .epoch))]
    Discarded {
        /// The current leader, if known.
        leader: Option<NodeId>,
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// An earlier append on which these records depend was rejected. Nothing was appended.
    #[error("the metadata log ended at offset {got}, but the records were proposed for offset {expected}")]
    OffsetMismatch {
        /// The base offset given by the proposer.
        expected: Offset,
        /// The actual log end offset.
        got: Offset,
    },
    /// No majority acknowledged the records in time. They may be committed later.
    #[error("no majority of the metadata quorum responded within {} ms", .after.as_millis())]
    TimedOut {
        /// The timeout.
        after: Duration,
    },
    /// The append has no records or too many.
    #[error("an append has {got} records; the allowed range is 1 to {APPEND_RECORDS_MAX}")]
    Count {
        /// The number of records.
        got: usize,
    },
    /// The records exceed the size limit.
    #[error("an append has {got} bytes of records; the maximum is {APPEND_BYTES_MAX}")]
    Bytes {
        /// The total size in bytes.
        got: usize,
    },
    /// A record cannot be encoded at the current `metadata.version`.
    #[error("a record cannot be encoded: {0}")]
    Encode(String),
    /// The quorum stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl AppendError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader { .. } | Self::Discarded { .. } | Self::OffsetMismatch { .. } => {
                ErrorCode::NotController
            }
            Self::TimedOut { .. } => ErrorCode::RequestTimedOut,
            Self::Count { .. } | Self::Bytes { .. } => ErrorCode::RecordListTooLarge,
            Self::Encode(_) => ErrorCode::UnknownServerError,
            Self::Stopped(_) => ErrorCode::KafkaStorageError,
        }
    }
}

fn leader_text(leader: &Option<NodeId>, epoch: &LeaderEpoch) -> String {
    match leader {
        Some(leader) => format!("node {leader} is the leader in epoch {epoch}"),
        None => format!("no leader of epoch {epoch} is known"),
    }
}

/// An error while reading the log or a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This node is not the leader.
    #[error("this node does not lead the metadata quorum; {}", leader_text(.leader, .epoch))]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// The request has an older epoch.
    #[error("the request has epoch {theirs}, which is older than the current epoch {epoch}")]
    FencedEpoch {
        /// The epoch in the request.
        theirs: LeaderEpoch,
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// The request has a newer epoch.
    #[error("the request has epoch {theirs}, which is newer than this node's epoch {epoch}")]
    UnknownEpoch {
        /// The epoch in the request.
        theirs: LeaderEpoch,
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// The offset is beyond the log end.
    #[error("offset {got} is outside of the metadata log, which ends at {end}")]
    OffsetOutOfRange {
        /// The requested offset.
        got: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// The snapshot does not exist, or was deleted.
    #[error("there is no snapshot {0}")]
    NoSnapshot(SnapshotId),
    /// The position is outside the snapshot.
    #[error("position {got} is outside of the snapshot's {size} bytes")]
    PositionOutOfRange {
        /// The requested position.
        got: i64,
        /// The snapshot's size.
        size: u64,
    },
    /// An IO error.
    #[error("cannot read the metadata log: {0}")]
    Io(String),
    /// The quorum stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl ReadError {
    /// Returns the error code for the fetching replica.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader { .. } => ErrorCode::NotLeaderOrFollower,
            Self::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            Self::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::NoSnapshot(_) => ErrorCode::SnapshotNotFound,
            Self::PositionOutOfRange { .. } => ErrorCode::PositionOutOfRange,
            Self::Io(_) | Self::Stopped(_) => ErrorCode::KafkaStorageError,
        }
    }
}
