//! The input of the checks: everything that was observed about a cluster, and why the rest was not.

use std::collections::BTreeMap;

use private_rpc::diagnosis::{
    BalancerStatus, IntegrityFacts, NodeFacts, OpenTransaction, QuorumFacts, ReplicaFault,
};

use crate::health::clocks::ClockOffset;

/// A value, or the reason why it is not available.
pub type Observed<T> = Result<T, String>;

/// A cluster at one time.
#[derive(Clone, Debug)]
pub struct ClusterObservation {
    /// The observer's clock, in milliseconds since 1970.
    pub now: i64,
    /// The host at which the observer first reached the cluster.
    pub bootstrap_host: String,
    /// The brokers and controllers, ordered by id.
    pub nodes: Vec<NodeObservation>,
    /// The advertised addresses.
    pub addresses: Vec<AddressObservation>,
    /// The reason why `addresses` covers only the observer's own listener, if it does.
    pub other_listeners: Observed<()>,
    /// The finalized level of `metadata.version`. A cluster on ZooKeeper has none.
    pub metadata_version: Option<i16>,
    /// The metadata quorum.
    pub quorum: Observed<QuorumObservation>,
    /// The topics that the observer may describe.
    pub topics: Observed<Vec<TopicObservation>>,
    /// The reason why `topics` may be incomplete, if it may.
    pub all_topics: Observed<()>,
    /// The open transactions that no coordinator will end.
    pub hanging_transactions: Observed<Vec<OpenTransaction>>,
    /// The committed offsets that are beyond the end of their logs.
    pub commits_beyond_end: Observed<Vec<CommitBeyondEnd>>,
    /// The balancer's plan, if the controller has one and the observer may list reassignments.
    pub balancer: Option<BalancerStatus>,
}

/// A broker or controller.
#[derive(Clone, Debug)]
pub struct NodeObservation {
    /// The node id.
    pub id: i32,
    /// Whether it is a broker.
    pub is_broker: bool,
    /// Whether it is a controller.
    pub is_controller: bool,
    /// Whether it is a fenced broker.
    pub is_fenced: bool,
    /// Whether it responded at any address.
    pub is_running: bool,
    /// Whether it responded as Kafka or as a release without diagnostics.
    pub lacks_diagnostics: bool,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// The highest level of `metadata.version` that it supports.
    pub metadata_version_max: Option<i16>,
    /// Its clock, relative to the observer's.
    pub clock: Observed<ClockOffset>,
    /// The facts that only Kastle reports.
    pub facts: Observed<NodeFacts>,
    /// A broker's log directories.
    pub log_dirs: Observed<Vec<LogDirObservation>>,
    /// A broker's uploads to remote storage that make no progress, each with its cause and fix.
    pub stalled_uploads: Vec<String>,
    /// A broker's values of [`super::broker_keys`].
    pub configs: Observed<BTreeMap<String, String>>,
}

/// A log directory, as DescribeLogDirs reports it.
#[derive(Clone, Debug)]
pub struct LogDirObservation {
    /// Its path.
    pub path: String,
    /// Whether it has failed.
    pub is_offline: bool,
    /// The capacity of its disk, or -1.
    pub total_bytes: i64,
    /// The free space of its disk, or -1.
    pub free_bytes: i64,
}

/// An attempt to reach a node at an advertised address.
#[derive(Clone, Debug)]
pub struct AddressObservation {
    /// The node that advertises the address.
    pub node: i32,
    /// The listener's name, if it is known.
    pub listener: Option<String>,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether the observer tried it.
    pub is_from_observer: bool,
    /// The broker that tried it.
    pub from_broker: Option<i32>,
    /// The result.
    pub outcome: AddressOutcome,
}

/// The result of an attempt to reach a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressOutcome {
    /// The address accepts connections, and nothing shows that it belongs to another node.
    Reached,
    /// The connection or the first request failed, for this reason.
    Failed(String),
    /// Something else responded, such as "node 2".
    Other(String),
    /// No conclusive attempt was possible, for this reason.
    Untested(String),
}

/// The state of the metadata quorum.
#[derive(Clone, Debug)]
pub enum QuorumObservation {
    /// No controller responded as the active one.
    NoLeader,
    /// The active controller's view of each voter. Empty for a cluster on ZooKeeper.
    Voters(Vec<(i32, VoterState)>),
}

/// The state of a voter, as the active controller sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterState {
    /// It keeps up with the log.
    InSync,
    /// It has not responded lately.
    Unresponsive,
    /// It responds, but lacks this many records.
    Lagging(i64),
    /// It runs on a new disk, with which it cannot vote.
    NewDirectory,
}

