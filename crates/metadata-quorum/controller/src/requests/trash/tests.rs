//! Tests for restores, purges and expiry.

use std::cmp::Ordering;
use std::time::Duration;

use model::{ErrorCode, NodeId, PartitionIndex, Timestamp};
use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashQuery};
use record_schemas::metadata::PartitionChangeRecord;
use record_schemas::metadata::deleted_state::{ERASED, RESTORABLE, RESTORED};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{AlterPartitionReassignmentsRequest, BrokerId, DeleteTopicsRequest, topic};

use super::{decide_purge, decide_restore, expire};
use crate::fence::{BrokerEvent, update_partitions};
use crate::partition_change::DataLoss;
use crate::requests::{delete_topics, reassign};
use crate::testing::{TestCluster, assert_lines, cluster, epochs, ids, topic_id};
use crate::view::ControllerView;

const CLUSTER: &str = "
    broker 1
    broker 2
    broker 3 fenced
    t-0 replicas=1,2,3 isr=1,2 leader=1 elr=3
    t-1 replicas=3 isr=3 leader=-1
    config topic t retention.ms=5
";

fn delete(cluster: &mut TestCluster) -> ErrorCode {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic("t")]);
    let decision = delete_topics::decide(&cluster.view(), (5, "User:a"), &request);
    ErrorCode::from_code(cluster.apply(decision).1.responses[0].error_code)
}

fn purge_selected(cluster: &mut TestCluster, query: &TrashQuery) {
    let decision = decide_purge(&cluster.view(), query);
    cluster.apply(decision);
}

/// Plans to restore `t` as `target`, with the given holders for each partition.
fn plan(target: &str, holders: &[&str]) -> RestorePlan {
    let partition = |(partition, holders): (i32, &&str)| RestoredPartition {
        partition,
        holders: ids(holders),
        leader_epoch: 7,
        ..Default::default()
    };
    let partitions = (0..).zip(holders).map(partition).collect();
    RestorePlan {
        topic: "t".to_owned(),
        topic_id: topic_id("t"),
        target: target.to_owned(),
        partitions,
        ..Default::default()
    }
}

/// Returns the records without those of the deleted topics, or the error.
fn restore(cluster: &mut TestCluster, plan: RestorePlan) -> String {
    match decide_restore(&cluster.view(), &plan) {
        Ok(decision) => cluster
            .apply(decision)
            .0
            .lines()
            .filter(|it| !it.starts_with("NoOp"))
            .collect::<Vec<_>>()
            .join("\n"),
        Err(error) => error.code.to_string(),
    }
}

fn state(cluster: &TestCluster) -> Option<i8> {
    cluster.image.deleted_topic(topic_id("t")).map(|it| it.state)
}

fn expire_after(cluster: &mut TestCluster, hours: u64) {
    cluster.now = cluster.now.after(Duration::from_secs(hours * 3_600));
    let decision = expire(&cluster.view());
    cluster.apply(decision);
}

#[test]
fn a_deleted_topic_returns_once_with_its_configs_and_only_its_best_copy_in_the_isr() {
    let mut cluster = cluster(CLUSTER);
    assert_eq!((delete(&mut cluster), state(&cluster)), (ErrorCode::None, Some(RESTORABLE)));
    let whole = |target| RestorePlan { is_deleted_topic: true, ..plan(target, &["2,1", "3"]) };
    assert_eq!(restore(&mut cluster, whole("a b")), ErrorCode::InvalidTopicException.to_string());
    assert_lines(
        &restore(&mut cluster, whole("u")),
        "+topic u
         config 2 'u' retention.ms =5
         +u-0 replicas=1,2,3 isr=2 leader=2
         +u-1 replicas=3 isr=3 leader=-1",
    );
    assert_eq!((epochs(&cluster, "u", 0), state(&cluster)), ((8, 0), Some(RESTORED)));
    assert_eq!(restore(&mut cluster, whole("u")), "", "a repeated request succeeds");
    assert_eq!(restore(&mut cluster, whole("v")), ErrorCode::UnknownTopicOrPartition.to_string());
}

