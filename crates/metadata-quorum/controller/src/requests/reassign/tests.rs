//! Tests for starting, canceling and listing reassignments.

use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest, topic,
};

use super::{decide, list};
use crate::testing::{assert_lines, cluster, ids};

const CLUSTER: &str = "
    broker 1
    broker 2
    broker 3
    t-0 replicas=1,2 isr=1,2 leader=1
    m-0 replicas=2,3,1 isr=1,2 leader=1 adding=3 removing=1
";

/// Sends `t-0=2,3`, or `t-0=` to cancel. Checks the records, the result and the topics that are still being
/// reassigned.
#[track_caller]
fn check(input: &str, allow_rf_change: bool, expected: &str) {
    let mut cluster = cluster(CLUSTER);
    let (partition_id, replicas) = input.split_once('=').expect("place=replicas");
    let (name, index) = partition_id.rsplit_once('-').expect("topic-partition");
    let replicas = (!replicas.is_empty()).then(|| ids(replicas).into_iter().map(BrokerId).collect());
    let partition = ReassignablePartition::default()
        .with_partition_index(index.parse().expect("an index"))
        .with_replicas(replicas);
    let request = AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(allow_rf_change)
        .with_topics(vec![
            ReassignableTopic::default().with_name(topic(name)).with_partitions(vec![partition]),
        ]);
    let decision = decide(&cluster.view(), &request);
    let (records, response) = cluster.apply(decision);
    let result = &response.responses[0].partitions[0];
    let code = model::ErrorCode::from_code(result.error_code);
    let message = result.error_message.as_deref().unwrap_or_default();
    let ongoing = list(&cluster.view(), &ListPartitionReassignmentsRequest::default().with_topics(None));
    let names: Vec<&str> = ongoing.topics.iter().map(|topic| topic.name.as_str()).collect();
    let actual = format!("{records}\n-> {}\nmoving: {}", format!("{code} {message}").trim(), names.join(" "));
    assert_lines(&actual, expected);
}

#[test]
fn new_replicas_are_added_before_old_ones_are_removed() {
    check(
        "t-0=2,3",
        true,
        "
        t-0 replicas=2,3,1 removing=1 adding=3 directories
        -> NONE
        moving: m t
        ",
    );
}

#[test]
fn removal_or_reordering_completes_immediately() {
    check(
        "t-0=2",
        true,
        "
        t-0 leader=2 isr=2 replicas=2 directories
        -> NONE
        moving: m
        ",
    );
    check(
        "t-0=2,1",
        true,
        "
        t-0 replicas=2,1 directories
        -> NONE
        moving: m
        ",
    );
}

#[test]
fn cancellation_restores_the_original_replicas() {
    check(
        "m-0=",
        true,
        "
        m-0 leader=1 replicas=2,1 removing= adding= directories
        -> NONE
        moving:
        ",
    );
    check("t-0=", true, "-> NO_REASSIGNMENT_IN_PROGRESS\n moving: m");
}

#[test]
fn invalid_targets_are_rejected() {
    check(
        "t-0=1,9",
        true,
        "
        -> INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes broker 9, but no such broker is registered.
        moving: m
        ",
    );
    check(
        "t-0=1",
        false,
        "-> INVALID_REPLICATION_FACTOR The replication factor is changed from 2 to 1\n moving: m",
    );
    check("u-0=1", true, "-> UNKNOWN_TOPIC_OR_PARTITION Unable to find a topic named u.\n moving: m");
    check("t-7=1", true, "-> UNKNOWN_TOPIC_OR_PARTITION Unable to find partition t:7.\n moving: m");
}
