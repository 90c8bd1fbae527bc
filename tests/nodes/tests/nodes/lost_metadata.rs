//! Nodes restart without their metadata logs. No partition may be treated as stray because of that.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, MemDisk};

use crate::support::records::{batch, create_on, fetch, leader, produce, wait_for_isr};
use crate::support::{Cluster, format_dir, formatted, run};

const METADATA_LOG: &str = "/data/__cluster_metadata-0";

/// Starts a cluster, writes one record to `t`, and stops every node.
async fn stopped_cluster(voters: i32, size: i32, replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::start_with(voters, size).await;
    let client = cluster.client(replicas[0]).await;
    create_on(&client, "t", replicas, &[]).await;
    wait_for_isr(&client, "t", &format!("{} {replicas:?}", replicas[0])).await;
    assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
    for id in (1..=size).rev() {
        cluster.stop(id).await;
    }
    cluster
}

/// Starts `nodes` in this order, and checks that they serve the record.
async fn check_intact(mut cluster: Cluster, nodes: &[i32]) {
    for &id in nodes {
        cluster.boot(id).await;
    }
    for &id in nodes {
        cluster.ready(id).await;
    }
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (leader, id) = leader(&cluster.client(nodes[0]).await, "t").await;
    assert_eq!(fetch(&cluster.client(leader).await, id, 0, 0).await, "@0 a hw=1");
    cluster.stop_all().await;
}

fn remove_metadata_log(disk: &MemDisk) {
    disk.remove_dir_all(Path::new(METADATA_LOG)).expect("the metadata log exists");
}

#[test]
fn a_node_whose_metadata_log_is_in_another_directory_names_it_and_does_not_start() {
    run(async {
        let mut cluster = stopped_cluster(3, 4, &[1, 2, 4]).await;
        for id in 1..=4 {
            format_dir(cluster.disk(id), id, "/new", 50);
            for lines in ["log.dirs=/new,/data", "metadata.log.dir=/new"] {
                cluster.extra = lines;
                let error = cluster.try_boot(id).await.expect_err("the node must not start");
                assert!(error.contains("set metadata.log.dir=/data."), "{error}");
            }
        }
        cluster.extra = "log.dirs=/new,/data\nmetadata.log.dir=/data";
        check_intact(cluster, &[1, 2, 3, 4]).await;
    });
}

#[test]
fn a_directory_that_once_ran_alone_makes_no_log_stray() {
    run(async {
        let mut cluster = stopped_cluster(1, 1, &[1]).await;
        format_dir(cluster.disk(1), 1, "/new", 50);
        cluster.extra = "log.dirs=/new";
        cluster.boot(1).await;
        cluster.ready(1).await;
        cluster.stop(1).await;
        cluster.extra = "log.dirs=/new,/data";
        cluster.boot(1).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        cluster.kill_for_restart(1);
        cluster.extra = "log.dirs=/new,/data\nmetadata.log.dir=/data";
        check_intact(cluster, &[1]).await;
    });
}

#[test]
fn voters_without_partitions_found_no_quorum_with_one_that_has_some() {
    run(async {
        let mut cluster = stopped_cluster(3, 3, &[1]).await;
        let original = cluster.disk(3).deep_copy();
        remove_metadata_log(cluster.disk(1));
        for id in [2, 3] {
            cluster.replace_disk(id, formatted(id));
            cluster.boot(id).await;
        }
        let error = cluster.try_boot(1).await.expect_err("the node must not start");
        assert!(error.contains("/data/t-0 is a partition of an existing cluster"), "{error}");
        for id in [2, 3] {
            assert_eq!(cluster.node(id).metadata().end_offset.get(), 0, "node {id} has no records");
            cluster.stop(id).await;
        }
        // One metadata log is enough, although its voter cannot lead alone.
        cluster.replace_disk(3, original);
        check_intact(cluster, &[3, 2, 1]).await;
    });
}

/// Replaces the metadata log on `disk` with the one on `source`.
fn restore_metadata_log(disk: &MemDisk, source: &MemDisk) {
    remove_metadata_log(disk);
    disk.create_dir_all(Path::new(METADATA_LOG)).expect("no fault");
    for (path, len) in source.files().into_iter().filter(|(path, _)| path.starts_with(METADATA_LOG)) {
        let bytes = disk::read_file(source, &path, len).expect("no fault");
        disk::write_atomically(disk, &path, &bytes).expect("no fault");
    }
}

