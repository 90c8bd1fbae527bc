//! Mirrors between two clusters: copying, read-only topics, and promotion.

mod access;
mod compaction;
mod copying;
mod offsets;
mod retention;
mod source_changes;

use std::sync::Arc;
use std::time::Duration;

use client::{ClusterClient, Destination};
use config::ClientSecurity;
use model::ErrorCode;
use private_rpc::deletion_policy::DeletionPolicy;
use private_rpc::diagnosis::{
    MirrorEntry, MirrorPartitionStatus, MirrorRequest, MirrorResponse, MirrorStatus,
};
use private_rpc::operations::MirrorAction;
use tokio::time::sleep;
use wire::list_offsets::EARLIEST;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::{CreatePartitionsRequest, DeleteTopicsRequest, topic};

use crate::support::records::{batch, configure, create, delete_records, leader, offset_at, produce};
use crate::support::transactions::{TxnProducer, TxnProtocol, read, try_read};
use crate::support::{Client, Cluster, run};

/// The settings of a cluster with one node.
const SINGLE: &str = "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=2\ntransaction.state.log.replication.factor=1\n\
                      transaction.state.log.min.isr=1\ntransaction.state.log.num.partitions=1\nauto.create.topics.enable=false\n";
const PROMOTED: i8 = 3;
const EARLIEST_LOCAL: i64 = -4;

/// A source, and the cluster that mirrors it.
struct Sites {
    source: Cluster,
    local: Cluster,
}

impl Sites {
    /// Starts two clusters of one node, with the topic `t` at the source.
    async fn single(configs: &[(&str, &str)]) -> Self {
        let local = Cluster::start_configured(1, 1, SINGLE).await;
        let source = local.start_beside(1, SINGLE).await;
        create(&source.client(1).await, "t", 1, 1, configs).await;
        Self { source, local }
    }

    /// Creates the mirror `m`.
    async fn mirror(&self, options: &[(&str, &str)]) {
        let created = call(&self.local, MirrorAction::Create, creation(&self.source, options)).await;
        assert_eq!(created.map(|it| it.blockers), Ok(Vec::new()));
    }

    /// Waits until the copy of `t` has what a `read_committed` consumer gets from the source, at the same offsets.
    async fn await_copy(&self) {
        let expected = try_read(&self.source, &[1], "t", 0).await.expect("the source is available");
        eventually(async || try_read(&self.local, &[1], "t", 0).await, |it| *it == Some(expected.clone()))
            .await;
    }

    async fn stop(self) {
        self.local.stop_all().await;
        self.source.stop_all().await;
    }
}

fn entries(pairs: &[(&str, &str)]) -> Vec<MirrorEntry> {
    pairs
        .iter()
        .map(|(name, value)| MirrorEntry { name: (*name).to_owned(), value: (*value).to_owned() })
        .collect()
}

fn named() -> MirrorRequest {
    MirrorRequest { name: "m".to_owned(), ..MirrorRequest::default() }
}

fn creation(source: &Cluster, options: &[(&str, &str)]) -> MirrorRequest {
    let servers = format!("{}:9092", source.host(1));
    MirrorRequest {
        source: entries(&[("bootstrap.servers", &servers)]),
        options: entries(options),
        ..named()
    }
}

fn admin_with(cluster: &Cluster, security: &ClientSecurity) -> ClusterClient {
    let (network, addresses) = (Arc::new(cluster.network.host("client")), vec![(cluster.host(1), 9092)]);
    ClusterClient::on_network(network, addresses, security, None).expect("valid settings")
}

fn admin(cluster: &Cluster) -> ClusterClient {
    admin_with(cluster, &ClientSecurity::default())
}

async fn call(
    cluster: &Cluster,
    operation: MirrorAction,
    request: MirrorRequest,
) -> Result<MirrorResponse, String> {
    client::mirrors::change(&mut admin(cluster), operation, &request, "act")
        .await
        .map_err(|error| error.to_string())
}

/// Makes the local topics copies of the source's.
async fn reverse(sites: &Sites) -> Result<(), String> {
    call(
        &sites.local,
        MirrorAction::Create,
        MirrorRequest { takes_over: true, ..creation(&sites.source, &[]) },
    )
    .await
    .map(drop)
}

async fn change(cluster: &Cluster, operation: MirrorAction) {
    assert_eq!(call(cluster, operation, named()).await.map(|it| it.blockers), Ok(Vec::new()));
}

async fn status(cluster: &Cluster) -> MirrorStatus {
    client::mirrors::describe(&mut admin(cluster), "m").await.expect("a response").remove(0)
}

