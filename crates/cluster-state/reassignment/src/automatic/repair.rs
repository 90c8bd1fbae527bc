//! Replaces lost replicas, and those that share a rack although another one is free.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::input::Mobility;
use super::output::{Goal, Obstacle, Reason, UnmetGoal};
use super::planner::Planner;
use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole};

/// The partitions that cannot move, by the reason.
type Blocked = BTreeMap<Obstacle, BTreeSet<PartitionIdx>>;

/// Plans the repairs. Partitions with the fewest in-sync replicas come first, and then the largest, so that small ones
/// fill the gaps.
pub fn replace_lost_replicas(planner: &mut Planner<'_>) {
    let (assignment, mut blocked) = (&planner.assignment, Blocked::new());
    let brokers = (0..planner.loads.len()).map(BrokerIdx);
    let cluster = planner.cluster;
    let is_last_resort = |broker: &BrokerIdx| cluster.last_resort.contains(&assignment.node(*broker));
    let targets = [
        Vec::from_iter(planner.pool.iter().copied().filter(|it| !is_last_resort(it))),
        Vec::from_iter(brokers.clone().filter(is_last_resort)),
    ];
    let mut lost = Vec::new();
    for broker in brokers {
        let node = assignment.node(broker);
        let is_lost = |it: &PartitionIdx| {
            cluster.gone.contains(&node) || cluster.failed_replicas.contains(&(it.0, node))
        };
        let partitions = assignment.partitions_of(broker, ReplicaRole::Replica, CountScope::All);
        lost.extend(partitions.filter(is_lost).map(|it| (it, broker)));
    }
    lost.sort_by_key(|&(index, _)| {
        (assignment.partition(index).original.isr.len(), Reverse(planner.bytes(index)))
    });
    for (index, from) in lost {
        let fits = |to| {
            planner
                .disk_for(index, to, planner.policy.disk_limit())
                .filter(|_| !planner.is_original(index, to))
        };
        let target = targets.iter().find_map(|it| planner.best_target_among(it, index, from, fits));
        let obstacle = match planner.mobility(index) {
            Mobility::Moving => continue,
            Mobility::Excluded => Obstacle::Excluded,
            Mobility::NoSource => Obstacle::NoSource,
            Mobility::OtherSettings => Obstacle::OtherSettings,
            _ if let Some((to, disk)) = target => {
                planner.copy(index, (from, to), disk, Reason::of(Goal::Repair));
                continue;
            }
            _ if planner.assignment.best_broker(index, Some(from)).is_none() => Obstacle::NoBroker,
            _ => Obstacle::NoSpace,
        };
        blocked.entry(obstacle).or_default().insert(index);
    }
    report(planner, Goal::Repair, blocked);
}

/// Plans the moves to racks where a partition has fewer replicas.
pub fn spread_over_racks(planner: &mut Planner<'_>) {
    let racks = BTreeSet::from_iter(planner.pool.iter().map(|&broker| planner.assignment.rack(broker)));
    if racks.len() < 2 {
        return;
    }
    // While racks are being introduced, the first broker with one would get a replica of every partition.
    let mut nodes = planner.pool.iter().map(|&broker| planner.assignment.node(broker));
    if !planner.is_exact
        && let Some(node) = nodes.find(|node| planner.cluster.layout.brokers[node].rack.is_none())
    {
        planner.unmet.push(UnmetGoal::MissingRack(node));
        return;
    }
    let mut blocked = Blocked::new();
    for index in
        planner.assignment.partitions().filter(|&it| planner.cluster.loads[it.0].mobility == Mobility::Free)
    {
        while let Some((from, others)) = crowded_replica(planner, index) {
            let is_better =
                |to: BrokerIdx| planner.assignment.replicas_in_rack(index, to, Some(from)) < others;
            if !racks.iter().copied().any(is_better) {
                break;
            }
            let fits =
                |to| planner.disk_for(index, to, planner.policy.disk_threshold).filter(|_| is_better(to));
            let Some((to, disk)) = planner.best_target(index, from, fits) else {
                if planner.assignment.best_broker(index, Some(from)).is_some_and(is_better) {
                    blocked.entry(Obstacle::NoSpace).or_default().insert(index);
                }
                break;
            };
            planner.copy(index, (from, to), disk, Reason::of(Goal::Racks));
        }
    }
    report(planner, Goal::Racks, blocked);
}

/// Returns the most loaded replica in the partition's fullest rack, and the number of others there, if there are any.
fn crowded_replica(planner: &Planner<'_>, index: PartitionIdx) -> Option<(BrokerIdx, usize)> {
    let assignment = &planner.assignment;
    let planned = assignment.partition(index);
    let replicas = planned.replicas.iter().copied();
    let crowded = replicas
        .map(|it| (it, assignment.replicas_in_rack(index, it, Some(it))))
        .filter(|(_, others)| *others > 0);
    if planner.is_exact {
        // A command leaves cordoned brokers as they are.
        let movable = crowded.filter(|&(it, _)| assignment.accepts_replicas(it));
        let scope = CountScope::Topic(planned.topic);
        return movable
            .max_by_key(|&(it, others)| (others, assignment.load_key(it, ReplicaRole::Replica, scope)));
    }
    crowded
        .filter(|&(it, _)| planner.is_original(index, it))
        .max_by_key(|&(it, others)| (others, assignment.bytes(it)))
}

fn report(planner: &mut Planner<'_>, goal: Goal, blocked: Blocked) {
    for (obstacle, partitions) in blocked {
        let first = planner.assignment.partition(*partitions.first().expect("an entry has a partition"));
        let (first, count) = (first.name.clone(), partitions.len());
        planner.unmet.push(UnmetGoal::Partitions { goal, obstacle, first, count });
    }
}