/// A topic.
#[derive(Clone, Debug)]
pub struct TopicObservation {
    /// Its name.
    pub name: String,
    /// Its partitions.
    pub partitions: Vec<PartitionObservation>,
    /// Its effective settings.
    pub settings: Observed<TopicSettings>,
}

/// The settings of a topic that affect its durability.
#[derive(Clone, Copy, Debug)]
pub struct TopicSettings {
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// `unclean.leader.election.enable`.
    pub allows_unclean_election: bool,
}

/// A partition.
#[derive(Clone, Debug)]
pub struct PartitionObservation {
    /// Its index.
    pub index: i32,
    /// Whether it has a leader.
    pub has_leader: bool,
    /// The number of replicas.
    pub replicas: usize,
    /// The size of the ISR.
    pub isr: usize,
    /// The brokers among the replicas that a reassignment adds, and that are not in the ISR yet.
    pub copying_to: Vec<i32>,
}

/// A committed offset above its partition's high watermark.
#[derive(Clone, Debug)]
pub struct CommitBeyondEnd {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset.
    pub committed: i64,
    /// The high watermark.
    pub end: i64,
}

impl PartitionObservation {
    /// Returns the number of replicas that should be in the ISR.
    pub(super) fn expected_isr(&self) -> usize {
        self.replicas.saturating_sub(self.copying_to.len())
    }
}

impl NodeObservation {
    /// Creates a node about which nothing is known, for this reason.
    pub fn unobserved(id: i32, reason: &str) -> Self {
        Self {
            id,
            is_broker: false,
            is_controller: false,
            is_fenced: false,
            is_running: false,
            lacks_diagnostics: false,
            rack: None,
            metadata_version_max: None,
            clock: Err(reason.to_owned()),
            facts: Err(reason.to_owned()),
            log_dirs: Err(reason.to_owned()),
            stalled_uploads: Vec::new(),
            configs: Err(reason.to_owned()),
        }
    }

    /// Returns the reported faults of its replicas that are of this kind.
    pub fn faults(&self, kind: i8) -> impl Iterator<Item = &ReplicaFault> {
        let records = self.facts.iter().flat_map(|facts| &facts.records);
        records.flat_map(|records| &records.faults).filter(move |fault| fault.kind == kind)
    }

    /// Returns a broker's damage, repairs and scrub. Earlier releases do not report them.
    pub fn integrity(&self) -> Option<&IntegrityFacts> {
        self.facts.as_ref().ok()?.records.as_ref()?.integrity.as_ref()
    }

    pub(super) fn quorum(&self) -> Option<&QuorumFacts> {
        self.facts.as_ref().ok()?.quorum.as_ref()
    }
}

impl AddressObservation {
    /// Creates the observer's own attempt, at a listener whose name is unknown.
    pub fn direct(node: i32, (host, port): (String, u16), outcome: AddressOutcome) -> Self {
        Self { node, listener: None, host, port, is_from_observer: true, from_broker: None, outcome }
    }
}

impl ClusterObservation {
    /// Creates a cluster about which nothing is known, for this reason.
    pub fn unobserved(now: i64, reason: &str) -> Self {
        Self {
            now,
            bootstrap_host: "localhost".to_owned(),
            nodes: Vec::new(),
            addresses: Vec::new(),
            other_listeners: Err(reason.to_owned()),
            metadata_version: None,
            quorum: Err(reason.to_owned()),
            topics: Err(reason.to_owned()),
            all_topics: Err(reason.to_owned()),
            hanging_transactions: Err(reason.to_owned()),
            commits_beyond_end: Err(reason.to_owned()),
            balancer: None,
        }
    }

    /// Whether a node did not respond, and the cluster has noticed that too or has no controller to notice it.
    pub fn is_down(&self, node: &NodeObservation) -> bool {
        let has_failed =
            |it: &AddressObservation| it.node == node.id && matches!(it.outcome, AddressOutcome::Failed(_));
        let is_confirmed = match &self.quorum {
            Ok(QuorumObservation::Voters(voters)) => voters.contains(&(node.id, VoterState::Unresponsive)),
            Ok(QuorumObservation::NoLeader) => self.addresses.iter().any(has_failed),
            Err(_) => false,
        };
        !node.is_running && (node.is_fenced || is_confirmed)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &PartitionObservation> {
        self.topics.iter().flatten().flat_map(|topic| &topic.partitions)
    }

    /// Whether the voters are known to be fixed in the configuration.
    pub(super) fn has_static_quorum(&self) -> bool {
        self.nodes.iter().filter_map(NodeObservation::quorum).any(|it| it.is_static && it.leader_id >= 0)
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = &NodeObservation> + Clone {
        self.nodes.iter().filter(|node| node.is_broker)
    }
}