/// Waits until the mirror has partitions, and all match. Returns the first.
async fn await_partitions(
    cluster: &Cluster,
    matches: impl Fn(&MirrorPartitionStatus) -> bool,
) -> MirrorPartitionStatus {
    let partitions = async || status(cluster).await.partitions;
    eventually(partitions, |all| !all.is_empty() && all.iter().all(&matches)).await.remove(0)
}

/// Promotes or fails over, and waits until the topics are writable.
async fn make_writable(cluster: &Cluster, operation: MirrorAction) {
    let blockers = async || call(cluster, operation, named()).await.map(|it| it.blockers);
    eventually(blockers, |it| it.as_ref().is_ok_and(Vec::is_empty)).await.expect("it is accepted");
    await_partitions(cluster, |it| it.state == PROMOTED).await;
}

async fn eventually<T: std::fmt::Debug>(get: impl AsyncFn() -> T, is_done: impl Fn(&T) -> bool) -> T {
    for _ in 0..300 {
        let value = get().await;
        if is_done(&value) {
            return value;
        }
        sleep(Duration::from_millis(200)).await;
    }
    panic!("after a minute: {:?}", get().await);
}

/// Produces each value in a batch of its own, to a cluster of one node.
async fn write(cluster: &Cluster, values: &[&str]) {
    let client = cluster.client(1).await;
    leader(&client, "t").await;
    for value in values {
        produce(&client, "t", -1, batch(&[value], None)).await.expect("the topic is writable");
    }
}

async fn values(cluster: &Cluster) -> String {
    read(cluster, &[1], "t").await.join(" ")
}

async fn start(cluster: &Cluster) -> i64 {
    offset_at(&cluster.client(1).await, "t", EARLIEST).await
}

async fn verify(cluster: &Cluster) -> (i64, String) {
    let request = MirrorRequest { topics: vec!["t".to_owned()], ..named() };
    let verified =
        client::mirrors::verify(&mut admin(cluster), 1, &request, "verify").await.expect("a response");
    (verified.records, verified.difference)
}

async fn config(cluster: &Cluster, key: &str) -> String {
    let mut values =
        client::configs::topic_values(&mut admin(cluster), &["t".to_owned()], key).await.expect("a response");
    values.remove("t").expect("a result").expect("the topic exists")
}

async fn add_partition(client: &mut ClusterClient) -> ErrorCode {
    let grown = CreatePartitionsTopic::default().with_name(topic("t")).with_count(2).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![grown]).with_timeout_ms(5_000);
    ErrorCode::from_code(
        client.call(Destination::Any, request).await.expect("a response").results[0].error_code,
    )
}

async fn produce_as(client: &Client, producer: (i64, i32), value: &str) -> Result<i64, ErrorCode> {
    produce(client, "t", -1, batch(&[value], Some(producer))).await
}

#[test]
fn only_the_mirror_changes_a_topic_until_it_is_promoted() {
    run(async {
        let sites = Sites::single(&[]).await;
        write(&sites.source, &["a", "b"]).await;
        sites.mirror(&[]).await;
        sites.await_copy().await;
        let (client, mut admin) = (sites.local.client(1).await, admin(&sites.local));
        assert_eq!(produce(&client, "t", -1, batch(&["x"], None)).await, Err(ErrorCode::PolicyViolation));
        assert_eq!(delete_records(&client, "t", 1, 1_000).await, "POLICY_VIOLATION");
        assert_eq!(add_partition(&mut admin).await, ErrorCode::PolicyViolation);
        let state =
            wire::messages::delete_topics_request::DeleteTopicState::default().with_name(Some(topic("t")));
        let deleted =
            admin.call(Destination::Any, DeleteTopicsRequest::default().with_topics(vec![state])).await;
        assert_eq!(deleted.expect("a response").responses[0].error_code, ErrorCode::PolicyViolation.code());
        let deleted = client::topics::delete(&mut admin, &["t".to_owned()]).await.expect("a response");
        let error = deleted.into_iter().find_map(|(_, it)| it.err()).expect("it is rejected");
        assert_eq!(error.response().and_then(|it| it.deletion_policy), Some(DeletionPolicy::Mirrored));
        let edit = [client::configs::change("retention.ms", Some("1"))];
        let altered = client::configs::alter(
            &mut admin,
            Destination::Any,
            (client::configs::EntityType::Topic, "t"),
            &edit,
            false,
            "alter",
        )
        .await;
        assert_eq!(altered.map_err(|error| error.code()), Err(Some(ErrorCode::PolicyViolation)));
        assert!(
            call(&sites.local, MirrorAction::Delete, named())
                .await
                .is_err_and(|it| it.contains("read-only topics"))
        );
        make_writable(&sites.local, MirrorAction::Promote).await;
        assert_eq!(status(&sites.local).await.partitions[0].promoted_end, 2);
        change(&sites.local, MirrorAction::Delete).await;
        write(&sites.source, &["late"]).await;
        write(&sites.local, &["c"]).await;
        assert_eq!(values(&sites.local).await, "a b c");
        sites.stop().await;
    });
}

