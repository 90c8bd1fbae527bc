//! The state of a cluster as Kubernetes and the cluster itself report it.
//!
//! The cluster's view may be a few seconds old, but must include everything that was committed when the pods were
//! read. It then shows no ISR from before the restart of a pod that is ready, and no layout from before a reassignment.

use std::collections::{BTreeMap, BTreeSet};

use model::{DirectoryId, NodeId, TopicName, TopicPartition};
use reassignment::{BrokerAvailability, ClusterLayout, PartitionMove};

/// One observation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The Kubernetes objects of each node. A node without any may be missing.
    pub nodes: BTreeMap<NodeId, NodeState>,
    /// The cluster's metadata, or the reason that it is unavailable.
    pub cluster: Result<ClusterState, String>,
    /// Whether the metadata has been unavailable for much longer than an election takes.
    pub is_outage_lasting: bool,
    /// The errors of steps that failed a moment ago, by [`Step::kind`](crate::Step::kind). Those are skipped, so
    /// that one rejected change does not delay all others.
    pub failures: BTreeMap<&'static str, String>,
}

/// The Kubernetes objects of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeState {
    /// Its PersistentVolumeClaims, by the name of the volume.
    pub volumes: BTreeMap<String, VolumeState>,
    /// Its StatefulSet.
    pub workload: Workload,
    /// Its pod.
    pub pod: Option<PodState>,
    /// The API server's reason for not creating its pod.
    pub pod_rejection: Option<String>,
}

/// The state of a PersistentVolumeClaim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeState {
    /// It has no storage yet, and so no data.
    Pending,
    /// It has no storage yet, and the spec now requests another size or class.
    PendingOutdated,
    /// It has storage.
    Bound,
    /// It has less storage than the spec requests, and its claim requests another size.
    Undersized,
    /// It was deleted, and exists only until its pod stops.
    Deleting,
}

/// The state of a node's StatefulSet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Workload {
    /// It does not exist.
    #[default]
    Absent,
    /// It has no replica.
    Stopped,
    /// It has one replica.
    Running,
}

/// A pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodState {
    /// Its name.
    pub name: String,
    /// Its UID, which distinguishes it from its successor.
    pub uid: String,
    /// Its health.
    pub phase: PodPhase,
    /// Whether it needs a restart to match the spec.
    pub is_outdated: bool,
    /// The reason that it is not ready, in Kubernetes' words.
    pub problem: String,
}

/// The health of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodPhase {
    /// It is not assigned to a Kubernetes node.
    Unscheduled,
    /// Its process is not running: it is being created, its image is missing, or it keeps crashing.
    Down,
    /// It started or lost its readiness so recently that the cluster's view of it may be out of date.
    Starting,
    /// It has been running for a while without being ready. It may still replicate and vote.
    Unready,
    /// It is ready.
    Ready,
    /// It was deleted.
    Terminating,
}

/// The metadata of a cluster that has an active controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterState {
    /// The metadata quorum.
    pub quorum: QuorumState,
    /// The brokers and partitions.
    pub layout: ClusterLayout,
    /// The degraded brokers. They stay in an ISR that cannot spare them, but a restart must not count on them.
    pub degraded: BTreeSet<NodeId>,
    /// The brokers with a damaged replica, for each partition that has any.
    pub damaged: BTreeMap<TopicPartition, Vec<NodeId>>,
    /// The `min.insync.replicas` of each topic.
    pub min_isr: BTreeMap<TopicName, usize>,
    /// The reassignments in progress.
    pub reassignments: BTreeMap<TopicPartition, PartitionMove>,
    /// The cluster-wide dynamic configs.
    pub dynamic_config: BTreeMap<String, String>,
    /// The finalized `metadata.version`.
    pub metadata_version: i16,
    /// The highest `metadata.version` that the brokers support.
    pub metadata_version_supported: i16,
}

/// The metadata quorum, as its leader describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumState {
    /// The active controller.
    pub leader: NodeId,
    /// The voters.
    pub voters: BTreeMap<NodeId, VoterState>,
    /// The observers that are fetching.
    pub observers: BTreeSet<NodeId>,
}

/// A voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterState {
    /// The directory with which it votes.
    pub directory: DirectoryId,
    /// Its replication state.
    pub progress: VoterProgress,
}

/// The replication state of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterProgress {
    /// It has responded and been caught up within the last seconds.
    InSync,
    /// It is unresponsive or lags.
    OutOfSync,
    /// Its node runs on another directory, so it never votes again.
    DirectoryLost,
}

impl NodeState {
    /// Returns the health of its pod.
    pub(crate) fn phase(&self) -> Option<PodPhase> {
        self.pod.as_ref().map(|pod| pod.phase)
    }

    /// Whether stopping its pod would destroy a volume. An unscheduled pod does not hold its claims.
    pub(crate) fn holds_deleted_volume(&self) -> bool {
        let holds_claims =
            !matches!(self.phase(), None | Some(PodPhase::Unscheduled | PodPhase::Terminating));
        holds_claims && self.volumes.values().any(|volume| *volume == VolumeState::Deleting)
    }
}

impl ClusterState {
    /// Returns the replicas of a partition without those that a reassignment is still adding.
    pub(crate) fn settled_replicas<'a>(&'a self, name: &TopicPartition) -> &'a [NodeId] {
        self.reassignments.get(name).map_or(&self.layout.partitions[name].replicas, |ongoing| &ongoing.from)
    }

    /// Returns the partitions with a replica on a broker, including one that is being added or removed. The layout
    /// may not show the latest reassignments yet.
    pub(crate) fn partitions_on(&self, node: NodeId) -> impl Iterator<Item = &TopicPartition> {
        let is_target = move |name| self.reassignments.get(name).is_some_and(|it| it.to.contains(&node));
        let hosted = self
            .layout
            .partitions
            .iter()
            .filter(move |(name, it)| it.replicas.contains(&node) || is_target(*name));
        hosted.map(|(name, _)| name)
    }

    /// Returns the number of those partitions.
    pub(crate) fn replicas_on(&self, node: NodeId) -> usize {
        self.partitions_on(node).count()
    }

    /// Returns the state of a broker. One that is not registered is down.
    pub(crate) fn broker(&self, node: NodeId) -> BrokerAvailability {
        self.layout.brokers.get(&node).map_or(BrokerAvailability::Down, |broker| broker.state)
    }
}
