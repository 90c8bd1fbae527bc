//! Replica convergence after truncation, DeleteRecords, retention, reassignment and disk failures.

mod elections;
mod last_batch;
mod rollbacks;

use std::path::Path;
use std::time::Duration;

use disk::Disk;
use model::ErrorCode;
use wire::list_offsets::{EARLIEST, LATEST};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeLogDirsRequest, ResponseKind, topic,
};

use crate::support::records::{
    batch, create, create_on, delete_records, fetch, is_acknowledged, leader, offset_at, produce,
    wait_for_isr,
};
use crate::support::{Client, Cluster, run};

async fn offset_range(client: &Client, name: &str) -> (i64, i64) {
    (offset_at(client, name, EARLIEST).await, offset_at(client, name, LATEST).await)
}

/// Produces one record per value with acks=all.
async fn write(client: &Client, name: &str, values: &[&str]) {
    for value in values {
        let written = produce(client, name, -1, batch(&[value], None)).await;
        assert!(written.is_ok(), "{value}: {written:?}");
    }
}

/// In Kafka, records deleted within the last minute reappear.
#[test]
fn deleted_records_stay_deleted_after_all_replicas_are_killed() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b", "c", "d"]).await;
        assert_eq!(delete_records(&second, "t", 3, 5_000).await, "low 3");
        [2, 3].into_iter().for_each(|node| cluster.kill_for_restart(node));
        for node in [2, 3] {
            cluster.boot(node).await;
            cluster.ready(node).await;
        }
        let (leader_id, _) = leader(&client, "t").await;
        assert_eq!(offset_range(&cluster.client(leader_id).await, "t").await, (3, 4));
        cluster.stop_all().await;
    });
}

#[test]
fn delete_records_reaches_every_replica_before_the_response_and_survives_a_restart() {
    run(async {
        let mut cluster = Cluster::start_with(1, 4).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3, 4], &[]).await;
        wait_for_isr(&client, "t", "2 [2, 3, 4]").await;
        let (_, id) = leader(&client, "t").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b", "c", "d"]).await;
        let start = tokio::time::Instant::now();
        assert_eq!(delete_records(&second, "t", 2, 5_000).await, "low 2");
        assert!(
            start.elapsed() < Duration::from_millis(400),
            "followers learn the new log start offset at once"
        );
        assert_eq!(offset_range(&second, "t").await, (2, 4));
        assert_eq!(fetch(&second, id, 1, 0).await, "OFFSET_OUT_OF_RANGEhw=-1");
        assert_eq!(
            delete_records(&second, "t", 1, 5_000).await,
            "low 2",
            "the log start offset never decreases"
        );
        cluster.kill(2);
        wait_for_isr(&client, "t", "3 [3, 4]").await;
        let third = cluster.client(3).await;
        assert_eq!(offset_range(&third, "t").await, (2, 4));
        assert_eq!(fetch(&third, id, 2, 0).await, "@2 c @3 d hw=4");
        assert_eq!(delete_records(&third, "t", -1, 5_000).await, "low 4");
        cluster.stop(4).await;
        cluster.stop(3).await;
        cluster.boot(3).await;
        cluster.ready(3).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        assert_eq!(offset_range(&cluster.client(3).await, "t").await, (4, 4));
    });
}

/// Kafka acknowledges the deletion, and the records return if that replica is elected.
#[test]
fn delete_records_waits_for_an_offline_eligible_leader_replica() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[("min.insync.replicas", "2")]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b", "c"]).await;
        cluster.stop(3).await;
        wait_for_isr(&second, "t", "2 [2]").await;
        assert_eq!(delete_records(&second, "t", 2, 500).await, "REQUEST_TIMED_OUT");
        assert_eq!(offset_range(&second, "t").await, (2, 3), "the leader still deletes its own records");
        cluster.boot(3).await;
        cluster.ready(3).await;
        assert_eq!(delete_records(&second, "t", 2, 5_000).await, "low 2");
        cluster.stop_all().await;
    });
}

#[test]
fn invalid_delete_records_requests_get_kafka_error_codes() {
    run(async {
        let cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[]).await;
        create_on(&client, "compacted", &[2], &[("cleanup.policy", "compact")]).await;
        create_on(&client, "__consumer_offsets", &[2], &[]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b"]).await;
        assert_eq!(delete_records(&second, "t", 3, 1_000).await, "OFFSET_OUT_OF_RANGE");
        assert_eq!(delete_records(&second, "t", -2, 1_000).await, "OFFSET_OUT_OF_RANGE");
        assert_eq!(delete_records(&second, "missing", 0, 1_000).await, "UNKNOWN_TOPIC_OR_PARTITION");
        assert_eq!(delete_records(&second, "compacted", 0, 1_000).await, "POLICY_VIOLATION");
        assert_eq!(delete_records(&second, "__consumer_offsets", 0, 1_000).await, "INVALID_TOPIC_EXCEPTION");
        let third = cluster.client(3).await;
        assert_eq!(delete_records(&third, "t", 1, 1_000).await, "NOT_LEADER_OR_FOLLOWER");
        assert_eq!(offset_range(&second, "t").await, (0, 2));
        cluster.stop_all().await;
    });
}

