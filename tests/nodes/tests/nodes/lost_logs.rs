//! The last ISR member restarts with a missing or shorter log. It must not be elected over replicas that have
//! more records.

use std::path::Path;
use std::time::Duration;

use disk::{Corruption, Disk, MemDisk};
use model::Uuid;

use crate::support::records::{batch, create_on, fetch, leader, produce, wait_for_isr};
use crate::support::{Cluster, format, formatted, run};

const LOG: &str = "/data/t-0";
const SEGMENT: &str = "/data/t-0/00000000000000000000.log";

/// A fault applied to the disk of a stopped node. Returns the disk that the node restarts with.
type DiskFault = fn(&MemDisk, i32) -> MemDisk;

fn replaced(_: &MemDisk, id: i32) -> MemDisk {
    copied(&MemDisk::new(), id)
}

/// Copies the data to a disk with a different directory id.
fn copied(disk: &MemDisk, id: i32) -> MemDisk {
    let disk = disk.deep_copy();
    format(&disk, id, Uuid::from_u128(7_000 + u128::from(id.unsigned_abs())));
    disk
}

fn replaced_under_the_old_id(_: &MemDisk, id: i32) -> MemDisk {
    formatted(id)
}

fn directory_removed(disk: &MemDisk, _: i32) -> MemDisk {
    disk.remove_dir_all(Path::new(LOG)).expect("the log exists");
    disk.deep_copy()
}

fn files_removed(disk: &MemDisk, _: i32) -> MemDisk {
    for entry in disk.list(Path::new(LOG)).expect("the log exists") {
        disk.remove_file(&Path::new(LOG).join(entry.name)).expect("the file exists");
    }
    disk.deep_copy()
}

fn truncated_after_first_batch(disk: &MemDisk, _: i32) -> MemDisk {
    Corruption::Truncate(batch(&["a"], None).len() as u64).apply(disk, Path::new(SEGMENT));
    disk.deep_copy()
}

/// Stops node 4 after record `a` of `t`, node 3 after `b`, and node 2 after `c`. Record `c` is rejected if
/// `min_insync` is above 1.
async fn stopped_cluster(min_insync: &str) -> Cluster {
    let mut cluster = Cluster::start_configured(1, 4, "leader.imbalance.check.interval.seconds=1").await;
    let client = cluster.client(2).await;
    create_on(&client, "t", &[2, 3, 4], &[("min.insync.replicas", min_insync)]).await;
    for (isr, value, node_to_stop) in [("2 [2, 3, 4]", "a", 4), ("2 [2, 3]", "b", 3), ("2 [2]", "c", 2)] {
        wait_for_isr(&client, "t", isr).await;
        let produced = produce(&client, "t", -1, batch(&[value], None)).await;
        assert_eq!(produced.is_ok(), node_to_stop != 2 || min_insync == "1", "{value}: {produced:?}");
        cluster.stop(node_to_stop).await;
    }
    cluster
}

/// Applies the faults and starts the nodes in `order`. Checks that all rejoin the ISR and that the log holds
/// `records`.
#[track_caller]
fn check(min_insync: &str, faults: &[(i32, DiskFault)], order: [i32; 3], records: &str) {
    let mut outcome = String::new();
    run(async {
        let mut cluster = stopped_cluster(min_insync).await;
        for &(id, fault) in faults {
            cluster.replace_disk(id, fault(cluster.disk(id), id));
        }
        let client = cluster.client(1).await;
        for id in order {
            cluster.boot(id).await;
            cluster.ready(id).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        // Node 2 is the preferred leader.
        wait_for_isr(&client, "t", "2 [2, 3, 4]").await;
        let (_, id) = leader(&client, "t").await;
        outcome = fetch(&cluster.client(2).await, id, 0, 0).await;
        cluster.stop_all().await;
    });
    assert_eq!(outcome, records, "{order:?}");
}

#[test]
fn empty_replica_is_not_elected_in_any_start_order() {
    for fault in [replaced, replaced_under_the_old_id, directory_removed, files_removed] {
        for (min_insync, order) in [("1", [2, 3, 4]), ("1", [3, 2, 4]), ("2", [2, 4, 3])] {
            check(min_insync, &[(2, fault)], order, "@0 a @1 b hw=2");
        }
    }
}

#[test]
fn truncated_replica_is_not_elected_over_a_complete_one() {
    check("2", &[(2, truncated_after_first_batch)], [2, 4, 3], "@0 a @1 b hw=2");
}

#[test]
fn only_nonempty_replica_is_elected_in_any_start_order() {
    for order in [[2, 3, 4], [2, 4, 3], [3, 2, 4], [3, 4, 2], [4, 2, 3], [4, 3, 2]] {
        for min_insync in ["1", "2"] {
            check(min_insync, &[(2, replaced), (3, replaced)], order, "@0 a hw=1");
        }
    }
}

#[test]
fn partition_restarts_empty_if_all_its_logs_were_removed() {
    check("2", &[(2, files_removed), (3, directory_removed), (4, directory_removed)], [2, 3, 4], "hw=0");
}

#[test]
fn logs_copied_to_new_disks_remain_electable() {
    check("1", &[(2, copied)], [3, 2, 4], "@0 a @1 b @2 c hw=3");
    check("2", &[(2, copied), (3, copied), (4, copied)], [2, 3, 4], "@0 a @1 b hw=2");
}
