//! Replica placement by load and free space, while the balancer is in automatic mode.
//!
//! Each replica goes to the rack with the fewest of its partition, and there to the broker that is furthest from its share
//! of the topic. A share is larger if the broker has less load, but by a limited factor: the new topic may become the busiest.
//! A full disk gets a replica only if the racks or the replication factor require it.

use std::collections::BTreeMap;

use model::NodeId;

use super::{PlacementError, UsableBroker, check_brokers};
use crate::rng::SplitMix64;

/// The factor by which a broker's share of a topic may be above or below the even one.
const SHARE_FACTOR_MAX: f64 = 2.0;

/// The load of each broker. One that is missing is new, and counts as empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PlacementLoads(pub BTreeMap<NodeId, BrokerPressure>);

/// The load of a broker. The arrays have a value for its replicas, and one for its leaders.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct BrokerPressure {
    /// Its traffic, bytes and lack of space, as a multiple of the average.
    pub relative_load: [f64; 2],
    /// The number of partitions.
    pub counts: [f64; 2],
    /// Whether all its disks are too full for the balancer to add to them.
    pub is_full: bool,
    /// Whether the balancer replaces its replicas.
    pub is_gone: bool,
    /// Whether it leads a new partition only if no other broker can.
    pub is_excluded: bool,
}

/// The brokers' claims to the next replica or leadership of a topic. The lowest one wins.
struct Claims {
    /// The increase of each claim with each partition.
    steps: Vec<f64>,
    placed: Vec<f64>,
    claims: Vec<f64>,
}

impl PlacementLoads {
    /// Like [`super::place_replicas`].
    pub fn place(
        &self,
        brokers: &[UsableBroker],
        partitions: usize,
        replicas: usize,
        seed: u64,
    ) -> Result<Vec<Vec<NodeId>>, PlacementError> {
        check_brokers(brokers, replicas)?;
        let loads =
            Vec::from_iter(brokers.iter().map(|it| self.0.get(&it.node).copied().unwrap_or_default()));
        let racks =
            Vec::from_iter(brokers.iter().map(|it| brokers.iter().position(|other| other.rack == it.rack)));
        let mut rng = SplitMix64::new(seed);
        let mut holders = Claims::new(&loads, 0, partitions * replicas, &mut rng);
        let mut leaders = Claims::new(&loads, 1, partitions, &mut rng);
        let place_partition = |_| {
            let mut placed: Vec<usize> = Vec::with_capacity(replicas);
            while placed.len() < replicas {
                let rank = |at: usize| {
                    let in_rack = placed.iter().filter(|&&other| racks[other] == racks[at]).count();
                    let is_down = brokers[at].fenced;
                    let lacks_leader = loads[at].is_excluded && placed.is_empty();
                    (
                        is_down && (loads[at].is_gone || placed.is_empty()),
                        lacks_leader,
                        in_rack,
                        is_down,
                        loads[at].is_full,
                    )
                };
                let next = holders.take((0..brokers.len()).filter(|at| !placed.contains(at)), rank, &mut rng);
                placed.push(next);
            }
            let leader = leaders.take(
                placed.iter().copied(),
                |at| (brokers[at].fenced, loads[at].is_excluded),
                &mut rng,
            );
            placed.sort_by_key(|&at| at != leader);
            placed.into_iter().map(|at| brokers[at].node).collect()
        };
        Ok((0..partitions).map(place_partition).collect())
    }
}

impl Claims {
    /// Prepares for `total` replicas or leaders, depending on the index `role`.
    fn new(loads: &[BrokerPressure], role: usize, total: usize, rng: &mut SplitMix64) -> Self {
        let brokers = loads.len() as f64;
        let (share, average) =
            (total as f64 / brokers, loads.iter().map(|it| it.counts[role]).sum::<f64>() / brokers);
        // Counts that differ by little in comparison with the new topic hardly matter.
        let step =
            |it: &BrokerPressure| it.relative_load[role] * (it.counts[role] + share) / (average + share);
        let steps =
            Vec::from_iter(loads.iter().map(|it| step(it).clamp(1.0 / SHARE_FACTOR_MAX, SHARE_FACTOR_MAX)));
        let claims = steps.iter().map(|step| step * fraction(rng)).collect();
        Self { placed: vec![0.0; steps.len()], steps, claims }
    }

    /// Returns the candidate with the lowest `rank`, and then the lowest claim. The random part of a claim varies the
    /// brokers that share partitions, so that a broker fails over to all others.
    fn take<R: Ord>(
        &mut self,
        candidates: impl Iterator<Item = usize>,
        rank: impl Fn(usize) -> R,
        rng: &mut SplitMix64,
    ) -> usize {
        // The bits of positive numbers sort as the numbers do.
        let best =
            candidates.min_by_key(|&at| (rank(at), self.claims[at].to_bits())).expect("a broker is left");
        self.placed[best] += 1.0;
        self.claims[best] = self.steps[best] * (self.placed[best] + fraction(rng));
        best
    }
}

/// Returns a random number from 0 to 1.
fn fraction(rng: &mut SplitMix64) -> f64 {
    rng.next_u64() as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    const AVERAGE: BrokerPressure = BrokerPressure {
        relative_load: [1.0; 2],
        counts: [90.0, 30.0],
        is_full: false,
        is_gone: false,
        is_excluded: false,
    };

    /// Places 60 partitions on brokers with these racks, in which a capital is a fenced broker. Returns the replica counts.
    fn counts(racks: &str, loads: &[BrokerPressure], replicas: usize) -> Vec<usize> {
        let broker = |(id, rack): (i32, char)| UsableBroker {
            node: NodeId::new(id),
            rack: Some(rack.to_lowercase().collect()),
            fenced: rack.is_uppercase(),
        };
        let brokers = Vec::from_iter((0..).zip(racks.chars()).map(broker));
        let loads = PlacementLoads(brokers.iter().map(|it| it.node).zip(loads.iter().copied()).collect());
        let placed = loads.place(&brokers, 60, replicas, 7).expect("enough brokers");
        assert!(placed.iter().all(|it| !brokers[it[0].get() as usize].fenced), "{placed:?}");
        brokers.iter().map(|broker| placed.iter().filter(|it| it.contains(&broker.node)).count()).collect()
    }

    #[test]
    fn an_excluded_broker_leads_no_new_partition() {
        let excluded = BrokerPressure { is_excluded: true, ..AVERAGE };
        assert_eq!(counts("aaa", &[AVERAGE, excluded, AVERAGE], 1), [30, 0, 30]);
    }

    #[test]
    fn equal_loads_get_equal_shares_and_a_new_broker_a_larger_one() {
        assert_eq!(counts("aaaa", &[AVERAGE; 4], 2), [30; 4]);
        let shares = counts("aaaa", &[AVERAGE; 3], 1);
        assert!(shares[..3].iter().all(|it| (10..=12).contains(it)) && shares[3] >= 26, "{shares:?}");
    }

    #[test]
    fn a_full_disk_is_avoided_unless_its_rack_has_no_other_and_a_gone_broker_even_then() {
        let full = BrokerPressure { is_full: true, ..AVERAGE };
        assert_eq!(counts("aabc", &[full, AVERAGE, full, AVERAGE], 3), [0, 60, 60, 60]);
        assert_eq!(counts("aaBc", &[AVERAGE; 4], 3), [30, 30, 60, 60]);
        let gone = BrokerPressure { is_gone: true, ..AVERAGE };
        assert_eq!(counts("aaBc", &[AVERAGE, AVERAGE, gone, AVERAGE], 3), [60, 60, 0, 60]);
    }
}
