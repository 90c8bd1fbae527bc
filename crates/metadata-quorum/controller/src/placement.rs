//! Rack-aware replica placement for new partitions, like Kafka's `StripedReplicaPlacer`.
//!
//! Each partition starts at the next rack and takes its replicas from the racks in round-robin order. Within
//! a rack, brokers are also used in round-robin order, unfenced ones first. Leaders are thus spread evenly
//! over the unfenced brokers, and a partition has two replicas in one rack only if there are fewer racks than
//! replicas.
//!
//! ```text
//!   rack a: 1 2   rack b: 3 4   rack c: 5 6      three replicas each
//!   p0 1 3 5      p1 3 6 1      p2 5 2 4 ...     the first is the leader
//! ```
//!
//! The brokers are shuffled with the seed, so that the first partitions of many small topics do not all land
//! on the lowest ids.

mod by_load;

use std::collections::BTreeMap;

use model::NodeId;

pub use self::by_load::{BrokerPressure, PlacementLoads};
use crate::rng::SplitMix64;

/// A broker that can host new replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsableBroker {
    /// The broker id.
    pub node: NodeId,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Whether the broker is fenced. It can host replicas, but they cannot lead or join the ISR yet.
    pub fenced: bool,
}

/// The reason replicas cannot be placed. The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// The replication factor exceeds the number of brokers.
    #[error(
        "The target replication factor of {requested} cannot be reached because only {brokers} broker(s) are registered or some \
         brokers have all their log directories cordoned."
    )]
    TooFewBrokers {
        /// The requested replication factor.
        requested: usize,
        /// The number of usable brokers.
        brokers: usize,
    },
    /// No broker can be the leader.
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    AllFenced,
}

/// The fenced or the unfenced brokers of one rack, used in round-robin order.
#[derive(Default)]
struct BrokerRoundRobin {
    nodes: Vec<NodeId>,
    next: usize,
}

impl BrokerRoundRobin {
    /// Returns the next broker that is not in `taken`, and advances past it.
    fn next_free(&mut self, taken: &[NodeId]) -> Option<NodeId> {
        let (index, node) = self.first_free(self.next, taken)?;
        self.next = index + 1;
        Some(node)
    }

    fn first_free(&self, from: usize, taken: &[NodeId]) -> Option<(usize, NodeId)> {
        let indexes = (0..self.nodes.len()).map(|step| (from + step) % self.nodes.len());
        indexes.map(|index| (index, self.nodes[index])).find(|(_, node)| !taken.contains(node))
    }
}

#[derive(Default)]
struct Rack {
    live: BrokerRoundRobin,
    fenced: BrokerRoundRobin,
    /// The number of partitions whose leader is in this rack.
    leader_count: usize,
}

impl Rack {
    fn next_leader(&mut self) -> NodeId {
        let leader = self.live.nodes[self.leader_count % self.live.nodes.len()];
        self.leader_count += 1;
        leader
    }

    /// Picks a follower in the leader's rack. Its distance from the leader grows with every round, so that a
    /// broker's partitions have different followers and fail over to different brokers.
    fn follower_in_leader_rack(&self, taken: &[NodeId]) -> Option<NodeId> {
        let count = self.live.nodes.len();
        let (round, leader_index) = ((self.leader_count - 1) / count, (self.leader_count - 1) % count);
        let distance = 1 + round % (count - 1).max(1);
        self.live.first_free(leader_index + distance, taken).map(|(_, node)| node)
    }
}

/// Returns the replicas for each of `partitions` partitions, in order of preference. The first replica is
/// always unfenced.
pub fn place_replicas(
    brokers: &[UsableBroker],
    partitions: usize,
    replicas: usize,
    seed: u64,
) -> Result<Vec<Vec<NodeId>>, PlacementError> {
    check_brokers(brokers, replicas)?;
    let mut racks = shuffled_racks(brokers, seed);
    Ok((0..partitions).map(|start| place_partition(&mut racks, start, replicas)).collect())
}

fn check_brokers(brokers: &[UsableBroker], replicas: usize) -> Result<(), PlacementError> {
    if replicas > brokers.len() {
        return Err(PlacementError::TooFewBrokers { requested: replicas, brokers: brokers.len() });
    }
    if brokers.iter().all(|broker| broker.fenced) { Err(PlacementError::AllFenced) } else { Ok(()) }
}

/// Groups the shuffled brokers by rack. Racks with an unfenced broker come first, since only they can provide
/// a leader.
fn shuffled_racks(brokers: &[UsableBroker], seed: u64) -> Vec<Rack> {
    let mut rng = SplitMix64::new(seed);
    let mut order: Vec<&UsableBroker> = brokers.iter().collect();
    rng.shuffle(&mut order);
    let mut racks: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
    for broker in order {
        let rack = racks.entry(broker.rack.as_deref()).or_default();
        let list = if broker.fenced { &mut rack.fenced } else { &mut rack.live };
        list.nodes.push(broker.node);
    }
    let mut racks: Vec<Rack> = racks.into_values().collect();
    rng.shuffle(&mut racks);
    racks.sort_by_key(|rack| rack.live.nodes.is_empty());
    racks
}

