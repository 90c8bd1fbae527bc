//! Applies the restart rules of `diagnosis` to the pods and the metadata, and words the result.
//!
//! A voter or a replica counts as in sync only if its pod has settled too.

use diagnosis::health::{HostedPartition, Outage, PartitionRisk};
use model::{NodeId, TopicPartition};
use reassignment::BrokerAvailability;

use crate::inputs::Inputs;
use crate::observed::{ClusterState, VoterProgress};

/// Returns the reason that `node` must not stop now.
pub(crate) fn blocker(
    inputs: Inputs<'_>,
    cluster: &ClusterState,
    node: NodeId,
    outage: Outage,
) -> Option<String> {
    quorum_blocker(inputs, cluster, node, outage).or_else(|| {
        cluster.partitions_on(node).find_map(|name| partition_blocker(inputs, cluster, name, node, outage))
    })
}

/// Describes the unavoidable interruption that a restart of `node` causes.
pub(crate) fn interruption(cluster: &ClusterState, node: NodeId) -> Option<String> {
    let voters = cluster.quorum.voters.len();
    if cluster.quorum.voters.contains_key(&node) && !Outage::Optional.spares_voter(voters, voters - 1) {
        return Some("the quorum has fewer than three voters, so it is unavailable meanwhile".to_owned());
    }
    let mut names = cluster.partitions_on(node);
    let name = names.find(|name| cluster.settled_replicas(name).len() <= min_isr(cluster, name))?;
    Some(format!("{name} has no more replicas than min.insync.replicas, so it rejects writes meanwhile"))
}

/// Whether any one pod may be evicted.
pub(crate) fn allows_eviction(inputs: Inputs<'_>) -> bool {
    let Some(cluster) = inputs.cluster() else { return false };
    inputs.membership.running().all(|(node, _)| {
        inputs.is_ready(node)
            && !inputs.node(node).holds_deleted_volume()
            && blocker(inputs, cluster, node, Outage::Restart).is_none()
    })
}

/// Whether a voter counts toward the majority.
pub(crate) fn is_voting(inputs: Inputs<'_>, cluster: &ClusterState, node: NodeId) -> bool {
    let voter = cluster.quorum.voters.get(&node);
    voter.is_some_and(|voter| voter.progress == VoterProgress::InSync) && inputs.is_settled(node)
}

/// Returns the voters other than `node` that do not count toward the majority.
pub(crate) fn failed_voters(inputs: Inputs<'_>, cluster: &ClusterState, node: NodeId) -> Vec<NodeId> {
    let others = cluster.quorum.voters.keys().copied().filter(|&other| other != node);
    others.filter(|&other| !is_voting(inputs, cluster, other)).collect()
}

fn quorum_blocker(
    inputs: Inputs<'_>,
    cluster: &ClusterState,
    node: NodeId,
    outage: Outage,
) -> Option<String> {
    if cluster.quorum.voters.get(&node)?.progress == VoterProgress::DirectoryLost {
        return None;
    }
    let voters = cluster.quorum.voters.len();
    let failed = failed_voters(inputs, cluster, node);
    (!outage.spares_voter(voters, voters - 1 - failed.len())).then(|| match failed.first() {
        Some(other) => format!("the quorum would lose its majority, because voter {other} is not in sync"),
        None => "the quorum needs three voters to replace a volume; add controllers".to_owned(),
    })
}

fn partition_blocker(
    inputs: Inputs<'_>,
    cluster: &ClusterState,
    name: &TopicPartition,
    node: NodeId,
    outage: Outage,
) -> Option<String> {
    let partition = &cluster.layout.partitions[name];
    let in_sync = |other: &&NodeId| {
        **other != node
            && partition.isr.contains(other)
            && !cluster.degraded.contains(*other)
            && inputs.is_settled(**other)
    };
    let remaining = partition.replicas.iter().filter(in_sync).count();
    // A replica that is catching up may have joined the ISR since it was observed.
    let may_join = partition.leader.is_some() && cluster.broker(node) != BrokerAvailability::Down;
    let damaged = cluster.damaged.get(name).map_or(&[][..], Vec::as_slice);
    let risk = outage.partition_risk(HostedPartition {
        replicas: cluster.settled_replicas(name).len(),
        min_isr: min_isr(cluster, name),
        has_leader: partition.leader.is_some(),
        may_be_in_isr: partition.isr.contains(&node) || may_join,
        others_in_sync: remaining,
        others_damaged: damaged.iter().filter(in_sync).count(),
        is_damaged: damaged.contains(&node),
    })?;
    if risk == PartitionRisk::LastIntactCopy {
        return Some(format!(
            "the other in-sync replicas of {name} are damaged; `kastle doctor` shows their repair"
        ));
    }
    let PartitionRisk::TooFewInSync { required } = risk else {
        let advice =
            if partition.replicas.len() == 1 { "; raise the topic's replication factor" } else { "" };
        return Some(format!("no other broker has all records of {name}{advice}"));
    };
    let lagging = partition.replicas.iter().find(|other| **other != node && !in_sync(other))?;
    Some(format!(
        "{name} would have {remaining} of the {required} in-sync replicas that it needs, because its replica on \
         node {lagging} is not in sync"
    ))
}

/// A topic that was created after the configs were read needs all its replicas.
fn min_isr(cluster: &ClusterState, name: &TopicPartition) -> usize {
    cluster.min_isr.get(&name.topic).copied().unwrap_or(usize::MAX)
}
