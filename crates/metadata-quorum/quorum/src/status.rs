//! A node's current view of the quorum.

use model::{LeaderEpoch, NodeId, Offset};

/// The quorum as this node sees it; watch it with `Quorum::status`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The leader of `epoch`, if known.
    pub leader: Option<NodeId>,
    /// The highest epoch seen.
    pub epoch: LeaderEpoch,
    /// Whether this node is the leader and has applied everything committed in earlier epochs, so that the
    /// controller may become active.
    pub is_leader_ready: bool,
    /// The end offset of the records that are committed and applied locally.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset, including uncommitted records.
    pub log_end: Offset,
    /// Whether the voters are stored in the log (`kraft.version` 1) and can be changed.
    pub has_dynamic_voters: bool,
    /// The fatal error that stopped the quorum on this node, such as a failed disk or a corrupt log.
    pub failure: Option<String>,
}

impl Default for QuorumStatus {
    fn default() -> Self {
        Self {
            leader: None,
            epoch: LeaderEpoch::new(0),
            is_leader_ready: false,
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
            log_end: Offset::ZERO,
            has_dynamic_voters: false,
            failure: None,
        }
    }
}