fn place_partition(racks: &mut [Rack], start: usize, replicas: usize) -> Vec<NodeId> {
    let count = racks.len();
    // Racks with an unfenced broker are sorted first.
    let leader_racks = racks.iter().take_while(|rack| !rack.live.nodes.is_empty()).count();
    let leader_rack = start % leader_racks;
    let mut placed = Vec::with_capacity(replicas);
    placed.push(racks[leader_rack].next_leader());
    // Terminates because each round over the racks places a replica while brokers remain.
    let mut index = leader_rack;
    while placed.len() < replicas {
        index = (index + 1) % count;
        let rack = &mut racks[index];
        let live = if index == leader_rack {
            rack.follower_in_leader_rack(&placed)
        } else {
            rack.live.next_free(&placed)
        };
        placed.extend(live.or_else(|| rack.fenced.next_free(&placed)));
    }
    placed
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use model::NodeId;
    use proptest::prelude::*;

    use super::{UsableBroker, place_replicas};

    /// Parses brokers like `1 2@rack 3!`, where `!` means fenced.
    fn brokers(text: &str) -> Vec<UsableBroker> {
        let parse = |word: &str| {
            let fenced = word.ends_with('!');
            let (id, rack) = match word.trim_end_matches('!').split_once('@') {
                Some((id, rack)) => (id, Some(rack.to_owned())),
                None => (word.trim_end_matches('!'), None),
            };
            UsableBroker { node: NodeId::new(id.parse().expect("an id")), rack, fenced }
        };
        text.split_whitespace().map(parse).collect()
    }

    /// Places the partitions and checks each broker's counts, as `ID:LEADERS/REPLICAS`.
    fn check(text: &str, partitions: usize, replicas: usize, expected: &str) {
        let actual = match place_replicas(&brokers(text), partitions, replicas, 7) {
            Err(error) => error.to_string(),
            Ok(placed) => {
                let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
                for replicas in &placed {
                    counts.entry(replicas[0].get()).or_default().0 += 1;
                    replicas.iter().for_each(|node| counts.entry(node.get()).or_default().1 += 1);
                }
                let words = counts.iter().map(|(id, (leads, holds))| format!("{id}:{leads}/{holds}"));
                words.collect::<Vec<_>>().join(" ")
            }
        };
        assert_eq!(actual, expected);
    }

    #[test]
    fn leaders_and_replicas_spread_evenly() {
        check("1 2 3", 9, 1, "1:3/3 2:3/3 3:3/3");
        check("1 2 3", 9, 3, "1:3/9 2:3/9 3:3/9");
        check("1@a 2@a 3@b 4@b 5@c 6@c", 12, 3, "1:2/6 2:2/6 3:2/6 4:2/6 5:2/6 6:2/6");
    }

    #[test]
    fn fenced_brokers_get_replicas_but_no_leaders() {
        check("1 2 3!", 4, 3, "1:2/4 2:2/4 3:0/4");
        check("1@a 2@b!", 2, 2, "1:2/2 2:0/2");
    }

    #[test]
    fn unfenced_brokers_are_preferred_within_a_rack() {
        check("1 2 3!", 4, 2, "1:2/4 2:2/4");
    }

    #[test]
    fn placement_errors_match_kafka() {
        check(
            "1 2",
            1,
            3,
            "The target replication factor of 3 cannot be reached because only 2 broker(s) are registered or some \
             brokers have all their log directories cordoned.",
        );
        check("1! 2!", 1, 1, "All brokers are currently fenced, or have all their log directories cordoned.");
        check(
            "",
            1,
            1,
            "The target replication factor of 1 cannot be reached because only 0 broker(s) are registered or some \
             brokers have all their log directories cordoned.",
        );
    }

    proptest! {
        #[test]
        fn replicas_are_distinct_spread_over_racks_and_led_by_an_unfenced_broker(
            racks in prop::collection::vec((0..4usize, any::<bool>()), 1..12),
            partitions in 1..20usize,
            replicas in 1..6usize,
            seed in any::<u64>(),
        ) {
            let brokers: Vec<UsableBroker> = racks.iter().enumerate().map(|(id, &(rack, fenced))| UsableBroker {
                node: NodeId::new(i32::try_from(id).expect("a small number")),
                rack: Some(rack.to_string()),
                fenced: fenced && id > 0,
            }).collect();
            let Ok(placed) = place_replicas(&brokers, partitions, replicas, seed) else {
                prop_assert!(replicas > brokers.len());
                return Ok(());
            };
            let by_id: BTreeMap<NodeId, &UsableBroker> = brokers.iter().map(|broker| (broker.node, broker)).collect();
            let all_racks: BTreeSet<_> = brokers.iter().map(|broker| &broker.rack).collect();
            for assignment in placed {
                prop_assert_eq!(assignment.iter().collect::<BTreeSet<_>>().len(), replicas);
                prop_assert!(!by_id[&assignment[0]].fenced);
                let used: BTreeSet<_> = assignment.iter().map(|node| &by_id[node].rack).collect();
                prop_assert_eq!(used.len(), replicas.min(all_racks.len()));
            }
        }
    }
}
