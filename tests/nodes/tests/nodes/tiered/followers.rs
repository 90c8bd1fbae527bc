//! Followers keep and report the records that only their leader's file or disk would remove.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, OpenMode};
use private_rpc::diagnosis::RecordFacts;
use private_rpc::operations::DescribeNode;
use tokio::time::{Instant, sleep};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{BrokerId, FetchRequest, ResponseKind};

use super::faulty::objects;
use super::{CONFIGS, TIERED, read, start_tiered, wait_for_local_start, write};
use crate::support::records::{batch, configure, create_on, delete_records, leader, produce, wait_for_isr};
use crate::support::{Cluster, run, trash};

/// Time for a follower's checks, with their retries.
const SETTLE: Duration = Duration::from_secs(5);

async fn facts(cluster: &Cluster, node: i32) -> RecordFacts {
    let facts = cluster.client(node).await.invoke(DescribeNode {}).await.expect("the facts");
    facts.records.expect("it is a broker")
}

/// Enables tiering after node 2 has lost its second segment, and was made the leader.
async fn tier_with_gap(is_listed: bool) -> Cluster {
    let (mut cluster, client, leader, _) = start_tiered(3, TIERED, &[CONFIGS[1]]).await;
    write(&leader, 0..20).await;
    cluster.stop(2).await;
    let dir = Path::new("/data/t-0");
    let files = cluster.disk(2).list(dir).expect("it exists");
    for file in files.iter().filter(|it| it.name.starts_with("00000000000000000003.")) {
        cluster.disk(2).remove_file(&dir.join(&file.name)).expect("it exists");
    }
    if !is_listed {
        cluster.disk(2).remove_file(&dir.join(log::integrity::MANIFEST_FILE)).expect("it exists");
    }
    cluster.boot(2).await;
    cluster.ready(2).await;
    wait_for_isr(&client, "t", "3 [2, 3]").await;
    cluster.restart(3).await;
    sleep(SETTLE).await;
    for (key, value) in [CONFIGS[0], CONFIGS[2]] {
        configure(&client, 2, "t", key, value).await;
    }
    sleep(SETTLE).await;
    cluster
}

