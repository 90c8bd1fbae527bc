//! The assignment interval and the heartbeat interval of consumer groups.

use wire::messages::ResponseKind;

use super::consumer::settings;
use crate::groups::settings::GroupSettings;
use crate::groups::testing::{GroupHarness, check_with};

#[test]
fn group_is_assigned_once_per_interval() {
    check_with(
        GroupSettings::default(),
        "
        topics t:3
        hb a
        > a hb NONE a epoch=2 [t0,t1,t2]
        pass 5000
        hb b
        > b hb NONE b epoch=3 []
        hb a own=t0,t1,t2
        > a hb NONE a epoch=2 [t0,t1]
        hb a own=t0,t1
        > a hb NONE a epoch=3
        hb c
        > c hb NONE c epoch=3 []
        pass 999
        hb c
        > c hb NONE c epoch=3
        pass 1
        hb c
        > c hb NONE c epoch=4
        ",
    );
}

#[test]
fn an_assignment_by_a_clock_that_was_ahead_does_not_delay_the_next() {
    let mut harness = GroupHarness::new(GroupSettings::default());
    let correct_time = harness.clock;
    for line in ["topics t:2", "pass 86400000", "hb a"] {
        harness.run(line);
    }
    harness.clock = correct_time;
    harness.reload(harness.log.records.len());
    harness.run("hb b");
    let Some((_, ResponseKind::ConsumerGroupHeartbeat(response))) = harness.responses.last() else {
        panic!("no heartbeat response")
    };
    assert_eq!(response.member_epoch, 3);
}

/// As in Kafka 4.4, an empty group needs no assignment, and the next member does not wait for the interval.
#[test]
fn empty_group_reaches_its_target_epoch_immediately() {
    check_with(
        GroupSettings::default(),
        "
        topics t:1
        hb a
        > a hb NONE a epoch=2 [t0]
        log
        > member a t/
        > epoch 2
        > part a [t0]
        > target 2
        > current a 0<2 Stable [t0] -[]
        hb a leave
        > a hb NONE a epoch=-1
        log
        > current a -
        > part a -
        > member a -
        > epoch 3
        > target 3
        hb b
        > b hb NONE b epoch=4 [t0]
        ",
    );
}

#[test]
fn second_member_waits_a_fifth_of_the_interval() {
    check_with(
        GroupSettings::default(),
        "
        topics t:3
        hb a
        > a hb NONE a epoch=2 [t0,t1,t2]
        hb b
        > b hb NONE b epoch=2 []
        hb c
        > c hb NONE c epoch=2 []
        pass 199
        hb b
        > b hb NONE b epoch=2
        pass 1
        hb b
        > b hb NONE b epoch=4
        hb a own=t0,t1,t2
        > a hb NONE a epoch=2 [t0]
        ",
    );
}

#[test]
fn early_assignment_waits_until_joins_pause() {
    check_with(
        GroupSettings::default(),
        "
        topics t:3
        hb a
        > a hb NONE a epoch=2 [t0,t1,t2]
        pass 190
        hb b
        > b hb NONE b epoch=2 []
        pass 49
        hb c
        > c hb NONE c epoch=2 []
        pass 49
        hb b
        > b hb NONE b epoch=2
        pass 1
        hb b
        > b hb NONE b epoch=4
        ",
    );
}

#[test]
fn later_second_member_does_not_wait() {
    check_with(
        GroupSettings::default(),
        "
        topics t:3
        hb a
        > a hb NONE a epoch=2 [t0,t1,t2]
        pass 200
        hb b
        > b hb NONE b epoch=3 []
        ",
    );
}

/// Returns the interval in the last heartbeat response.
fn last_interval(harness: &GroupHarness) -> i32 {
    match harness.responses.last() {
        Some((_, ResponseKind::ConsumerGroupHeartbeat(response))) => response.heartbeat_interval_ms,
        other => panic!("{other:?}"),
    }
}

#[test]
fn heartbeat_interval_is_shortened_while_changes_are_pending() {
    let mut harness = GroupHarness::new(settings());
    let (usual, short) = (5_000, 1_000);
    harness.run("topics t:4");
    for (line, expected) in [
        // Other members may follow the first.
        ("hb a", short),
        ("pass 4999", short),
        ("hb a", short),
        ("pass 1", short),
        ("hb a", usual),
        // `b` waits for partitions that `a` owns.
        ("hb b", short),
        ("hb a own", short),
        ("hb b own", short),
        // `a` has revoked half of its partitions.
        ("hb a own", usual),
        ("hb b own", usual),
        ("hb b own", usual),
    ] {
        harness.run(line);
        assert_eq!(last_interval(&harness), expected, "{line}");
    }
}

/// librdkafka uses the interval as the timeout of its heartbeats.
#[test]
fn the_interval_of_a_distant_member_is_not_shortened() {
    let mut harness = GroupHarness::new(settings());
    harness.run("topics t:4");
    harness.run("hb a");
    // All wait for partitions that `a` never revokes.
    for (line, expected) in [("hb rtt500", 1_000), ("hb rtt501", 5_000), ("hb rtt1200", 5_000)] {
        harness.run(line);
        assert_eq!(last_interval(&harness), expected, "{line}");
    }
}
