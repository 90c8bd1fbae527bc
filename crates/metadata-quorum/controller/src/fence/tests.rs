//! Tests for partition changes when brokers are fenced and unfenced.

use std::collections::BTreeSet;

use model::NodeId;

use super::{fence, remove_incarnation, unfence};
use crate::decision::Decision;
use crate::testing::{assert_lines, broker_epoch, cluster, epochs};

#[track_caller]
fn check(spec: &str, event: &str, expected: &str) {
    let mut cluster = cluster(spec);
    let (event, node) = event.split_once(' ').expect("event node");
    let node = NodeId::new(node.parse().expect("an id"));
    let mut records = Vec::new();
    match event {
        "fence" => fence(&cluster.view(), node, &mut records),
        "unfence" => unfence(&cluster.view(), node, &mut records),
        "lost" => remove_incarnation(
            &cluster.view(),
            node,
            &super::LostTails::All(BTreeSet::new()),
            &BTreeSet::new(),
            &mut records,
        ),
        other => panic!("no such event: {other}"),
    }
    assert_lines(&cluster.apply(Decision::new(records, ())).0, expected);
}

#[test]
fn fenced_broker_is_removed_from_every_isr() {
    check(
        "
        broker 1
        broker 2
        broker 3
        t-0 replicas=1,2,3 isr=3,1 leader=1
        t-1 replicas=2,3,1 isr=2,3,1 leader=2
        u-0 replicas=2,3 isr=2,3 leader=2
        u-1 replicas=1,2 isr=2 leader=2
        ",
        "fence 1",
        "
        t-0 leader=3 isr=3
        t-1 isr=2,3
        broker 1 fenced
        ",
    );
    check("broker 1 fenced", "fence 1", "");
}

#[test]
fn only_active_brokers_are_elected() {
    check(
        "
        broker 1
        broker 2 stopping
        broker 3
        t-0 replicas=1,2,3 isr=1,2,3 leader=1
        ",
        "fence 1",
        "
        t-0 leader=3 isr=2,3
        broker 1 fenced
        ",
    );
}

/// Such a leader would serve nothing until its node restarts, and would keep returning replicas from being
/// elected.
#[test]
fn replica_in_a_failed_directory_is_not_elected() {
    check(
        "
        feature eligible.leader.replicas.version=1
        config topic t min.insync.replicas=2
        broker 1 dirs=8
        broker 2
        t-0 replicas=1,2 isr=2 leader=2 elr=1
        ",
        "fence 2",
        "
        t-0 leader=-1 isr= elr=1,2 last=2
        broker 2 fenced
        ",
    );
    let returning = |dirs: &str| format!("broker 1 fenced dirs={dirs}\n t-0 replicas=1 isr=1");
    check(&returning("8"), "unfence 1", "broker 1 unfenced");
    check(&returning("1,8"), "unfence 1", "broker 1 unfenced\n t-0 leader=1");
}

#[test]
fn last_isr_member_stays_in_the_isr_or_moves_to_the_elr() {
    let single_isr = "
        broker 1
        broker 2
        t-0 replicas=1,2 isr=1 leader=1
    ";
    check(
        single_isr,
        "fence 1",
        "
        t-0 leader=-1
        broker 1 fenced
        ",
    );
    check(
        &format!("feature eligible.leader.replicas.version=1\n{single_isr}"),
        "fence 1",
        "
        t-0 leader=-1 isr= elr=1 last=1
        broker 1 fenced
        ",
    );
}

#[test]
fn fencing_elects_no_unclean_leader_even_if_the_topic_allows_it() {
    check(
        "
        broker 1
        broker 2
        t-0 replicas=1,2 isr=1 leader=1
        config broker - unclean.leader.election.enable=true
        u-0 replicas=1,2 isr=1 leader=1
        config topic u unclean.leader.election.enable=false
        ",
        "fence 1",
        "
        t-0 leader=-1
        u-0 leader=-1
        broker 1 fenced
        ",
    );
}

#[test]
fn unfenced_broker_is_elected_from_the_elr_or_as_the_sole_replica() {
    let elr = "feature eligible.leader.replicas.version=1";
    check(
        &format!("{elr}\n broker 1 fenced\n t-0 replicas=1,2 isr= elr=1 last=1"),
        "unfence 1",
        "
        broker 1 unfenced
        t-0 leader=1 isr=1 elr= last=
        ",
    );
    check(
        &format!("{elr}\n broker 1 fenced\n t-0 replicas=1 isr= last=1"),
        "unfence 1",
        "
        broker 1 unfenced
        t-0 leader=1 isr=1 last= recovering=1
        ",
    );
    check(&format!("{elr}\n broker 1 fenced\n t-0 replicas=1,2 isr= elr=1,2 last=1"), "lost 1", "t-0 elr=2");
}

#[test]
fn leader_change_bumps_the_leader_epoch_and_an_isr_shrink_does_not() {
    let mut cluster = cluster(
        "
        broker 1
        broker 2
        t-0 replicas=1,2 isr=1,2 leader=1
        t-1 replicas=2,1 isr=1,2 leader=2
        ",
    );
    let decision = crate::fence_unresponsive(&cluster.view(), NodeId::new(1), broker_epoch(&cluster, 1));
    cluster.apply(decision);
    assert_eq!(epochs(&cluster, "t", 0), (6, 10));
    assert_eq!(epochs(&cluster, "t", 1), (5, 10));
}

#[test]
fn fencing_a_replica_of_ten_thousand_partitions_writes_one_record_for_each() {
    let partition = |index: i32| {
        let [first, second, third] = [index % 3, (index + 1) % 3, (index + 2) % 3].map(|id| id + 1);
        let all = format!("{first},{second},{third}");
        format!("topic{}-{} replicas={all} isr={all} leader={first}\n", index / 10, index % 10)
    };
    let spec: String = (0..10_000).map(partition).collect();
    let cluster = cluster(&format!("broker 1\n broker 2\n broker 3\n{spec}"));
    let mut records = Vec::new();
    fence(&cluster.view(), NodeId::new(1), &mut records);
    assert_eq!(records.len(), 10_001);
}

#[test]
fn new_controller_resumes_a_controlled_shutdown_and_pending_elections() {
    let mut cluster = cluster(
        "broker 1 stopping
         broker 2
         broker 3 fenced
         t-0 replicas=1,2 isr=1,2 leader=1
         t-1 replicas=2,3 isr=2
         t-2 replicas=3,2 isr=3",
    );
    for (broker, expected) in [(1, "t-0 leader=2 isr=2"), (2, "t-1 leader=2"), (3, ""), (1, ""), (2, "")] {
        let decision = super::resume(&cluster.view(), NodeId::new(broker));
        assert_lines(&cluster.apply(decision).0, expected);
    }
}
