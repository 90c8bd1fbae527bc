//! Adds nodes to pools, and moves surplus nodes through the phases of decommissioning.
//!
//! Invariant: a node is unregistered, and its volumes are deleted, only after it has stopped and the cluster
//! then still shows no replica and no vote on it.

use model::NodeId;
use reassignment::BrokerAvailability;

use crate::desired::DesiredPool;
use crate::health;
use crate::inputs::Inputs;
use crate::membership::{Member, MemberPhase};
use crate::observed::{ClusterState, VolumeState, Workload};
use crate::refusal::check_brokers;
use crate::step::{Activity, Reason, Step, named};

/// Fills a pool: first with nodes that were leaving it, then with retired ones, then with new ones.
pub(crate) fn grow(inputs: Inputs<'_>) -> Option<Activity> {
    let membership = inputs.membership;
    let pools = inputs.desired.pools.iter();
    let mut short = pools.map(|pool| (pool, pool.replicas.saturating_sub(active(inputs, pool).len())));
    let (pool, missing) = short.find(|(_, missing)| *missing > 0)?;
    let needs_rebalance = membership.needs_rebalance || pool.roles.is_broker();

    let mut leaving = membership.current().filter(|(_, it)| it.phase != MemberPhase::Active);
    if let Some((node, _)) = leaving.find(|(_, member)| member.pool == pool.name) {
        let mut changed = membership.with_phase(&[node], MemberPhase::Active);
        changed.needs_rebalance = needs_rebalance;
        // A stopped broker must start first: the cluster may depend on it to respond.
        let step = match membership.members[&node].phase {
            MemberPhase::Stopping => Step::Save(membership.with_phase(&[node], MemberPhase::Draining)),
            _ if pool.roles.is_broker() => inputs.cluster().map(|_| Step::Uncordon(node, changed))?,
            _ => Step::Save(changed),
        };
        return Some(
            Activity::step(Reason::ScalingUp, step, format!("keeping node {node} after all")).on(node),
        );
    }

    let is_reusable = |(node, member): &(NodeId, &Member)| {
        let mut volumes = inputs.node(*node).volumes.keys();
        member.pool == pool.name && member.roles == pool.roles && volumes.all(|it| pool.volumes.contains(it))
    };
    let retired = membership.in_phase(MemberPhase::Retired).filter(is_reusable).take(missing);
    let retired: Vec<NodeId> = retired.map(|(node, _)| node).collect();
    let mut changed = membership.with_phase(&retired, MemberPhase::Active);
    (retired.len()..missing).for_each(|_| changed.add(pool));
    changed.needs_rebalance = needs_rebalance;
    let message = format!("growing the pool {} to {} nodes", pool.name, pool.replicas);
    Some(Activity::step(Reason::ScalingUp, Step::Save(changed), message))
}

/// Begins to decommission the nodes with the highest IDs in each pool that is too large.
pub(crate) fn shrink(inputs: Inputs<'_>) -> Option<Activity> {
    let surplus =
        inputs.desired.pools.iter().flat_map(|pool| active(inputs, pool).into_iter().skip(pool.replicas));
    let surplus: Vec<NodeId> = surplus.collect();
    let nodes = named(surplus.first().map(|_| &surplus)?);
    if !inputs.membership.is_formed {
        let cause = health::problem(inputs)?.message;
        let message = format!(
            "{cause}; {nodes} can be removed only after the first election, which needs all initial controllers, so \
             correct the settings of their pool, or use another cluster name"
        );
        return Some(Activity::wait(Reason::Creating, message));
    }
    if let Err(refusal) = check_brokers(inputs.desired, inputs.cluster()?) {
        return Some(Activity::wait(Reason::ScaleDownRefused, refusal.to_string()));
    }
    let changed = inputs.membership.with_phase(&surplus, MemberPhase::Draining);
    Some(Activity::step(Reason::ScalingDown, Step::Save(changed), format!("decommissioning {nodes}")))
}

