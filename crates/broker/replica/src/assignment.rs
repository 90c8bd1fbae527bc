//! The state of a partition in the cluster metadata.

use model::{LeaderEpoch, NodeId, PartitionEpoch};

/// The replicas, ISR, leader and epochs of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionAssignment {
    /// The assigned replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The committed ISR.
    pub isr: Vec<NodeId>,
    /// The leader, if one could be elected.
    pub leader: Option<NodeId>,
    /// Incremented on each leader change.
    pub leader_epoch: LeaderEpoch,
    /// Incremented on each change of any field above.
    pub partition_epoch: PartitionEpoch,
}