#[test]
fn an_offline_restored_partition_elects_any_awaited_broker_that_returns_with_its_copy() {
    for (returning, logs, expected) in [(3, "3=4/9", Some(3)), (3, "3=/0", None), (1, "1=4/5", None)] {
        let mut cluster = cluster(
            "broker 1 fenced\n broker 2 fenced\n broker 3 fenced\n broker 4\n t-0 replicas=1,2,3 isr=2,3 leader=-1",
        );
        delete(&mut cluster);
        let mut offline = RestorePlan { is_deleted_topic: true, ..plan("u", &["2,3"]) };
        offline.partitions[0].end_offset = -1;
        restore(&mut cluster, offline);
        let mut records = Vec::new();
        crate::fence::unfence(&cluster.view(), NodeId::new(returning), &mut records);
        cluster.replay(&records);
        cluster.now = cluster.now.after(Duration::from_secs(60));
        cluster.recover(logs);
        let (_, _, partition) = cluster.view().partitions().next().expect("one partition");
        assert_eq!(partition.leader.map(NodeId::get), expected, "{logs}");
    }
}

/// Restores a partition up to offset 9 from broker 2. Brokers 1 to 3 were its ISR.
fn restore_from_second(settings: &str) -> TestCluster {
    let brokers = "broker 1\n broker 2\n broker 3\n broker 4";
    let mut cluster = cluster(&format!("{settings}\n {brokers}\n t-0 replicas=1,2,3,4 isr=1,2,3 leader=2"));
    delete(&mut cluster);
    let mut whole = RestorePlan { is_deleted_topic: true, ..plan("u", &["2,1,3,4"]) };
    (whole.partitions[0].end_offset, whole.partitions[0].entry_id) = (9, "e".to_owned());
    restore(&mut cluster, whole);
    cluster.now = cluster.now.after(Duration::from_secs(60));
    cluster
}

/// Describes the ISR of the only partition, which starts with its leader.
fn election(cluster: &TestCluster) -> String {
    let (_, _, partition) = cluster.view().partitions().next().expect("one partition");
    let Some(leader) = partition.leader else { return "offline".to_owned() };
    assert_eq!(leader, partition.isr[0]);
    let isr = Vec::from_iter(partition.isr.iter().map(ToString::to_string)).join(",");
    let first_epoch = partition.restore().expect("it is restored").first_leader_epoch;
    match partition.unclean_epoch().get().cmp(&first_epoch) {
        Ordering::Less => isr,
        Ordering::Equal => format!("{isr} unconfirmed"),
        Ordering::Greater => format!("{isr} unclean"),
    }
}

#[test]
fn a_restored_partition_elects_its_leader_by_the_opened_logs() {
    for (fenced, logs, expected) in [
        ("", "1=7/9 2=7/9 3=7/9 4=7/9", "2,1,3"),
        ("", "1=7/8 2=7/9 3=6/9 4=6/12", "2"),
        ("", "1=7/9 2=7/4 3=7/9 4=/0", "1,3"),
        ("", "1=7/7 2=7/4 3=7/8 4=/0", "3 unclean"),
        ("", "1=/0 2=7/4 3=/0 4=7/6", "4 unclean"),
        ("", "", "2 unconfirmed"),
        ("2", "1=7/9 3=7/9", "1,3"),
        ("2", "1=7/7 3=7/8", "3 unclean"),
        ("2", "1=/0 3=/0 4=7/6", "offline"),
        ("1,3", "2=7/4 4=7/2", "offline"),
        ("1,3,4", "2=7/9", "2"),
        ("", "1=7/9 2=behind 3=7/8", "1"),
        ("", "1=7/8 2=behind 3=7/8", "offline"),
        ("", "1=behind 2=behind 3=behind", "offline"),
        ("", "1=7/9 2=offline 3=7/9", "1,3"),
        ("", "1=/0 2=offline 3=/0 4=7/6", "offline"),
        ("", "1=7/7 3=7/8", "3 unclean"),
    ] {
        for settings in ["", "feature eligible.leader.replicas.version=1"] {
            let mut cluster = restore_from_second(settings);
            for node in ids(fenced) {
                let mut records = Vec::new();
                crate::fence::fence(&cluster.view(), NodeId::new(node), &mut records);
                cluster.replay(&records);
            }
            cluster.recover(logs);
            assert_eq!(election(&cluster), expected, "{settings}: fenced {fenced}, {logs}");
        }
    }
}

#[test]
fn a_restored_partition_prefers_an_intact_copy_to_its_damaged_source() {
    for (logs, expected) in [("1=7/9 2=7/9 3=7/9", "1,3,2"), ("1=7/8 2=7/9 3=7/8", "2")] {
        let mut cluster = restore_from_second("");
        let topic_id = cluster.image.topic("u").expect("it is restored").id;
        let damage = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            damaged_replicas: Some(vec![2]),
            ..Default::default()
        };
        cluster.replay(&[damage.into()]);
        cluster.recover(logs);
        assert_eq!(election(&cluster), expected);
    }
}

