//! The nodes of a cluster, and the few other facts that the operator must persist because it cannot observe them.
//!
//! ```text
//!   Active <--> Draining <--> Stopping --> Retired --> forgotten once its volumes are deleted
//!     ^---------------------------+-----------+  the pool grows again
//! ```
//!
//! Invariant: every initial voter is a controller that has never been removed from the quorum.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;

use crate::desired::{Desired, DesiredPool, NodeRoles};

/// The persisted state of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The nodes.
    pub members: BTreeMap<NodeId, Member>,
    /// The voters that an empty volume is formatted with. Empty once one of them has been removed, because the
    /// list could then start a second quorum; a controller with an empty volume joins as an observer instead.
    pub initial_voters: BTreeSet<NodeId>,
    /// Whether the quorum has ever had a leader.
    pub is_formed: bool,
    /// Whether brokers were added that do not have their share of the partitions yet.
    pub needs_rebalance: bool,
    /// The dynamic configs that the operator may have set. It deletes no others.
    pub dynamic_keys: BTreeSet<String>,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The name of its pool.
    pub pool: String,
    /// Its roles, which never change.
    pub roles: NodeRoles,
    /// The progress of its decommissioning.
    pub phase: MemberPhase,
}

/// The progress of a node's decommissioning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberPhase {
    /// The node stays.
    Active,
    /// The node runs while its replicas and its vote are removed.
    Draining,
    /// The node is empty. It is stopped and then unregistered.
    Stopping,
    /// The cluster no longer knows the node. Only its volumes remain.
    Retired,
}

impl Membership {
    /// Returns the membership of a new cluster, in which all controllers are initial voters.
    pub fn new(desired: &Desired) -> Self {
        let mut membership = Self::default().filled(desired);
        let controllers = membership.members.iter().filter(|(_, member)| member.roles.is_controller());
        membership.initial_voters = controllers.map(|(&node, _)| node).collect();
        assert!(!membership.initial_voters.is_empty(), "a cluster without controllers was accepted");
        membership
    }

    /// Returns a copy with the nodes that the pools lack.
    pub fn filled(&self, desired: &Desired) -> Self {
        let mut filled = self.clone();
        for pool in &desired.pools {
            let size = self.members.values().filter(|member| member.pool == pool.name).count();
            (size..pool.replicas).for_each(|_| filled.add(pool));
        }
        filled
    }

    /// Whether partitions may have to be reassigned. The plan then needs their sizes and the brokers' cordons.
    pub fn is_scaling(&self) -> bool {
        self.needs_rebalance || self.current().any(|(_, member)| member.phase != MemberPhase::Active)
    }

    /// Returns the nodes that are not retired.
    pub fn current(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        let members = self.members.iter().map(|(&node, member)| (node, member));
        members.filter(|(_, member)| member.phase != MemberPhase::Retired)
    }

    /// Returns the nodes in one phase, lowest ID first.
    pub fn in_phase(&self, phase: MemberPhase) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members.iter().filter(move |(_, it)| it.phase == phase).map(|(&node, member)| (node, member))
    }

    /// Returns the nodes whose pods run unless the cluster is stopped.
    pub fn running(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.current().filter(|(_, member)| member.phase != MemberPhase::Stopping)
    }

    /// Adds a node with the lowest free ID.
    pub(crate) fn add(&mut self, pool: &DesiredPool) {
        let node = (0..).map(NodeId::new).find(|node| !self.members.contains_key(node));
        let member = Member { pool: pool.name.clone(), roles: pool.roles, phase: MemberPhase::Active };
        self.members.insert(node.expect("fewer than 2^31 nodes"), member);
    }

    /// Returns a copy in which `nodes` are in `phase`.
    pub(crate) fn with_phase(&self, nodes: &[NodeId], phase: MemberPhase) -> Self {
        let mut changed = self.clone();
        for node in nodes {
            changed.members.get_mut(node).expect("only members change their phase").phase = phase;
        }
        changed
    }
}
