//! A flipped base offset or leader epoch in the last unsynced batch neither spreads nor prevents a start.

use std::path::Path;
use std::time::Duration;

use disk::Disk;
use log::integrity::INTENTS_FILE;
use model::{Offset, PartitionIndex};
use records::batch::BatchRef;
use tokio::time::sleep;
use wire::messages::from_wire_uuid;

use crate::support::records::{batch, create_on, leader, leader_and_isr, produce, wait_for_isr};
use crate::support::{Cluster, run};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
const REPLICAS: [i32; 3] = [2, 3, 4];
const OFFSET_BYTE: u64 = 7;
const EPOCH_BYTE: u64 = 15;

/// Returns a cluster with two records, after `age` seconds. The high watermark is checkpointed every 5 s.
async fn start(age: u64) -> Cluster {
    let cluster = Cluster::start_configured(1, 4, "auto.leader.rebalance.enable=false\n").await;
    let client = cluster.client(2).await;
    create_on(&client, "t", &REPLICAS, &[("min.insync.replicas", "2"), ("retention.ms", "-1")]).await;
    wait_for_isr(&client, "t", "2 [2, 3, 4]").await;
    write(&cluster, 0).await;
    write(&cluster, 1).await;
    sleep(Duration::from_secs(age)).await;
    cluster
}

async fn write(cluster: &Cluster, offset: i64) {
    assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["a"], None)).await, Ok(offset));
}

/// Changes the batch at offset 1.
fn flip(cluster: &Cluster, node: i32, byte: u64, bits: u8) {
    let position = batch(&["a"], None).len() as u64 + byte;
    cluster.disk(node).flip(Path::new(SEGMENT), position, bits).expect("it exists");
}

/// Starts `nodes`, and asserts that all replicas get the batches below `end` as they were written.
async fn assert_recovers(cluster: &mut Cluster, nodes: &[i32], end: i64) {
    for &node in nodes {
        cluster.boot(node).await;
        sleep(Duration::from_secs(10)).await;
    }
    sleep(Duration::from_secs(60)).await;
    let client = cluster.client(1).await;
    assert!(leader_and_isr(&client, "t").await.ends_with("[2, 3, 4]"));
    let key = (from_wire_uuid(leader(&client, "t").await.1), PartitionIndex::new(0));
    for node in REPLICAS {
        for offset in 0..end {
            let bytes = cluster
                .node(node)
                .read_log(key, Offset::new(offset), Offset::new(end), 1)
                .expect("no damage");
            let header = BatchRef::parse(&bytes).expect("a batch").header;
            assert_eq!((header.base_offset.get(), header.leader_epoch.get()), (offset, 0), "node {node}");
        }
    }
}

fn kill_all(cluster: &mut Cluster) {
    for node in REPLICAS {
        cluster.kill_for_restart(node);
    }
}

#[test]
fn a_flipped_bit_wins_no_election_after_all_replicas_were_killed() {
    for (byte, bits) in [(EPOCH_BYTE, 64), (EPOCH_BYTE, 1), (OFFSET_BYTE, 2)] {
        for age in [0, 7] {
            run(async {
                let mut cluster = start(age).await;
                kill_all(&mut cluster);
                flip(&cluster, 2, byte, bits);
                assert_recovers(&mut cluster, &REPLICAS, 2).await;
                kill_all(&mut cluster);
                assert_recovers(&mut cluster, &REPLICAS, 2).await;
            });
        }
    }
}

#[test]
fn a_lagging_replica_with_a_flipped_bit_skips_and_truncates_no_record() {
    for (byte, bits, nodes) in [(OFFSET_BYTE, 2, &[4][..]), (EPOCH_BYTE, 1, &[4, 3, 2][..])] {
        run(async {
            let mut cluster = start(7).await;
            cluster.kill_for_restart(4);
            wait_for_isr(&cluster.client(2).await, "t", "2 [2, 3]").await;
            for offset in 2..6 {
                write(&cluster, offset).await;
            }
            for &node in nodes {
                cluster.kill_for_restart(node);
            }
            flip(&cluster, 4, byte, bits);
            assert_recovers(&mut cluster, nodes, 6).await;
        });
    }
}

#[test]
fn an_epoch_that_was_never_issued_is_repaired_in_a_log_without_intents() {
    run(async {
        let mut cluster = start(7).await;
        kill_all(&mut cluster);
        cluster.disk(2).remove_file(&Path::new(SEGMENT).with_file_name(INTENTS_FILE)).expect("it exists");
        flip(&cluster, 2, EPOCH_BYTE, 64);
        sleep(Duration::from_secs(30)).await;
        assert_recovers(&mut cluster, &REPLICAS, 2).await;
    });
}
