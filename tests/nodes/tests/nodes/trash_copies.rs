//! Copies of trash entries into a new topic, which replace restores in clusters without a Kastle controller.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::{Authorizer, Operation, Principal, Resource, ResourceType};
use client::ClusterClient;
use client::trash::{copy, prepare_copy};
use config::ClientSecurity;
use disk::{Disk, read_file, write_atomically};
use model::ErrorCode;
use private_rpc::diagnosis::{RestorePlan, TrashQuery};
use tokio::time::sleep;
use wire::list_offsets::EARLIEST;
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::{DeleteRecordsRequest, topic};

use crate::restored_offsets::{delete, restore};
use crate::support::records::{
    batch, create, create_on, delete_records, fetch, leader, offset_at, produce, produce_request,
};
use crate::support::transactions::{PROTOCOLS, TxnProducer, try_read, wait_for_values};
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
        let (_, id) = leader(&client, "u").await;
        assert_eq!(fetch(&client, id, 0, 0).await, "@0 a @1 b @5 c @7 d hw=8", "no batch is empty");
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
        let (_, id) = leader(&client, "u").await;
        assert_eq!(fetch(&client, id, 1, 0).await, "@1 plain hw=2");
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

#[test]
fn the_offsets_before_a_copy_leave_no_entry_on_any_replica() {
    run(async {
        let (cluster, client) = start().await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        assert_eq!(produce(&client, "t", -1, batch(&["b"], None)).await, Ok(1));
        assert_eq!(delete_records(&client, "t", 1, 5_000).await, "low 1");
        delete(&client, "t").await;
        let plan = prepare(&cluster, false).await.expect("a plan");
        copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
        sleep(SETTLE).await;
        assert_eq!(offset_at(&client, "u", EARLIEST).await, 1);
        assert!(trash::entries(&client).await.iter().all(|it| it.topic == "t"));
    });
}

/// Starts one node. Each partition of `t` has the three values `PARTITION-OFFSET`, with a segment for each.
async fn start_segmented(partitions: i32, authorizer: Option<Arc<dyn Authorizer>>) -> (Cluster, Client) {
    let cluster = Cluster::start_with_authorizer(1, 1, "", authorizer).await;
    let client = cluster.client(1).await;
    create(&client, "t", partitions, 1, &[("retention.ms", "-1"), ("internal.segment.bytes", "100")]).await;
    sleep(SETTLE).await;
    for index in 0..partitions {
        for offset in 0..3 {
            let mut request = produce_request("t", -1, batch(&[format!("{index}-{offset}").as_str()], None));
            request.topic_data[0].partition_data[0].index = index;
            client.send(12, request).await;
        }
    }
    (cluster, client)
}

#[test]
fn a_copy_joins_the_segments_and_entries_of_each_partition() {
    run(async {
        let (cluster, client) = start_segmented(3, None).await;
        for (index, offset) in [(0, 1), (0, 3), (2, 2)] {
            let data = DeleteRecordsPartition::default().with_partition_index(index).with_offset(offset);
            let data = DeleteRecordsTopic::default().with_name(topic("t")).with_partitions(vec![data]);
            client
                .send(2, DeleteRecordsRequest::default().with_topics(vec![data]).with_timeout_ms(5_000))
                .await;
            sleep(SETTLE).await;
        }
        let query = TrashQuery { topic: "t".into(), target: "u".into(), ..TrashQuery::default() };
        let plan = prepare_copy(&mut admin(&cluster), query).await.expect("a plan");
        copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
        sleep(SETTLE).await;
        for (index, end) in [(0, 3), (1, 0), (2, 2)] {
            let expected: Vec<(i64, String)> = (0..end).map(|it| (it, format!("{index}-{it}"))).collect();
            assert_eq!(try_read(&cluster, &[1], "u", index).await.expect("it has a leader").0, expected);
        }
    });
}

#[test]
fn a_damaged_entry_is_rejected_before_the_topic_is_created() {
    run(async {
        let (cluster, client) = start_segmented(1, None).await;
        delete(&client, "t").await;
        sleep(SETTLE).await;
        let (disk, entry) = (cluster.disk(1), trash::entries(&client).await.remove(0));
        for base in 0..3 {
            let path = Path::new(&entry.path).join(format!("{base:020}.log"));
            let intact = read_file(disk, &path, 1 << 20).expect("a segment");
            let mut flipped = intact.clone();
            flipped[intact.len() - 2] ^= 1;
            for damaged in [Some(flipped), Some(intact[..65].to_vec()), Some(Vec::new()), None] {
                match &damaged {
                    Some(bytes) => write_atomically(disk, &path, bytes).expect("no fault"),
                    None => disk.remove_file(&path).expect("no fault"),
                }
                let error = prepare(&cluster, true).await.expect_err("it is damaged");
                assert!(error.contains("is unreadable"), "{base} {damaged:?}: {error}");
            }
            write_atomically(disk, &path, &intact).expect("no fault");
        }
        let plan = prepare(&cluster, false).await.expect("the rejections have created no topic");
        copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
        wait_for_values(&cluster, &[1], "u", &["0-0", "0-1", "0-2"]).await;
    });
}