#[test]
fn a_returning_broker_elects_no_leader_for_a_restore_without_the_logs() {
    for (node, loss, logs, expected) in [
        (4, None, "1=7/9 2=7/4", "1"),
        (2, None, "1=7/9 2=7/4", "1"),
        (2, None, "", "2 unconfirmed"),
        (2, None, "1=/0 2=7/4 3=/0", "2 unclean"),
        (2, Some(DataLoss::Tail), "", "2 unclean"),
    ] {
        let (mut cluster, node) =
            (restore_from_second("feature eligible.leader.replicas.version=1"), NodeId::new(node));
        let left = loss.map_or(BrokerEvent::Deactivated(node), |it| BrokerEvent::LostData(node, it));
        for event in [left, BrokerEvent::Activated(node)] {
            let (view, mut records) = (cluster.view(), Vec::new());
            update_partitions(&view, event, view.leaderless_on(node), &mut records);
            cluster.replay(&records);
        }
        assert_eq!(election(&cluster), "offline");
        cluster.recover(logs);
        assert_eq!(election(&cluster), expected, "{node} {loss:?} {logs}");
    }
}

#[test]
fn an_awaited_broker_leads_cleanly_only_with_the_most_advanced_log() {
    for (other, logs, expected) in [
        ("", "2=7/4", "offline"),
        ("", "1=7/9 2=7/4", "1 unconfirmed"),
        ("", "1=7/3 2=7/4", "2 unclean"),
        ("", "1=/0 2=7/4", "2 unclean"),
        ("fenced", "1=7/9", "1 unconfirmed"),
        ("fenced", "1=offline", "offline"),
        ("fenced", "1=behind", "offline"),
    ] {
        let mut cluster = cluster(&format!("broker 1\n broker 2 {other}\n t-0 replicas=1,2 isr=1 leader=1"));
        delete(&mut cluster);
        let mut awaiting = RestorePlan { is_deleted_topic: true, ..plan("u", &["1"]) };
        awaiting.partitions[0].end_offset = -1;
        restore(&mut cluster, awaiting);
        cluster.now = cluster.now.after(Duration::from_secs(60));
        cluster.recover(logs);
        assert_eq!(election(&cluster), expected, "{other} {logs}");
    }
}

#[test]
fn a_canceled_reassignment_does_not_end_the_wait_for_a_restored_copy() {
    let mut cluster = restore_from_second("broker 5");
    for (target, count) in [(Some([1, 2, 3, 5].map(BrokerId).to_vec()), 5), (None, 4)] {
        let partitions = vec![ReassignablePartition::default().with_replicas(target)];
        let topics = vec![ReassignableTopic::default().with_name(topic("u")).with_partitions(partitions)];
        let request = AlterPartitionReassignmentsRequest::default().with_topics(topics);
        let decision = reassign::decide(&cluster.view(), &request);
        cluster.apply(decision);
        assert_eq!(cluster.view().partitions().next().map(|it| it.2.replicas.len()), Some(count));
    }
    cluster.recover("1=7/9 2=7/4 3=7/9");
    assert_eq!(election(&cluster), "1,3");
}

#[test]
fn a_new_topic_for_records_retains_them_and_includes_the_broker_that_has_them() {
    assert_lines(
        &restore(
            &mut cluster(CLUSTER),
            RestorePlan { partitions: plan("", &["1", "2"]).partitions.split_off(1), ..plan("u", &[]) },
        ),
        "+topic u
         config 2 'u' cleanup.policy =delete
         config 2 'u' retention.bytes =-1
         config 2 'u' retention.ms =-1
         +u-0 replicas=1,2,3 isr=1,2 leader=1
         +u-1 replicas=2 isr=2 leader=2",
    );
}

#[test]
fn a_restore_in_place_leaves_only_the_holders_eligible_to_lead() {
    let mut cluster = cluster(CLUSTER);
    let in_place = |holders| RestorePlan { is_in_place: true, ..plan("t", &[holders]) };
    assert_eq!(restore(&mut cluster, in_place("3")), ErrorCode::LeaderNotAvailable.to_string());
    assert_eq!(restore(&mut cluster, in_place("3,2")), ErrorCode::LeaderNotAvailable.to_string());
    assert_eq!(restore(&mut cluster, in_place("3,2,1")), "t-0 leader=2 isr=2,1 elr=");
    let partition = cluster.image.partition(topic_id("t"), PartitionIndex::new(0)).expect("it exists");
    assert_eq!(partition.restore().map(|it| it.leader_epoch), Some(partition.leader_epoch.get()));
}

