//! Tests for AlterPartition.

use wire::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use wire::messages::{AlterPartitionRequest, BrokerId, to_wire_uuid};

use super::{decide, error_response};
use crate::testing::{TestCluster, assert_lines, cluster, epoch, fields, ids, topic_id};

const THREE: &str = "
    broker 1
    broker 2
    broker 3
    t-0 replicas=1,2,3 isr=1,2,3 leader=1
";

/// Parses a request like `by=1 topic=t index=0 isr=1,2@103 leader-epoch=5 epoch=9 recovering`.
fn request(input: &str) -> AlterPartitionRequest {
    let fields = fields(input);
    let number =
        |name: &str, default: i32| fields.get(name).map_or(default, |text| text.parse().expect(name));
    let sender = number("by", 1);
    let member = |word: &str| {
        let (id, broker_epoch) = word.split_once('@').unwrap_or((word, ""));
        let id = ids(id)[0];
        let broker_epoch = broker_epoch.parse().unwrap_or_else(|_| epoch(id));
        BrokerState::default().with_broker_id(BrokerId(id)).with_broker_epoch(broker_epoch)
    };
    let isr = fields.get("isr").unwrap_or(&"").split(',').filter(|word| !word.is_empty()).map(member);
    let partition = PartitionData::default()
        .with_partition_index(number("index", 0))
        .with_leader_epoch(number("leader-epoch", 5))
        .with_partition_epoch(number("epoch", 9))
        .with_leader_recovery_state(i8::from(input.contains("recovering")))
        .with_new_isr_with_epochs(isr.collect());
    let topic = TopicData::default()
        .with_topic_id(to_wire_uuid(topic_id(fields.get("topic").unwrap_or(&"t"))))
        .with_partitions(vec![partition]);
    AlterPartitionRequest::default()
        .with_broker_id(BrokerId(sender))
        .with_broker_epoch(i64::from(number("run", 100 + sender)))
        .with_topics(vec![topic])
}

fn alter(cluster: &mut TestCluster, input: &str) -> String {
    match decide(&cluster.view(), &request(input)) {
        Err(error) => {
            assert_eq!(error_response(&error).error_code, error.code().code());
            error.code().to_string()
        }
        Ok(decision) => {
            let (records, response) = cluster.apply(decision);
            let result = &response.topics[0].partitions[0];
            let result = match model::ErrorCode::from_code(result.error_code) {
                model::ErrorCode::None => {
                    let isr: Vec<String> = result.isr.iter().map(|id| id.0.to_string()).collect();
                    format!(
                        "leader={} isr={} epochs={}/{}",
                        result.leader_id.0,
                        isr.join(","),
                        result.leader_epoch,
                        result.partition_epoch
                    )
                }
                error => error.to_string(),
            };
            format!("{records}\n-> {result}")
        }
    }
}

#[track_caller]
fn check(spec: &str, input: &str, expected: &str) {
    assert_lines(&alter(&mut cluster(spec), input), expected);
}

#[test]
fn isr_shrinks_and_expands_without_a_leader_epoch_bump() {
    check(
        THREE,
        "isr=1,3",
        "
        t-0 isr=1,3
        -> leader=1 isr=1,3 epochs=5/10
        ",
    );
    check(
        "broker 1\n broker 2\n t-0 replicas=1,2 isr=1 leader=1",
        "isr=1,2",
        "
        t-0 isr=1,2
        -> leader=1 isr=1,2 epochs=5/10
        ",
    );
}

#[test]
fn unchanged_isr_writes_no_record() {
    check(THREE, "isr=1,2,3", "-> leader=1 isr=1,2,3 epochs=5/9");
}

#[test]
fn only_the_current_leader_with_current_epochs_is_accepted() {
    check(THREE, "isr=1 run=7", "STALE_BROKER_EPOCH");
    check(THREE, "isr=1 leader-epoch=4", "-> FENCED_LEADER_EPOCH");
    check(THREE, "isr=1 leader-epoch=6", "-> NOT_CONTROLLER");
    check(THREE, "isr=1 epoch=8", "-> INVALID_UPDATE_VERSION");
    check(THREE, "isr=1 epoch=10", "-> NOT_CONTROLLER");
    check(THREE, "by=2 isr=2", "-> INVALID_REQUEST");
    check(THREE, "isr=1 topic=u", "-> UNKNOWN_TOPIC_ID");
    check(THREE, "isr=1 index=7", "-> UNKNOWN_TOPIC_OR_PARTITION");
}

#[test]
fn isr_must_contain_the_leader_and_only_distinct_replicas() {
    check(THREE, "isr=", "-> INVALID_REQUEST");
    check(THREE, "isr=2,3", "-> INVALID_REQUEST");
    check(THREE, "isr=1,1", "-> INVALID_REQUEST");
    check(THREE, "isr=1,4", "-> INVALID_REQUEST");
}

#[test]
fn fenced_stopping_or_restarted_broker_cannot_join() {
    let with = |other: &str| format!("broker 1\n {other}\n t-0 replicas=1,2 isr=1 leader=1");
    check(&with("broker 2 fenced"), "isr=1,2", "-> INELIGIBLE_REPLICA");
    check(&with("broker 2 stopping"), "isr=1,2", "-> INELIGIBLE_REPLICA");
    check(&with("broker 2"), "isr=1,2@99", "-> INELIGIBLE_REPLICA");
    check(&with("broker 3"), "isr=1,2", "-> INELIGIBLE_REPLICA");
    check(
        &with("broker 2"),
        "isr=1,2@-1",
        "
        t-0 isr=1,2
        -> leader=1 isr=1,2 epochs=5/10
        ",
    );
}

#[test]
fn recovering_leader_must_be_alone_in_the_isr() {
    let recovering = "broker 1\n broker 2\n t-0 replicas=1,2 isr=1 leader=1 recovering";
    check(recovering, "isr=1,2 recovering", "-> INVALID_REQUEST");
    check(recovering, "isr=1 recovering", "-> leader=1 isr=1 epochs=5/9");
    check(
        recovering,
        "isr=1",
        "
        t-0 recovering=0
        -> leader=1 isr=1 epochs=5/10
        ",
    );
    check(THREE, "isr=1 recovering", "-> INVALID_REQUEST");
}

#[test]
fn last_replica_to_catch_up_completes_a_reassignment() {
    let reassigning = "
        broker 1
        broker 2
        broker 3
        t-0 replicas=2,3,1 isr=1,2 leader=1 adding=3 removing=1
    ";
    check(
        reassigning,
        "isr=1,2,3",
        "
        t-0 leader=2 isr=2,3 replicas=2,3 removing= adding= directories
        -> NEW_LEADER_ELECTED
        ",
    );
}

#[test]
fn shrinking_below_the_min_isr_fills_the_elr() {
    let elr =
        format!("feature eligible.leader.replicas.version=1\n config topic t min.insync.replicas=2\n{THREE}");
    check(
        &elr,
        "isr=1",
        "
        t-0 isr=1 elr=2,3
        -> leader=1 isr=1 epochs=5/10
        ",
    );
}
