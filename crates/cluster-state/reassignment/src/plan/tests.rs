//! Planner tests: exact plans for small clusters, and properties of plans for random clusters.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;

use fastrand::Rng;
use model::{NodeId, TopicName};

use super::{ReassignmentGoal, plan};
use crate::layout::{
    BrokerAvailability, BrokerLayout, BrokerLoad, ClusterLayout, PartitionLayout, PartitionMove,
};
use crate::testing::{layout, name, nodes};

#[track_caller]
fn check(cluster: &str, goal: &ReassignmentGoal, expected: &str) {
    let render = |it: &PartitionMove| {
        let to: Vec<String> = it.to.iter().map(ToString::to_string).collect();
        format!("{} {}", it.partition, to.join(","))
    };
    let actual =
        plan(&layout(cluster), goal).map(|moves| moves.iter().map(render).collect::<Vec<_>>().join("; "));
    assert_eq!(actual.unwrap_or_else(|error| error.to_string()), expected);
}

fn drained(brokers: &str) -> ReassignmentGoal {
    ReassignmentGoal::Drain(nodes(brokers))
}

fn replicated(topic: &str, factor: usize) -> ReassignmentGoal {
    ReassignmentGoal::SetReplicationFactor(
        vec![TopicName::new(topic).expect("legal")],
        NonZeroUsize::new(factor).expect("not zero"),
    )
}

#[test]
fn new_broker_gets_its_share_of_each_topic() {
    check("1,2; a-0 1; a-1 1; b-0 1; b-1 1", &ReassignmentGoal::Balance, "a-0 2; b-0 2");
    check("1,2; a-0 1; b-0 1", &ReassignmentGoal::Balance, "a-0 2");
    check("1,2; a-0 1; a-1 2; a-2 1", &ReassignmentGoal::Balance, "");
    check("1,2", &ReassignmentGoal::Balance, "");
}

#[test]
fn rack_diversity_takes_priority_over_equal_counts() {
    check("1,2 rack=a; 3 rack=b; t-0 1,2", &ReassignmentGoal::Balance, "t-0 1,3");
    check("1,2,3 rack=a; 4 rack=b; t-0 1,4; t-1 2,4; t-2 3,4", &ReassignmentGoal::Balance, "");
}

#[test]
fn large_and_small_replicas_swap_if_the_gain_justifies_the_copy() {
    check(
        "1,2; a-0 1 size=50; b-0 1 size=50; c-0 2 size=1; d-0 2",
        &ReassignmentGoal::Balance,
        "b-0 2; d-0 1",
    );
    check("1,2; a-0 1 size=50; b-0 1 size=50; c-0 2 size=45; d-0 2 size=45", &ReassignmentGoal::Balance, "");
    check("1,2; a-0 1 size=90; b-0 1 size=2; c-0 2 size=2; d-0 2 size=2", &ReassignmentGoal::Balance, "");
}

#[test]
fn leadership_moves_along_a_chain_of_brokers() {
    let cluster = "1,2,3 ; 9 state=cordoned; t-0 1,2; t-1 1,9; t-2 2,3; t-3 9,3";
    check(cluster, &ReassignmentGoal::Balance, "t-0 2,1; t-2 3,2");
}

#[test]
fn cordoned_broker_neither_gains_nor_loses_replicas() {
    check("1; 2 state=cordoned; t-0 1; t-1 1", &ReassignmentGoal::Balance, "");
    check("1; 2 state=cordoned; t-0 2; t-1 2", &ReassignmentGoal::Balance, "");
    check("1 rack=a; 2 rack=a state=cordoned; 3 rack=b; t-0 1,2", &ReassignmentGoal::Balance, "t-0 3,2");
}

#[test]
fn brokers_without_a_rack_count_as_one_rack() {
    check("1,2; 3 rack=b; t-0 1,2", &ReassignmentGoal::Balance, "t-0 1,3");
}

#[test]
fn balancing_leaves_partitions_without_a_leader() {
    check("1,2; t-0 1 isr=; t-1 1", &ReassignmentGoal::Balance, "t-1 2");
    check("1,2 rack=a; 3 rack=b; t-0 1,2 isr=", &ReassignmentGoal::Balance, "");
}

