//! Refuses specs that would lose data or the quorum.
//!
//! The operator then continues with the last spec that it accepted.

use std::collections::BTreeMap;

use model::{NodeId, TopicName};

use crate::desired::{Desired, NodeRoles};
use crate::membership::Membership;
use crate::observed::{ClusterState, NodeState, VolumeState};

/// The reason that a spec cannot be applied to the existing nodes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The cluster would have no node with this role.
    #[error("spec.pools: the cluster needs at least one {0}; to stop all nodes, set spec.stopped")]
    MissingRole(&'static str),
    /// Adopted volumes belong to a pool that the spec lacks.
    #[error(
        "spec.pools: the volumes of node {node} belong to the pool {pool}, which is missing; add that pool with \
         the roles {roles}, or use another cluster name to start empty",
        roles = roles.as_str()
    )]
    UnknownPool {
        /// The first node of the pool.
        node: NodeId,
        /// The name of the pool.
        pool: String,
        /// The roles of its nodes.
        roles: NodeRoles,
    },
    /// The roles of a pool were changed.
    #[error(
        "spec.pools[{pool}].roles: its nodes have the roles {had}, which cannot change; restore them, add a pool \
         with the new roles, and then remove this one",
        had = had.as_str()
    )]
    RolesChanged {
        /// The name of the pool.
        pool: String,
        /// The roles of its nodes.
        had: NodeRoles,
    },
    /// A volume that may have data was removed from its pool.
    #[error(
        "spec.pools[{pool}]: removing the volume {volume} would lose its data; restore storage.volumes, add a \
         pool with fewer volumes, and then remove this one"
    )]
    VolumeRemoved {
        /// The name of the pool.
        pool: String,
        /// The name of the volume.
        volume: String,
    },
    /// A topic has more replicas than there would be brokers.
    #[error(
        "spec.pools: the topic {topic} has {factor} replicas, but only {brokers} brokers would remain; lower its \
         replication factor, or restore the replicas of the pools"
    )]
    TooFewBrokers {
        /// The topic with the most replicas.
        topic: TopicName,
        /// Its replication factor.
        factor: usize,
        /// The desired number of brokers.
        brokers: usize,
    },
}

/// Checks that the nodes of `membership`, with their observed volumes, can reach `desired`.
pub fn check(
    desired: &Desired,
    membership: &Membership,
    nodes: &BTreeMap<NodeId, NodeState>,
) -> Result<(), Refusal> {
    if desired.count(NodeRoles::is_controller) == 0 {
        return Err(Refusal::MissingRole("controller"));
    }
    if desired.count(NodeRoles::is_broker) == 0 {
        return Err(Refusal::MissingRole("broker"));
    }
    for (node, member) in membership.current() {
        let name = member.pool.clone();
        let Some(pool) = desired.pool(&name) else {
            return Err(Refusal::UnknownPool { node, pool: name, roles: member.roles });
        };
        if pool.roles != member.roles {
            return Err(Refusal::RolesChanged { pool: name, had: member.roles });
        }
        let volumes = nodes.get(&node).into_iter().flat_map(|state| &state.volumes);
        let mut used =
            volumes.filter(|(_, it)| !matches!(it, VolumeState::Pending | VolumeState::PendingOutdated));
        if let Some((volume, _)) = used.find(|(volume, _)| !pool.volumes.contains(volume)) {
            return Err(Refusal::VolumeRemoved { pool: name, volume: volume.clone() });
        }
    }
    Ok(())
}

/// Checks that the desired brokers can host all replicas. The internal topics shrink with the cluster.
pub fn check_brokers(desired: &Desired, cluster: &ClusterState) -> Result<(), Refusal> {
    let brokers = desired.count(NodeRoles::is_broker);
    let fixed =
        cluster.layout.partitions.keys().filter(|name| !desired.internal_topics.contains_key(&name.topic));
    let factors = fixed.map(|name| (cluster.settled_replicas(name).len(), &name.topic));
    match factors.max() {
        Some((factor, topic)) if factor > brokers => {
            Err(Refusal::TooFewBrokers { topic: topic.clone(), factor, brokers })
        }
        _ => Ok(()),
    }
}
