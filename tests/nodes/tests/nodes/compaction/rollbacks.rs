//! The replicas of a compacted log agree after one disk is rolled back, and the rollback of a release causes no false alarm.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use disk::{Disk, read_file, write_atomically};
use log::checkpoint::RECOVERY_POINT;
use log::integrity::{MANIFEST_FILE, prefixes};
use private_rpc::operations::{DescribeReplica, VerifyReplicas};
use tokio::time::sleep;
use wire::messages::from_wire_uuid;

use super::{COMPACTED, FREQUENT_CLEANING};
use crate::support::content::{RecordWriter, latest_values, read_committed};
use crate::support::records::{configure, create_on, delete_records, leader, wait_for_isr};
use crate::support::{Client, Cluster, run, trash};

/// Starts `t` on nodes 2 and 3. Also returns a client of its leader, node 2.
async fn start(min_isr: &'static str) -> (Cluster, Client) {
    let extra = format!("{FREQUENT_CLEANING}transaction.partition.verification.enable=false\n");
    let cluster = Cluster::start_configured(1, 3, extra.leak()).await;
    let client = cluster.client(2).await;
    let mut configs = COMPACTED.to_vec();
    configs.extend([("delete.retention.ms", "4000"), ("min.insync.replicas", min_isr)]);
    create_on(&client, "t", &[2, 3], &configs).await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    (cluster, client)
}

/// Overwrites the key `filler` until compaction has removed `offset` from the leader, and for 20 s longer.
async fn compact_away(writer: &mut RecordWriter<'_>, offset: i64) {
    let (_, id) = leader(writer.client, "t").await;
    let mut rounds_left = 5;
    while rounds_left > 0 {
        for _ in 0..30 {
            writer.put(None, "filler", Some("later")).await;
        }
        sleep(Duration::from_secs(5)).await;
        if !read_committed(writer.client, id, 0).await.records.contains_key(&offset) {
            rounds_left -= 1;
        }
    }
}

/// Starts nodes 2 and 3 in turn, and returns the values that node 3 serves after a failover.
async fn restart_and_fail_over(cluster: &mut Cluster) -> BTreeMap<String, (i64, String)> {
    for (id, isr) in [(2, "2 [2]"), (3, "2 [2, 3]")] {
        cluster.boot(id).await;
        cluster.ready(id).await;
        wait_for_isr(&cluster.client(1).await, "t", isr).await;
    }
    cluster.stop(2).await;
    let client = cluster.client(3).await;
    wait_for_isr(&client, "t", "3 [3]").await;
    latest_values(&read_committed(&client, leader(&client, "t").await.1, 0).await.records)
}

#[test]
fn only_a_follower_that_missed_removed_tombstones_and_markers_copies_the_log_again() {
    for is_rolled_back in [true, false] {
        run(async {
            let (mut cluster, client) = start("1").await;
            let mut writer = RecordWriter::new(&client, "t");
            writer.put(None, "deleted", Some("old")).await;
            writer.put(None, "key", Some("committed")).await;
            writer.put(Some(7), "key", Some("aborted")).await;
            let snapshot = cluster.disk(3).deep_copy();
            writer.end(7, false).await;
            let tombstone = writer.put(None, "deleted", None).await;
            compact_away(&mut writer, tombstone).await;
            cluster.stop(3).await;
            writer.put(Some(7), "other", Some("committed")).await;
            writer.end(7, true).await;
            cluster.stop(2).await;
            if is_rolled_back {
                cluster.replace_disk(3, snapshot);
            }
            assert_eq!(restart_and_fail_over(&mut cluster).await, writer.latest());
            cluster.boot(2).await;
            cluster.ready(2).await;
            let controller = cluster.client(1).await;
            wait_for_isr(&controller, "t", "3 [2, 3]").await;
            let expected = if is_rolled_back { "3 replaced 0..3" } else { "" };
            assert_eq!(trash::describe(&controller).await.join(", "), expected);
        });
    }
}

