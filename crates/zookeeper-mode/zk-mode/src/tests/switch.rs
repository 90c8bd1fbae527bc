//! The checks and the initial metadata of the switch.

use super::*;
use crate::switch::{self, Verdict};
use crate::{Entity, Plan, PlannedVoter, Report, Switch};

fn plan(voters: &[i32]) -> Plan {
    let voter = |id: &i32| PlannedVoter { id: *id, host: String::new(), port: 0 };
    Plan { voters: voters.iter().map(voter).collect(), ..Plan::default() }
}

#[test]
fn a_cluster_that_is_not_ready_is_refused_with_the_reason() {
    fn check(change: impl FnOnce(&mut TestNode), reason: &str) {
        let mut node = with_partition();
        change(&mut node);
        let error = switch::check(&mut node.mirror, &plan(&[1, 2])).expect_err(reason);
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(switch::check(&mut with_partition().mirror, &plan(&[1, 2])).map(|it| it.len()), Ok(3));
    check(|node| node.register(&[1, 2]), "not running: 3");
    check(|node| node.mirror.set_shutting_down(NodeId::new(2)), "not running: 2");
    check(
        |node| node.read_topic(10, Some(ID), r#""partitions":{"0":[1],"1":[1]}"#),
        "state of a partition: t",
    );
    check(|node| node.read_topic(10, Some(OTHER_ID), r#""partitions":{"0":[1]}"#), "changed in ZooKeeper: t");
    let unreadable = Entity { problem: Some("wrong secret".to_owned()), ..Entity::default() };
    check(|node| node.mirror.set_entity("/config/brokers/2", Some(unreadable)), "wrong secret");
    let kafka = LiveBroker { registration: Registration::default(), ..broker(4, &[]) };
    check(|node| node.mirror.set_brokers([(NodeId::new(4), kafka)].into()), "still run Kafka: 4");
}

#[test]
fn a_marked_topic_needs_no_broker_but_must_be_deleted_before_the_freeze() {
    let mut node = with_partition();
    node.register(&[1, 2]);
    node.read_topic(10, None, r#""partitions":{"0":[1,3],"1":[7]}"#);
    node.mirror.set_markers(["t".to_owned()].into());
    assert_eq!(switch::check(&mut node.mirror, &plan(&[1, 2])).map(|it| it.len()), Ok(2));
    assert!(switch::check_no_deletions(&node.mirror).is_err());
}

#[test]
fn brokers_must_restart_after_the_voters_have_changed() {
    let node = with_partition();
    assert_eq!(switch::check_plan_version(&node.mirror, 0), Ok(()));
    assert!(switch::check_plan_version(&node.mirror, 1).expect_err("outdated").contains("voters: 1, 2, 3"));
}

#[test]
fn an_attempt_commits_when_every_node_has_reported_and_the_voters_agree() {
    let mut node = with_partition();
    let plan = plan(&[1, 2]);
    let switch = Switch {
        attempt: 7,
        brokers: switch::check(&mut node.mirror, &plan).expect("ready"),
        ..Switch::requested()
    };
    let verdict = |reports: &[(i32, i32, Option<&str>)]| {
        let report = |&(id, attempt, digest): &(i32, i32, Option<&str>)| {
            (id, Report { attempt, digest: digest.map(From::from), problem: None })
        };
        switch::verdict(&switch, &plan, &reports.iter().map(report).collect())
    };
    assert_eq!(verdict(&[(1, 7, Some("a")), (2, 7, Some("a")), (3, 7, None)]), Verdict::Commit);
    assert_eq!(
        verdict(&[(1, 7, Some("a")), (2, 5, Some("a"))]),
        Verdict::Waiting([2, 3].map(NodeId::new).into())
    );
    assert!(matches!(verdict(&[(1, 7, Some("a")), (2, 7, Some("b")), (3, 7, None)]), Verdict::Abort(_)));
    assert_eq!(switch::check_brokers(&node.mirror, &switch), Ok(()));
    node.register(&[1, 2, 4]);
    assert!(switch::check_brokers(&node.mirror, &switch).expect_err("brokers changed").contains("3, 4"));
}

#[test]
fn the_staged_image_has_the_same_leaders_and_detects_every_truncation() {
    let mut node = with_partition();
    let (before, image) = (node.describe(), switch::initial_image(&node.image, 4_000).expect("valid"));
    let bytes = switch::encode_staged(&image, image.digest(), 1 << 41).expect("valid");
    node.image = switch::decode_staged(&bytes, 1 << 41).expect("a round trip");
    assert_eq!((node.describe(), node.image.next_producer_id().get()), (before, 4_000));
    assert_eq!(node.image.features().collect::<Vec<_>>(), [("metadata.version", 21)]);
    let own = node.image.broker(NodeId::new(1)).expect("registered");
    assert_eq!((own.epoch, own.fenced, &own.listeners[..]), (OWN_EPOCH, false, &[endpoint("PLAINTEXT")][..]));
    assert!(switch::decode_staged(&bytes, 5).is_err());
    assert!((0..bytes.len()).all(|length| switch::decode_staged(&bytes[..length], 1 << 41).is_err()));
}
