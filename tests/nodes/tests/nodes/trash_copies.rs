//! Copies of trash entries into a new topic, which replace restores in clusters without a Kastle controller.

use std::sync::Arc;
use std::time::Duration;

use client::ClusterClient;
use client::trash::{copy, prepare_copy};
use config::ClientSecurity;
use model::ErrorCode;
use private_rpc::diagnosis::{RestorePlan, TrashQuery};
use tokio::time::sleep;
use wire::list_offsets::EARLIEST;

use crate::restored_offsets::{delete, restore};
use crate::support::records::{batch, create_on, delete_records, leader, offset_at, produce};
use crate::support::transactions::{PROTOCOLS, TxnProducer, wait_for_values};
use crate::support::{Client, Cluster, run, trash};

const SETTLE: Duration = Duration::from_secs(2);

/// Starts three nodes, with `t` only on node 2. Also returns a client of that node.
async fn start() -> (Cluster, Client) {
    let cluster = Cluster::start_configured(1, 3, "transaction.state.log.num.partitions=3\n").await;
    let client = cluster.client(2).await;
    create_on(&client, "t", &[2], &[("retention.ms", "-1"), ("min.insync.replicas", "1")]).await;
    leader(&client, "t").await;
    sleep(SETTLE).await;
    (cluster, client)
}

fn admin(cluster: &Cluster) -> ClusterClient {
    let (network, addresses) = (Arc::new(cluster.network.host("client")), vec![(cluster.host(1), 9092)]);
    ClusterClient::on_network(network, addresses, &ClientSecurity::default(), None).expect("valid settings")
}

/// Prepares a copy of the entry with the last records of `t` into `u`.
async fn prepare(cluster: &Cluster, allows_missing: bool) -> Result<RestorePlan, String> {
    sleep(SETTLE).await;
    let entries = trash::entries(&cluster.client(1).await).await;
    let entry_id = entries.into_iter().max_by_key(|it| it.end_offset).expect("an entry").id;
    let query = TrashQuery {
        topic: "t".into(),
        target: "u".into(),
        entry_id,
        allows_missing,
        ..TrashQuery::default()
    };
    prepare_copy(&mut admin(cluster), query).await.map_err(|error| error.to_string())
}

/// Writes one transaction per value, and leaves one without an outcome open.
async fn transact(cluster: &Cluster, transactions: &[(&str, Option<bool>)]) {
    let mut producer = TxnProducer::new("x", PROTOCOLS[0]);
    producer.nodes = vec![1];
    assert_eq!(producer.init(cluster).await, ErrorCode::None);
    for &(value, outcome) in transactions {
        assert_eq!(producer.send(cluster, "t", 0, value).await, ErrorCode::None);
        if let Some(commit) = outcome {
            assert_eq!(producer.end(cluster, commit).await, ErrorCode::None);
        }
        sleep(SETTLE).await;
    }
}

#[test]
fn a_copy_is_replicated_has_no_producer_state_and_leaves_the_trash_unchanged() {
    run(async {
        let (mut cluster, client) = start().await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], Some((7_000, 0)))).await, Ok(0));
        transact(&cluster, &[("b", Some(true)), ("aborted", Some(false)), ("c", Some(true))]).await;
        delete(&client, "t").await;
        let plan = prepare(&cluster, false).await.expect("a plan");
        copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
        assert_eq!(produce(&client, "u", -1, batch(&["d"], Some((7_000, 0)))).await, Ok(7));
        restore(&client, "t", "t").await;
        wait_for_values(&cluster, &[1], "t", &["a", "b", "c"]).await;
        cluster.stop(2).await;
        wait_for_values(&cluster, &[1], "u", &["a", "b", "c", "d"]).await;
    });
}

#[test]
fn a_marker_in_the_live_log_decides_the_outcome() {
    for commit in [true, false] {
        run(async {
            let (cluster, client) = start().await;
            transact(&cluster, &[("a", Some(true)), ("b", Some(commit)), ("live", Some(true))]).await;
            assert_eq!(delete_records(&client, "t", 3, 5_000).await, "low 3");
            let plan = prepare(&cluster, false).await.expect("a plan");
            copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
            wait_for_values(&cluster, &[1], "u", &["a", "b"][..=usize::from(commit)]).await;
        });
    }
}

#[test]
fn a_transaction_without_a_marker_is_omitted_only_on_request() {
    run(async {
        let (cluster, client) = start().await;
        transact(&cluster, &[("open", None)]).await;
        assert_eq!(produce(&client, "t", -1, batch(&["plain"], None)).await, Ok(1));
        delete(&client, "t").await;
        assert!(prepare(&cluster, false).await.expect_err("it is in doubt").contains("--allow-missing"));
        let plan = prepare(&cluster, true).await.expect("the rejection has created no topic");
        assert!(plan.warnings.concat().contains("unknown outcome"), "{plan:?}");
        copy(&mut admin(&cluster), &plan, true).await.expect("a copy");
        wait_for_values(&cluster, &[1], "u", &["plain"]).await;
    });
}

#[test]
fn a_copy_starts_within_a_batch_and_needs_an_empty_partition() {
    run(async {
        let (cluster, client) = start().await;
        assert_eq!(produce(&client, "t", -1, batch(&["a", "b"], None)).await, Ok(0));
        assert_eq!(delete_records(&client, "t", 1, 5_000).await, "low 1");
        delete(&client, "t").await;
        let plan = prepare(&cluster, false).await.expect("a plan");
        copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
        assert_eq!(offset_at(&client, "u", EARLIEST).await, 1);
        let error = copy(&mut admin(&cluster), &plan, false).await.expect_err("it has records");
        assert!(error.to_string().contains("has other records"), "{error}");
    });
}
