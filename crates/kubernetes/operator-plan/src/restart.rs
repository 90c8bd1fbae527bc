//! Restarts the pods that are outdated or hold a deleted volume: broken pods first, the active controller last.
//!
//! A healthy pod restarts only while all others are ready, so a bad image or config stops at the first node.
//! The corrected spec makes that node outdated again, and it restarts first.

use diagnosis::health::Outage;
use model::NodeId;

use crate::inputs::Inputs;
use crate::membership::{Member, MemberPhase};
use crate::observed::{PodPhase, Workload};
use crate::safety;
use crate::step::{Activity, Reason, Step};

/// Restarts a pod that is not ready. Returns only steps; [`rolling`] explains what blocks the others.
pub(crate) fn broken(inputs: Inputs<'_>) -> Option<Activity> {
    let mut broken = due(inputs).into_iter().filter(|&node| !inputs.is_ready(node));
    broken.find(|&node| blocker(inputs, node).is_none()).map(|node| restart(inputs, node))
}

/// Restarts the first ready pod that the cluster can spare.
pub(crate) fn rolling(inputs: Inputs<'_>) -> Option<Activity> {
    let mut nodes = due(inputs);
    let left = nodes.len();
    // The active controller is last, so that the quorum elects a leader only once.
    if let Some(cluster) = inputs.cluster().filter(|_| left > 1) {
        nodes.retain(|&node| node != cluster.quorum.leader);
    }
    nodes.sort_by_key(|&node| inputs.is_ready(node));
    let &next = nodes.first()?;
    if let Some(&node) = nodes.iter().find(|&&node| blocker(inputs, node).is_none()) {
        return Some(restart(inputs, node));
    }
    let blocker = blocker(inputs, next).expect("no node can restart");
    let mut message = format!("node {next} restarts next ({left} left), but {blocker}");
    if outage(inputs, next) == Outage::VolumeLoss {
        let pod = &inputs.node(next).pod.as_ref().expect("only pods are due").name;
        message = format!(
            "{message}; keep the pod {pod} running, because its deleted volume is lost when it stops"
        );
    }
    Some(Activity::wait(Reason::RollingRestart, message).on(next))
}

/// Returns the nodes that need a restart.
pub(crate) fn due(inputs: Inputs<'_>) -> Vec<NodeId> {
    let is_due = |&(node, member): &(NodeId, &Member)| {
        let state = inputs.node(node);
        let Some(pod) = state.pod.as_ref().filter(|pod| pod.phase != PodPhase::Terminating) else {
            return false;
        };
        // A healthy node that is being drained will stop soon anyway.
        let is_needed = member.phase == MemberPhase::Active || pod.phase != PodPhase::Ready;
        state.workload == Workload::Running && is_needed && (pod.is_outdated || state.holds_deleted_volume())
    };
    inputs.membership.running().filter(is_due).map(|(node, _)| node).collect()
}

fn restart(inputs: Inputs<'_>, node: NodeId) -> Activity {
    let pod = inputs.node(node).pod.as_ref().expect("only pods are due");
    let is_volume_lost = outage(inputs, node) == Outage::VolumeLoss;
    let purpose = if is_volume_lost { "to replace its deleted volume" } else { "to apply the spec" };
    let mut message = format!("restarting node {node} {purpose} ({} left)", due(inputs).len());
    let cluster = inputs.cluster().filter(|_| inputs.is_ready(node));
    if let Some(interruption) = cluster.and_then(|cluster| safety::interruption(cluster, node)) {
        message = format!("{message}; {interruption}");
    }
    Activity::step(Reason::RollingRestart, Step::Restart(node, pod.uid.clone()), message).on(node)
}

fn outage(inputs: Inputs<'_>, node: NodeId) -> Outage {
    if inputs.node(node).holds_deleted_volume() { Outage::VolumeLoss } else { Outage::Restart }
}

/// Returns the reason that `node` must not restart now.
fn blocker(inputs: Inputs<'_>, node: NodeId) -> Option<String> {
    let outage = outage(inputs, node);
    let phase = inputs.node(node).phase().expect("only pods are due");
    match phase {
        PodPhase::Unscheduled | PodPhase::Down if outage == Outage::Restart => return None,
        PodPhase::Starting => return Some("it has only just started or lost its readiness".to_owned()),
        _ => {}
    }
    let is_in_the_way = |&(other, member): &(NodeId, &Member)| match inputs.node(other).phase() {
        _ if other == node => false,
        None | Some(PodPhase::Starting | PodPhase::Terminating) => true,
        Some(PodPhase::Ready) => false,
        Some(_) => phase == PodPhase::Ready && member.phase == MemberPhase::Active,
    };
    if let Some((other, _)) = inputs.membership.running().find(is_in_the_way) {
        let state = inputs.node(other);
        let has_failed = state.pod.as_ref().map_or(state.pod_rejection.is_some(), |pod| {
            !pod.is_outdated && !matches!(pod.phase, PodPhase::Starting | PodPhase::Terminating)
        });
        let advice = if has_failed { "; if the spec is the cause, correct or revert it" } else { "" };
        return Some(format!("{}{advice}", inputs.describe_unready(other)));
    }
    match &inputs.observed.cluster {
        Ok(cluster) => safety::blocker(inputs, cluster, node, outage),
        Err(_) if outage == Outage::Restart && is_cause_of_outage(inputs, node) => None,
        Err(error) => Some(format!("the state of the cluster is unknown: {error}")),
    }
}

/// Whether a running pod may restart although the cluster does not respond, because its outdated spec may be
/// the cause. A ready pod proves that the quorum works and that only the operator cannot reach it.
fn is_cause_of_outage(inputs: Inputs<'_>, node: NodeId) -> bool {
    if !inputs.observed.is_outage_lasting {
        return false;
    }
    let is_controller = inputs.membership.members[&node].roles.is_controller();
    inputs.membership.running().all(|(other, member)| {
        let pod = inputs.node(other).pod.as_ref();
        let is_new_spec_broken = pod.is_some_and(|pod| pod.phase == PodPhase::Down && !pod.is_outdated);
        let should_be_ready = !is_controller && !member.roles.is_broker();
        !is_new_spec_broken && inputs.is_ready(other) == should_be_ready
    })
}
