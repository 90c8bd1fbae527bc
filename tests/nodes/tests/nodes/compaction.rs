//! Log compaction on running nodes. Logs shrink and the latest value of each key keeps its offset, also on
//! followers that join late and when another log is corrupt.

mod clocks;
mod restarts;
mod rollbacks;
mod size_limit;

use std::collections::BTreeMap;
use std::time::Duration;

use model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use records::batch::{BatchBuilder, Batches, NewRecord};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, Bytes, DeleteTopicsRequest, FetchRequest, ResponseKind,
    WireUuid, topic,
};

use crate::support::records::{batch, configure, create_on, leader, offset_at, produce, wait_for_isr};
use crate::support::{Client, Cluster, run};

const NOW: i64 = 1_700_000_000_000;
const COMPACTED: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "2000"),
    ("min.cleanable.dirty.ratio", "0.01"),
];
const FREQUENT_CLEANING: &str = "log.cleaner.backoff.ms=200\n";

pub fn keyed(key: &str, value: Option<&str>) -> Bytes {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
    let (timestamp, key, value) = (Timestamp::new(NOW), Some(key.as_bytes()), value.map(str::as_bytes));
    builder.push(&NewRecord { timestamp, key, value, ..NewRecord::default() });
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("no codec");
    bytes.into()
}

/// Writes `count` values round-robin to five keys. Returns the latest offset and value of each key.
async fn write(client: &Client, name: &str, count: i64) -> BTreeMap<String, (i64, String)> {
    let mut last = BTreeMap::new();
    for number in 0..count {
        let (key, value) = (format!("k{}", number % 5), format!("v{number}"));
        let records = keyed(&key, Some(&value));
        let offset =
            produce(client, name, -1, records).await.unwrap_or_else(|code| panic!("{number}: {code}"));
        last.insert(key, (offset, value));
    }
    last
}

/// Reads the partition up to its high watermark. Returns the latest offset and value of each key, and the
/// record count.
async fn read(client: &Client, id: WireUuid) -> (BTreeMap<String, (i64, String)>, usize) {
    let (mut last, mut count, mut next) = (BTreeMap::new(), 0, 0);
    loop {
        let data = FetchPartition::default()
            .with_fetch_offset(next)
            .with_current_leader_epoch(-1)
            .with_partition_max_bytes(500);
        let data = FetchTopic::default().with_topic_id(id).with_partitions(vec![data]);
        let request = FetchRequest::default()
            .with_min_bytes(1)
            .with_max_bytes(500)
            .with_session_epoch(-1)
            .with_topics(vec![data]);
        let ResponseKind::Fetch(response) = client.send(16, request).await else {
            panic!("unexpected response type")
        };
        let response = &response.responses[0].partitions[0];
        assert_eq!(response.error_code, 0, "from {next}");
        for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
            let batch = batch.expect("well-formed");
            batch.check_crc().expect("a valid CRC");
            for record in batch.records(1 << 20).expect("decodable").iter() {
                let record = record.expect("well-formed");
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let key = record.key.map(text).expect("a key");
                match record.value.map(text) {
                    Some(value) => last.insert(key, (record.offset.get(), value)),
                    None => last.remove(&key),
                };
                count += 1;
            }
            next = batch.header.next_offset().get();
        }
        if next >= response.high_watermark {
            return (last, count);
        }
    }
}

/// Returns the size of the partition's segments on node `id`.
fn log_bytes(cluster: &Cluster, id: i32, name: &str) -> u64 {
    let dir = format!("/data/{name}-0/");
    let files = cluster.disk(id).files().into_iter();
    let logs = files.filter(|(path, _)| {
        let path = path.to_string_lossy();
        path.starts_with(&dir) && path.ends_with(".log")
    });
    logs.map(|(_, len)| len).sum()
}

