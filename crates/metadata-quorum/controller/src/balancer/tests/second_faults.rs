//! Tests of repairs during another fault, and of the reasons that the status gives.

use private_rpc::diagnosis::AddressError;
use record_schemas::metadata::{BrokerEndpoint, RegisterBrokerRecord};

use super::*;

/// Broker 2 is lost. Broker 3 gets the repair unless it has a fault.
const LOST: &str = "broker 1\nbroker 2 fenced\nbroker 3\nbroker 4\nt-0 replicas=2,1 isr=1 leader=1";

#[track_caller]
fn assert_only(moves: &[String], start: &str) {
    assert!(moves.len() == 1 && moves[0].starts_with(start), "{moves:?}");
}

/// Restarts broker 3 every five samples. Returns the moves.
fn restart_repeatedly(fixture: &mut Fixture, times: usize) -> Vec<String> {
    let restart = |_| {
        fixture.fence(3, true);
        fixture.fence(3, false);
        fixture.run(5)
    };
    (0..times).flat_map(restart).collect()
}

/// Registers brokers 3 and 4 with the same address.
fn share_address(fixture: &mut Fixture) {
    for broker_id in [3, 4] {
        let endpoint =
            BrokerEndpoint { name: "OUT".to_owned(), host: "n3".to_owned(), port: 9, ..Default::default() };
        let record = RegisterBrokerRecord {
            broker_id,
            broker_epoch: epoch(broker_id) + 10,
            fenced: false,
            end_points: vec![endpoint],
            log_dirs: vec![directory(broker_id)],
            ..Default::default()
        };
        fixture.apply(vec![record.into()]);
    }
}

#[test]
fn a_restarting_broker_neither_stops_nor_gets_a_repair() {
    let mut fixture = Fixture::new(LOST);
    assert_only(&restart_repeatedly(&mut fixture, 5), "+replica 0 2>4");
    assert_eq!(fixture.balancer.status(&fixture.cluster.view(), &fixture.presence, false).state, "moving");
}

#[test]
fn a_repair_gets_another_target_if_its_own_keeps_restarting() {
    let mut fixture = Fixture::new(LOST);
    assert_only(&fixture.run(20), "+replica 0 2>3");
    let moves = restart_repeatedly(&mut fixture, 6);
    assert!(moves.len() == 2 && moves[1].starts_with("+replica 0 2>4"), "{moves:?}");
}

#[test]
fn a_missing_report_or_a_stuck_reassignment_stops_no_repair() {
    let mut fixture = Fixture::new(LOST);
    fixture.edit = Box::new(|node, _| (node == 3).then_some("timed out"));
    assert_only(&fixture.run(25), "+replica 0 2>4");
    let stuck = format!("{LOST}\nt-1 replicas=1,2 isr=1 adding=2 leader=1");
    assert_only(&Fixture::new(&stuck).run(25), "+replica 0 2>");
}

#[test]
fn a_repair_goes_only_to_a_broker_with_the_settings_of_the_partition() {
    let with_differing = |differing: i32| {
        let mut fixture = Fixture::new(LOST);
        fixture.edit = Box::new(move |node, report| {
            let value = (node == differing).to_string();
            report.settings.push(BrokerSetting { name: "the authorizer".to_owned(), value });
            None
        });
        fixture
    };
    assert_only(&with_differing(3).run(25), "+replica 0 2>4");
    let mut fixture = with_differing(1);
    assert_eq!(fixture.run(25), [""; 0]);
    fixture.assert_problem("the possible targets have other settings");
}

#[test]
fn a_replica_in_a_failed_directory_is_replaced_unless_it_is_the_last_or_returns() {
    let mut fixture = Fixture::new(
        "broker 1\nbroker 2 dirs=9\nbroker 3\nt-0 replicas=1,2 isr=1 leader=1\nt-1 replicas=2 isr= elr=2",
    );
    assert_eq!(fixture.run(19), [""; 0]);
    fixture.assert_problem("a log directory of broker 2 has failed");
    assert_only(&fixture.run(3), "+replica 0 2>3: its log directory on broker 2 has failed");
    fixture.assert_problem("no leader with an intact log");
    let change = PartitionChangeRecord {
        topic_id: topic_id("t"),
        partition_id: 0,
        isr: Some(vec![1, 2]),
        ..Default::default()
    };
    fixture.apply(vec![change.into()]);
    assert_only(&fixture.tick(), "-replica 0 2>3: the replica on broker 2 is in sync again");
}

