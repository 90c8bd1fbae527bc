//! Evens out the stored bytes in an exact plan. Swapping a large replica with a small one keeps the counts equal.

use std::collections::BTreeMap;

use super::output::{Goal, Reason};
use super::planner::Planner;
use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole, WorkingAssignment};

/// Brokers count as balanced if they differ by less than a fifth of the fuller one's bytes. Log sizes
/// fluctuate, and every move has a cost.
const GAP_DIVISOR: u64 = 5;
/// They also count as balanced within two default-size segments, since retention deletes whole segments.
const GAP_BYTES_MIN: u64 = 2 << 30;
/// A swap must reduce the gap by more than half of the bytes that it copies.
const COST_DIVISOR: u64 = 2;

/// Moves the large replica from the first broker to the second, and the small one back.
struct Swap {
    transfer: (BrokerIdx, BrokerIdx),
    large: PartitionIdx,
    small: PartitionIdx,
}

/// Swaps replicas between brokers with very different disk usage.
pub fn even_out_bytes(planner: &mut Planner<'_>) {
    while let Some(Swap { transfer: (full, empty), large, small }) = next_swap(&planner.assignment) {
        for (index, pair @ (_, to)) in [(large, (full, empty)), (small, (empty, full))] {
            let disk = planner.disk_for(index, to, planner.policy.disk_threshold);
            planner.copy(index, pair, disk.expect("the disks are unlimited"), Reason::of(Goal::Bytes));
        }
    }
}

fn next_swap(assignment: &WorkingAssignment<'_>) -> Option<Swap> {
    let mut ranked: Vec<BrokerIdx> = assignment.available_brokers().collect();
    ranked.sort_by_key(|&broker| assignment.bytes(broker));
    ranked.iter().rev().find_map(|&full| {
        let gap_min = GAP_BYTES_MIN.max(assignment.bytes(full) / GAP_DIVISOR);
        let mut emptier =
            ranked.iter().take_while(|&&it| assignment.bytes(it) + gap_min <= assignment.bytes(full));
        emptier.find_map(|&empty| best_swap(assignment, (full, empty)))
    })
}

/// Returns the swap that reduces the gap the most: within one topic, or between two topics that stay
/// balanced.
fn best_swap(
    assignment: &WorkingAssignment<'_>,
    transfer @ (full, empty): (BrokerIdx, BrokerIdx),
) -> Option<Swap> {
    let (back, gap) = ((empty, full), assignment.bytes(full) - assignment.bytes(empty));
    let size = |index| assignment.partition(index).original.bytes;
    // A replica can be swapped for one of the same topic, or for any other if both topics stay balanced.
    let kinds = |index, transfer| {
        let is_surplus = assignment.keeps_topic_balanced(index, ReplicaRole::Replica, transfer);
        [Some(assignment.partition(index).topic)].into_iter().chain(is_surplus.then_some(None))
    };
    let movable = |transfer: (_, _)| {
        assignment
            .partitions_of(transfer.0, ReplicaRole::Replica, CountScope::All)
            .filter(move |&index| assignment.can_move(index, transfer))
    };
    let mut smallest = BTreeMap::new();
    for index in movable(back) {
        for kind in kinds(index, back) {
            let current = smallest.entry(kind).or_insert(index);
            *current = std::cmp::min_by_key(*current, index, |&index| size(index));
        }
    }
    let smallest = &smallest;
    let swaps = movable(transfer).flat_map(|large| {
        kinds(large, transfer)
            .filter_map(move |kind| Some(Swap { transfer, large, small: *smallest.get(&kind)? }))
    });
    let gain =
        |swap: &Swap| gap.saturating_sub(gap.abs_diff(2 * size(swap.large).saturating_sub(size(swap.small))));
    swaps.filter(|swap| gain(swap) > (size(swap.large) + size(swap.small)) / COST_DIVISOR).max_by_key(gain)
}