/// Waits until the log is at most `bytes` large.
async fn wait_for_log_size(cluster: &Cluster, id: i32, name: &str, bytes: u64) {
    for _ in 0..600 {
        if log_bytes(cluster, id, name) <= bytes {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("{name} has {} bytes at node {id}", log_bytes(cluster, id, name));
}

async fn reassign(client: &Client, name: &str, to: &[i32]) {
    let replicas = to.iter().copied().map(BrokerId).collect();
    let partition = ReassignablePartition::default().with_replicas(Some(replicas));
    let request_topic = ReassignableTopic::default().with_name(topic(name)).with_partitions(vec![partition]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![request_topic]).with_timeout_ms(9_000);
    let ResponseKind::AlterPartitionReassignments(response) = client.send(0, request).await else {
        panic!("unexpected response type")
    };
    assert_eq!((response.error_code, response.responses[0].partitions[0].error_code), (0, 0));
}

#[test]
fn compacted_topic_shrinks_and_matches_on_leader_and_new_follower() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 4, FREQUENT_CLEANING).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &COMPACTED).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let (_, id) = leader(&client, "t").await;
        let second = cluster.client(2).await;
        let unkeyed = produce(&second, "t", -1, batch(&["no key"], None)).await;
        assert_eq!(unkeyed, Err(ErrorCode::InvalidRecord));
        let last = write(&second, "t", 300).await;
        for id in [2, 3] {
            wait_for_log_size(&cluster, id, "t", 4_000).await;
        }
        let (actual, count) = read(&second, id).await;
        assert!(count < 60, "{count} records are left");
        assert_eq!(actual, last);
        assert_eq!((offset_at(&second, "t", -2).await, offset_at(&second, "t", -1).await), (0, 300));
        // A new, empty follower replicates a log with offset gaps.
        reassign(&client, "t", &[2, 3, 4]).await;
        wait_for_isr(&client, "t", "2 [2, 3, 4]").await;
        cluster.stop(2).await;
        cluster.kill(3);
        wait_for_isr(&client, "t", "4 [4]").await;
        let fourth = cluster.client(4).await;
        assert_eq!(read(&fourth, id).await.0, last);
        assert_eq!(produce(&fourth, "t", 1, keyed("k9", Some("x"))).await, Ok(300));
    });
}

#[test]
fn a_follower_without_a_controller_does_not_compact_by_an_outdated_policy() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, FREQUENT_CLEANING).await;
        let client = cluster.client(2).await;
        for name in ["changed", "unchanged"] {
            create_on(&client, name, &[2, 3], &COMPACTED).await;
            wait_for_isr(&client, name, "2 [2, 3]").await;
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
        cluster.network.partition("n1", "n3");
        configure(&client, 2, "changed", "cleanup.policy", "delete").await;
        write(&client, "changed", 200).await;
        write(&client, "unchanged", 200).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        cluster.network.heal_partition("n1", "n3");
        wait_for_log_size(&cluster, 3, "unchanged", 4_000).await;
        wait_for_isr(&client, "changed", "2 [2, 3]").await;
        cluster.stop(2).await;
        let client = cluster.client(3).await;
        wait_for_isr(&client, "changed", "3 [3]").await;
        assert_eq!(read(&client, leader(&client, "changed").await.1).await.1, 200);
    });
}