#[test]
fn a_follower_that_missed_tombstones_under_an_earlier_release_copies_the_log_again() {
    run(async {
        let (mut cluster, client) = start("1").await;
        let mut writer = RecordWriter::new(&client, "t");
        writer.put(None, "deleted", Some("old")).await;
        let snapshot = cluster.disk(3).deep_copy();
        let tombstone = writer.put(None, "deleted", None).await;
        compact_away(&mut writer, tombstone).await;
        cluster.stop(3).await;
        cluster.stop(2).await;
        cluster.replace_disk(3, snapshot);
        let (disk, data) = (cluster.disk(2), Path::new("/data"));
        let log = data.join("t-0");
        for path in
            [log.join(MANIFEST_FILE), log.join("kastle-tombstone-end"), data.join(prefixes::FILE_NAME)]
        {
            disk.remove_file(&path).expect("it exists");
        }
        assert_eq!(restart_and_fail_over(&mut cluster).await, writer.latest());
    });
}

#[test]
fn a_follower_of_a_rolled_back_leader_copies_the_values_again_that_it_compacted() {
    run(async {
        let (mut cluster, client) = start("1").await;
        let mut writer = RecordWriter::new(&client, "t");
        let overwritten = writer.put(None, "filler", Some("surviving")).await;
        writer.put(None, "other", Some("unchanged")).await;
        let (expected, snapshot) = (writer.latest(), cluster.disk(2).deep_copy());
        compact_away(&mut writer, overwritten).await;
        cluster.stop(3).await;
        cluster.kill(2);
        cluster.replace_disk(2, snapshot);
        assert_eq!(restart_and_fail_over(&mut cluster).await, expected);
    });
}

#[test]
fn a_follower_in_the_elr_copies_the_log_again_and_writes_resume() {
    run(async {
        let (mut cluster, client) = start("2").await;
        let mut writer = RecordWriter::new(&client, "t");
        writer.put(None, "deleted", Some("old")).await;
        let snapshot = cluster.disk(3).deep_copy();
        let tombstone = writer.put(None, "deleted", None).await;
        compact_away(&mut writer, tombstone).await;
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        cluster.replace_disk(3, snapshot);
        cluster.boot(3).await;
        cluster.ready(3).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        sleep(Duration::from_secs(1)).await;
        writer.put(None, "key", Some("new")).await;
        assert_eq!(trash::describe(&cluster.client(1).await).await, ["3 replaced 0..1"]);
    });
}

/// Kafka and 0.4 change segments without their manifests, and drop Kastle's line from the recovery points.
#[test]
fn segments_that_an_earlier_release_deleted_and_compacted_are_not_damage() {
    for drops_line in [true, false] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 2, FREQUENT_CLEANING).await;
            let client = cluster.client(2).await;
            create_on(&client, "t", &[2], &[("internal.segment.bytes", "500")]).await;
            wait_for_isr(&client, "t", "2 [2]").await;
            let mut writer = RecordWriter::new(&client, "t");
            for number in 0..40 {
                writer.put(None, &format!("k{}", number % 10), Some("v")).await;
            }
            cluster.stop(2).await;
            let (data, before) = (Path::new("/data"), cluster.disk(2).deep_copy());

            let client = restart(&mut cluster).await;
            assert_eq!(delete_records(&client, "t", 15, 5_000).await, "low 15");
            configure(&client, 2, "t", "cleanup.policy", "compact,delete").await;
            let (_, id) = leader(&client, "t").await;
            while read_committed(&client, id, 15).await.records.contains_key(&22) {
                sleep(Duration::from_secs(1)).await;
            }
            cluster.stop(2).await;
            let disk = cluster.disk(2);
            for path in [data.join("t-0").join(MANIFEST_FILE), data.join(prefixes::FILE_NAME)] {
                let stale = read_file(&before, &path, 1 << 20).expect("it exists");
                write_atomically(disk, &path, &stale).expect("no fault");
            }
            if drops_line {
                write_atomically(disk, &data.join(RECOVERY_POINT), b"0\n1\nt 0 40\n").expect("no fault");
            }

            let (client, topic_id) = (restart(&mut cluster).await, from_wire_uuid(id));
            let progress =
                client.invoke(VerifyReplicas { topic_id, cursor: None }).await.expect("a response");
            assert!(progress.next.is_none() && progress.errors.is_empty(), "{progress:?}");
            let request =
                DescribeReplica { topic_id, partition: 0, start: 0, end: 0, verifies: false, peer: -1 };
            let state = client.invoke(request).await.expect("a replica");
            assert_eq!((state.is_verified, state.damage.is_empty()), (drops_line, drops_line), "{state:?}");
            if drops_line {
                assert_eq!(latest_values(&read_committed(&client, id, 15).await.records), writer.latest());
            }
        });
    }
}

