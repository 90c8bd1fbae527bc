//! Finds the first reason that a cluster is not ready, when there is nothing to change.

use crate::inputs::Inputs;
use crate::observed::{ClusterState, PodPhase};
use crate::safety::is_voting;
use crate::step::{Activity, Reason};

/// Reports a pod, a voter or a partition that is not healthy.
pub(crate) fn problem(inputs: Inputs<'_>) -> Option<Activity> {
    let reason = if inputs.membership.is_formed { Reason::Degraded } else { Reason::Creating };
    let unready = inputs.membership.running().map(|(node, _)| node).filter(|&node| !inputs.is_ready(node));
    // Without a quorum no pod is ready, so a pod that does not run at all is the likelier cause.
    let runs = |node: &_| matches!(inputs.node(*node).phase(), Some(PodPhase::Starting | PodPhase::Unready));
    if let Some(node) = unready.min_by_key(runs) {
        return Some(Activity::wait(reason, inputs.describe_unready(node)).on(node));
    }
    let message = match &inputs.observed.cluster {
        Ok(cluster) => cluster_problem(inputs, cluster)?,
        Err(error) => format!("the state of the cluster is unknown: {error}"),
    };
    Some(Activity::wait(reason, message))
}

fn cluster_problem(inputs: Inputs<'_>, cluster: &ClusterState) -> Option<String> {
    if let Some(node) = cluster.quorum.voters.keys().find(|&&node| !is_voting(inputs, cluster, node)) {
        return Some(format!("voter {node} is not in sync"));
    }
    let mut unhealthy = cluster.layout.partitions.iter().filter_map(|(name, partition)| {
        let lagging = cluster.settled_replicas(name).iter().find(|node| !partition.isr.contains(node));
        (partition.leader.is_none() || lagging.is_some()).then_some((name, partition.leader, lagging))
    });
    let (name, leader, lagging) = unhealthy.next()?;
    let cause = match leader.and(lagging) {
        Some(node) => format!("its replica on node {node} is not in sync"),
        None => "it has no leader".to_owned(),
    };
    Some(format!(
        "{} partitions are under-replicated or offline, including {name}: {cause}",
        1 + unhealthy.count()
    ))
}