#[test]
fn drain_preserves_rack_diversity() {
    check("1,2 rack=a; 3,4 rack=b; t-0 3,1; u-0 2", &drained("1"), "t-0 3,2");
    check("1,2 rack=a; 3,4 rack=b; t-0 3,1", &drained("1,2"), "t-0 3,4");
    check("1,2,5 rack=a; 3,4 rack=b; t-0 1,3", &drained("1,3"), "t-0 2,4");
}

#[test]
fn dead_broker_is_drained_of_partitions_that_have_a_leader() {
    let cluster = "1 state=down; 2,3; t-0 1,2 isr=2; u-0 1 isr=";
    check(cluster, &drained("1"), "t-0 2,3");
    assert_eq!(drained("1").unmet(&layout(cluster)), [&name("t-0"), &name("u-0")]);
}

#[test]
fn added_replicas_go_to_other_racks_and_share_leadership() {
    check("1,2 rack=a; 3 rack=b; t-0 1; t-1 1; u-0 1", &replicated("t", 2), "t-0 3,1; t-1 1,3");
}

#[test]
fn lower_replication_factor_keeps_in_sync_replicas_in_different_racks() {
    check("1,2,3; t-0 1,2,3 isr=3", &replicated("t", 1), "t-0 3");
    check("1,2 rack=a; 3 rack=b; t-0 1,2,3", &replicated("t", 2), "t-0 1,3");
}

#[test]
fn impossible_goal_is_rejected() {
    check("1; t-0 1", &drained("7"), "there is no broker 7");
    check("1; t-0 1", &replicated("u", 1), "there is no topic u");
    check("1,2; t-0 1,2", &drained("2"), "too few brokers accept replicas for t-0 to have 2 replicas");
    check(
        "1; 2 state=down; t-0 1",
        &replicated("t", 2),
        "too few brokers accept replicas for t-0 to have 2 replicas",
    );
    check("1; 2 state=down; t-0 1,2", &ReassignmentGoal::Balance, "broker 2 has replicas and is down");
    let full = "broker 2 needs 2147483648 more bytes, but has only 1073741824 bytes of free disk space";
    check("1; 2 free=1; t-0 1 size=2", &drained("1"), full);
}

/// Generates topics with up to `partitions_max` partitions and up to three replicas, placed at random on the
/// first `used` brokers.
fn random_layout(
    rng: &mut Rng,
    (brokers, used, racks): (i32, i32, i32),
    topics: usize,
    partitions_max: usize,
) -> ClusterLayout {
    let mut layout = ClusterLayout::default();
    for id in 0..brokers {
        let broker = BrokerLayout {
            rack: Some((id % racks).to_string()),
            state: BrokerAvailability::Active,
            free_bytes: None,
        };
        layout.brokers.insert(NodeId::new(id), broker);
    }
    for topic in 0..topics {
        let (factor, bytes_max) = (rng.usize(1..=3), 1 << rng.u32(20..37));
        for index in 0..rng.usize(1..=partitions_max) {
            let replicas = rng.choose_multiple((0..used).map(NodeId::new), factor);
            let (isr, leader, bytes) = (replicas.clone(), Some(replicas[0]), rng.u64(..bytes_max));
            layout
                .partitions
                .insert(name(&format!("t{topic}-{index}")), PartitionLayout { replicas, isr, leader, bytes });
        }
    }
    layout
}

/// Generates clusters of 4 to 9 brokers, each with its seed and rack count.
fn random_clusters() -> impl Iterator<Item = (u64, usize, ClusterLayout)> {
    (0..300).map(|seed| {
        let mut rng = Rng::with_seed(seed);
        let (brokers, racks, topics) = (rng.i32(4..10), rng.i32(1..=3), rng.usize(1..12));
        let used = rng.i32(3..=brokers);
        (seed, racks as usize, random_layout(&mut rng, (brokers, used, racks), topics, 16))
    })
}

