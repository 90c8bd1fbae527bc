//! Properties of the plans for random clusters. [`World`] checks the racks and the disks at each move.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::world::{GB, MB, World};
use crate::automatic::*;
use crate::layout::BrokerAvailability;

const CLUSTERS: u64 = 3_000;

/// Returns a cluster with uneven racks, disks, sizes and traffic. Some brokers are new, gone or cordoned.
fn random_world(rng: &mut Rng) -> World {
    let (brokers, racks) = (rng.usize(2..=9), rng.u8(1..=4));
    let mut world = World::new(&String::from_iter((0..brokers).map(|_| char::from(b'a' + rng.u8(..racks)))));
    (0..rng.u8(..3)).for_each(|_| world.add_disk(rng.i32(0..brokers as i32), rng.u64(100..2_000) * GB));
    let (used, size_max) = (rng.usize(1..=brokers), [MB, 5 * GB, 60 * GB, 200 * GB][rng.usize(..4)]);
    for topic in (0..rng.u8(1..=5)).map(|number| format!("t{number}")) {
        let (factor, typical, rate) =
            (rng.usize(1..=used.min(4)), rng.u64(..=size_max), [0, MB, 20 * MB][rng.usize(..3)]);
        let is_excluded = rng.u8(..12) == 0;
        for index in 0..rng.i32(1..=12) {
            let (mut disks, bytes) = (Vec::from_iter(0..used), rng.u64(typical / 2..=typical));
            rng.shuffle(&mut disks);
            disks.retain(|&disk| world.disks[disk].free > bytes);
            disks.truncate(factor);
            if !disks.is_empty() {
                world.add_partition((&topic, index), bytes, disks);
                let load = &mut world.partition(&topic, index).load;
                (load.produce_rate, load.fetch_rate) = (rng.u64(..=rate), rng.u64(..=3 * rate));
                load.mobility = if is_excluded { Mobility::Excluded } else { Mobility::Free };
            }
        }
    }
    for id in 0..brokers as i32 {
        match rng.u8(..20) {
            0 | 1 => world.give_up(id),
            2 => world.cordon(id),
            _ => {}
        }
    }
    world
}

/// Selects moves as a controller does whose brokers have free slots in any order: those of one partition keep theirs, and
/// a leadership waits for the copies before it.
fn choose_some(rng: &mut Rng, moves: &mut Vec<PlannedMove>) -> usize {
    let (mut delayed, mut is_first) = (BTreeSet::new(), true);
    moves.retain(|it| {
        let may_start = if it.transfer == Transfer::Leadership { delayed.is_empty() } else { rng.bool() };
        let starts = std::mem::take(&mut is_first) || may_start && !delayed.contains(&it.partition);
        delayed.extend((!starts).then(|| it.partition.clone()));
        starts
    });
    moves.len()
}

#[test]
fn plans_converge_keep_the_racks_and_never_return_a_replica() {
    let mut goals = BTreeMap::new();
    for seed in 0..CLUSTERS {
        let rng = &mut Rng::with_seed(seed);
        let mut world = random_world(rng);
        let is_partial = rng.bool();
        let moves = world.settle(&mut |moves| if is_partial { choose_some(rng, moves) } else { moves.len() });
        let mut left = BTreeSet::new();
        for it in moves.iter().filter(|it| it.transfer != Transfer::Leadership && it.from != it.to) {
            assert!(!left.contains(&(&it.partition, it.to)), "seed {seed}: {it:?} returns a replica");
            left.insert((&it.partition, it.from));
        }
        moves.iter().for_each(|it| *goals.entry(it.reason.goal).or_insert(0) += 1);
        assert_eq!(
            plan(&world.cluster(), &world.policy).moves,
            [],
            "seed {seed}: the cluster does not stay still"
        );
        check_repaired(&world, seed);
    }
    assert!(Goal::ALL.iter().all(|goal| goals.get(goal) > Some(&100)), "{goals:?}");
}

/// Checks that a replica stays on a gone broker only for a reported reason.
fn check_repaired(world: &World, seed: u64) {
    let is_down = |(node, _): &(_, usize)| world.brokers[node].state == BrokerAvailability::Down;
    let damaged = world.partitions.values().filter(|it| it.replicas.iter().any(is_down)).count();
    let reported = plan(&world.cluster(), &world.policy).unmet.into_iter().map(|it| match it {
        UnmetGoal::Partitions { goal: Goal::Repair, count, .. } => count,
        _ => 0,
    });
    assert_eq!(damaged, reported.sum(), "seed {seed}");
}

#[test]
fn a_settled_cluster_of_many_partitions_is_even_and_ignores_fluctuations() {
    for seed in 0..40 {
        let rng = &mut Rng::with_seed(seed);
        let mut world = World::new(&"a".repeat(rng.usize(4..=8)));
        for (topic, index) in (0..10).flat_map(|topic| (0..30).map(move |index| (format!("t{topic}"), index)))
        {
            let mut disks = vec![0, 1, 2];
            rng.shuffle(&mut disks);
            world.add_partition((&topic, index), rng.u64(..4 * GB), disks[..2].to_vec());
            let load = &mut world.partition(&topic, index).load;
            (load.produce_rate, load.fetch_rate) = (rng.u64(..2 * MB), rng.u64(..4 * MB));
        }
        world.settle(&mut |moves| choose_some(rng, moves));
        assert_eq!(plan(&world.cluster(), &world.policy).unmet, [], "seed {seed}");
        for it in world.partitions.values_mut() {
            it.load.produce_rate = it.load.produce_rate * rng.u64(97..=103) / 100;
            it.bytes = it.bytes * rng.u64(97..=103) / 100;
        }
        let copies = plan(&world.cluster(), &world.policy).moves;
        assert_eq!(copies.iter().find(|it| it.transfer != Transfer::Leadership), None, "seed {seed}");
    }
}
