//! Tests for the choice and the timing of unclean elections, and for the state that they depend on.

use std::collections::BTreeSet;
use std::time::Duration;

use model::NodeId;
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{AlterPartitionReassignmentsRequest, topic};

use super::{RETURN_WAIT, decide, is_affected_by};
use crate::fence::{LostTails, remove_incarnation, unfence};
use crate::requests::reassign;
use crate::testing::{TestCluster, assert_lines, cluster};
use crate::{ControllerView, Decision};

const ELR: &str = "feature eligible.leader.replicas.version=1\n config broker - min.insync.replicas=2";
const BROKERS: &str = "broker 1\n broker 2\n broker 3\n broker 4 fenced";
const ENABLED: &str = "config broker - unclean.leader.election.enable=true";

/// Checks the leader that is elected for `partition` with the reports in `logs`.
#[track_caller]
fn check(settings: &str, partition: &str, logs: &str, expected: Option<i32>) {
    let mut cluster = cluster(&format!("{settings}\n {BROKERS}\n t-0 {partition}"));
    let records = cluster.recover(logs);
    let (_, _, partition) = cluster.view().partitions().next().expect("one partition");
    assert_eq!(partition.leader.map(NodeId::get), expected, "{records}");
}

fn apply(
    cluster: &mut TestCluster,
    decide: impl FnOnce(&ControllerView<'_>, &mut Vec<MetadataRecord>),
) -> String {
    let mut records = Vec::new();
    decide(&cluster.view(), &mut records);
    let (lines, ()) = cluster.apply(Decision::new(records.clone(), ()));
    assert!(is_affected_by(&cluster.image, &records), "{lines}");
    lines
}

fn unfence_broker(cluster: &mut TestCluster, node: i32) -> String {
    let records = apply(cluster, |view, records| unfence(view, NodeId::new(node), records));
    cluster.replica_logs.observe_brokers(&cluster.image, cluster.now);
    records
}

fn is_waiting(cluster: &TestCluster) -> bool {
    let decision = decide(&cluster.view());
    decision.response.is_waiting && decision.records.is_empty() && decision.response.queries.is_empty()
}

#[test]
fn latest_epoch_wins_and_then_the_longest_log() {
    let check = |logs, leader| check(ENABLED, "replicas=1,2,3,4 isr=4", logs, Some(leader));
    check("1=3/100 2=3/1000 3=3/999", 2);
    check("1=3/1000 2=3/1000 3=4/500", 3);
    check("1=3/7 2=3/9 3=3/9", 2);
    // An epoch without records proves nothing, and a log that retention has emptied has none.
    check("1=9/0 2=3/5 3=/0", 2);
    check("1=3/100 2=/1000 3=2/2000", 2);
    check("1=/100 2=3/1000 3=/0", 2);
}

#[test]
fn replica_without_a_report_ranks_between_those_with_and_without_records() {
    let check = |logs, leader| check(ENABLED, "replicas=1,2,3,4 isr=4", logs, Some(leader));
    check("3=3/1", 3);
    check("1=/0 3=/0", 2);
    check("", 1);
}

#[test]
fn last_leader_yields_only_to_a_log_that_is_known_to_be_more_advanced() {
    let check = |logs, leader| check(ELR, "replicas=1,2,3 isr= last=3,2", logs, Some(leader));
    check("1=4/100 2=4/1000 3=4/900", 2);
    check("1=4/1000 2=4/900 3=4/900", 1);
    check("1=4/1000 2=4/1000 3=4/1000", 3);
    check("1=4/100 2=4/1000", 3);
}

#[test]
fn partition_waits_for_its_isr_its_elr_or_its_last_leader() {
    let logs = "1=4/1 2=4/2 3=4/3";
    check("", "replicas=1,2,4 isr=4", logs, None);
    check(ELR, "replicas=1,2,4 isr= elr=4 last=1", logs, None);
    check(ELR, "replicas=1,2,4 isr= last=4,1", logs, None);
    check(ELR, "replicas=1,2,4 isr= last=1,4", logs, Some(2));
    check(&format!("{ELR}\n {ENABLED}"), "replicas=1,2,4 isr= elr=4", logs, Some(2));
}

/// A `ClearElrRecord` of Kafka or of an earlier release leaves this state.
#[test]
fn partition_without_any_elr_is_elected_once_all_replicas_have_reported() {
    check(ELR, "replicas=1,2,3 isr=", "1=4/100 2=4/1000 3=4/1000", Some(2));
    check(ELR, "replicas=1 isr=", "", Some(1));
    check(ELR, "replicas=1,2,3 isr=", "1=4/100 2=4/1000", None);
    check(ELR, "replicas=1,2,4 isr=", "1=4/100 2=4/1000", None);
}

#[test]
fn record_has_the_cause_and_the_compared_logs() {
    let mut cluster = cluster(&format!("{ELR}\n {BROKERS}\n t-0 replicas=1,2,3 isr= last=1"));
    let queries = decide(&cluster.view()).response.queries;
    cluster.report_logs(queries, "1=4/100 2=/0");
    let records = decide(&cluster.view()).records;
    let [MetadataRecord::PartitionChange(record)] = &records[..] else { panic!("{records:?}") };
    let logs = record.compared_logs.iter().map(|it| (it.broker_id, it.leader_epoch, it.end_offset));
    assert_eq!(logs.collect::<Vec<_>>(), [(1, 4, 100), (2, -1, 0), (3, -1, -1)]);
    assert_eq!(ChangeCause::from_code(record.cause), Some(ChangeCause::NoCompleteReplica));
}

#[test]
fn reports_expire_with_the_broker_epoch_and_the_leader_epoch() {
    let mut cluster = cluster(&format!("{ENABLED}\n {BROKERS}\n t-0 replicas=1,2 isr="));
    let queries = decide(&cluster.view()).response.queries;
    let [mut first, mut second] = queries[..] else { panic!("{queries:?}") };
    first.broker_epoch = model::BrokerEpoch::new(7);
    second.leader_epoch = model::LeaderEpoch::new(4);
    cluster.report_logs(vec![first, second], "1=4/100 2=4/1000");
    let decision = decide(&cluster.view());
    assert_eq!((decision.records, decision.response.queries), (Vec::new(), queries));
}

#[test]
fn election_waits_briefly_for_brokers_that_return_together() {
    let stopped = "broker 1 fenced\n broker 2 fenced\n broker 3 fenced\n t-0 replicas=1,2,3 isr=3";
    let mut cluster = cluster(&format!("{ENABLED}\n {stopped}"));
    assert_lines(&unfence_broker(&mut cluster, 1), "broker 1 unfenced");
    assert!(is_waiting(&cluster));
    cluster.now = cluster.now.after(RETURN_WAIT - Duration::from_millis(1));
    unfence_broker(&mut cluster, 2);
    cluster.now = cluster.now.after(RETURN_WAIT - Duration::from_millis(1));
    assert!(is_waiting(&cluster));
    cluster.now = cluster.now.after(Duration::from_millis(1));
    assert_lines(&cluster.recover("1=4/100 2=4/1000"), "t-0 leader=2 isr=2 recovering=1");
}

#[test]
fn election_waits_for_a_last_known_replica_while_its_broker_is_starting() {
    let mut cluster = cluster(&format!("{ELR}\n {BROKERS}\n t-0 replicas=1,4 isr= last=1,4"));
    cluster.record_heartbeat(4, 0);
    assert_lines(&cluster.recover("1=4/100"), "");
    assert!(is_waiting(&cluster));
    unfence_broker(&mut cluster, 4);
    assert_lines(&cluster.recover("1=4/100 4=4/1000"), "t-0 leader=4 isr=4 last=1 recovering=1");
}

#[test]
fn all_available_logs_are_compared_when_the_last_complete_replica_lost_its_log() {
    for (settings, state) in [("", "isr=4"), (ELR, "isr= elr=4 last=4")] {
        let mut cluster = cluster(&format!("{settings}\n {BROKERS}\n t-0 replicas=4,1,2 {state}"));
        let missing = cluster.view().partitions().map(|(topic, index, _)| (topic.id, index)).collect();
        apply(&mut cluster, |view, records| {
            remove_incarnation(view, NodeId::new(4), &LostTails::All(BTreeSet::new()), &missing, records)
        });
        assert_lines(&unfence_broker(&mut cluster, 4), "broker 4 unfenced");
        for incomplete in ["", "1=4/100 4=/0"] {
            assert_lines(&cluster.recover(incomplete), "");
            assert!(is_waiting(&cluster));
            cluster.replica_logs.reports.clear();
        }
        assert!(cluster.recover("1=4/100 2=4/1000 4=/0").starts_with("t-0 leader=2 isr=2"));
    }
}

#[test]
fn logs_are_compared_when_a_canceled_reassignment_removes_the_isr() {
    for settings in ["", ELR] {
        let partition = "t-0 replicas=3,1,2 isr=3 leader=3 adding=3";
        let mut cluster = cluster(&format!("{settings}\n {ENABLED}\n {BROKERS}\n {partition}"));
        let cancel = ReassignablePartition::default().with_replicas(None);
        let cancel = ReassignableTopic::default().with_name(topic("t")).with_partitions(vec![cancel]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![cancel]);
        let decision = reassign::decide(&cluster.view(), &request);
        assert!(cluster.apply(decision).0.starts_with("t-0 leader=-1"));
        assert!(cluster.recover("1=4/100 2=4/1000").starts_with("t-0 leader=2 isr=2"));
    }
}

#[test]
fn elr_of_an_offline_partition_outlasts_the_feature() {
    let stopped =
        "broker 1 fenced\n broker 2 fenced\n broker 3 fenced\n t-0 replicas=1,2,3 isr= elr=2,3 last=3";
    let mut cluster = cluster(stopped);
    assert_lines(&unfence_broker(&mut cluster, 1), "broker 1 unfenced");
    let records = apply(&mut cluster, |view, records| {
        remove_incarnation(view, NodeId::new(2), &LostTails::All(BTreeSet::new()), &BTreeSet::new(), records);
    });
    assert_lines(&records, "t-0 elr=3 last=3,2");
    assert_lines(&unfence_broker(&mut cluster, 2), "broker 2 unfenced");
    assert_lines(&unfence_broker(&mut cluster, 3), "broker 3 unfenced\n t-0 leader=3 isr=3 elr= last=");
}

#[test]
fn unregistered_broker_leaves_the_elr_when_it_returns_unless_the_elr_was_imported() {
    let mut cluster = cluster(&format!(
        "{ELR}\n {BROKERS}\n t-0 replicas=4,5 isr= elr=4,5 last=5\n t-1 replicas=4,5 isr= elr=4,5"
    ));
    let records = apply(&mut cluster, |view, records| {
        let none = BTreeSet::new();
        remove_incarnation(view, NodeId::new(5), &LostTails::Only(none.clone()), &none, records);
    });
    assert_lines(&records, "t-0 elr=4");
}
