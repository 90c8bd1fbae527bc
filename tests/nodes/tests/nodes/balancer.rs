//! The balancer meets damaged logs, power losses and brokers with other settings, and loses no record.

use std::path::Path;
use std::time::Duration;

use disk::{Corruption, Disk, MemDisk};
use tokio::time::sleep;

use crate::support::mounted::MOUNT;
use crate::support::records::{
    batch, configure, create_on, fetch, leader, leader_and_isr, produce, wait_for_isr,
};
use crate::support::{Cluster, format_dir, run, trash};

const CONFIG: &str =
    "balancer.window.ms=3000\nbalancer.excluded.topics=fixed*\nleader.imbalance.check.interval.seconds=1\n";
const REPAIRING: &str =
    "balancer.mode=automatic\nbalancer.window.ms=12000\nbalancer.broker.timeout.ms=15000\n";
const BROKER: i8 = 4;
const TOPIC: i8 = 2;

type SegmentFault = fn(&MemDisk, &Path);

/// Starts a cluster in which only the replica of `t` on the last node can even out the load, by a move to node 1.
async fn uneven_cluster(replicas: &[i32]) -> Cluster {
    let last = replicas[replicas.len() - 1];
    let cluster = Cluster::start_configured(1, last, CONFIG).await;
    let client = cluster.client(2).await;
    create_on(&client, "t", replicas, &[("internal.segment.bytes", "1000")]).await;
    for name in ["fixed1", "fixed2"] {
        create_on(&client, name, &[last], &[]).await;
    }
    for number in 0..50 {
        assert_eq!(produce(&client, "t", -1, batch(&["record"], None)).await, Ok(number));
    }
    cluster
}

/// Runs the balancer for a few windows. Returns the leader and the ISR of `t`.
async fn balance(cluster: &Cluster) -> String {
    let client = cluster.client(2).await;
    configure(&client, BROKER, "", "balancer.mode", "automatic").await;
    sleep(Duration::from_secs(20)).await;
    leader_and_isr(&client, "t").await
}

#[test]
fn a_move_from_a_damaged_leader_loses_no_record() {
    let faults: [SegmentFault; 3] = [
        |_, _| (),
        |disk, segment| disk.remove_file(segment).expect("it exists"),
        |disk, segment| Corruption::Flip(65, 1).apply(disk, segment),
    ];
    for fault in faults {
        run(async {
            let mut cluster = uneven_cluster(&[2, 3]).await;
            cluster.stop(2).await;
            let (disk, log) = (cluster.disk(2), Path::new("/data/t-0"));
            let mut files =
                Vec::from_iter(disk.list(log).expect("it exists").into_iter().map(|it| log.join(it.name)));
            files.retain(|path| path.extension().is_some_and(|it| it == "log"));
            files.sort();
            fault(disk, &files[1]);
            cluster.boot(2).await;
            wait_for_isr(&cluster.client(3).await, "t", "2 [2, 3]").await;
            balance(&cluster).await;
            sleep(Duration::from_secs(120)).await;
            let client = cluster.client(1).await;
            assert!(leader_and_isr(&client, "t").await.ends_with("[1, 2]"));
            cluster.stop(2).await;
            wait_for_isr(&client, "t", "1 [1]").await;
            let (_, id) = leader(&client, "t").await;
            for offset in 0..50 {
                assert!(fetch(&client, id, offset, 0).await.starts_with(&format!("@{offset} record")));
            }
        });
    }
}

#[test]
fn a_follower_of_a_compacted_topic_goes_to_the_trash() {
    run(async {
        let cluster = uneven_cluster(&[2, 3]).await;
        let client = cluster.client(2).await;
        configure(&client, TOPIC, "t", "cleanup.policy", "compact").await;
        assert_eq!(balance(&cluster).await, "2 [1, 2]");
        let entries = trash::describe(&client).await;
        assert!(entries.iter().any(|it| it == "3 replaced 0..50"), "{entries:?}");
    });
}

#[test]
fn a_copy_survives_a_power_loss_once_it_has_replaced_the_only_replica() {
    run(async {
        let mut cluster = uneven_cluster(&[2]).await;
        let client = cluster.client(2).await;
        configure(&client, BROKER, "", "balancer.mode", "automatic").await;
        wait_for_isr(&client, "t", "1 [1]").await;
        cluster.lose_power(1);
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        assert!(fetch(&client, leader(&client, "t").await.1, 49, 0).await.contains("@49 record"));
    });
}

#[test]
fn only_a_difference_that_takes_effect_pauses_the_balancer() {
    run(async {
        let cluster = uneven_cluster(&[2]).await;
        let client = cluster.client(2).await;
        configure(&client, BROKER, "2", "log.retention.ms", "-1").await;
        configure(&client, BROKER, "2", "message.max.bytes", "2000000").await;
        assert_eq!(balance(&cluster).await, "2 [2]");
        configure(&client, BROKER, "", "message.max.bytes", "2000000").await;
        assert_eq!(balance(&cluster).await, "1 [1]");
    });
}

/// Creates `t` with one record on nodes 2 and 3.
async fn create_replicated(cluster: &Cluster) {
    let client = cluster.client(2).await;
    create_on(&client, "t", &[2, 3], &[]).await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    assert_eq!(produce(&client, "t", -1, batch(&["record"], None)).await, Ok(0));
}

#[test]
fn a_lost_broker_is_replaced_while_another_keeps_restarting() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 4, REPAIRING).await;
        create_replicated(&cluster).await;
        cluster.stop(3).await;
        for _ in 0..10 {
            cluster.restart(4).await;
            sleep(Duration::from_secs(4)).await;
        }
        assert_eq!(leader_and_isr(&cluster.client(2).await, "t").await, "2 [1, 2]");
    });
}

#[test]
fn a_replica_in_a_failed_log_directory_is_replaced() {
    replace_after(|disk| disk.fail_after(0));
}

#[test]
fn a_replica_in_an_inaccessible_log_directory_is_replaced() {
    replace_after(|disk| {
        disk.fail_after(0);
        disk.deny_lookups();
    });
}

fn replace_after(fault: fn(&MemDisk)) {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, REPAIRING).await;
        // The mounted disk can fail while the one with the metadata log works.
        format_dir(&cluster.shared, 3, MOUNT, 20);
        cluster.extra = format!("{REPAIRING}log.dirs=/data,{MOUNT}\ncordoned.log.dirs=/data\n").leak();
        cluster.restart(3).await;
        create_replicated(&cluster).await;
        sleep(Duration::from_secs(2)).await;
        fault(&cluster.shared);
        let client = cluster.client(2).await;
        assert_eq!(produce(&client, "t", 1, batch(&["record"], None)).await, Ok(1));
        sleep(Duration::from_secs(30)).await;
        wait_for_isr(&client, "t", "2 [1, 2]").await;
    });
}