#[test]
fn delete_records_waits_for_an_unresponsive_replica_until_it_is_fenced() {
    run(async {
        let cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b"]).await;
        cluster.network.isolate("n3");
        assert_eq!(delete_records(&second, "t", 1, 1_000).await, "REQUEST_TIMED_OUT");
        assert_eq!(delete_records(&second, "t", 1, 30_000).await, "low 1", "the replica is fenced after 9 s");
    });
}

#[test]
fn diverged_follower_truncates_to_the_point_of_divergence() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[("unclean.leader.election.enable", "true")]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let (_, id) = leader(&client, "t").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b"]).await;
        cluster.network.isolate("n3");
        wait_for_isr(&client, "t", "2 [2]").await;
        write(&second, "t", &["lost", "too"]).await;
        // Leadership cannot move, because the ISR has no other member.
        cluster.stop(2).await;
        cluster.network.heal("n3");
        wait_for_isr(&client, "t", "3 [3]").await;
        let third = cluster.client(3).await;
        write(&third, "t", &["x"]).await;
        cluster.boot(2).await;
        cluster.ready(2).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let second = cluster.client(2).await;
        assert_eq!(fetch(&second, id, 0, 0).await, "@0 a @1 b @2 x hw=3");
    });
}

#[test]
fn follower_behind_the_leaders_log_start_restarts_its_log_there() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let (_, id) = leader(&client, "t").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b"]).await;
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        write(&second, "t", &["c", "d", "e"]).await;
        assert_eq!(delete_records(&second, "t", 4, 1_000).await, "low 4", "no other replica is alive");
        cluster.boot(3).await;
        cluster.ready(3).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        cluster.stop(2).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        let third = cluster.client(3).await;
        assert_eq!(offset_range(&third, "t").await, (4, 5));
        assert_eq!(fetch(&third, id, 4, 0).await, "@4 e hw=5");
        assert_eq!(fetch(&third, id, 3, 0).await, "OFFSET_OUT_OF_RANGEhw=-1");
    });
}

#[test]
fn retention_deletes_segments_on_the_leader_and_then_on_followers() {
    run(async {
        let extra = "log.retention.check.interval.ms=1000\n";
        let mut cluster = Cluster::start_configured(1, 3, extra).await;
        let client = cluster.client(1).await;
        let configs = [("retention.ms", "20000"), ("segment.ms", "1000"), ("file.delete.delay.ms", "60000")];
        create_on(&client, "t", &[2, 3], &configs).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let second = cluster.client(2).await;
        write(&second, "t", &["a", "b"]).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(offset_range(&second, "t").await, (0, 2), "nothing is old enough");
        write(&second, "t", &["c"]).await;
        let segment_count = |cluster: &Cluster, node| {
            let files = cluster.disk(node).files();
            files.iter().filter(|(path, _)| path.starts_with("/data/t-0") && is_log(path)).count()
        };
        assert_eq!(
            (segment_count(&cluster, 2), segment_count(&cluster, 3)),
            (2, 2),
            "a second segment was rolled"
        );
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(offset_range(&second, "t").await, (3, 3));
        // Every fetch response carries the leader's log start offset, which the follower adopts.
        write(&second, "t", &["d"]).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(
            (segment_count(&cluster, 2), segment_count(&cluster, 3)),
            (1, 1),
            "the first segments are deleted"
        );
        let deleted_files = |cluster: &Cluster| {
            let files = cluster.disk(2).files();
            files.iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "deleted")).count()
        };
        assert!(
            deleted_files(&cluster) > 0,
            "deleted segments are renamed until file.delete.delay.ms has passed"
        );
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert_eq!(deleted_files(&cluster), 0);
        cluster.stop(2).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        assert_eq!(
            offset_range(&cluster.client(3).await, "t").await,
            (4, 4),
            "the last record expires by its producer timestamp"
        );
    });
}

fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

