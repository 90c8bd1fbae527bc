//! Reports the brokers whose disks hang or are slow, or whose metadata does not advance, and the controllers whose
//! disks hang.

use private_rpc::diagnosis::NodeFacts;

use super::observation::{ClusterObservation, NodeObservation};
use super::report::{Check, HealthReport};

const FIX: &str = "check its disks, its kernel log and its connection to the controllers. It recovers by itself once \
                   the cause is gone; until then, restart no other broker";
const CONTROLLER_FIX: &str = "check that disk and the kernel log. The controller recovers by itself once the disk \
                              responds; until then, restart no other controller";

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    for node in cluster.nodes.iter().filter(|node| !cluster.is_down(node)) {
        if let Some(reason) = reason(cluster, node) {
            let (role, code, fix) = if node.is_broker {
                ("broker", "broker-degraded", FIX)
            } else {
                ("controller", "controller-degraded", CONTROLLER_FIX)
            };
            let message = format!("{role} {} is degraded: {reason}", node.id);
            report.error((Check::Nodes, code), &[node.id], message, fix);
        }
    }
}

/// Returns the reason why `node` is degraded, if it is.
pub(super) fn reason(cluster: &ClusterObservation, node: &NodeObservation) -> Option<String> {
    let reason_in = |facts: &NodeFacts| {
        facts.degraded_brokers.iter().find(|it| it.broker_id == node.id).map(|it| it.reason.clone())
    };
    // The other nodes know only what the controller has stored.
    match &node.facts {
        Ok(facts) => reason_in(facts),
        Err(_) => cluster.nodes.iter().filter_map(|other| other.facts.as_ref().ok()).find_map(reason_in),
    }
}
