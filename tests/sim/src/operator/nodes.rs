//! Stops and starts nodes in whatever state the faults have left them.

use std::time::Duration;

use model::NodeId;

use super::Operator;
use crate::cluster::MachineState;

/// Time limit for a controlled shutdown, after which the node is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

impl Operator<'_> {
    pub(super) fn all_nodes(&self) -> Vec<NodeId> {
        self.cluster.spec.nodes().collect()
    }

    pub(super) fn any_node(&mut self) -> NodeId {
        NodeId::new(self.rng.i32(1..=self.cluster.spec.nodes))
    }

    pub(super) fn one_or_all_nodes(&mut self) -> Vec<NodeId> {
        if self.rng.bool() { vec![self.any_node()] } else { self.all_nodes() }
    }

    /// Shuts down or kills `nodes`, all at once.
    pub(super) async fn stop(&mut self, nodes: &[NodeId]) {
        let timeout = if self.rng.u8(..3) > 0 { STOP_TIMEOUT } else { Duration::ZERO };
        self.note(format!("{} {nodes:?}", if timeout.is_zero() { "kills" } else { "stops" }));
        let stop = |&node: &NodeId| {
            let cluster = self.cluster.clone();
            tokio::task::spawn_local(async move {
                cluster.resume(node);
                cluster.stop(node, timeout).await
            })
        };
        let stopping: Vec<_> = nodes.iter().map(stop).collect();
        for task in stopping {
            task.await.expect("stopping a node does not panic");
        }
    }

    /// Stops `node`, and returns whether the quorum has fenced it. The other voters then have all that it had committed.
    pub(super) async fn stop_until_fenced(&mut self, node: NodeId) -> bool {
        self.stop(&[node]).await;
        self.wait_until(|this| this.is_fenced(node) == Some(true)).await
    }

    /// Starts those of `nodes` that are not running, in a random order.
    pub(super) async fn start(&mut self, nodes: &[NodeId]) {
        let mut nodes = nodes.to_vec();
        self.rng.shuffle(&mut nodes);
        let interval_ms = [0, 300, 1_500][self.rng.usize(..3)];
        for node in nodes {
            self.cluster.reap_exited();
            if matches!(self.cluster.machine(node).state(), MachineState::Down | MachineState::Off) {
                let exit_error = self.cluster.machine(node).exit_error();
                let exited =
                    exit_error.map(|error| format!(", which exited with: {error}")).unwrap_or_default();
                self.note(format!("starts node {node}{exited}"));
                self.follow_refusal(node);
                self.cluster.boot(node);
                self.pause(0, interval_ms).await;
            }
        }
    }

    /// Starts `nodes`, and returns whether they have become available for elections.
    pub(super) async fn start_until_available(&mut self, nodes: &[NodeId]) -> bool {
        self.start(nodes).await;
        self.wait_until(|this| nodes.iter().all(|node| this.is_available(*node))).await
    }

    pub(super) fn is_available(&self, node: NodeId) -> bool {
        self.cluster.machine(node).is_serving() && self.is_fenced(node) == Some(false)
    }

    /// Restarts one node or all, which changes the leader epochs.
    pub(super) async fn restart_some(&mut self) {
        let nodes = self.one_or_all_nodes();
        self.stop(&nodes).await;
        self.start(&nodes).await;
    }
}