#[test]
fn corrupt_log_is_compacted_only_above_its_damage_and_does_not_block_others() {
    run(async {
        let cluster = Cluster::start_configured(1, 2, "log.cleaner.backoff.ms=20000\n").await;
        let client = cluster.client(1).await;
        for name in ["bad", "good"] {
            create_on(&client, name, &[2], &COMPACTED).await;
            wait_for_isr(&client, name, "2 [2]").await;
        }
        let second = cluster.client(2).await;
        write(&second, "bad", 100).await;
        write(&second, "good", 100).await;
        let corrupt_segment = std::path::Path::new("/data/bad-0/00000000000000000000.log");
        cluster.disk(2).flip(corrupt_segment, 500, 1).expect("within the file");
        let read_corrupt = || disk::read_file(cluster.disk(2), corrupt_segment, 1 << 20).expect("it exists");
        let corrupt = read_corrupt();
        let before = log_bytes(&cluster, 2, "bad");
        wait_for_log_size(&cluster, 2, "good", 4_000).await;
        tokio::time::sleep(Duration::from_secs(120)).await;
        assert!(log_bytes(&cluster, 2, "bad") < before);
        assert_eq!(read_corrupt(), corrupt);
        assert_eq!(cluster.node(2).log_work().cleaner.backlog.uncleanable, 0);
        assert_eq!(produce(&second, "bad", 1, keyed("k", Some("v"))).await, Ok(100));
        let is_cleaned_file = |path: &std::path::PathBuf| path.to_string_lossy().ends_with(".cleaned");
        assert!(!cluster.disk(2).files().iter().any(|(path, _)| is_cleaned_file(path)));
    });
}

#[test]
fn topic_deleted_during_throttled_compaction_leaves_no_files() {
    run(async {
        let throttled = "log.cleaner.backoff.ms=200\nlog.cleaner.io.max.bytes.per.second=2000\n";
        let mut cluster = Cluster::start_configured(1, 2, throttled).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2], &COMPACTED).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let second = cluster.client(2).await;
        write(&second, "t", 200).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![DeleteTopicState::default().with_name(Some(topic("t")))])
            .with_timeout_ms(5_000);
        let ResponseKind::DeleteTopics(response) = client.send(6, request).await else {
            panic!("unexpected response type")
        };
        assert_eq!(response.responses[0].error_code, 0);
        tokio::time::sleep(Duration::from_secs(120)).await;
        let remaining: Vec<_> = cluster.disk(2).files();
        assert!(!remaining.iter().any(|(path, _)| path.starts_with("/data/t-0")), "{remaining:?}");
        // A recreated topic with the same name starts from scratch.
        create_on(&client, "t", &[2], &COMPACTED).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let (_, id) = leader(&client, "t").await;
        let last = write(&second, "t", 200).await;
        wait_for_log_size(&cluster, 2, "t", 6_000).await;
        assert_eq!(read(&second, id).await.0, last);
        cluster.stop(2).await;
    });
}

#[test]
fn a_late_replica_knows_where_an_epoch_starts_although_its_first_records_are_compacted() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 4, FREQUENT_CLEANING).await;
        let client = cluster.client(3).await;
        create_on(&client, "t", &[2, 3], &COMPACTED).await;
        write(&cluster.client(2).await, "t", 10).await;
        cluster.stop(2).await;
        cluster.boot(2).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        write(&client, "t", 100).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(read(&client, leader(&client, "t").await.1).await.1 < 50, "the log is compacted");
        crate::support::records::reassign(&client, "t", &[3, 4]).await;
        wait_for_isr(&client, "t", "3 [3, 4]").await;
        cluster.stop(4).await;
        let path = std::path::Path::new("/data/t-0/leader-epoch-checkpoint");
        let epochs = disk::read_file(cluster.disk(4), path, 1 << 10).expect("it exists");
        let epochs = String::from_utf8(epochs).expect("text");
        assert!(epochs.contains("\n1 10\n"), "{epochs}");
    });
}

#[test]
fn a_plan_that_waits_for_its_confirmation_causes_no_scans() {
    run(async {
        let cluster = Cluster::start_configured(1, 2, "log.cleaner.backoff.ms=5000\n").await;
        let client = cluster.client(2).await;
        create_on(&client, "t", &[2], &COMPACTED).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        cluster.network.partition("n1", "n2");
        write(&client, "t", 200).await;
        let mut scans = Vec::new();
        for _ in 0..12 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            scans.push(cluster.node(2).log_work().cleaner.scanned_at);
        }
        scans.dedup();
        assert!(scans.len() <= 4, "{scans:?}");
    });
}
