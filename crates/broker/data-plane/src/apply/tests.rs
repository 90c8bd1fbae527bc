//! Requests and leader changes while a large topic is created or deleted. The clock is paused, so a wait is exact.

mod foreign;
mod ignored_case;
mod restore;

use std::time::Duration;

use apply_plan::backlog::ROUND_LOGS_MAX;
use cluster_link::ZooKeeperView;
use model::{Timestamp, TopicId, Uuid};
use net::{HandlerResult, Reply};
use record_schemas::metadata::{ConfigRecord, MetadataRecord, RemoveTopicRecord};
use tokio::time::Instant;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{BrokerId, FetchRequest, ProduceRequest, RequestKind, topic as topic_name};

use crate::tests::{
    Harness, TOPIC, batch, change_leader, disk, names, partition, request_context, run, topic,
};

const LARGE: TopicId = Uuid::from_u128(1);
const PARTITIONS: usize = 5 * ROUND_LOGS_MAX;

fn large(id: TopicId, name: &str) -> Vec<MetadataRecord> {
    let partitions = (0..PARTITIONS as i32).map(|index| partition(id, index, &[1, 2], 1));
    std::iter::once(topic(id, name)).chain(partitions).collect()
}

async fn with_small_topic(disk: &disk::MemDisk) -> Harness {
    let mut harness = Harness::open(disk, true).await;
    harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 1)]).await;
    harness
}