#[test]
fn metadata_logs_from_a_backup_start_no_quorum_beside_newer_partitions() {
    for size in [1, 3] {
        run(async {
            let nodes: Vec<i32> = (1..=size).collect();
            let mut cluster = stopped_cluster(size, size, &nodes).await;
            let backups: Vec<MemDisk> = nodes.iter().map(|&id| cluster.disk(id).deep_copy()).collect();
            for &id in &nodes {
                cluster.boot(id).await;
            }
            for &id in &nodes {
                cluster.ready(id).await;
            }
            for &id in &nodes {
                cluster.stop(id).await;
            }
            let current: Vec<MemDisk> = nodes.iter().map(|&id| cluster.disk(id).deep_copy()).collect();
            for (&id, backup) in nodes.iter().zip(&backups) {
                restore_metadata_log(cluster.disk(id), backup);
                let error = cluster.try_boot(id).await.expect_err("the node must not start");
                assert!(error.contains("is older than this node's partitions"), "{error}");
            }
            // Among three voters, the one that keeps the old log catches up.
            for (&id, current) in nodes.iter().zip(&current).take(2) {
                restore_metadata_log(cluster.disk(id), current);
            }
            check_intact(cluster, &nodes).await;
        });
    }
}

#[test]
fn a_node_that_lost_only_its_metadata_log_rejoins() {
    for (lost, order) in [(1, [2, 3, 1, 4]), (4, [1, 2, 3, 4])] {
        run(async {
            let cluster = stopped_cluster(3, 4, &[lost]).await;
            remove_metadata_log(cluster.disk(lost));
            check_intact(cluster, &order).await;
        });
    }
}

#[test]
fn a_broker_without_a_metadata_log_does_not_join_controllers_that_lack_its_topics() {
    run(async {
        let mut cluster = stopped_cluster(1, 2, &[2]).await;
        let original = cluster.disk(1).deep_copy();
        cluster.replace_disk(1, formatted(1));
        remove_metadata_log(cluster.disk(2));
        cluster.boot(1).await;
        cluster.ready(1).await;
        create_on(&cluster.client(1).await, "t", &[1], &[]).await;
        for _ in 0..2 {
            cluster.boot(2).await;
            let failure = cluster.node(2).ready().await.expect_err("the broker must not serve").0;
            assert!(failure.contains(&format!("move {METADATA_LOG} out")), "{failure}");
            cluster.stop(2).await;
        }
        cluster.stop(1).await;
        cluster.replace_disk(1, original);
        remove_metadata_log(cluster.disk(2));
        check_intact(cluster, &[1, 2]).await;
    });
}

#[test]
fn broker_keeps_its_partitions_until_the_original_metadata_is_restored() {
    run(async {
        let mut cluster = Cluster::start_with(1, 2).await;
        let client = cluster.client(2).await;
        create_on(&client, "t", &[2], &[]).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        cluster.stop(2).await;
        cluster.stop(1).await;
        let original = cluster.disk(1).deep_copy();
        cluster.replace_disk(1, formatted(1));
        // Each start raises the epoch and extends the log, eventually past those of the original.
        for _ in 0..6 {
            cluster.boot(1).await;
            cluster.ready(1).await;
            cluster.boot(2).await;
            tokio::time::sleep(Duration::from_secs(5)).await;
            assert!(!cluster.node(2).is_serving());
            assert!(cluster.disk(2).exists(Path::new("/data/t-0")).expect("no fault"));
            cluster.stop(2).await;
            cluster.stop(1).await;
        }
        cluster.replace_disk(1, original);
        cluster.boot(1).await;
        cluster.boot(2).await;
        cluster.ready(2).await;
        let client = cluster.client(2).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let (_, id) = leader(&client, "t").await;
        assert_eq!(fetch(&client, id, 0, 0).await, "@0 a hw=1");
        cluster.stop_all().await;
    });
}

#[test]
fn a_sole_voter_with_partitions_does_not_start_an_empty_metadata_log() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[1], &[]).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        cluster.stop(1).await;
        remove_metadata_log(cluster.disk(1));
        for _ in 0..2 {
            let error = cluster.try_boot(1).await.expect_err("the node must not start");
            assert!(error.contains("/data/t-0 is a partition of an existing cluster"), "{error}");
        }
    });
}