/// Stops and unregisters the nodes that have been drained.
pub(crate) fn retire(inputs: Inputs<'_>) -> Option<Activity> {
    let membership = inputs.membership;
    let activity = |node, step, message| Some(Activity::step(Reason::ScalingDown, step, message).on(node));
    let cluster = inputs.cluster()?;
    if let Some((node, _)) = membership.in_phase(MemberPhase::Stopping).find(|it| !is_empty(cluster, it.0)) {
        let step = Step::Save(membership.with_phase(&[node], MemberPhase::Draining));
        return activity(node, step, format!("draining node {node} again, because it got new replicas"));
    }
    let is_drained = |&(node, member): &(NodeId, &Member)| {
        is_empty(cluster, node) && (!member.roles.is_broker() || can_spare_broker(inputs, cluster, node))
    };
    if let Some((node, _)) = membership.in_phase(MemberPhase::Draining).find(is_drained) {
        let step = Step::Save(membership.with_phase(&[node], MemberPhase::Stopping));
        return activity(node, step, format!("node {node} has no replicas and no vote"));
    }
    let stopping: Vec<NodeId> = membership.in_phase(MemberPhase::Stopping).map(|(node, _)| node).collect();
    if let Some(&node) = stopping.iter().find(|&&node| inputs.node(node).workload == Workload::Running) {
        return activity(node, Step::Stop(vec![node]), format!("stopping node {node}"));
    }
    let is_stopped =
        |node: NodeId| inputs.node(node).pod.is_none() && cluster.broker(node) == BrokerAvailability::Down;
    if let Some(&node) = stopping.iter().find(|&&node| is_stopped(node)) {
        let step = Step::Unregister(node, membership.with_phase(&[node], MemberPhase::Retired));
        return activity(node, step, format!("unregistering node {node}"));
    }
    let &node = stopping.first()?;
    let pod = inputs.node(node).pod.as_ref().filter(|pod| !pod.problem.is_empty());
    let problem = pod.map(|pod| format!(": {}", pod.problem)).unwrap_or_default();
    Some(Activity::wait(Reason::ScalingDown, format!("waiting for node {node} to stop{problem}")).on(node))
}

/// Deletes the objects of retired nodes, and frees the ID of a node that has none left.
pub(crate) fn clean_up(inputs: Inputs<'_>) -> Option<Activity> {
    inputs.membership.in_phase(MemberPhase::Retired).find_map(|(node, _)| {
        let state = inputs.node(node);
        let volume = state.volumes.iter().find(|(_, volume)| match volume {
            VolumeState::Pending | VolumeState::PendingOutdated => true,
            VolumeState::Bound | VolumeState::Undersized => inputs.desired.deletes_volumes,
            VolumeState::Deleting => false,
        });
        let (step, message) = if state.workload != Workload::Absent {
            (Step::DeleteNode(node), format!("deleting the objects of node {node}"))
        } else if let Some((name, _)) = volume {
            (Step::DeleteVolume(node, name.clone()), format!("deleting the volume {name} of node {node}"))
        } else if state.volumes.is_empty() {
            let mut changed = inputs.membership.clone();
            changed.members.remove(&node);
            (Step::Save(changed), format!("node {node} is decommissioned"))
        } else {
            return None;
        };
        Some(Activity::step(Reason::ScalingDown, step, message).on(node))
    })
}

/// Returns the nodes that stay in a pool, lowest ID first.
fn active(inputs: Inputs<'_>, pool: &DesiredPool) -> Vec<NodeId> {
    let members =
        inputs.membership.in_phase(MemberPhase::Active).filter(|(_, member)| member.pool == pool.name);
    members.map(|(node, _)| node).collect()
}

fn is_empty(cluster: &ClusterState, node: NodeId) -> bool {
    !cluster.quorum.voters.contains_key(&node) && cluster.replicas_on(node) == 0
}

/// Whether an empty broker stays empty, and another one serves clients and the operator without it.
fn can_spare_broker(inputs: Inputs<'_>, cluster: &ClusterState, node: NodeId) -> bool {
    let mut staying = inputs.membership.in_phase(MemberPhase::Active).filter(|(_, it)| it.roles.is_broker());
    cluster.broker(node) != BrokerAvailability::Active && staying.any(|(other, _)| inputs.is_ready(other))
}
