//! The last replica in sync comes back on another disk, and `min.insync.replicas=1` has kept no other one eligible.

use std::time::Duration;

use log::disk::MemDisk;
use model::Uuid;

use crate::support::records::{batch, check_led, create_on, fetch, leader, led, produce};
use crate::support::{Cluster, format, run};

/// Node 3 stopped with one record of `t`, then node 2 with two. That one starts on a `disk` with another directory id.
async fn replaced(disk: impl FnOnce(&MemDisk) -> MemDisk) -> Cluster {
    let mut cluster = Cluster::start_with(1, 3).await;
    let client = cluster.client(2).await;
    create_on(&client, "t", &[2, 3], &[]).await;
    for (in_sync, value, leaves) in [("2 [2, 3]", "both", 3), ("2 [2]", "alone", 2)] {
        check_led(&client, "t", in_sync).await;
        produce(&client, "t", -1, batch(&[value], None)).await.expect("taken");
        cluster.stop(leaves).await;
    }
    let disk = disk(cluster.disk(2));
    format(&disk, 2, Uuid::from_u128(7_777));
    cluster.insert(2, disk);
    cluster
}

/// Both start in that order. Then `leads` has these `records`, and the other one follows it.
async fn check(mut cluster: Cluster, order: [i32; 2], leads: i32, records: &str) {
    let client = cluster.client(1).await;
    for id in order {
        cluster.boot(id).await;
        cluster.ready(id).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(led(&client, "t").await, format!("{leads} [2, 3]"), "{order:?}");
    let (_, id) = leader(&client, "t").await;
    assert_eq!(fetch(&cluster.client(leads).await, id, 0, 0).await, records, "{order:?}");
    cluster.stop_all().await;
}

#[test]
fn an_empty_one_leaves_the_lead_to_who_has_most_of_the_records_whoever_starts_first() {
    for order in [[2, 3], [3, 2]] {
        run(async move { check(replaced(|_| MemDisk::new()).await, order, 3, "@0 both hw=1").await });
    }
}

#[test]
fn one_that_was_copied_there_leads_with_all_of_them() {
    run(async { check(replaced(MemDisk::copied).await, [3, 2], 2, "@0 both @1 alone hw=2").await });
}