fn produce(name: &str) -> RequestKind {
    let data = PartitionProduceData::default().with_records(Some(batch(Timestamp::new(1), "v").into()));
    let topic = TopicProduceData::default().with_name(topic_name(name)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(1).with_topic_data(vec![topic]).into()
}

fn fetch(replica: i32, names: &[&str]) -> RequestKind {
    let topic = |name: &&str| {
        FetchTopic::default().with_topic(topic_name(name)).with_partitions(vec![FetchPartition::default()])
    };
    let request = FetchRequest::default().with_replica_id(BrokerId(replica)).with_session_epoch(-1);
    request.with_topics(names.iter().map(topic).collect()).into()
}

async fn waits(harness: &Harness, request: RequestKind) -> bool {
    let start = Instant::now();
    let response = harness.data.handle(request_context(9), Box::new(request)).await;
    assert!(!matches!(response, HandlerResult::Now(Reply::Close(_))));
    start.elapsed() > Duration::ZERO
}

fn logs(disk: &disk::MemDisk, predicate: impl Fn(&String) -> bool) -> usize {
    names(disk, "/a").into_iter().chain(names(disk, "/b")).filter(predicate).count()
}

#[test]
fn a_request_waits_only_for_its_own_partitions() {
    run(async {
        let mut harness = with_small_topic(&disk()).await;
        harness.publish(large(LARGE, "large"));
        for is_applied in [false, true] {
            assert!(!waits(&harness, produce("t")).await);
            assert!(!waits(&harness, fetch(-1, &["t"])).await);
            assert!(waits(&harness, produce("large")).await);
            assert!(waits(&harness, fetch(-1, &["large"])).await);
            assert_eq!(waits(&harness, fetch(2, &["t", "large"])).await, !is_applied);
            if !is_applied {
                harness.step().await;
            }
        }
        let (waited, ()) = tokio::join!(waits(&harness, produce("large")), async {
            while harness.data.process_backlog().await {}
        });
        assert!(!waited, "it continues as soon as its partition exists");
        harness.publish(vec![RemoveTopicRecord { topic_id: LARGE, deletion: None }.into()]);
        assert!(!waits(&harness, produce("t")).await);
    });
}

#[test]
fn a_request_waits_for_a_new_leader_epoch_or_config_of_its_partition() {
    let config = |resource_type, resource: &str, name: &str| {
        let (resource_name, name, value) = (resource.to_owned(), name.to_owned(), Some("5000".to_owned()));
        MetadataRecord::from(ConfigRecord { resource_type, resource_name, name, value })
    };
    run(async {
        let mut harness = with_small_topic(&disk()).await;
        let of_brokers = ["", "1"].map(|broker| config(4, broker, "message.max.bytes"));
        for change in
            [change_leader(TOPIC, 0, 1), config(2, "t", "max.message.bytes")].into_iter().chain(of_brokers)
        {
            harness.publish(vec![change]);
            assert!(waits(&harness, produce("t")).await);
            harness.step().await;
            assert!(!waits(&harness, produce("t")).await);
        }
    });
}

#[test]
fn leader_changes_and_small_topics_overtake_a_large_topic() {
    run(async {
        let (disk, small) = (disk(), Uuid::from_u128(99));
        let mut harness = with_small_topic(&disk).await;
        harness.publish(large(LARGE, "large"));
        harness.step().await;
        let last = PARTITIONS as i32 - 1;
        harness.publish(vec![
            change_leader(TOPIC, 0, 2),
            change_leader(LARGE, last, 2),
            topic(small, "s"),
            partition(small, 0, &[1], 1),
        ]);
        harness.step().await;
        assert!(harness.roles().ends_with(&["t-0 follows 2 in 1".to_owned(), "s-0 leads 0".to_owned()]));
        assert_eq!(logs(&disk, |name| name.starts_with("large-")), ROUND_LOGS_MAX);
        while harness.data.process_backlog().await {}
        let parts = harness.roles();
        assert!(parts[..PARTITIONS - 1].iter().all(|part| part.ends_with("leads 0")));
        assert_eq!(parts[PARTITIONS - 1], format!("large-{last} follows 2 in 1"));
    });
}

fn trashed(harness: &Harness) -> usize {
    harness.data.plane.trash.dirs.iter().map(|trash| trash.entries(|_| true).len()).sum()
}

#[test]
fn a_deleted_topic_is_out_of_service_at_once_and_renamed_by_the_stop_at_the_latest() {
    run(async {
        let disk = disk();
        let mut harness = with_small_topic(&disk).await;
        harness.apply_records(large(LARGE, "large")).await;
        harness.publish(vec![
            RemoveTopicRecord { topic_id: LARGE, deletion: None }.into(),
            change_leader(TOPIC, 0, 2),
        ]);
        harness.step().await;
        assert_eq!(harness.roles(), ["t-0 follows 2 in 1"]);
        assert_eq!(trashed(&harness), ROUND_LOGS_MAX);
        assert!(harness.data.stop().await);
        assert_eq!(trashed(&harness), PARTITIONS);
    });
}

#[test]
fn the_log_of_a_topic_that_vanished_from_zookeeper_is_set_aside() {
    run(async {
        let disk = disk();
        let mut harness = with_small_topic(&disk).await;
        let view = ZooKeeperView { vanished: [TOPIC].into_iter().collect(), ..ZooKeeperView::default() };
        harness
            .apply_from_zookeeper(&[RemoveTopicRecord { topic_id: TOPIC, deletion: None }.into()], view)
            .await;
        assert_eq!(logs(&disk, |name| name.starts_with("t-0")), 1);
        assert_eq!(logs(&disk, |name| name.ends_with("-stray")), 1);
    });
}

#[test]
fn a_stray_log_does_not_count_in_the_placement_of_new_replicas() {
    run(async {
        let (disk, other) = (disk(), Uuid::from_u128(99));
        let harness = with_small_topic(&disk).await;
        assert_eq!(names(&disk, "/a"), ["t-0"]);
        assert!(harness.data.stop().await);
        let mut harness = Harness::open(&disk, true).await;
        harness.data.applier.lock().await.rename_strays().await;
        harness.apply_records(vec![topic(other, "s"), partition(other, 0, &[1], 1)]).await;
        assert!(names(&disk, "/a").contains(&"s-0".to_owned()), "the first directory wins a tie");
    });
}

#[test]
fn a_topic_that_is_recreated_during_its_creation_or_deletion_gets_empty_logs() {
    run(async {
        for rounds in 0..6 {
            let disk = disk();
            let mut harness = with_small_topic(&disk).await;
            harness.publish(large(LARGE, "large"));
            harness.step().await;
            for _ in 0..rounds {
                harness.data.process_backlog().await;
            }
            let old = logs(&disk, |name| name.starts_with("large-"));
            let mut records = vec![RemoveTopicRecord { topic_id: LARGE, deletion: None }.into()];
            records.extend(large(Uuid::from_u128(2), "large"));
            harness.apply_records(records).await;
            assert_eq!(
                harness.roles().iter().filter(|part| part.ends_with("leads 0")).count(),
                PARTITIONS + 1
            );
            assert_eq!(trashed(&harness), old);
            assert_eq!(logs(&disk, |name| !name.starts_with("__kastle_trash")), PARTITIONS + 1);
            assert!(harness.data.plane.progress.borrow().creating.is_empty());
        }
    });
}