#[test]
fn another_replica_replaces_a_damaged_entry() {
    run(async {
        let cluster = Cluster::start_configured(1, 3, "").await;
        let client = cluster.client(2).await;
        create_on(&client, "t", &[2, 3], &[("retention.ms", "-1")]).await;
        sleep(SETTLE).await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        assert_eq!(produce(&client, "t", -1, batch(&["b"], None)).await, Ok(1));
        assert_eq!(delete_records(&client, "t", 1, 5_000).await, "low 1");
        sleep(SETTLE).await;
        let query = TrashQuery { topic: "t".into(), target: "u".into(), ..TrashQuery::default() };
        let dry_run = TrashQuery { is_dry_run: true, ..query.clone() };
        let first =
            prepare_copy(&mut admin(&cluster), dry_run).await.expect("a plan").partitions[0].holders[0];
        // The entry's record is still in the log's first segment.
        let (disk, path) = (cluster.disk(first), Path::new("/data/t-0/00000000000000000000.log"));
        let mut bytes = read_file(disk, path, 1 << 20).expect("a segment");
        bytes[65] ^= 1;
        write_atomically(disk, path, &bytes).expect("no fault");
        let plan = prepare_copy(&mut admin(&cluster), query).await.expect("a plan");
        assert_ne!(plan.partitions[0].holders[0], first);
        copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
        wait_for_values(&cluster, &[1], "u", &["a"]).await;
    });
}

#[test]
fn a_copy_starts_at_its_first_committed_record() {
    run(async {
        let (cluster, client) = start().await;
        transact(&cluster, &[("aborted", Some(false)), ("a", Some(true))]).await;
        delete(&client, "t").await;
        let plan = prepare(&cluster, false).await.expect("a plan");
        copy(&mut admin(&cluster), &plan, false).await.expect("a copy");
        assert_eq!(offset_at(&client, "u", EARLIEST).await, 2);
        let (_, id) = leader(&client, "u").await;
        assert_eq!(fetch(&client, id, 2, 0).await, "@2 a hw=4");
    });
}

#[test]
fn a_copy_takes_no_broker_below_the_eviction_threshold() {
    run(async {
        let config = "log.trash.min.free.bytes=10000000\nlog.dir.reserve.bytes=100000\n";
        let cluster = Cluster::start_configured(1, 3, config).await;
        let client = cluster.client(2).await;
        create_on(&client, "t", &[2, 3], &[("retention.ms", "-1")]).await;
        sleep(SETTLE).await;
        assert_eq!(produce(&client, "t", -1, batch(&["a".repeat(600_000).as_str()], None)).await, Ok(0));
        assert_eq!(produce(&client, "t", -1, batch(&["b"], None)).await, Ok(1));
        // The record stays in the log's segment, so the entry's size does not include it.
        assert_eq!(delete_records(&client, "t", 1, 5_000).await, "low 1");
        sleep(SETTLE).await;
        // This leaves the margin of 1 MiB and half of the record above the threshold.
        let limit_space = |node: i32| {
            let disk = cluster.disk(node);
            disk.set_capacity(Some(disk.used_bytes() + 11_350_000));
        };
        let query = TrashQuery { topic: "t".into(), target: "u".into(), ..TrashQuery::default() };
        let dry_run = TrashQuery { is_dry_run: true, ..query.clone() };
        let plan = prepare_copy(&mut admin(&cluster), dry_run).await.expect("a plan");
        assert_eq!(plan.partitions[0].holders.len(), 2);
        for &node in &plan.partitions[0].holders {
            limit_space(node);
            sleep(SETTLE).await;
            let error = prepare_copy(&mut admin(&cluster), query.clone()).await.expect_err("it is too large");
            assert!(error.to_string().contains(&format!("{node} cannot store the copy")), "{error}");
            cluster.disk(node).set_capacity(None);
        }
        let plan =
            prepare_copy(&mut admin(&cluster), query).await.expect("the rejections have created no topic");
        let source = plan.partitions[0].holders[0];
        limit_space(source);
        sleep(SETTLE).await;
        let error =
            copy(&mut admin(&cluster), &plan, false).await.expect_err("the leader has less space now");
        assert!(error.to_string().contains("would erase trash entries"), "{error}");
        cluster.disk(source).set_capacity(None);
        copy(&mut admin(&cluster), &plan, false).await.expect("the entry exists, and the topic is empty");
    });
}

/// An authorizer that denies only Write on `u`.
struct ReadOnlyTarget;

impl Authorizer for ReadOnlyTarget {
    fn permits(&self, _: &Principal, _: IpAddr, operation: Operation, resource: Resource<'_>) -> bool {
        operation != Operation::Write || resource.name != "u"
    }

    fn permits_any(&self, _: &Principal, _: IpAddr, _: Operation, _: ResourceType) -> bool {
        true
    }
}

#[test]
fn a_copy_needs_write_on_its_target() {
    run(async {
        let (cluster, client) = start_segmented(1, Some(Arc::new(ReadOnlyTarget))).await;
        assert_eq!(delete_records(&client, "t", 2, 5_000).await, "low 2");
        let error = prepare(&cluster, false).await.expect_err("it is denied");
        assert!(error.contains("Write on topic 'u'"), "{error}");

        create(&client, "u", 1, 1, &[]).await;
        let query = TrashQuery { topic: "t".into(), is_dry_run: true, ..TrashQuery::default() };
        let mut plan = prepare_copy(&mut admin(&cluster), query).await.expect("another target is allowed");
        plan.target = "u".into();
        copy(&mut admin(&cluster), &plan, false).await.expect_err("it is denied");
        wait_for_values(&cluster, &[1], "u", &[]).await;
    });
}
