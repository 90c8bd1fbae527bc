//! The parts of a cluster's spec that decisions depend on.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use model::TopicName;

/// The state that the user requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Desired {
    /// The pools. One that was removed from the spec is listed with no replicas while it has nodes.
    pub pools: Vec<DesiredPool>,
    /// Whether all pods should be stopped.
    pub is_stopped: bool,
    /// The configs that apply to the whole cluster without a restart.
    pub dynamic_config: BTreeMap<String, String>,
    /// The replication of the internal topics. A node applies it only when it creates them.
    pub internal_topics: BTreeMap<TopicName, Replication>,
    /// The highest `metadata.version` to upgrade to. `None` is the highest that the nodes support.
    pub metadata_version_max: Option<i16>,
    /// Whether new brokers get a share of the existing partitions.
    pub rebalances: bool,
    /// Whether the volumes of decommissioned nodes are deleted.
    pub deletes_volumes: bool,
}

/// A group of identical nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredPool {
    /// The name.
    pub name: String,
    /// The roles of its nodes.
    pub roles: NodeRoles,
    /// The number of nodes.
    pub replicas: usize,
    /// The names of each node's volumes. The first one stores the metadata log.
    pub volumes: Vec<String>,
}

/// The replication of an internal topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    /// The replication factor.
    pub factor: NonZeroUsize,
    /// The topic's own `min.insync.replicas`, unless it follows the cluster's.
    pub min_isr: Option<usize>,
}

/// The `process.roles` of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRoles {
    /// Only a broker.
    Broker,
    /// Only a controller.
    Controller,
    /// Both.
    Combined,
}

impl Desired {
    /// Returns the pool with this name.
    pub fn pool(&self, name: &str) -> Option<&DesiredPool> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// Returns the number of nodes whose roles match.
    pub fn count(&self, has_role: fn(NodeRoles) -> bool) -> usize {
        self.pools.iter().filter(|pool| has_role(pool.roles)).map(|pool| pool.replicas).sum()
    }
}

impl NodeRoles {
    /// Whether the node hosts partitions.
    pub fn is_broker(self) -> bool {
        self != Self::Controller
    }

    /// Whether the node belongs in the metadata quorum.
    pub fn is_controller(self) -> bool {
        self != Self::Broker
    }

    /// Returns the value of `process.roles`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Controller => "controller",
            Self::Combined => "broker,controller",
        }
    }
}
