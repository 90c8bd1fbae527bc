//! Restores whose replication would evict trash entries.

use std::time::Duration;

use disk::Disk;
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{CheckCopySpace, RestoreRecords, RestoreTopic};
use tokio::time::sleep;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::{CreatePartitionsRequest, topic};

use crate::restored_leaders::plan_new_topic;
use crate::restored_offsets::delete;
use crate::support::records::{batch, create_on, delete_records, produce, reassign, wait_for_isr};
use crate::support::{Cluster, run, trash};

const SETTLE: Duration = Duration::from_secs(2);
/// Free space for the two deleted records. The check has a margin of 1 MiB and 1% of the free space.
const ENOUGH: u64 = 11_900_000;
const TOO_LITTLE: u64 = 11_720_000;

/// Starts four nodes. Two of the three records of `t` are deleted, and all share a segment.
async fn start(replicas: &[i32]) -> Cluster {
    let config = "log.trash.min.free.bytes=10000000\nlog.dir.reserve.bytes=100000\nauto.leader.rebalance.enable=false\n";
    let cluster = Cluster::start_configured(1, 4, config).await;
    let client = cluster.client(2).await;
    create_on(&client, "t", replicas, &[("retention.ms", "-1")]).await;
    sleep(SETTLE).await;
    for offset in 0..3 {
        assert_eq!(produce(&client, "t", -1, batch(&["a".repeat(300_000).as_str()], None)).await, Ok(offset));
    }
    assert_eq!(delete_records(&client, "t", 1, 5_000).await, "low 1");
    assert_eq!(delete_records(&client, "t", 2, 5_000).await, "low 2");
    sleep(SETTLE).await;
    cluster
}

/// Also returns the source of a new topic, and its follower.
async fn start_with_follower() -> (Cluster, i32, i32) {
    let cluster = start(&[2, 3]).await;
    let (_, source) = plan_new_topic(&cluster).await;
    (cluster, source, if source == 2 { 3 } else { 2 })
}

async fn set_free(cluster: &Cluster, broker: i32, bytes: u64) {
    let disk = cluster.disk(broker);
    disk.set_capacity(Some(disk.used_bytes() + bytes));
    sleep(SETTLE).await;
}

fn query(target: &str, is_dry_run: bool) -> TrashQuery {
    TrashQuery { topic: "t".to_owned(), target: target.to_owned(), is_dry_run, ..TrashQuery::default() }
}

/// Returns the number of warnings, or `None` if the restore is rejected for disk space.
async fn restore_records(cluster: &Cluster, node: i32, query: TrashQuery) -> Option<usize> {
    let plan = cluster.client(node).await.invoke(RestoreRecords { query }).await;
    let plan =
        plan.inspect_err(|error| assert!(error.to_string().contains("cannot store the copy"), "{error}"));
    plan.ok().map(|it| it.warnings.len())
}

/// Leaves a deleted topic in the trash of `replicas`.
async fn delete_other_topic(cluster: &Cluster, replicas: &[i32]) {
    let client = cluster.client(replicas[0]).await;
    create_on(&client, "other", replicas, &[("min.insync.replicas", "1")]).await;
    sleep(SETTLE).await;
    assert_eq!(produce(&client, "other", -1, batch(&["a"], None)).await, Ok(0));
    delete(&client, "other").await;
    sleep(SETTLE).await;
}

#[test]
fn a_new_topic_is_rejected_if_its_follower_would_evict_entries() {
    run(async {
        let (cluster, _, follower) = start_with_follower().await;
        for (free, allows_missing, expected) in
            [(ENOUGH, false, Some(0)), (TOO_LITTLE, false, None), (TOO_LITTLE, true, Some(1))]
        {
            set_free(&cluster, follower, free).await;
            for node in [1, follower] {
                let query = TrashQuery { allows_missing, ..query("u", true) };
                assert_eq!(restore_records(&cluster, node, query).await, expected, "{free} bytes");
            }
        }
        cluster.disk(follower).report_preallocation();
        for (free, expected) in [(13_200_000, None), (13_400_000, Some(0))] {
            set_free(&cluster, follower, free).await;
            assert_eq!(restore_records(&cluster, 1, query("u", true)).await, expected, "{free} bytes");
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_restore_reserves_its_space_until_it_is_replicated() {
    run(async {
        let (cluster, source, follower) = start_with_follower().await;
        set_free(&cluster, follower, ENOUGH).await;
        assert_eq!(restore_records(&cluster, 1, query("v", true)).await, Some(0));
        assert_eq!(
            restore_records(&cluster, 1, query("u", false)).await,
            Some(0),
            "a dry run reserves nothing"
        );
        cluster.disk(source).exhaust_descriptors_after(Some(0));
        sleep(10 * SETTLE).await;
        set_free(&cluster, follower, ENOUGH).await;
        let check = async || {
            let request = CheckCopySpace { query: query("v", true), bytes: 600_000 };
            cluster.client(follower).await.invoke(request).await.map(drop).map_err(|it| it.to_string())
        };
        assert!(check().await.is_err_and(|it| it.contains("until earlier restores are replicated")));
        cluster.disk(source).exhaust_descriptors_after(None);
        wait_for_isr(&cluster.client(1).await, "u", &format!("{source} [2, 3]")).await;
        set_free(&cluster, follower, ENOUGH).await;
        assert_eq!(check().await, Ok(()));
        cluster.stop_all().await;
    });
}

#[test]
fn a_restore_in_place_is_rejected_only_if_a_new_replica_could_evict_a_last_copy() {
    for (holders, expected) in [(vec![1], None), (vec![1, 2], Some(1))] {
        run(async {
            let cluster = start(&[2, 3, 4]).await;
            let client = cluster.client(2).await;
            reassign(&client, "t", &[2, 3, 1]).await;
            wait_for_isr(&client, "t", "2 [1, 2, 3]").await;
            delete_other_topic(&cluster, &holders).await;
            set_free(&cluster, 1, 10_300_000).await;
            assert_eq!(restore_records(&cluster, 2, query("", false)).await, expected);
            sleep(5 * SETTLE).await;
            wait_for_isr(&client, "t", "2 [1, 2, 3]").await;
            assert!(trash::entries(&client).await.iter().any(|it| it.topic == "other"));
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_rejection_for_another_reason_names_the_shortage_too() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let client = cluster.client(2).await;
        let grown =
            CreatePartitionsTopic::default().with_name(topic("t")).with_count(2).with_assignments(None);
        client
            .send(2, CreatePartitionsRequest::default().with_topics(vec![grown]).with_timeout_ms(5_000))
            .await;
        sleep(SETTLE).await;
        delete(&client, "t").await;
        delete_other_topic(&cluster, &[3]).await;
        for entry in trash::entries(&client).await {
            if entry.topic == "t" && (entry.partition == 1 || entry.broker_id == 3) {
                cluster.disk(entry.broker_id).remove_dir_all(entry.path.as_ref()).expect("it exists");
            }
        }
        set_free(&cluster, 3, TOO_LITTLE).await;
        let error = client
            .invoke(RestoreTopic { query: query("", false) })
            .await
            .expect_err("a partition is missing");
        let error = error.to_string();
        assert!(
            error.contains("Broker 3 cannot store") && error.matches("--allow-missing").count() == 2,
            "{error}"
        );
        cluster.stop_all().await;
    });
}
