//! The resources that configs apply to, and the entities that quotas apply to.

use std::collections::BTreeMap;

use model::NodeId;

/// Kafka's id of a config resource type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceKind(pub i8);

impl ResourceKind {
    /// A topic, by name.
    pub const TOPIC: Self = Self(2);
    /// A node, by id. The empty name is the cluster-wide default.
    pub const BROKER: Self = Self(4);
    /// A client metrics subscription (KIP-714).
    pub const CLIENT_METRICS: Self = Self(16);
    /// A group (KIP-848).
    pub const GROUP: Self = Self(32);
}

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource {
    /// The resource type.
    pub kind: ResourceKind,
    /// The resource name.
    pub name: String,
}

impl ConfigResource {
    /// Returns the resource for a topic.
    pub fn topic(name: &str) -> Self {
        Self { kind: ResourceKind::TOPIC, name: name.to_owned() }
    }

    /// Returns the resource for one node.
    pub fn broker(id: NodeId) -> Self {
        Self { kind: ResourceKind::BROKER, name: id.to_string() }
    }

    /// Returns the resource for the cluster-wide broker defaults.
    pub fn all_brokers() -> Self {
        Self { kind: ResourceKind::BROKER, name: String::new() }
    }
}

/// A client quota entity: a map from entity type (`user`, `client-id`, `ip`) to name. `None` is the default
/// entity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity(pub BTreeMap<String, Option<String>>);
