//! Restores while one replica's trash entry is corrupt or outdated.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::ClusterClient;
use config::ClientSecurity;
use disk::Disk;
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{RestoreRecords, RestoreTopic};

use crate::restored_offsets::{delete, restore};
use crate::support::records::{self, batch, create_on, fetch, produce, wait_for_isr};
use crate::support::{Cluster, run, trash};

/// A byte of a batch's base offset, length, leader epoch and value.
pub const POSITIONS: [u64; 4] = [6, 10, 14, 67];

/// Writes three records to `t`, each in its own segment. Node 1 is the controller, and broker 2 leads.
pub async fn start(replicas: &[i32]) -> Cluster {
    let cluster = Cluster::start_configured(1, 4, "auto.leader.rebalance.enable=false\n").await;
    let leader = cluster.client(2).await;
    create_on(&leader, "t", replicas, &[("internal.segment.bytes", "100")]).await;
    wait_for_isr(&leader, "t", &format!("2 {replicas:?}")).await;
    for offset in 0..3 {
        assert_eq!(produce(&leader, "t", -1, batch(&["a"], None)).await, Ok(offset));
    }
    cluster
}

pub async fn segment_in_trash(cluster: &Cluster, broker: i32, base: i64) -> std::path::PathBuf {
    tokio::time::sleep(Duration::from_secs(2)).await;
    let entries = trash::entries(&cluster.client(1).await).await;
    let entry = entries.iter().find(|it| it.broker_id == broker).expect("an entry");
    Path::new(&entry.path).join(format!("{base:020}.log"))
}

pub async fn check_served(cluster: &Cluster, topic: &str, count: i64) {
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (leader, id) = records::leader(&cluster.client(1).await, topic).await;
    for offset in 0..count {
        let fetched = fetch(&cluster.client(leader).await, id, offset, 1_000).await;
        assert!(fetched.starts_with(&format!("@{offset} a")), "{fetched}");
    }
}

/// Checks the leader, and then the copy of `broker`.
pub async fn check_restored(cluster: &Cluster, broker: i32) {
    check_served(cluster, "t", 3).await;
    let client = cluster.client(1).await;
    records::reassign(&client, "t", &[broker]).await;
    wait_for_isr(&client, "t", &format!("{broker} [{broker}]")).await;
    check_served(cluster, "t", 3).await;
}