#[test]
fn brokers_with_the_same_address_get_a_repair_but_no_leadership() {
    let partitions = [0, 1, 2, 3].map(|index| format!("\nt-{index} replicas=1,3,4,2 leader=1"));
    let mut fixture = Fixture::new(&format!("broker 1\nbroker 2{}", partitions.concat()));
    share_address(&mut fixture);
    let moves = fixture.run(10);
    assert!(!moves.is_empty() && moves.iter().all(|it| it.contains(" 1>2")), "{moves:?}");
    fixture.assert_problem("broker 4 is excluded from moves: broker 3 also advertises OUT://n3:9");

    let mut fixture = Fixture::new(LOST);
    share_address(&mut fixture);
    assert_only(&fixture.run(25), "+replica 0 2>3");
    assert_eq!(fixture.partition(0).preferred_leader(), Some(NodeId::new(1)));
}

#[test]
fn the_status_names_the_rule_that_keeps_a_load_uneven() {
    let partitions = Vec::from_iter((0..12).map(|index| format!("t-{index} replicas=1 leader=1\n"))).concat();
    let mut fixture = Fixture::new(&format!(
        "broker 1\nbroker 2\nbroker 3\n{partitions}config topic t min.insync.replicas=2"
    ));
    assert_eq!(fixture.run(10), [""; 0]);
    fixture.assert_problem("the average is 4; the partitions have fewer replicas than min.insync.replicas");
    assert_eq!(fixture.balancer.status(&fixture.cluster.view(), &fixture.presence, false).state, "blocked");
}

#[test]
fn a_broker_gets_no_leadership_if_only_its_own_address_fails() {
    for (first_failing, gets_leadership) in [(3, false), (1, true)] {
        let partitions = [0, 1, 2, 3, 4, 5].map(|index| format!("\nt-{index} replicas=1,3,2 leader=1"));
        let mut fixture = Fixture::new(&format!("broker 1\nbroker 2\nbroker 3{}", partitions.concat()));
        fixture.edit = Box::new(move |node, report| {
            let error = AddressError { listener: "OUT".to_owned(), error: "is unreachable".to_owned() };
            report.address_errors.extend((node >= first_failing).then_some(error));
            None
        });
        let moves = fixture.run(10);
        assert!(!moves.is_empty());
        assert_eq!(moves.iter().any(|it| it.contains(" 1>3")), gets_leadership, "{moves:?}");
    }
}

#[test]
fn a_leader_that_is_marked_as_damaged_is_not_copied() {
    let mut fixture = Fixture::new(&format!("{LOST} damaged=1"));
    assert_eq!(fixture.run(25), [""; 0]);
    fixture.assert_problem("no leader with an intact log");
}

#[test]
fn a_broker_with_a_failed_directory_gets_no_replicas_for_its_load() {
    let partitions = [0, 1, 2, 3, 4, 5].map(|index| format!("\nt-{index} replicas=1 leader=1"));
    let mut fixture = Fixture::new(&format!("broker 1\nbroker 2\nbroker 3{}", partitions.concat()));
    fixture.edit = Box::new(|node, report| {
        report.has_failed_directory = node == 3;
        None
    });
    let moves = fixture.run(10);
    assert!(!moves.is_empty() && moves.iter().all(|it| it.contains(" 1>2")), "{moves:?}");
    let status = fixture.balancer.status(&fixture.cluster.view(), &fixture.presence, false);
    let note = "broker 3 is excluded from moves: one of its log directories has failed";
    assert!(status.problems.iter().any(|it| it.message == note), "{status:?}");
}