/// Starts node 2, which has the only replica of `t`.
async fn restart(cluster: &mut Cluster) -> Client {
    cluster.boot(2).await;
    cluster.ready(2).await;
    let client = cluster.client(2).await;
    wait_for_isr(&client, "t", "2 [2]").await;
    client
}

#[test]
fn a_backup_that_is_copied_over_a_compacted_log_revives_no_key() {
    for (suffix, has_evidence) in
        [("", true), ("", false), (".log", true), ("00000000000000000000.log", true)]
    {
        run(async move {
            let (mut cluster, client) = start("1").await;
            let mut writer = RecordWriter::new(&client, "t");
            for number in 0..60 {
                writer.put(None, &format!("k{number}"), Some("old")).await;
            }
            sleep(Duration::from_secs(70)).await;
            let (backup, mut tombstone) = (cluster.disk(3).deep_copy(), 0);
            for number in 0..60 {
                tombstone = writer.put(None, &format!("k{number}"), None).await;
            }
            compact_away(&mut writer, tombstone).await;
            cluster.stop(3).await;
            for (path, len) in backup.files() {
                if path.starts_with("/data/t-0") && path.to_string_lossy().ends_with(suffix) {
                    let bytes = read_file(&backup, &path, len).expect("it exists");
                    write_atomically(cluster.disk(3), &path, &bytes).expect("no fault");
                }
            }
            if !has_evidence {
                // After a crash, and with a backup that has the second file, both can be as old as the backup.
                for name in [prefixes::FILE_NAME, "t-0/kastle-tombstone-end"] {
                    cluster.disk(3).remove_file(&Path::new("/data").join(name)).expect("it exists");
                }
            }
            cluster.boot(3).await;
            sleep(Duration::from_secs(60)).await;
            cluster.stop(3).await;
            cluster.stop(2).await;
            assert_eq!(
                restart_and_fail_over(&mut cluster).await,
                writer.latest(),
                "*{suffix} {has_evidence}"
            );
        });
    }
}

#[test]
fn older_files_that_leave_no_gap_revive_no_key() {
    for has_checkpoint in [true, false] {
        run(async move {
            let (mut cluster, client) = start("1").await;
            let mut writer = RecordWriter::new(&client, "t");
            let mut backup = None;
            for round in ["a", "b"] {
                for number in 0..60 {
                    writer.put(None, &format!("{round}{number}"), Some("old")).await;
                }
                sleep(Duration::from_secs(70)).await;
                backup.get_or_insert_with(|| cluster.disk(3).deep_copy());
            }
            let tombstone = writer.put(None, "a1", None).await;
            compact_away(&mut writer, tombstone).await;
            cluster.stop(3).await;
            for name in ["00000000000000000000.log", MANIFEST_FILE] {
                let path = Path::new("/data/t-0").join(name);
                let bytes = read_file(backup.as_ref().expect("a backup"), &path, 1 << 20).expect("it exists");
                write_atomically(cluster.disk(3), &path, &bytes).expect("no fault");
            }
            if !has_checkpoint {
                cluster
                    .disk(3)
                    .remove_file(&Path::new("/data").join(prefixes::FILE_NAME))
                    .expect("it exists");
            }
            cluster.stop(2).await;
            assert_eq!(restart_and_fail_over(&mut cluster).await, writer.latest());
        });
    }
}