#[test]
fn the_gap_of_a_leader_is_not_uploaded() {
    for is_listed in [true, false] {
        run(async {
            let cluster = tier_with_gap(is_listed).await;
            sleep(Duration::from_secs(60)).await;
            let (node, id) = leader(&cluster.client(1).await, "t").await;
            let client = cluster.client(node).await;
            wait_for_local_start(&client, 12).await;
            read(&client, id, 0, 20).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_leader_epoch_that_changes_at_any_step_of_an_upload_is_not_uploaded() {
    const LATENCY: Duration = Duration::from_millis(50);
    /// The position of the first batch's leader epoch, which its CRC omits.
    const EPOCH: usize = 12;
    for steps in 0.. {
        let mut is_uploaded = false;
        run(async {
            let (cluster, _, leader, _) = start_tiered(2, TIERED, &CONFIGS[..2]).await;
            write(&leader, 0..3).await;
            sleep(SETTLE).await;
            cluster.slow_down_disk(2, LATENCY);
            write(&leader, 3..4).await;
            sleep(steps * LATENCY).await;
            let segment = Path::new("/data/t-0/00000000000000000000.log");
            cluster.disk(2).flip(segment, EPOCH as u64, 1).expect("it exists");
            sleep(SETTLE).await;
            for object in objects(&cluster, ".segment") {
                let bytes = disk::read_file(&cluster.shared, &object, 1 << 20).expect("it exists");
                assert_eq!(bytes[EPOCH], 0, "after {steps} steps");
                is_uploaded = true;
            }
        });
        assert!(steps < 100, "nothing is uploaded");
        if is_uploaded {
            assert!(steps > 2, "the upload precedes the fault");
            break;
        }
    }
}

#[test]
fn purges_of_a_tiered_repartition_topic_leave_no_entry() {
    const NAME: &str = "app-repartition";
    run(async {
        let (cluster, client, leader, _) = start_tiered(3, TIERED, &[]).await;
        create_on(&client, NAME, &[2, 3], &CONFIGS).await;
        wait_for_isr(&leader, NAME, "2 [2, 3]").await;
        for offset in 0..20 {
            assert_eq!(produce(&leader, NAME, -1, batch(&["a"], None)).await, Ok(offset));
        }
        sleep(SETTLE).await;
        for end in [4, 19] {
            assert_eq!(delete_records(&leader, NAME, end, 15_000).await, format!("low {end}"));
            sleep(SETTLE).await;
            assert_eq!(trash::describe(&client).await, [""; 0]);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_follower_keeps_and_reports_the_records_that_were_uploaded_to_another_location() {
    run(async {
        let (mut cluster, client, leader, _) = start_tiered(3, TIERED, &CONFIGS).await;
        cluster.shared.create_dir_all(Path::new("/store/new")).expect("no fault");
        cluster.extra = TIERED.replace("=/store", "=/store/new").leak();
        cluster.restart(3).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        write(&leader, 0..20).await;
        wait_for_local_start(&leader, 12).await;
        sleep(SETTLE).await;
        let reported = facts(&cluster, 3).await.trash;
        assert!(reported.iter().map(|it| it.end_offset - it.start_offset).sum::<i64>() >= 12, "{reported:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn the_leader_and_its_follower_explain_their_start_after_delete_records() {
    run(async {
        let (cluster, _, leader, _) = start_tiered(3, TIERED, &[]).await;
        write(&leader, 0..5).await;
        assert_eq!(delete_records(&leader, "t", 3, 5_000).await, "low 3");
        for node in [2, 3] {
            let start = facts(&cluster, node).await.log_starts.expect("no migration").replicas.remove(0);
            assert_eq!((start.followed_end, start.explained_end, start.served_start), (0, 3, 3));
        }
        cluster.stop_all().await;
    });
}

#[test]
fn the_fetch_of_a_follower_that_has_not_checked_an_upload_waits_for_records() {
    run(async {
        let (cluster, _, leader, id) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&leader, 0..20).await;
        sleep(SETTLE).await;
        let partition = FetchPartition::default()
            .with_fetch_offset(20)
            .with_log_start_offset(0)
            .with_current_leader_epoch(-1)
            .with_partition_max_bytes(1 << 20);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(3))
            .with_max_wait_ms(400)
            .with_min_bytes(1)
            .with_session_epoch(-1)
            .with_topics(vec![FetchTopic::default().with_topic_id(id).with_partitions(vec![partition])]);
        let started = Instant::now();
        let ResponseKind::Fetch(response) = leader.send(13, request).await else {
            panic!("unexpected response type")
        };
        assert!(response.responses[0].partitions[0].log_start_offset >= 12, "{response:?}");
        assert!(started.elapsed() >= Duration::from_millis(400));
        cluster.stop_all().await;
    });
}

#[test]
fn a_follower_keeps_and_reports_other_records_of_the_same_size_and_epoch() {
    run(async {
        let (cluster, client, leader, _) = start_tiered(3, TIERED, &CONFIGS[..2]).await;
        write(&leader, 0..10).await;
        // Without the offset, the length and the epoch.
        let other = batch(&["xx"], None).slice(16..);
        for (path, len) in cluster.disk(3).files() {
            if path.starts_with("/data/t-0") && path.extension().is_some_and(|it| it == "log") && len > 0 {
                let file = cluster.disk(3).open(&path, OpenMode::ReadWrite).expect("it exists");
                file.write_at(&other, len - other.len() as u64).expect("no fault");
            }
        }
        configure(&client, 2, "t", CONFIGS[2].0, CONFIGS[2].1).await;
        sleep(SETTLE).await;
        let reported = facts(&cluster, 3).await.trash;
        assert!(reported.iter().any(|it| it.start_offset == 0), "{reported:?}");
        cluster.stop_all().await;
    });
}
