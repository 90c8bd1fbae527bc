//! A point-in-time view of a node's quorum state, for metrics and invariant checks.
//!
//! It is read from memory, without IO and without involving the driver loop: the vote and the log come from
//! the Raft store, the rest from the last published status. It has no side effects and is cheap enough to
//! take after every simulation step.

use model::{LeaderEpoch, NodeId, Offset};

use crate::snapshot_id::SnapshotId;
use crate::status::QuorumStatus;

/// The persisted vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PersistedVote {
    /// The epoch of the vote.
    pub epoch: LeaderEpoch,
    /// The candidate that received the vote.
    pub node: NodeId,
    /// Whether that candidate is known to have won.
    pub elected: bool,
}

/// The state of a voter's log store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftLogInspection {
    /// The persisted vote; `None` if this node never voted.
    pub vote: Option<PersistedVote>,
    /// The Raft index of the last entry; `None` in a log that never had one.
    pub last_index: Option<u64>,
    /// The epoch of the last entry.
    pub last_epoch: Option<LeaderEpoch>,
    /// The first offset on disk.
    pub start: Offset,
    /// The log end offset, including uncommitted records.
    pub end: Offset,
    /// The newest snapshot.
    pub snapshot: Option<SnapshotId>,
    /// Whether this voter lost its log and is still recovering it. It does not vote meanwhile.
    pub catching_up: bool,
    /// Whether this node, with its current directory, is a voter.
    pub votes: bool,
    /// The Raft index of the latest membership entry.
    pub voters_index: Option<u64>,
}

/// The quorum state of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumInspection {
    /// The published status; its `high_watermark` is the applied offset.
    pub status: QuorumStatus,
    /// Whether the leader in `status` was recently in contact or, if it is this node, was acknowledged by a
    /// majority. If not, nothing can be committed.
    pub has_live_leader: bool,
    /// The Raft log and vote; `None` on a node that is only a broker.
    pub log: Option<RaftLogInspection>,
}
