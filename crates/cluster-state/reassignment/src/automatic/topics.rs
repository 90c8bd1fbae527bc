//! Spreads the replicas and the leaders of each busy topic across the brokers.
//!
//! A broker may have more than its share of a topic while the traffic of the surplus is within the tolerance of a broker's
//! traffic. An idle topic therefore never moves for this goal, except in an exact plan, which tolerates no surplus.

use std::collections::BTreeSet;

use super::bands::{Band, Bands};
use super::input::Mobility;
use super::output::{Goal, Reason};
use super::planner::{BrokerPair, Planner};
use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole, TopicIdx};

/// The number of replicas that an exact plan compares for one move: enough to find a good size.
const CANDIDATES_MAX: usize = 64;

/// The most replicas and leaders of each topic that one broker should have, or `None` for any number.
pub struct TopicCaps(Vec<[Option<TopicCap>; 2]>);

#[derive(Clone, Copy)]
struct TopicCap {
    average: f64,
    count: usize,
}

/// Plans the moves of `role`. Returns their number.
pub fn spread(planner: &mut Planner<'_>, role: ReplicaRole) -> usize {
    let (bands, mut moves) = (Bands::new(planner), 0);
    let caps = [&bands.wide, &bands.narrow].map(|bands| TopicCaps::new(planner, bands));
    for topic in (0..caps[0].0.len()).map(TopicIdx) {
        let mut blocked = BTreeSet::new();
        while let Some(cap) = caps[usize::from(planner.started.contains(&Goal::Topic))].get(topic, role)
            && let Some((index, pair @ (from, to), disk)) =
                next_move(planner, topic, role, cap.count, &mut blocked)
        {
            let [source, target] = [from, to]
                .map(|broker| planner.assignment.count(broker, role, CountScope::Topic(topic)) as f64);
            let reason = Reason { goal: Goal::Topic, source, target, reference: cap.average };
            match disk {
                Some(disk) => planner.copy(index, pair, disk, reason),
                None => planner.hand_over(index, pair, reason),
            }
            moves += 1;
        }
    }
    moves
}

/// Returns a partition that a broker above `cap` can give to one with at least two fewer. A replica needs a disk.
///
/// An exact plan has far more moves, so it skips the `blocked` pairs, which had none, until its next round.
fn next_move(
    planner: &Planner<'_>,
    topic: TopicIdx,
    role: ReplicaRole,
    cap: usize,
    blocked: &mut BTreeSet<BrokerPair>,
) -> Option<(PartitionIdx, BrokerPair, Option<usize>)> {
    let (assignment, scope) = (&planner.assignment, CountScope::Topic(topic));
    let count = |broker: BrokerIdx| assignment.count(broker, role, scope);
    if planner.pool.iter().all(|&broker| count(broker) <= cap) {
        return None;
    }
    let ranked = assignment.ranked(role, scope);
    let pairs = ranked.iter().rev().take_while(|&&from| count(from) > cap).flat_map(|&from| {
        ranked.iter().take_while(move |&&to| count(to) + 2 <= count(from)).map(move |&to| (from, to))
    });
    pairs.into_iter().find_map(|pair @ (from, to)| {
        if blocked.contains(&pair) {
            return None;
        }
        let possible = assignment.partitions_of(from, role, scope).filter_map(|index| match role {
            ReplicaRole::Leader => planner.may_hand_over(index, pair).then_some((index, pair, None)),
            ReplicaRole::Replica
                if planner.mobility(index) == Mobility::Free && planner.may_copy(index, pair) =>
            {
                Some((index, pair, Some(planner.disk_for(index, to, planner.policy.disk_comfortable())?)))
            }
            ReplicaRole::Replica => None,
        });
        if !planner.is_exact {
            return possible.min_by_key(|&(index, ..)| planner.bytes(index));
        }
        // A replica that the plan copies anyway costs nothing more.
        let size = equalizing_size(planner, pair);
        let best = possible.take(CANDIDATES_MAX).min_by_key(|&(index, ..)| {
            (planner.is_original(index, from), planner.bytes(index).abs_diff(size))
        });
        if best.is_none() {
            blocked.insert(pair);
        }
        best
    })
}

/// Returns the size of the replicas whose moves would equalize the bytes of two brokers along with their counts.
fn equalizing_size(planner: &Planner<'_>, (from, to): BrokerPair) -> u64 {
    let gaps = planner.loads[from.0].plus(-1.0, &planner.loads[to.0]);
    (gaps.get(Goal::Bytes).max(0.0) / gaps.get(Goal::Replicas).max(2.0)) as u64
}

impl TopicCaps {
    /// Computes the caps that correspond to `bands`.
    pub fn new(planner: &Planner<'_>, bands: &[Band; 6]) -> Self {
        let tolerance = |goal: Goal| bands[goal.dimension()].tolerance;
        let caps = planner.assignment.topics().map(|(_, range)| {
            let (loads, partitions) = (&planner.cluster.loads[range.clone()], range.len() as f64);
            let replicas =
                partitions * planner.assignment.partition(PartitionIdx(range.start)).replicas.len() as f64;
            if planner.is_exact {
                // Every broker is above this cap, so replicas move until the counts differ by at most one.
                return [
                    Some(TopicCap { average: replicas / planner.pool.len().max(1) as f64, count: 0 }),
                    None,
                ];
            }
            let produce = loads.iter().map(|it| it.produce_rate as f64).sum::<f64>() / partitions;
            let fetch = loads.iter().map(|it| it.fetch_rate as f64).sum::<f64>() / partitions;
            let surpluses = [
                (replicas, tolerance(Goal::Writes) / produce),
                (partitions, (tolerance(Goal::Produce) / produce).min(tolerance(Goal::Fetch) / fetch)),
            ];
            surpluses.map(|(total, surplus)| {
                let average = total / planner.pool.len().max(1) as f64;
                let count = average.ceil() + surplus.floor();
                (count < partitions).then_some(TopicCap { average, count: count as usize })
            })
        });
        Self(caps.collect())
    }

    /// Whether moving `role` leaves the partition's topic within its caps, or at least as well spread.
    pub fn allow(
        &self,
        planner: &Planner<'_>,
        index: PartitionIdx,
        role: ReplicaRole,
        pair: BrokerPair,
    ) -> bool {
        let topic = planner.assignment.partition(index).topic;
        let allows = |role| {
            self.get(topic, role).is_none_or(|cap| {
                planner.assignment.count(pair.1, role, CountScope::Topic(topic)) < cap.count
                    || planner.assignment.keeps_topic_balanced(index, role, pair)
            })
        };
        allows(role) && (planner.leader(index) != pair.0 || allows(ReplicaRole::Leader))
    }

    fn get(&self, topic: TopicIdx, role: ReplicaRole) -> Option<TopicCap> {
        self.0[topic.0][role as usize]
    }
}
