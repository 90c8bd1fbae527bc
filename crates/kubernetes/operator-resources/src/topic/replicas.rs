//! Plans the reassignments that change the replication factor of topics.
//!
//! A topic that is being reassigned gets no further moves, so a drain and a change of the replication factor do not
//! overwrite each other's targets.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use model::TopicName;
use reassignment::{ClusterLayout, PartitionMove, PlanError, ReassignmentGoal};

use crate::entity::Problem;

/// The number of partitions that move at once, including the moves of others. It bounds the load on the brokers.
const MOVES_MAX: usize = 32;

/// The next moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaPlan {
    /// The moves to start.
    pub moves: Vec<PartitionMove>,
    /// The topics that cannot get their replication factor.
    pub problems: BTreeMap<TopicName, Problem>,
}

/// Plans the next moves toward the replication factors in `wanted`.
pub fn plan_replicas(
    layout: &ClusterLayout,
    ongoing: &[PartitionMove],
    wanted: &BTreeMap<TopicName, NonZeroUsize>,
) -> ReplicaPlan {
    // Growth and shrinkage are planned apart, because only growth can fail.
    let mut groups: BTreeMap<(NonZeroUsize, bool), Vec<TopicName>> = BTreeMap::new();
    let mut grows: BTreeMap<&TopicName, bool> = BTreeMap::new();
    for (name, partition) in layout.partitions.iter().filter(|(_, partition)| partition.leader.is_some()) {
        if let Some(factor) = wanted.get(&name.topic).filter(|it| it.get() != partition.replicas.len()) {
            *grows.entry(&name.topic).or_default() |= factor.get() > partition.replicas.len();
        }
    }
    for (topic, grows) in grows {
        if !ongoing.iter().any(|it| it.partition.topic == *topic) {
            groups.entry((wanted[topic], grows)).or_default().push(topic.clone());
        }
    }
    let mut plan = ReplicaPlan::default();
    for ((factor, _), topics) in groups {
        let first = topics.iter().take(MOVES_MAX).cloned().collect();
        match reassignment::plan(layout, &ReassignmentGoal::SetReplicationFactor(first, factor)) {
            Ok(moves) => plan.moves.extend(moves),
            Err(error) => {
                plan.problems.extend(topics.into_iter().map(|topic| (topic, problem(&error, factor))))
            }
        }
    }
    plan.moves.truncate(MOVES_MAX.saturating_sub(ongoing.len()));
    assert!(plan.moves.iter().all(|it| wanted.contains_key(&it.partition.topic)), "another topic would move");
    plan
}

fn problem(error: &PlanError, factor: NonZeroUsize) -> Problem {
    let message = match error {
        // The error names a partition, which may belong to another tenant.
        PlanError::TooFewBrokers { .. } => {
            format!("spec.replicas: fewer than {factor} brokers accept replicas; lower it, or add brokers")
        }
        _ => format!("spec.replicas: {error}; lower it, or add storage"),
    };
    Problem::error("CannotReplicate", message)
}

#[cfg(test)]
mod tests {
    use model::{NodeId, PartitionIndex, TopicName, TopicPartition};
    use reassignment::{BrokerAvailability, BrokerLayout, ClusterLayout, PartitionLayout, PartitionMove};

    use super::{NonZeroUsize, ReplicaPlan, plan_replicas};

    fn name(text: &str) -> TopicName {
        TopicName::new(text).expect("a valid name")
    }

    /// Plans for three brokers, and topics `a` and `b` with their replicas on brokers 0 and 1. Only 1 is in sync.
    fn plan(partitions: i32, moving: &[&str], wanted: &[(&str, usize)]) -> ReplicaPlan {
        let mut layout = ClusterLayout::default();
        let broker = BrokerLayout { state: BrokerAvailability::Active, ..BrokerLayout::default() };
        layout.brokers.extend((0..3).map(|id| (NodeId::new(id), broker.clone())));
        let (replicas, leader) = (vec![NodeId::new(0), NodeId::new(1)], NodeId::new(1));
        let state = PartitionLayout { replicas, isr: vec![leader], leader: Some(leader), bytes: 1 };
        let partition =
            |topic, index| TopicPartition { topic: name(topic), partition: PartitionIndex::new(index) };
        for topic in ["a", "b"] {
            layout.partitions.extend((0..partitions).map(|index| (partition(topic, index), state.clone())));
        }
        let ongoing =
            |topic| PartitionMove { partition: partition(topic, 0), from: vec![], to: vec![], bytes: 0 };
        let wanted =
            wanted.iter().map(|&(topic, factor)| (name(topic), NonZeroUsize::new(factor).expect("not 0")));
        plan_replicas(&layout, &moving.iter().copied().map(ongoing).collect::<Vec<_>>(), &wanted.collect())
    }

    #[test]
    fn a_topic_that_does_not_fit_blocks_no_other_and_shrinking_keeps_the_replica_in_sync() {
        let plan = plan(1, &[], &[("a", 4), ("b", 1)]);
        assert_eq!(plan.problems.keys().collect::<Vec<_>>(), [&name("a")]);
        assert_eq!(plan.moves.iter().map(|it| &it.to[..]).collect::<Vec<_>>(), [[NodeId::new(1)]]);
    }

    #[test]
    fn moves_are_limited_and_leave_a_moving_topic_alone() {
        let moves = plan(100, &["a"], &[("a", 3), ("b", 3)]).moves;
        assert_eq!(moves.len(), 31);
        assert!(moves.iter().all(|it| it.partition.topic == name("b") && it.to.len() == 3));
    }
}
