//! The steps that the operator can take, and their explanation for the cluster's status.

use model::{DirectoryId, NodeId};
use reassignment::PartitionMove;

use crate::membership::Membership;

/// One change. A step that contains a [`Membership`] persists it after its other effect has succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Persists the membership.
    Save(Membership),
    /// Creates the missing volumes of these nodes.
    CreateVolumes(Vec<NodeId>),
    /// Requests the spec's size for a node's volume.
    GrowVolume(NodeId, String),
    /// Deletes a node's volume, which is empty or belongs to a retired node.
    DeleteVolume(NodeId, String),
    /// Scales the StatefulSets of these nodes to one, and creates them if necessary.
    Start(Vec<NodeId>),
    /// Scales the StatefulSets of these nodes to zero.
    Stop(Vec<NodeId>),
    /// Deletes the node's pod that has this UID.
    Restart(NodeId, String),
    /// Makes an observer a voter.
    AddVoter(NodeId),
    /// Removes a voter.
    RemoveVoter(NodeId, DirectoryId),
    /// Prevents new replicas on a broker.
    Cordon(NodeId),
    /// Lets a broker accept replicas again.
    Uncordon(NodeId, Membership),
    /// Starts reassignments that keep the replication factor.
    Reassign(Vec<PartitionMove>),
    /// Sets the `min.insync.replicas` of one topic, if given, and starts reassignments that change its replication
    /// factor.
    Replicate(Vec<PartitionMove>, Option<usize>),
    /// Cancels reassignments.
    CancelReassignments(Vec<PartitionMove>),
    /// Elects the preferred leaders.
    ElectLeaders(Membership),
    /// Removes the cordon and the registrations of a stopped node.
    Unregister(NodeId, Membership),
    /// Deletes the StatefulSet of a retired node.
    DeleteNode(NodeId),
    /// Sets cluster-wide dynamic configs, and deletes those without a value.
    SetConfig(Vec<(String, Option<String>)>, Membership),
    /// Raises `metadata.version` to this level.
    UpgradeMetadata(i16),
}

/// Work that is unfinished: its next step, or the condition that blocks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Activity {
    /// The kind of work.
    pub reason: Reason,
    /// A sentence for the status and for events.
    pub message: String,
    /// The node that is next.
    pub node: Option<NodeId>,
    /// The step to take now. `None` means waiting.
    pub step: Option<Step>,
}

/// The kind of an activity. The names are the reasons of conditions and events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The quorum has not had a leader yet.
    Creating,
    /// Nodes are being started.
    Starting,
    /// The cluster is being stopped.
    Stopping,
    /// The cluster is stopped.
    Stopped,
    /// A volume is being created, replaced or expanded.
    UpdatingVolumes,
    /// No copy of the cluster's metadata is left.
    VolumesLost,
    /// Nodes are being added.
    ScalingUp,
    /// Nodes are being removed.
    ScalingDown,
    /// The remaining brokers could not host all replicas.
    ScaleDownRefused,
    /// A voter is being added, removed or replaced.
    ChangingVoters,
    /// An internal topic is getting more replicas.
    Replicating,
    /// Partitions are moving to new brokers.
    Rebalancing,
    /// Nodes are being restarted.
    RollingRestart,
    /// Dynamic configs are being changed.
    Reconfiguring,
    /// `metadata.version` is being raised.
    UpgradingMetadata,
    /// The cluster matches the spec, but is not healthy.
    Degraded,
}

impl Step {
    /// Returns a name for all steps of this variant.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Save(_) => "Save",
            Self::CreateVolumes(_) => "CreateVolumes",
            Self::GrowVolume(..) => "GrowVolume",
            Self::DeleteVolume(..) => "DeleteVolume",
            Self::Start(_) => "Start",
            Self::Stop(_) => "Stop",
            Self::Restart(..) => "Restart",
            Self::AddVoter(_) => "AddVoter",
            Self::RemoveVoter(..) => "RemoveVoter",
            Self::Cordon(_) => "Cordon",
            Self::Uncordon(..) => "Uncordon",
            Self::Reassign(_) => "Reassign",
            Self::Replicate(..) => "Replicate",
            Self::CancelReassignments(_) => "CancelReassignments",
            Self::ElectLeaders(_) => "ElectLeaders",
            Self::Unregister(..) => "Unregister",
            Self::DeleteNode(_) => "DeleteNode",
            Self::SetConfig(..) => "SetConfig",
            Self::UpgradeMetadata(_) => "UpgradeMetadata",
        }
    }

    /// Whether the step reduces redundancy. The operator first forbids evictions, and then plans again from a
    /// new observation.
    pub fn is_disruptive(&self) -> bool {
        matches!(self, Self::Restart(..) | Self::RemoveVoter(..) | Self::Stop(_) | Self::Unregister(..))
    }
}

impl Activity {
    pub(crate) fn step(reason: Reason, step: Step, message: String) -> Self {
        Self { reason, message, node: None, step: Some(step) }
    }

    pub(crate) fn wait(reason: Reason, message: String) -> Self {
        Self { reason, message, node: None, step: None }
    }

    pub(crate) fn on(self, node: NodeId) -> Self {
        Self { node: Some(node), ..self }
    }
}

/// Formats nodes as `node 1` or `nodes 1, 2`.
pub(crate) fn named(nodes: &[NodeId]) -> String {
    assert!(!nodes.is_empty(), "a message names no node");
    let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}