#[test]
fn a_deleted_topic_expires_after_the_longest_retention_of_any_broker() {
    let mut cluster = cluster(&CLUSTER.replace("broker 2", "broker 2 trash=172800000"));
    delete(&mut cluster);
    expire_after(&mut cluster, 47);
    assert_eq!(state(&cluster), Some(RESTORABLE));
    expire_after(&mut cluster, 1);
    assert_eq!(state(&cluster), Some(ERASED));
}

#[test]
fn an_expired_or_purged_topic_is_remembered_while_a_broker_is_fenced() {
    for (spec, is_purged, is_remembered) in
        [(CLUSTER, true, true), (CLUSTER, false, true), (&CLUSTER.replace(" fenced", ""), true, false)]
    {
        let mut cluster = cluster(spec);
        delete(&mut cluster);
        expire_after(&mut cluster, 23);
        assert_eq!(state(&cluster), Some(RESTORABLE));
        if is_purged {
            purge_selected(&mut cluster, &TrashQuery::default());
        } else {
            expire_after(&mut cluster, 1);
        }
        assert_eq!(state(&cluster), Some(ERASED));
        expire_after(&mut cluster, 1_000);
        assert_eq!(state(&cluster).is_some(), is_remembered);
        assert_eq!(cluster.image.purges().count(), usize::from(is_purged && is_remembered));
    }
}

#[test]
fn a_clock_that_is_ahead_neither_erases_a_topic_nor_reorders_purges() {
    let mut cluster = cluster(CLUSTER);
    delete(&mut cluster);
    let ahead = ControllerView { wall_clock: Timestamp::new(1 << 40), ..cluster.view() };
    assert!(expire(&ahead).records.is_empty());
    let decision = decide_purge(&ahead, &TrashQuery { topic: "u".to_owned(), ..TrashQuery::default() });
    cluster.apply(decision);
    restore(&mut cluster, RestorePlan { is_deleted_topic: true, ..plan("u", &["2,1", "3"]) });
    assert_eq!(state(&cluster), Some(RESTORED));
    assert_eq!(cluster.image.last_purge("u", cluster.image.last_successor(topic_id("t"))), None);
}

#[test]
fn a_protected_topic_is_not_deleted() {
    let mut cluster = cluster(&format!("{CLUSTER}config topic t deletion.protection.enable=TRUE"));
    assert_eq!((delete(&mut cluster), cluster.image.topic_count()), (ErrorCode::PolicyViolation, 1));
}

#[test]
fn a_purge_of_a_name_does_not_apply_to_a_topic_that_is_restored_under_it_later() {
    let purge = |cluster: &mut TestCluster| {
        let query = TrashQuery { topic: "u".to_owned(), ..TrashQuery::default() };
        purge_selected(cluster, &query);
        cluster.now = cluster.now.after(Duration::from_secs(1));
    };
    let is_purged = |cluster: &TestCluster| {
        cluster.image.last_purge("u", cluster.image.last_successor(topic_id("t"))).is_some()
    };
    let mut cluster = cluster(CLUSTER);
    delete(&mut cluster);
    purge(&mut cluster);
    restore(&mut cluster, RestorePlan { is_deleted_topic: true, ..plan("u", &["2,1", "3"]) });
    assert!(!is_purged(&cluster));
    purge(&mut cluster);
    assert!(is_purged(&cluster));
    assert_eq!(state(&cluster), Some(RESTORED), "a broker that returns must still restore its copy");
}

#[test]
fn the_restore_with_which_brokers_probe_the_controller_changes_nothing() {
    let probe = RestorePlan { is_in_place: true, ..RestorePlan::default() };
    assert_eq!(restore(&mut cluster(CLUSTER), probe), "");
}

#[test]
fn a_restored_topic_is_remembered_for_the_retention_time_with_the_state_of_its_copy() {
    for (holders, is_incomplete, expected) in
        [("2", false, vec![1, 2]), ("2", true, vec![]), ("3", false, vec![])]
    {
        let mut cluster = cluster("broker 1\n broker 2\n broker 3\n t-0 replicas=1,2,3 isr=1,2 leader=1");
        delete(&mut cluster);
        let mut whole = RestorePlan { is_deleted_topic: true, ..plan("u", &[holders]) };
        whole.partitions[0].is_incomplete = is_incomplete;
        restore(&mut cluster, whole);
        expire_after(&mut cluster, 23);
        let deleted = cluster.image.deleted_topic(topic_id("t")).expect("it is remembered");
        assert_eq!(deleted.partitions[0].complete, expected);
        expire_after(&mut cluster, 2);
        assert_eq!(state(&cluster), None);
    }
}
