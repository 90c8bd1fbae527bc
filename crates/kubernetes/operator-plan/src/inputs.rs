//! The three inputs of a plan, with the questions that several decisions have about them.

use std::collections::BTreeMap;

use model::NodeId;

use crate::desired::{Desired, DesiredPool};
use crate::membership::Membership;
use crate::observed::{ClusterState, NodeState, Observed, PodPhase, Workload};

static NO_OBJECTS: NodeState =
    NodeState { volumes: BTreeMap::new(), workload: Workload::Absent, pod: None, pod_rejection: None };

#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub(crate) desired: &'a Desired,
    pub(crate) membership: &'a Membership,
    pub(crate) observed: &'a Observed,
}

impl<'a> Inputs<'a> {
    pub(crate) fn node(self, node: NodeId) -> &'a NodeState {
        self.observed.nodes.get(&node).unwrap_or(&NO_OBJECTS)
    }

    /// Returns the pool of a node that is not retired.
    pub(crate) fn pool(self, node: NodeId) -> &'a DesiredPool {
        self.desired.pool(&self.membership.members[&node].pool).expect("`check` refuses unknown pools")
    }

    pub(crate) fn cluster(self) -> Option<&'a ClusterState> {
        self.observed.cluster.as_ref().ok()
    }

    pub(crate) fn is_ready(self, node: NodeId) -> bool {
        self.node(node).phase() == Some(PodPhase::Ready)
    }

    /// Whether the cluster's view of a node can be trusted. The cluster notices a stopped node only after
    /// seconds. Nodes that the operator does not manage have no pod to compare with.
    pub(crate) fn is_settled(self, node: NodeId) -> bool {
        let state = self.node(node);
        let is_up = matches!(state.phase(), Some(PodPhase::Ready | PodPhase::Unready));
        !self.membership.members.contains_key(&node) || (is_up && state.workload == Workload::Running)
    }

    /// Describes a node whose pod is not ready.
    pub(crate) fn describe_unready(self, node: NodeId) -> String {
        match (&self.node(node).pod, &self.node(node).pod_rejection) {
            (Some(pod), _) => format!("node {node} (pod {}) is not ready: {}", pod.name, pod.problem),
            (None, Some(rejection)) => format!("node {node} has no pod: {rejection}"),
            (None, None) => {
                format!("node {node} has no pod yet; if that lasts, see the events of its StatefulSet")
            }
        }
    }
}
