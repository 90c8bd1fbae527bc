//! Checkpoint entries of a log that was removed, or that recovered to a lower offset than its checkpoints.
//!
//! A new log with the same name can grow past the stale offsets before the checkpoints are rewritten. A
//! restart in between would treat its records as durable, committed and deleted.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, MemDisk};
use log::checkpoint::{self, LOG_START, PER_LOG_CHECKPOINTS};
use wire::messages::{DeleteTopicsRequest, ResponseKind, topic};

use crate::support::records::{batch, create, create_on, delete_records, offset_at, produce, wait_for_isr};
use crate::support::{Client, Cluster, run};

/// Returns the three checkpoints on `disk`, as `topic-partition@offset`.
fn read_checkpoints(disk: &MemDisk) -> [String; 3] {
    PER_LOG_CHECKPOINTS.map(|name| {
        let lines = checkpoint::read(disk, Path::new("/data"), name).expect("readable");
        let lines: Vec<String> =
            lines.iter().map(|(partition, offset)| format!("{partition}@{offset}")).collect();
        lines.join(" ")
    })
}

fn check(disk: &MemDisk, expected: [&str; 3]) {
    assert_eq!(read_checkpoints(disk), expected);
}

/// Returns a cleanly stopped node with three records in `t` and two in `u`. The first record of `t` is
/// deleted.
async fn stopped_cluster() -> Cluster {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1).await;
    for name in ["t", "u"] {
        create(&client, name, 1, 1, &[]).await;
    }
    produce(&client, "t", -1, batch(&["a", "b", "c"], None)).await.expect("accepted");
    produce(&client, "u", -1, batch(&["a", "b"], None)).await.expect("accepted");
    delete_records(&client, "t", 1, 5_000).await;
    cluster.stop(1).await;
    check(cluster.disk(1), ["t-0@3 u-0@2", "t-0@3 u-0@2", "t-0@1"]);
    cluster
}

async fn delete(client: &Client, name: &str) {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic(name)]).with_timeout_ms(5_000);
    match client.send(5, request).await {
        ResponseKind::DeleteTopics(response) => assert_eq!(response.responses[0].error_code, 0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn deleting_a_log_removes_its_checkpoint_entries() {
    run(async {
        let mut cluster = stopped_cluster().await;
        cluster.boot(1).await;
        cluster.ready(1).await;
        delete(&cluster.client(1).await, "t").await;
        while cluster.disk(1).exists(Path::new("/data/t-0")).expect("no fault") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        cluster.kill(1);
        check(cluster.disk(1), ["u-0@2", "u-0@2", ""]);
    });
}

#[test]
fn startup_drops_checkpoint_entries_of_missing_logs() {
    run(async {
        let mut cluster = stopped_cluster().await;
        cluster.disk(1).remove_dir_all(Path::new("/data/t-0")).expect("no fault");
        cluster.boot(1).await;
        cluster.kill(1);
        check(cluster.disk(1), ["u-0@2", "u-0@2", ""]);
    });
}

#[test]
fn startup_lowers_checkpoints_to_the_recovered_log_end() {
    run(async {
        let mut cluster = stopped_cluster().await;
        let segment = Path::new("/data/u-0/00000000000000000000.log");
        cluster.disk(1).remove_file(segment).expect("no fault");
        // As after Kafka has run. A listed segment would be damage, and the log would keep its end.
        let prefixes = Path::new("/data").join(log::integrity::prefixes::FILE_NAME);
        cluster.disk(1).remove_file(&prefixes).expect("no fault");
        cluster.boot(1).await;
        cluster.kill(1);
        check(cluster.disk(1), ["t-0@3 u-0@0", "t-0@3 u-0@0", "t-0@1"]);
    });
}

/// Returns a cluster in which node 2 leads `t` (three records) and node 3 follows, and a client of the
/// leader.
async fn replicated_cluster() -> (Cluster, Client) {
    // Without a reserve, only checkpoint writes notice that a disk is full.
    let cluster = Cluster::start_configured(1, 3, "log.dir.reserve.bytes=0\n").await;
    let client = cluster.client(2).await;
    create_on(&client, "t", &[2, 3], &[]).await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    produce(&client, "t", -1, batch(&["a", "b", "c"], None)).await.expect("accepted");
    (cluster, client)
}

#[test]
fn delete_records_fails_if_a_replica_cannot_write_its_checkpoint() {
    for (full, error) in [(2, "KAFKA_STORAGE_ERROR"), (3, "REQUEST_TIMED_OUT")] {
        run(async move {
            let (cluster, client) = replicated_cluster().await;
            let disk = cluster.disk(full);
            disk.set_capacity(Some(disk.used_bytes()));
            assert_eq!(delete_records(&client, "t", 1, 500).await, error);
            disk.set_capacity(None);
            // The checkpoint write is retried without another request.
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert_eq!(read_checkpoints(disk)[2], "t-0@1");
            assert_eq!(delete_records(&client, "t", 1, 5_000).await, "low 1");
        });
    }
}

#[test]
fn corrupt_log_start_checkpoint_after_a_kill_hides_no_records() {
    run(async {
        let mut cluster = stopped_cluster().await;
        cluster.boot(1).await;
        cluster.ready(1).await;
        cluster.kill_for_restart(1);
        // The 1 of `t 0 1` becomes a 3.
        let digit = "0\n2\nt 0 ".len() as u64;
        cluster.disk(1).flip(&Path::new("/data").join(LOG_START), digit, 2).expect("the checkpoint exists");
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        assert_eq!(offset_at(&client, "t", -2).await, 1, "the manifest has the log start offset");
    });
}

#[test]
fn missing_log_start_checkpoint_after_a_kill_returns_no_deleted_records() {
    run(async {
        let mut cluster = stopped_cluster().await;
        cluster.boot(1).await;
        cluster.ready(1).await;
        cluster.kill_for_restart(1);
        cluster.disk(1).remove_file(&Path::new("/data").join(LOG_START)).expect("it exists");
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        assert_eq!(offset_at(&client, "t", -2).await, 1);
    });
}

#[test]
fn stale_log_start_checkpoint_after_a_kill_hides_no_records() {
    run(async {
        let mut cluster = stopped_cluster().await;
        let dir = Path::new("/data");
        let stale = checkpoint::read(cluster.disk(1), dir, LOG_START).expect("readable");
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        delete(&client, "t").await;
        while cluster.disk(1).exists(&dir.join("t-0")).expect("no fault") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        create(&client, "t", 1, 1, &[]).await;
        produce(&client, "t", -1, batch(&["d", "e"], None)).await.expect("accepted");
        cluster.kill_for_restart(1);
        checkpoint::write(cluster.disk(1), dir, LOG_START, &stale).expect("no fault");
        cluster.boot(1).await;
        assert_ne!(read_checkpoints(cluster.disk(1))[2], "t-0@1");
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        assert_eq!((offset_at(&client, "t", -2).await, offset_at(&client, "t", -1).await), (0, 2));
    });
}