#[test]
fn reassignment_moves_the_records_and_removes_the_old_replicas() {
    run(async {
        let mut cluster = Cluster::start_with(3, 4).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[1, 2], &[("file.delete.delay.ms", "5000")]).await;
        wait_for_isr(&client, "t", "1 [1, 2]").await;
        let (_, id) = leader(&client, "t").await;
        write(&client, "t", &["a", "b"]).await;
        let target = ReassignablePartition::default()
            .with_partition_index(0)
            .with_replicas(Some(vec![BrokerId(3), BrokerId(4)]));
        let target = ReassignableTopic::default().with_name(topic("t")).with_partitions(vec![target]);
        let request =
            AlterPartitionReassignmentsRequest::default().with_topics(vec![target]).with_timeout_ms(10_000);
        match client.send(0, request).await {
            ResponseKind::AlterPartitionReassignments(response) => assert_eq!(
                (response.error_code, response.responses[0].partitions[0].error_code),
                (0, 0),
                "{response:?}"
            ),
            other => panic!("{other:?}"),
        }
        wait_for_isr(&client, "t", "3 [3, 4]").await;
        let third = cluster.client(3).await;
        write(&third, "t", &["c"]).await;
        let rejected = produce(&client, "t", 1, batch(&["x"], None)).await;
        assert_eq!(rejected, Err(ErrorCode::NotLeaderOrFollower));
        let partition_dirs = |cluster: &Cluster, node| {
            let names = cluster.disk(node).list(Path::new("/data")).expect("the directory is readable");
            names.into_iter().filter(|entry| entry.name.starts_with("t-0")).map(|entry| entry.name).collect()
        };
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(
            (partition_dirs(&cluster, 1), partition_dirs(&cluster, 2)),
            (Vec::<String>::new(), Vec::new())
        );
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "4 [4]").await;
        assert_eq!(fetch(&cluster.client(4).await, id, 0, 0).await, "@0 a @1 b @2 c hw=3");
    });
}

/// Injects the disk fault `fail` on node 2 while a record is written to it.
async fn check_disk_fails(configs: &[(&str, &str)], fail: impl FnOnce(&Cluster)) {
    let cluster = Cluster::start_with(1, 3).await;
    let client = cluster.client(1).await;
    create_on(&client, "t", &[2, 3], configs).await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    let (_, id) = leader(&client, "t").await;
    let second = cluster.client(2).await;
    write(&second, "t", &["a", "b"]).await;
    fail(&cluster);
    assert!(!is_acknowledged(&second, "t", batch(&["lost"], None)).await);
    for _ in 0..50 {
        assert!(!is_acknowledged(&second, "t", batch(&["never"], None)).await);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    wait_for_isr(&client, "t", "3 [3]").await;
    let third = cluster.client(3).await;
    write(&third, "t", &["c"]).await;
    let read = fetch(&third, id, 0, 0).await;
    assert_eq!(read.replace("lost @", ""), read, "the unacknowledged record is not in the new leader's log");
    assert!(read.starts_with("@0 a @1 b @2 c hw=3"), "{read}");
}

#[test]
fn a_node_acknowledges_nothing_after_a_write_failed() {
    run(check_disk_fails(&[], |cluster| cluster.disk(2).fail_after(0)));
}

#[test]
fn a_node_acknowledges_nothing_after_a_sync_failed() {
    run(check_disk_fails(&[("flush.messages", "1")], |cluster| cluster.disk(2).fail_next_sync()));
}

/// A damaged log keeps its end, so its election makes no other replica truncate.
#[test]
fn replica_with_a_corrupt_log_that_starts_first_loses_no_record() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[("min.insync.replicas", "2")]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let (_, id) = leader(&client, "t").await;
        write(&cluster.client(2).await, "t", &["a", "b"]).await;
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        cluster.stop(2).await;
        let magic = 16;
        let log = Path::new("/data/t-0/00000000000000000000.log");
        cluster.disk(2).flip(log, magic, 1).expect("there are records");
        cluster.boot(2).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        cluster.boot(3).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        let (node, _) = leader(&client, "t").await;
        wait_for_isr(&client, "t", &format!("{node} [2, 3]")).await;
        assert_eq!(fetch(&cluster.client(node).await, id, 0, 0).await, "@0 a @1 b hw=2");
    });
}

#[test]
fn describe_log_dirs_reports_capacity_and_partition_sizes() {
    run(async {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        create(&client, "t", 2, 1, &[]).await;
        leader(&client, "t").await;
        write(&client, "t", &["a"]).await;
        cluster.disk(1).set_capacity(Some(1 << 30));
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let ResponseKind::DescribeLogDirs(response) = client.send(4, request).await else {
            panic!("unexpected response type")
        };
        let [dir] = response.results.as_slice() else { panic!("{response:?}") };
        assert_eq!((dir.error_code, dir.log_dir.as_str(), dir.total_bytes), (0, "/data", 1 << 30));
        assert!(dir.usable_bytes > 0 && dir.usable_bytes < 1 << 30, "{}", dir.usable_bytes);
        let [topic] = dir.topics.as_slice() else { panic!("{response:?}") };
        let sizes: Vec<_> =
            topic.partitions.iter().map(|it| (it.partition_index, it.partition_size)).collect();
        let batch_size = i64::try_from(batch(&["a"], None).len()).expect("in range");
        assert_eq!(sizes, [(0, batch_size), (1, 0)]);
        cluster.stop_all().await;
    });
}
