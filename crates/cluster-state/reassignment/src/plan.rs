//! Computes the moves that achieve an operator's goal.
//!
//! A partition without a leader is never moved, because its data cannot be copied.

use std::cmp::Reverse;
use std::num::NonZeroUsize;

use model::{NodeId, TopicName, TopicPartition};

use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole, WorkingAssignment};
use crate::automatic;
use crate::layout::{BrokerAvailability, ClusterLayout, PartitionMove};
use crate::leaders::{self, LeaderScope};

/// The goal of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReassignmentGoal {
    /// Balance the load across the brokers that accept replicas. Cordoned brokers keep theirs.
    Balance,
    /// Move all replicas off these brokers. No other replica moves.
    Drain(Vec<NodeId>),
    /// Change the replication factor of these topics.
    SetReplicationFactor(Vec<TopicName>, NonZeroUsize),
}

/// The reason no plan exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// The broker does not exist.
    #[error("there is no broker {0}")]
    UnknownBroker(NodeId),
    /// The topic does not exist.
    #[error("there is no topic {0}")]
    UnknownTopic(TopicName),
    /// A broker with replicas is down, and the right balance depends on whether it returns.
    #[error("broker {0} has replicas and is down")]
    Down(NodeId),
    /// The replication factor exceeds the number of available brokers.
    #[error("too few brokers accept replicas for {partition} to have {replicas} replicas")]
    TooFewBrokers {
        /// The first partition that does not fit.
        partition: TopicPartition,
        /// Its target replication factor.
        replicas: usize,
    },
    /// A broker would run out of disk space.
    #[error(
        "broker {node} needs {needs_bytes} more bytes, but has only {free_bytes} bytes of free disk space"
    )]
    InsufficientDiskSpace {
        /// The broker id.
        node: NodeId,
        /// The net increase in its disk usage.
        needs_bytes: u64,
        /// Its free disk space.
        free_bytes: u64,
    },
}

impl ReassignmentGoal {
    /// Returns the partitions that do not meet this goal.
    pub fn unmet<'a>(&self, layout: &'a ClusterLayout) -> Vec<&'a TopicPartition> {
        let unmet = layout.partitions.iter().filter(|(name, partition)| match self {
            Self::Balance => false,
            Self::Drain(nodes) => partition.replicas.iter().any(|node| nodes.contains(node)),
            Self::SetReplicationFactor(topics, factor) => {
                topics.contains(&name.topic) && partition.replicas.len() != factor.get()
            }
        });
        unmet.map(|(name, _)| name).collect()
    }
}

/// Returns the moves that take `layout` to `goal`, sorted by partition. The result is deterministic.
pub fn plan(layout: &ClusterLayout, goal: &ReassignmentGoal) -> Result<Vec<PartitionMove>, PlanError> {
    let moves = match goal {
        ReassignmentGoal::Balance => balance(layout)?,
        ReassignmentGoal::Drain(nodes) => drain(layout, nodes)?,
        ReassignmentGoal::SetReplicationFactor(topics, factor) => replicate(layout, topics, factor.get())?,
    };
    let after = layout.after(&moves);
    let is_stuck = |name: &&TopicPartition| layout.partitions[*name].leader.is_none();
    assert!(goal.unmet(&after).iter().all(is_stuck), "the plan does not meet its goal");
    check_disk_space(layout, &after)?;
    Ok(moves)
}

fn balance(layout: &ClusterLayout) -> Result<Vec<PartitionMove>, PlanError> {
    let mut holders = layout.partitions.values().flat_map(|partition| &partition.replicas);
    if let Some(&node) = holders.find(|node| layout.brokers[node].state == BrokerAvailability::Down) {
        return Err(PlanError::Down(node));
    }
    Ok(automatic::exact::plan(layout))
}

