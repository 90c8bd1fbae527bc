//! Creates volumes, and starts and stops nodes.
//!
//! A new node and a node that lost a volume need the same step: an empty volume, which the node formats.
//!
//! Invariant: empty volumes never replace the last copy of the metadata log, because the initial voters would
//! start a new cluster under the old ID.

use model::NodeId;

use crate::inputs::Inputs;
use crate::observed::{VolumeState, Workload};
use crate::step::{Activity, Reason, Step, named};

/// Creates the volumes that running nodes lack.
pub(crate) fn create_volumes(inputs: Inputs<'_>) -> Option<Activity> {
    let nodes = inputs.membership.running().map(|(node, _)| node);
    let nodes: Vec<NodeId> = nodes.filter(|&node| lacks_volume(inputs, node)).collect();
    if nodes.is_empty() {
        return None;
    }
    if !inputs.membership.is_formed {
        let message = format!("creating the volumes of {}", named(&nodes));
        return Some(Activity::step(Reason::Creating, Step::CreateVolumes(nodes), message));
    }
    let controllers = inputs.membership.running().filter(|(_, member)| member.roles.is_controller());
    let controllers: Vec<NodeId> = controllers.map(|(node, _)| node).collect();
    if !controllers.iter().any(|&node| has_metadata_volume(inputs, node)) {
        let message = format!(
            "all controllers ({}) have lost their volumes, and with them the cluster's metadata; restore their \
             PersistentVolumeClaims, and keep the remaining ones, which still have their records",
            named(&controllers)
        );
        return Some(Activity::wait(Reason::VolumesLost, message));
    }
    let initial = &inputs.membership.initial_voters;
    if !initial.is_empty() && !initial.iter().any(|&node| has_metadata_volume(inputs, node)) {
        return Some(forget_initial_voters(inputs, Reason::UpdatingVolumes));
    }
    let message = format!("creating empty volumes for {}", named(&nodes));
    Some(Activity::step(Reason::UpdatingVolumes, Step::CreateVolumes(nodes), message))
}

/// Deletes a claim that never got storage and no longer matches the spec. It is created again if the spec has it.
pub(crate) fn replace_unbound_claims(inputs: Inputs<'_>) -> Option<Activity> {
    let (node, name) = find_volume(inputs, |is_in_spec, state| {
        state == VolumeState::PendingOutdated || (state == VolumeState::Pending && !is_in_spec)
    })?;
    let message = format!("deleting the unbound claim {name} of node {node}");
    Some(Activity::step(Reason::UpdatingVolumes, Step::DeleteVolume(node, name), message).on(node))
}

/// Expands a volume. One that is larger than the spec requests stays as it is.
pub(crate) fn grow_volumes(inputs: Inputs<'_>) -> Option<Activity> {
    let (node, name) = find_volume(inputs, |_, state| state == VolumeState::Undersized)?;
    let message = format!("expanding the volume {name} of node {node}");
    Some(Activity::step(Reason::UpdatingVolumes, Step::GrowVolume(node, name), message).on(node))
}

/// Starts all nodes at once, because a quorum needs several.
pub(crate) fn start(inputs: Inputs<'_>) -> Option<Activity> {
    let nodes = inputs.membership.running().map(|(node, _)| node);
    let nodes = nodes.filter(|&node| inputs.node(node).workload != Workload::Running);
    let nodes: Vec<NodeId> = nodes.filter(|&node| !lacks_volume(inputs, node)).collect();
    let reason = if inputs.membership.is_formed { Reason::Starting } else { Reason::Creating };
    let message = format!("starting {}", named(nodes.first().map(|_| &nodes)?));
    Some(Activity::step(reason, Step::Start(nodes), message))
}

/// Records the first election.
pub(crate) fn form(inputs: Inputs<'_>) -> Option<Activity> {
    inputs.cluster().filter(|_| !inputs.membership.is_formed)?;
    let mut formed = inputs.membership.clone();
    formed.is_formed = true;
    // A sole initial voter with an empty volume would start a new quorum without contacting any other node.
    if formed.initial_voters.len() == 1 {
        formed.initial_voters.clear();
    }
    Some(Activity::step(Reason::Creating, Step::Save(formed), "the quorum has elected a leader".to_owned()))
}

/// Stops the brokers and then the controllers, which a broker's controlled shutdown needs.
pub(crate) fn stop(inputs: Inputs<'_>) -> Option<Activity> {
    if let Some((node, _)) = inputs.membership.running().find(|it| inputs.node(it.0).holds_deleted_volume()) {
        let message = format!(
            "a PersistentVolumeClaim of node {node} was deleted, so stopping the node would destroy its data; \
             unset spec.stopped until the volume is replaced"
        );
        return Some(Activity::wait(Reason::Stopping, message).on(node));
    }
    for is_controller in [false, true] {
        let group = inputs.membership.current().filter(|(_, it)| it.roles.is_controller() == is_controller);
        let group: Vec<NodeId> = group.map(|(node, _)| node).collect();
        let running = group.iter().copied().filter(|&node| inputs.node(node).workload == Workload::Running);
        let running: Vec<NodeId> = running.collect();
        if !running.is_empty() {
            let message = format!("stopping {}", named(&running));
            return Some(Activity::step(Reason::Stopping, Step::Stop(running), message));
        }
        if let Some(&node) = group.iter().find(|&&node| inputs.node(node).pod.is_some()) {
            return Some(
                Activity::wait(Reason::Stopping, format!("waiting for node {node} to stop")).on(node),
            );
        }
    }
    Some(Activity::wait(
        Reason::Stopped,
        "all nodes are stopped; unset spec.stopped to start them".to_owned(),
    ))
}

/// Makes controllers with empty volumes join as observers from now on.
pub(crate) fn forget_initial_voters(inputs: Inputs<'_>, reason: Reason) -> Activity {
    assert!(inputs.membership.is_formed, "the first election needs the initial voters");
    let mut changed = inputs.membership.clone();
    changed.initial_voters.clear();
    Activity::step(reason, Step::Save(changed), "discarding the list of initial voters".to_owned())
}

/// `is_match` gets whether the pool has the volume, and its state.
fn find_volume(inputs: Inputs<'_>, is_match: fn(bool, VolumeState) -> bool) -> Option<(NodeId, String)> {
    inputs.membership.running().find_map(|(node, _)| {
        let mut volumes = inputs.node(node).volumes.iter();
        let (name, _) =
            volumes.find(|(name, state)| is_match(inputs.pool(node).volumes.contains(name), **state))?;
        Some((node, name.clone()))
    })
}

fn lacks_volume(inputs: Inputs<'_>, node: NodeId) -> bool {
    inputs.pool(node).volumes.iter().any(|name| !inputs.node(node).volumes.contains_key(name))
}

fn has_metadata_volume(inputs: Inputs<'_>, node: NodeId) -> bool {
    let state = inputs.node(node);
    match inputs.pool(node).volumes.first().and_then(|name| state.volumes.get(name)) {
        Some(VolumeState::Bound | VolumeState::Undersized) => true,
        Some(VolumeState::Deleting) => state.holds_deleted_volume(),
        Some(VolumeState::Pending | VolumeState::PendingOutdated) | None => false,
    }
}
