//! Balances replica counts across racks and brokers.

use std::collections::BTreeSet;

use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole, WorkingAssignment};

/// The number of candidate replicas considered per step: enough to pick a good size, without scanning the
/// whole broker.
const CANDIDATES_MAX: usize = 64;

/// The source and the target broker of a move.
type BrokerPair = (BrokerIdx, BrokerIdx);

/// Moves replicas to racks where their partition has fewer. Returns the number of moves.
pub fn spread_over_racks(assignment: &mut WorkingAssignment<'_>) -> usize {
    let mut steps = 0;
    for index in assignment.partitions() {
        while let Some(transfer) = find_rack_move(assignment, index) {
            assignment.replace_replica(index, transfer);
            steps += 1;
        }
    }
    steps
}

fn find_rack_move(assignment: &WorkingAssignment<'_>, index: PartitionIdx) -> Option<BrokerPair> {
    let partition_state = assignment.partition(index);
    let load_key =
        |broker| assignment.load_key(broker, ReplicaRole::Replica, CountScope::Topic(partition_state.topic));
    let available =
        partition_state.replicas.iter().copied().filter(|&broker| assignment.accepts_replicas(broker));
    let (in_rack, _, from) =
        available.map(|it| (assignment.replicas_in_rack(index, it, Some(it)), load_key(it), it)).max()?;
    let to = assignment.best_broker(index, Some(from))?;
    (assignment.can_move(index, (from, to)) && assignment.replicas_in_rack(index, to, Some(from)) < in_rack)
        .then_some((from, to))
}

/// Moves replicas away from brokers that have at least two more in `scope` than another. Returns the number
/// of moves.
pub fn balance(assignment: &mut WorkingAssignment<'_>, scope: CountScope) -> usize {
    let (mut steps, mut blocked) = (0, BTreeSet::new());
    while let Some((index, transfer)) = next_move(assignment, scope, &mut blocked) {
        assignment.replace_replica(index, transfer);
        steps += 1;
    }
    steps
}

/// Finds a move from the most to the least loaded broker. Pairs with no possible move, usually because of
/// racks, are added to `blocked` and skipped from then on.
fn next_move(
    assignment: &WorkingAssignment<'_>,
    scope: CountScope,
    blocked: &mut BTreeSet<BrokerPair>,
) -> Option<(PartitionIdx, BrokerPair)> {
    let ranked = assignment.ranked(ReplicaRole::Replica, scope);
    let count = |broker| assignment.count(broker, ReplicaRole::Replica, scope);
    for &from in ranked.iter().rev() {
        for &to in ranked.iter().take_while(|&&to| count(to) + 2 <= count(from)) {
            if !blocked.contains(&(from, to))
                && let Some(index) = choose(assignment, scope, (from, to))
            {
                return Some((index, (from, to)));
            }
            blocked.insert((from, to));
        }
    }
    None
}

/// Picks the replica to move. Prefers one that the plan already copies, and then the size that equalizes
/// bytes along with counts.
fn choose(
    assignment: &WorkingAssignment<'_>,
    scope: CountScope,
    transfer @ (from, to): BrokerPair,
) -> Option<PartitionIdx> {
    let count = |broker| assignment.count(broker, ReplicaRole::Replica, CountScope::All) as u64;
    let target_bytes = assignment.bytes(from).saturating_sub(assignment.bytes(to))
        / count(from).saturating_sub(count(to)).max(2);
    let is_movable = |&index: &PartitionIdx| {
        assignment.keeps_topic_balanced(index, ReplicaRole::Replica, transfer)
            && assignment.can_move(index, transfer)
    };
    assignment
        .partitions_of(from, ReplicaRole::Replica, scope)
        .filter(is_movable)
        .take(CANDIDATES_MAX)
        .min_by_key(|&index| {
            let original = assignment.partition(index).original;
            (original.replicas.contains(&assignment.node(from)), original.bytes.abs_diff(target_bytes))
        })
}