fn drain(layout: &ClusterLayout, nodes: &[NodeId]) -> Result<Vec<PartitionMove>, PlanError> {
    if let Some(&node) = nodes.iter().find(|node| !layout.brokers.contains_key(node)) {
        return Err(PlanError::UnknownBroker(node));
    }
    let mut assignment = WorkingAssignment::new(layout, nodes);
    for index in largest_first(&assignment) {
        let original = assignment.partition(index).replicas.clone();
        let (leaving, staying): (Vec<_>, Vec<_>) =
            original.iter().partition(|&&it| nodes.contains(&assignment.node(it)));
        let Some(&last) = leaving.last() else { continue };
        // Remove the leaving replicas so that their racks are free. Keep one as a placeholder until the first
        // new replica replaces it.
        assignment.set_replicas(index, [&staying[..], &[last]].concat());
        let to = choose_broker(&assignment, index, Some(last), original.len())?;
        assignment.replace_replica(index, (last, to));
        add_replicas(&mut assignment, index, original.len())?;
    }
    leaders::balance(&mut assignment, LeaderScope::Changed);
    Ok(assignment.moves())
}

fn replicate(
    layout: &ClusterLayout,
    topics: &[TopicName],
    factor: usize,
) -> Result<Vec<PartitionMove>, PlanError> {
    let is_known = |topic: &TopicName| layout.partitions.keys().any(|name| name.topic == *topic);
    if let Some(topic) = topics.iter().find(|topic| !is_known(topic)) {
        return Err(PlanError::UnknownTopic(topic.clone()));
    }
    let mut assignment = WorkingAssignment::new(layout, &[]);
    for index in largest_first(&assignment) {
        if topics.contains(&assignment.partition(index).name.topic) {
            add_replicas(&mut assignment, index, factor)?;
            remove_replicas(&mut assignment, index, factor);
        }
    }
    leaders::balance(&mut assignment, LeaderScope::Changed);
    Ok(assignment.moves())
}

/// Returns the movable partitions, largest first, so that small ones fill the gaps.
fn largest_first(assignment: &WorkingAssignment<'_>) -> Vec<PartitionIdx> {
    let mut movable: Vec<_> = assignment
        .partitions()
        .filter(|&index| assignment.partition(index).original.leader.is_some())
        .collect();
    movable.sort_by_key(|&index| Reverse(assignment.partition(index).original.bytes));
    movable
}

fn add_replicas(
    assignment: &mut WorkingAssignment<'_>,
    index: PartitionIdx,
    factor: usize,
) -> Result<(), PlanError> {
    while assignment.partition(index).replicas.len() < factor {
        let to = choose_broker(assignment, index, None, factor)?;
        assignment.set_replicas(index, [&assignment.partition(index).replicas[..], &[to]].concat());
    }
    Ok(())
}

fn choose_broker(
    assignment: &WorkingAssignment<'_>,
    index: PartitionIdx,
    instead: Option<BrokerIdx>,
    replicas: usize,
) -> Result<BrokerIdx, PlanError> {
    let too_few =
        || PlanError::TooFewBrokers { partition: assignment.partition(index).name.clone(), replicas };
    assignment.best_broker(index, instead).ok_or_else(too_few)
}

/// Removes surplus replicas. Prefers out-of-sync replicas, then those on unavailable brokers, in crowded
/// racks, and on loaded brokers.
fn remove_replicas(assignment: &mut WorkingAssignment<'_>, index: PartitionIdx, factor: usize) {
    while assignment.partition(index).replicas.len() > factor {
        let partition_state = assignment.partition(index);
        let surplus = partition_state.replicas.iter().max_by_key(|&&broker| {
            let lags = !partition_state.original.isr.contains(&assignment.node(broker));
            let load_key =
                assignment.load_key(broker, ReplicaRole::Replica, CountScope::Topic(partition_state.topic));
            (
                lags,
                !assignment.accepts_replicas(broker),
                assignment.replicas_in_rack(index, broker, None),
                load_key,
            )
        });
        assignment.set_replicas(
            index,
            partition_state.replicas.iter().filter(|&broker| Some(broker) != surplus).copied().collect(),
        );
    }
}

fn check_disk_space(before: &ClusterLayout, after: &ClusterLayout) -> Result<(), PlanError> {
    for ((node, original), planned) in before.loads().into_iter().zip(after.loads().into_values()) {
        let needs_bytes = planned.bytes.saturating_sub(original.bytes);
        if let Some(free_bytes) = before.brokers[&node].free_bytes.filter(|&free| free < needs_bytes) {
            return Err(PlanError::InsufficientDiskSpace { node, needs_bytes, free_bytes });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