fn racks_of(layout: &ClusterLayout, replicas: &[NodeId]) -> usize {
    replicas.iter().map(|node| &layout.brokers[node].rack).collect::<BTreeSet<_>>().len()
}

/// Returns the difference between the highest and the lowest value of `metric` across brokers.
fn gap(layout: &ClusterLayout, metric: fn(&BrokerLoad) -> usize) -> usize {
    let counts: BTreeSet<usize> = layout.loads().values().map(metric).collect();
    counts.last().zip(counts.first()).map_or(0, |(max, min)| max - min)
}

#[test]
fn one_plan_reaches_a_fixed_point_with_maximal_rack_diversity() {
    for (seed, racks, before) in random_clusters() {
        let after = before.after(&plan(&before, &ReassignmentGoal::Balance).expect("all brokers are active"));
        assert_eq!(plan(&after, &ReassignmentGoal::Balance), Ok(Vec::new()), "seed {seed}");
        for (original, planned) in before.partitions.values().zip(after.partitions.values()) {
            assert_eq!(
                planned.replicas.iter().collect::<BTreeSet<_>>().len(),
                original.replicas.len(),
                "seed {seed}"
            );
            assert_eq!(
                racks_of(&after, &planned.replicas),
                racks.min(original.replicas.len()),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn without_racks_counts_differ_by_at_most_one_per_topic_and_overall() {
    for (seed, _, before) in random_clusters().filter(|(_, racks, _)| *racks == 1) {
        let after = before.after(&plan(&before, &ReassignmentGoal::Balance).expect("all brokers are active"));
        assert!(gap(&after, |load| load.replicas) <= 1, "seed {seed}");
        for topic in after.partitions.keys().map(|name| &name.topic).collect::<BTreeSet<_>>() {
            let mut single_topic = after.clone();
            single_topic.partitions.retain(|name, _| name.topic == *topic);
            assert!(gap(&single_topic, |load| load.replicas) <= 1, "seed {seed}: {topic}");
            assert!(gap(&single_topic, |load| load.leaders) <= 1, "seed {seed}: leaders of {topic}");
        }
    }
}

#[test]
fn drain_copies_only_the_replicas_of_the_drained_broker() {
    for (seed, _, before) in random_clusters() {
        let (node, moves) =
            (NodeId::new(0), plan(&before, &drained("0")).expect("at least three brokers remain"));
        assert_eq!(before.after(&moves).loads()[&node], BrokerLoad::default(), "seed {seed}");
        assert_eq!(
            moves.iter().flat_map(PartitionMove::adding).count(),
            before.loads()[&node].replicas,
            "seed {seed}"
        );
        for PartitionMove { from, to, .. } in &moves {
            // The drained broker's rack has another broker.
            assert!(racks_of(&before, to) >= racks_of(&before, from), "seed {seed}");
            assert_eq!(to.len(), from.len(), "seed {seed}");
        }
    }
}

/// To run with 100,000 partitions: `KASTLE_TOPICS=2000 cargo test --release -p kastle-reassignment grows`.
#[test]
fn balanced_cluster_that_grows_copies_little_more_than_the_new_brokers_get() {
    let topics = std::env::var("KASTLE_TOPICS").map_or(40, |text| text.parse().expect("a number"));
    let mut layout = random_layout(&mut Rng::with_seed(1), (30, 24, 3), topics, 100);
    let mut new = layout.brokers.split_off(&NodeId::new(24));
    let mut layout =
        layout.after(&plan(&layout, &ReassignmentGoal::Balance).expect("all brokers are active"));
    layout.brokers.append(&mut new);
    let moves = plan(&layout, &ReassignmentGoal::Balance).expect("all brokers are active");
    let after = layout.after(&moves);
    let gained: usize = after.loads().range(NodeId::new(24)..).map(|(_, load)| load.replicas).sum();
    let copies = moves.iter().flat_map(PartitionMove::adding).count();
    assert!(copies <= gained + gained / 10, "{copies} copies for {gained} replicas");
    assert!(gap(&after, |load| load.replicas) <= 1 && gap(&after, |load| load.leaders) <= 1);
}
