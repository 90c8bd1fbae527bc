//! Tests of the balancer's planner: situations, and properties of random clusters.

mod properties;
mod world;

use self::world::{GB, MB, World};
use super::*;

/// Runs all plans to their end. Returns the moves, one per line: `GOAL PARTITION FROM>TO`, or `~` for a leadership.
fn settle(world: &mut World) -> Vec<String> {
    let describe = |it: &PlannedMove| {
        let arrow = if it.transfer == Transfer::Leadership { '~' } else { '>' };
        format!("{} {} {}{arrow}{}", it.reason.goal.name(), it.partition, it.from, it.to)
    };
    world.settle(&mut |moves| moves.len()).iter().map(describe).collect()
}

fn spread(world: &World, goal: Goal) -> Vec<u64> {
    plan(&world.cluster(), &world.policy).loads.values().map(|loads| loads[0].get(goal) as u64).collect()
}

fn unmet(world: &World) -> Vec<UnmetGoal> {
    plan(&world.cluster(), &world.policy).unmet
}

#[test]
fn two_new_brokers_get_their_share_with_no_more_copies_than_that() {
    let mut world = World::new("aaaaa");
    world.topic("t", 2 * GB, &["012", "120", "201"].repeat(10));
    let moves = settle(&mut world);
    assert_eq!(moves.iter().filter(|it| it.contains('>')).count(), 36, "{moves:?}");
    assert_eq!(spread(&world, Goal::Replicas), [18; 5]);
    assert_eq!(spread(&world, Goal::Leaders), [6; 5]);
    assert_eq!(settle(&mut world), [""; 0]);
}

#[test]
fn a_gone_broker_is_replaced_in_its_rack_and_one_that_may_return_stops_all_balancing() {
    let mut world = World::new("abca");
    world.topic("t", GB, &["012", "120"]);
    world.stop(0);
    assert_eq!(settle(&mut world), [""; 0]);
    world.give_up(0);
    assert_eq!(settle(&mut world)[..2], ["repair t-0 0>3", "repair t-1 0>3"]);
}

#[test]
fn a_repair_that_is_impossible_is_reported_with_its_obstacle() {
    let mut world = World::new("aaa");
    for (name, bytes, replicas) in
        [("all", 1, "012"), ("excluded", 1, "01"), ("huge", 950 * GB, "01"), ("only", 1, "0")]
    {
        world.topic(name, bytes, &[replicas]);
    }
    world.partition("excluded", 0).load.mobility = Mobility::Excluded;
    world.give_up(0);
    assert_eq!(settle(&mut world), [""; 0]);
    let obstacles = unmet(&world).into_iter().filter_map(|it| match it {
        UnmetGoal::Partitions { obstacle, first, .. } => Some(format!("{first} {obstacle:?}")),
        _ => None,
    });
    assert_eq!(
        Vec::from_iter(obstacles),
        ["excluded-0 Excluded", "only-0 NoSource", "all-0 NoBroker", "huge-0 NoSpace"]
    );
}

#[test]
fn racks_are_restored_only_if_every_broker_has_one() {
    let mut world = World::new("aab");
    world.topic("t", MB, &["01"]);
    world.racks(&[None, None, Some("b")]);
    assert_eq!(settle(&mut world), [""; 0]);
    assert_eq!(unmet(&world), [UnmetGoal::MissingRack(model::NodeId::new(0))]);
    world.racks(&[Some("a"), Some("a"), Some("b")]);
    assert_eq!(settle(&mut world), ["racks t-0 1>2"]);
}

#[test]
fn a_full_disk_is_relieved_by_the_closest_size_and_first_within_its_broker() {
    let mut world = World::new("aa");
    world.policy.tolerance = 10.0;
    for (name, gigabytes) in [("a", 10), ("b", 110), ("c", 300), ("d", 430)] {
        world.topic(name, gigabytes * GB, &["0"]);
    }
    let mut second_disk = world.clone();
    second_disk.add_disk(0, 1_000 * GB);
    assert_eq!(settle(&mut second_disk), ["disk b-0 0>0"]);
    assert_eq!(settle(&mut world), ["disk b-0 0>1"]);
}

#[test]
fn the_trash_and_deleted_files_cause_no_relief() {
    let mut world = World::new("aa");
    world.policy.tolerance = 10.0;
    world.topic("t", 100 * GB, &["0"; 7]);
    world.disks[0].free -= 200 * GB;
    (world.disks[0].trash, world.disks[0].deleted) = (80 * GB, 80 * GB);
    assert_eq!(settle(&mut world), [""; 0]);
    world.disks[0].deleted = 0;
    assert_eq!(settle(&mut world).len(), 1);
}

#[test]
fn a_nearly_empty_broker_on_a_full_shared_disk_takes_small_replicas() {
    let mut world = World::new("aa");
    world.topic("t", MB, &["0"; 4]);
    world.disks.iter_mut().for_each(|disk| disk.free = 50 * GB);
    assert_eq!(settle(&mut world).len(), 2);
    assert_eq!(unmet(&world), []);
}

#[test]
fn uneven_traffic_moves_leaders_and_copies_nothing() {
    let mut world = World::new("abc");
    world.topic("busy", GB, &["012"; 6]);
    world.topic("idle", GB, &["120", "201"].repeat(6));
    world.traffic("busy", (10 * MB, 20 * MB));
    let moves = settle(&mut world);
    assert!(moves.iter().all(|it| it.contains('~')), "{moves:?}");
    assert_eq!(spread(&world, Goal::Fetch), [40 * MB; 3]);
    assert_eq!(spread(&world, Goal::Leaders), [6; 3]);
}

#[test]
fn a_busy_topic_is_spread_although_the_totals_are_even_and_an_idle_one_is_not() {
    let mut world = World::new("aa");
    world.topic("a", GB, &["0"; 4]);
    world.topic("b", GB, &["1"; 4]);
    assert_eq!(settle(&mut world), [""; 0]);
    ["a", "b"].into_iter().for_each(|topic| world.traffic(topic, (10 * MB, 0)));
    let moves = settle(&mut world);
    assert!(moves.len() == 4 && moves.iter().all(|it| it.starts_with("topic")), "{moves:?}");
}

#[test]
fn fetch_traffic_is_copied_only_where_no_follower_can_lead() {
    let mut world = World::new("aa");
    for (name, broker) in [("a", "0"), ("b", "0"), ("c", "1"), ("d", "1")] {
        world.topic(name, GB, &[broker]);
    }
    ["a", "b"].into_iter().for_each(|topic| world.traffic(topic, (0, 10 * MB)));
    settle(&mut world);
    assert_eq!(spread(&world, Goal::Fetch), [10 * MB; 2]);
}

#[test]
fn an_imbalance_within_the_tolerance_stays_unless_moves_for_it_have_started() {
    let mut world = World::new("aa");
    world.topic("t", MB, &[["0"].repeat(108), ["1"].repeat(92)].concat());
    assert_eq!(settle(&mut world), [""; 0]);
    world.policy.started.insert(Goal::Replicas);
    assert_eq!(settle(&mut world).len(), 3);
}

#[test]
fn a_cordoned_broker_keeps_its_replicas_and_gets_none() {
    let mut world = World::new("aaa");
    world.topic("t", GB, &["0", "0", "0", "0", "1", "1"]);
    [0, 2].into_iter().for_each(|node| world.cordon(node));
    assert_eq!(settle(&mut world), [""; 0]);
}