#[test]
fn a_new_topic_has_the_sources_effective_configs_and_follows_its_changes() {
    run(async {
        let local = Cluster::start_configured(1, 1, SINGLE).await;
        let source = local
            .start_beside(1, format!("{SINGLE}log.cleanup.policy=compact\nmin.insync.replicas=2").leak())
            .await;
        let sites = Sites { source, local };
        sites.mirror(&[("topics", "t"), ("local.configs", "segment.ms")]).await;
        let client = sites.source.client(1).await;
        for name in ["t", "other"] {
            create(&client, name, 1, 1, &[("segment.ms", "5000")]).await;
        }
        await_partitions(&sites.local, |it| it.topic == "t").await;
        assert_eq!(
            [config(&sites.local, "cleanup.policy").await, config(&sites.local, "min.insync.replicas").await],
            ["compact", "1"]
        );
        configure(&client, 2, "t", "segment.ms", "6000").await;
        configure(&client, 2, "t", "delete.retention.ms", "7000").await;
        assert_eq!(add_partition(&mut admin(&sites.source)).await, ErrorCode::None);
        eventually(async || config(&sites.local, "delete.retention.ms").await, |it| it == "7000").await;
        assert_eq!(
            (config(&sites.local, "segment.ms").await.as_str(), status(&sites.local).await.partitions.len()),
            ("5000", 2)
        );
        sites.stop().await;
    });
}

