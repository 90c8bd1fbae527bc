//! The interim controller's steps, and the writes of its decisions.

use super::*;
use crate::{InterimTerm, Write, WriteBatch, paths};

const CONTROLLER_EPOCH: i32 = 9;

/// Runs all steps, reads their state writes back, and returns the batches.
fn run(node: &mut TestNode, term: &mut InterimTerm) -> Vec<WriteBatch> {
    let mut all = Vec::new();
    while let Some(records) = node.decide(|view| term.decide_step(view)) {
        let plan =
            node.mirror.plan_writes(&node.image, &records, CONTROLLER_EPOCH).expect("a valid decision");
        for write in plan.batches.iter().flat_map(|batch| &batch.writes) {
            if let Write::Set(path, data, version) = write
                && let Some(index) = path.split('/').nth(5)
            {
                let state = PartitionState::parse(data, version + 1).expect("valid");
                node.mirror.set_state(&name(), index.parse().expect("an index"), Some(state), false);
            }
        }
        all.extend(plan.batches);
        term.complete_step();
    }
    all
}

#[test]
fn a_new_controller_replaces_a_missing_leader_with_one_conditional_write() {
    let mut node = with_partition();
    node.register(&[1, 3]);
    let mut term = InterimTerm::new(&node.mirror);
    let [batch] = &run(&mut node, &mut term)[..] else { panic!("one batch") };
    let data = br#"{"version":1,"leader":1,"leader_epoch":6,"controller_epoch":9,"isr":[1,3]}"#;
    assert_eq!(batch.writes, [Write::Set(paths::state("t", 0), data.to_vec(), 5)]);
    assert_eq!(batch.change.states["t"], [0].into());
}

#[test]
fn the_last_member_of_the_isr_stays_in_it_and_leads_when_it_returns() {
    let mut node = with_partition();
    node.mirror.activate();
    node.read_state(0, 2, &[2], 6);
    let mut term = InterimTerm::new(&node.mirror);
    for (brokers, expected) in
        [(&[1, 3][..], "isr=2 leader=-1 epoch=7"), (&[1, 2, 3], "isr=2 leader=2 epoch=8")]
    {
        node.register(brokers);
        term.observe_brokers(&node.mirror);
        run(&mut node, &mut term);
        assert_eq!(node.describe(), format!("replicas=2,1,3 {expected}"));
    }
}

#[test]
fn a_new_process_leaves_the_isr_once() {
    let mut node = with_partition();
    let mut term = InterimTerm::new(&node.mirror);
    term.admit(NodeId::new(2), ID);
    run(&mut node, &mut term);
    assert_eq!(node.describe(), "replicas=2,1,3 isr=1,3 leader=1 epoch=6 paused");
    node.read_state(0, 1, &[1, 3, 2], 7);
    term.admit(NodeId::new(2), ID);
    assert_eq!(run(&mut node, &mut term), [], "the request was repeated");
}

#[test]
fn a_large_decision_is_split_between_partitions_with_their_assignments() {
    const COUNT: i32 = 3_000;
    let list = |replicas: &str| {
        (0..COUNT).map(|index| format!(r#""{index}":{replicas}"#)).collect::<Vec<_>>().join(",")
    };
    let mut node = TestNode::new(&[1, 2]);
    let (all, adding, removing) = (list("[2,1]"), list("[2]"), list("[1]"));
    let fields = format!(
        r#""partitions":{{{all}}},"adding_replicas":{{{adding}}},"removing_replicas":{{{removing}}}"#
    );
    node.read_topic(10, Some(ID), &fields);
    (0..COUNT).for_each(|index| node.read_state(index, 1, &[1, 2], 5));
    let mut term = InterimTerm::new(&node.mirror);
    let batches = run(&mut node, &mut term);
    assert!(batches.len() > 1);
    let mut moved = 0;
    for (batch, expected_version) in batches.iter().zip(3..) {
        let Some(Write::Set(path, data, version)) = batch.writes.last() else { panic!("the topic's znode") };
        assert_eq!((path.as_str(), *version), ("/brokers/topics/t", expected_version));
        moved += batch.change.states["t"].len();
        let znode = TopicZnode::parse(data).expect("valid");
        assert_eq!(
            znode.partitions.values().filter(|it| it.replicas == [2] && it.adding.is_empty()).count(),
            moved
        );
    }
    assert_eq!(moved, COUNT as usize);
}

#[test]
fn a_topic_that_is_in_use_gets_no_new_id() {
    let mut node = TestNode::new(&[1]);
    node.read_topic(10, None, r#""partitions":{"0":[2],"1":[1]}"#);
    node.read_state(0, -1, &[2], 5);
    assert_eq!(node.mirror.plan_initialization(CONTROLLER_EPOCH, || ID), []);
}

#[test]
fn a_partition_gets_its_first_state_when_a_replica_is_registered() {
    let mut node = TestNode::new(&[1]);
    node.read_topic(10, None, r#""partitions":{"0":[2,1],"1":[2]}"#);
    let [batch] = &node.mirror.plan_initialization(CONTROLLER_EPOCH, || ID)[..] else { panic!("one batch") };
    let [Write::Ensure(_), Write::Ensure(_), Write::Create(path, state), Write::Set(_, topic, 3)] =
        &batch.writes[..]
    else {
        panic!("{batch:?}")
    };
    assert_eq!((path, PartitionState::parse(state, 0).expect("valid").isr), (&paths::state("t", 0), vec![1]));
    assert_eq!(TopicZnode::parse(topic).expect("valid").id, Some(ID));
    node.mirror.set_markers(["t".to_owned()].into());
    assert_eq!(node.mirror.plan_initialization(CONTROLLER_EPOCH, || ID), []);
}

#[test]
fn a_deletion_waits_for_every_replica_and_removes_the_marker_last() {
    let mut node = with_partition();
    node.register(&[1, 2]);
    assert!(!node.mirror.can_delete("t"));
    node.register(&[1, 2, 3]);
    assert!(node.mirror.can_delete("t"));
    let batches = node.mirror.plan_deletion("t", &["0".to_owned()]);
    let removed: Vec<&str> = batches[0].writes.iter().map(Write::path).collect();
    assert_eq!(removed[0], "/brokers/topics/t/partitions/0/state");
    assert_eq!(removed[3..], ["/brokers/topics/t", "/config/topics/t", "/admin/delete_topics/t"]);
}