#[test]
fn a_deleted_topic_returns_from_an_intact_copy() {
    for (base, position) in [0, 2].into_iter().flat_map(|base| POSITIONS.map(|it| (base, it))) {
        run(async {
            let cluster = start(&[2, 3, 4]).await;
            let client = cluster.client(1).await;
            delete(&client, "t").await;
            let segment = segment_in_trash(&cluster, 2, base).await;
            cluster.disk(2).flip(&segment, position, 1).expect("it exists");
            restore(&client, "t", "").await;
            wait_for_isr(&client, "t", "3 [2, 3, 4]").await;
            assert_eq!(trash::describe(&client).await, ["2 topic-deleted 0..3"]);
            check_restored(&cluster, 2).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn deleted_records_return_from_an_intact_copy() {
    for (target, broker, base) in [("", 2, 0), ("", 4, 1), ("u", 2, 0), ("u", 4, 0), ("u", 4, 1)] {
        run(async {
            let cluster = start(&[2, 3, 4]).await;
            let client = cluster.client(2).await;
            assert_eq!(records::delete_records(&client, "t", 2, 5_000).await, "low 2");
            let segment = segment_in_trash(&cluster, broker, base).await;
            cluster.disk(broker).flip(&segment, POSITIONS[3], 1).expect("it exists");
            let query = TrashQuery { topic: "t".to_owned(), target: target.to_owned(), ..Default::default() };
            let plan = client.invoke(RestoreRecords { query }).await.expect("a plan");
            assert!(plan.warnings.is_empty() && !plan.partitions[0].holders.contains(&broker), "{plan:?}");
            match target {
                "" => check_restored(&cluster, broker).await,
                _ => check_served(&cluster, target, 2).await,
            }
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_broker_that_is_down_during_the_restore_does_not_use_its_corrupt_copy() {
    for is_whole in [false, true] {
        run(async {
            let mut cluster = start(&[2, 3, 4]).await;
            let client = cluster.client(2).await;
            match is_whole {
                true => delete(&client, "t").await,
                false => assert_eq!(records::delete_records(&client, "t", 2, 5_000).await, "low 2"),
            }
            let segment = segment_in_trash(&cluster, 4, 0).await;
            cluster.stop(4).await;
            cluster.disk(4).flip(&segment, POSITIONS[3], 1).expect("it exists");
            let query = TrashQuery { topic: "t".to_owned(), ..Default::default() };
            match is_whole {
                true => restore(&client, "t", "").await,
                false => assert!(client.invoke(RestoreRecords { query }).await.expect("a plan").is_in_place),
            }
            cluster.boot(4).await;
            wait_for_isr(&client, "t", "2 [2, 3, 4]").await;
            check_restored(&cluster, 4).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_restore_that_awaits_the_intact_copy_uses_none_that_lacks_its_first_records() {
    for misses_restore in [false, true] {
        run(async {
            let mut cluster = start(&[2, 3]).await;
            let client = cluster.client(1).await;
            if misses_restore {
                assert_eq!(records::delete_records(&cluster.client(2).await, "t", 2, 5_000).await, "low 2");
                cluster.stop(3).await;
                wait_for_isr(&client, "t", "2 [2]").await;
                let query = TrashQuery { topic: "t".to_owned(), ..Default::default() };
                client.invoke(RestoreRecords { query }).await.expect("a plan");
                check_served(&cluster, "t", 3).await;
                delete(&client, "t").await;
                cluster.boot(3).await;
                cluster.ready(3).await;
            } else {
                delete(&client, "t").await;
                let segment = segment_in_trash(&cluster, 3, 0).await;
                cluster.disk(3).remove_file(&segment).expect("it exists");
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
            cluster.stop(2).await;
            restore(&client, "t", "").await;
            cluster.boot(2).await;
            wait_for_isr(&client, "t", "2 [2, 3]").await;
            check_restored(&cluster, 3).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn without_an_intact_copy_the_unused_ones_do_not_expire() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        delete(&client, "t").await;
        for (broker, base) in [(2, 0), (3, 1)] {
            let segment = segment_in_trash(&cluster, broker, base).await;
            cluster.disk(broker).remove_file(&segment).expect("it exists");
        }
        restore(&client, "t", "").await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(trash::describe(&client).await, ["3 stray 0..3"]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_rejected_restore_succeeds_once_a_copy_is_repaired() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let client = cluster.client(2).await;
        assert_eq!(records::delete_records(&client, "t", 2, 5_000).await, "low 2");
        let query = TrashQuery { topic: "t".to_owned(), target: "u".to_owned(), ..Default::default() };
        for (flipped, expected) in [(vec![2, 3], false), (vec![2], true)] {
            for broker in flipped {
                let segment = segment_in_trash(&cluster, broker, 0).await;
                cluster.disk(broker).flip(&segment, POSITIONS[3], 1).expect("it exists");
            }
            assert_eq!(client.invoke(RestoreRecords { query: query.clone() }).await.is_ok(), expected);
        }
        check_served(&cluster, "u", 2).await;
        cluster.stop_all().await;
    });
}

#[test]
fn the_client_continues_a_long_verification_and_a_restore_does_not_reuse_that_of_its_dry_run() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        delete(&client, "t").await;
        let segment = segment_in_trash(&cluster, 2, 0).await;
        let (network, addresses) = (Arc::new(cluster.network.host("client")), vec![(cluster.host(1), 9092)]);
        let mut admin = ClusterClient::on_network(network, addresses, &ClientSecurity::default(), None)
            .expect("valid settings");
        let query = TrashQuery { topic: "t".to_owned(), ..Default::default() };
        let dry_run = TrashQuery { is_dry_run: true, ..query.clone() };
        cluster.disk(2).exhaust_descriptors_after(Some(0));
        let first = client.invoke(RestoreTopic { query: dry_run.clone() }).await;
        assert_eq!(first.map_err(|it| it.code()), Err(model::ErrorCode::OperationNotAttempted));
        let heal = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            cluster.disk(2).exhaust_descriptors_after(None);
        };
        let (plan, ()) = tokio::join!(Box::pin(client::trash::restore_topic(&mut admin, dry_run)), heal);
        assert_eq!(plan.expect("a plan").partitions[0].holders, [2, 3]);

        cluster.disk(2).flip(&segment, POSITIONS[3], 1).expect("it exists");
        let plan = client.invoke(RestoreTopic { query }).await.expect("a plan");
        assert_eq!(plan.partitions[0].holders, [3, 2]);
        cluster.stop_all().await;
    });
}

#[test]
fn the_copy_of_a_broker_that_missed_the_first_listing_is_verified_too() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        delete(&client, "t").await;
        let segment = segment_in_trash(&cluster, 2, 0).await;
        cluster.disk(2).flip(&segment, POSITIONS[3], 1).expect("it exists");
        // A listing times out after 20 s.
        cluster.hang_disk(2, Duration::from_secs(22));
        let query = TrashQuery { topic: "t".to_owned(), is_dry_run: true, ..Default::default() };
        let plan = client.invoke(RestoreTopic { query }).await.expect("a plan");
        assert_eq!(plan.partitions[0].holders, [3, 2]);
        cluster.stop_all().await;
    });
}