#[test]
fn an_existing_topic_and_the_cluster_itself_are_rejected() {
    run(async {
        let sites = Sites::single(&[]).await;
        create(&sites.local.client(1).await, "t", 1, 1, &[]).await;
        for (source, expected) in
            [(&sites.source, "already exist here: t"), (&sites.local, "the source is this cluster")]
        {
            let error =
                call(&sites.local, MirrorAction::Create, creation(source, &[])).await.expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(client::mirrors::describe(&mut admin(&sites.local), "").await, Ok(Vec::new()));
        sites.stop().await;
    });
}

#[test]
fn a_local_producer_with_a_mirrored_id_loses_nothing_also_after_a_power_loss() {
    run(async {
        let mut sites = Sites::single(&[]).await;
        write(&sites.source, &[]).await;
        assert_eq!(produce_as(&sites.source.client(1).await, (0, 0), "theirs").await, Ok(0));
        sites.mirror(&[]).await;
        sites.await_copy().await;
        make_writable(&sites.local, MirrorAction::Promote).await;
        sites.local.lose_power(1);
        sites.local.boot(1).await;
        sites.local.ready(1).await;
        write(&sites.local, &[]).await;
        let client = sites.local.client(1).await;
        for _ in 0..2 {
            assert_eq!(produce_as(&client, (0, 0), "ours").await, Ok(2), "a retry is still a duplicate");
        }
        assert_eq!(values(&sites.local).await, "theirs ours");
        sites.stop().await;
    });
}

#[test]
fn an_open_transaction_blocks_a_promotion_and_a_failover_aborts_it_without_the_source() {
    run(async {
        let mut sites = Sites::single(&[]).await;
        let mut producer = TxnProducer::new("p", TxnProtocol::V2);
        producer.init(&sites.source).await;
        for (value, commit) in [("committed", Some(true)), ("aborted", Some(false)), ("open", None)] {
            assert_eq!(producer.send(&sites.source, "t", 0, value).await, ErrorCode::None);
            if let Some(commit) = commit {
                assert_eq!(producer.end(&sites.source, commit).await, ErrorCode::None);
            }
        }
        write(&sites.source, &["plain"]).await;
        sites.mirror(&[]).await;
        assert_eq!(await_partitions(&sites.local, |it| it.end_offset == 6).await.open_transactions, 1);
        let blockers = call(&sites.local, MirrorAction::Promote, named()).await.expect("a response").blockers;
        assert_eq!(blockers, ["t-0 has 2 offsets that are not copied, or are in an open transaction"]);
        sites.source.kill(1);
        assert!(
            !await_partitions(&sites.local, |it| !it.error.is_empty()).await.is_current,
            "the lag is unknown"
        );
        make_writable(&sites.local, MirrorAction::FailOver).await;
        let mut producer = TxnProducer::new("p", TxnProtocol::V2);
        producer.init(&sites.local).await;
        assert_eq!(producer.send(&sites.local, "t", 0, "new").await, ErrorCode::None);
        assert_eq!(producer.end(&sites.local, true).await, ErrorCode::None);
        eventually(async || values(&sites.local).await, |it| it == "committed plain new").await;
        sites.stop().await;
    });
}

#[test]
fn records_that_reach_the_source_after_a_promotion_are_reported() {
    run(async {
        let sites = Sites::single(&[]).await;
        write(&sites.source, &["a"]).await;
        sites.mirror(&[]).await;
        sites.await_copy().await;
        make_writable(&sites.local, MirrorAction::Promote).await;
        write(&sites.source, &["b", "c"]).await;
        let expected = ["the source of the promoted topic 't' has 2 offsets that were not copied"];
        eventually(async || status(&sites.local).await.notes, |it| *it == expected).await;
        crate::restored_offsets::delete(&sites.local.client(1).await, "t").await;
        sleep(Duration::from_secs(40)).await;
        assert_eq!(
            status(&sites.local).await.partitions,
            [],
            "a deleted topic does not return from the old source"
        );
        sites.stop().await;
    });
}

#[test]
fn the_rate_limit_delays_the_copy_and_a_pause_stops_it() {
    run(async {
        let sites = Sites::single(&[]).await;
        write(&sites.source, &["x".repeat(10_000).as_str(); 20]).await;
        sites.mirror(&[("rate.bytes", "10000")]).await;
        sleep(Duration::from_secs(8)).await;
        change(&sites.local, MirrorAction::Pause).await;
        let copied = status(&sites.local).await.partitions[0].end_offset;
        assert!((5..=10).contains(&copied), "{copied}");
        sleep(Duration::from_secs(30)).await;
        assert_eq!(status(&sites.local).await.partitions[0].end_offset, copied);
        change(&sites.local, MirrorAction::Resume).await;
        sites.await_copy().await;
        sites.stop().await;
    });
}

#[test]
fn a_topic_that_is_created_during_a_promotion_blocks_it() {
    run(async {
        let sites = Sites::single(&[]).await;
        sites.mirror(&[]).await;
        let creation = async {
            sleep(Duration::from_secs(1)).await;
            create(&sites.source.client(1).await, "late", 1, 1, &[]).await;
        };
        let (response, ()) = tokio::join!(call(&sites.local, MirrorAction::Promote, named()), creation);
        assert!(response.expect("a response").blockers.concat().contains("topic 'late' has no copy"));
        sites.stop().await;
    });
}

#[test]
fn a_promotion_waits_for_records_above_the_sources_high_watermark() {
    run(async {
        let local = Cluster::start_configured(1, 1, SINGLE).await;
        let mut sites = Sites { source: local.start_beside(3, SINGLE).await, local };
        create(&sites.source.client(1).await, "t", 1, 3, &[("min.insync.replicas", "3")]).await;
        let (leader, _) = leader(&sites.source.client(1).await, "t").await;
        let follower = if leader == 3 { 2 } else { 3 };
        sites.mirror(&[]).await;
        sites.source.stop(follower).await;
        produce(&sites.source.client(leader).await, "t", 1, batch(&["a"], None))
            .await
            .expect("acks=1 suffices");
        let response = call(&sites.local, MirrorAction::Promote, named()).await.expect("a response");
        assert_eq!(
            response.blockers,
            ["t-0 has 1 offsets that the source has not replicated; check its ISR"]
        );
        sites.source.boot(follower).await;
        make_writable(&sites.local, MirrorAction::Promote).await;
        assert_eq!(values(&sites.local).await, "a");
        sites.stop().await;
    });
}

#[test]
fn the_broker_blocks_a_promotion_while_a_leader_cannot_reach_the_source() {
    run(async {
        let local = Cluster::start(3).await;
        let sites = Sites { source: local.start_beside(1, SINGLE).await, local };
        create(&sites.source.client(1).await, "t", 3, 1, &[]).await;
        sites.mirror(&[]).await;
        await_partitions(&sites.local, |it| it.is_current).await;
        let (leader, source) = (sites.local.host(2), sites.source.host(1));
        sites.local.network.partition(&leader, &source);
        await_partitions(&sites.local, |it| it.is_current == (it.leader != 2)).await;
        let blockers = call(&sites.local, MirrorAction::Promote, named()).await.expect("a response").blockers;
        assert!(blockers.concat().ends_with("has no recent contact with the source"), "{blockers:?}");
        sites.local.network.heal_partition(&leader, &source);
        make_writable(&sites.local, MirrorAction::Promote).await;
        sites.stop().await;
    });
}
