//! Client quotas. Virtual time makes the measured rates exact.

use std::time::Duration;

use futures_util::future::join_all;
use net::{ConnectOptions, Connection};
use tokio::time::Instant;
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{
    AlterClientQuotasRequest, ApiVersionsRequest, CreateTopicsRequest, FetchRequest, FetchResponse,
    ListGroupsRequest, MetadataRequest, ResponseKind, WireUuid, text, topic,
};

use crate::support::records::{batch, create, leader, produce_request};
use crate::support::{Client, Cluster, run};

const ONE_SECOND: Duration = Duration::from_secs(1);

/// Connects with client id `id`.
async fn client(cluster: &Cluster, id: &str) -> Client {
    let options = ConnectOptions { client_id: id.to_owned(), ..ConnectOptions::default() };
    let connection = Connection::connect(&cluster.network.host("client"), "n1", 9092, &options).await;
    Client::new(connection.unwrap_or_else(|error| panic!("{error}")))
}

/// Sets a quota of one entity (`*` for the default, 0 to remove it) and waits for the brokers to apply it.
async fn set_quota(admin: &Client, kind: &str, name: &str, key: &str, value: f64) {
    let name = Some(name).filter(|name| *name != "*").map(text);
    let entity = EntityData::default().with_entity_type(text(kind)).with_entity_name(name);
    let op = OpData::default().with_key(text(key)).with_value(value).with_remove(value == 0.0);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![op]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let ResponseKind::AlterClientQuotas(response) = admin.send(1, request).await else {
        panic!("unexpected response type")
    };
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
    tokio::time::sleep(ONE_SECOND).await;
}

/// Produces a record of `bytes` bytes and returns `throttle_time_ms`.
async fn write(client: &Client, name: &str, acks: i16, bytes: usize) -> i32 {
    let request = produce_request(name, acks, batch(&[&"x".repeat(bytes)], None));
    let ResponseKind::Produce(response) = client.send(12, request).await else {
        panic!("unexpected response type")
    };
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{response:?}");
    response.throttle_time_ms
}

#[test]
fn producer_is_throttled_to_its_quota_without_delaying_others() {
    run(async {
        let cluster = Cluster::start(1).await;
        let (slow, other) = (client(&cluster, "slow").await, client(&cluster, "other").await);
        create(&other, "t", 1, 1, &[]).await;
        leader(&other, "t").await;
        set_quota(&other, "client-id", "slow", "producer_byte_rate", 100_000.0).await;
        let (start, mut written, mut throttle_ms) = (Instant::now(), 0, 0);
        while start.elapsed() < Duration::from_secs(30) {
            throttle_ms += write(&slow, "t", 1, 20_000).await;
            written += 20_000;
            let sent_at = Instant::now();
            assert_eq!(write(&other, "t", 1, 20_000).await, 0);
            assert!(sent_at.elapsed() < Duration::from_millis(100), "another client was delayed");
        }
        let allowed = 100_000.0 * start.elapsed().as_secs_f64();
        let ratio = f64::from(written) / allowed;
        assert!((0.9..=1.1).contains(&ratio), "{ratio} of the quota");
        assert!(throttle_ms > 15_000, "the total throttle time was only {throttle_ms} ms");
        set_quota(&other, "client-id", "slow", "producer_byte_rate", 0.0).await;
        assert_eq!(write(&slow, "t", 1, 900_000).await, 0, "the quota was removed");
        drop((slow, other));
        cluster.stop_all().await;
    });
}

async fn fetch(client: &Client, id: WireUuid, offset: i64, session: (i32, i32)) -> FetchResponse {
    let data =
        FetchPartition::default().with_partition(0).with_fetch_offset(offset).with_current_leader_epoch(-1);
    let data =
        FetchTopic::default().with_topic_id(id).with_partitions(vec![data.with_partition_max_bytes(1 << 20)]);
    let request = FetchRequest::default()
        .with_max_wait_ms(100)
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_session_id(session.0)
        .with_session_epoch(session.1)
        .with_topics(vec![data]);
    let ResponseKind::Fetch(response) = client.send(16, request).await else {
        panic!("unexpected response type")
    };
    assert_eq!(response.error_code, 0, "{response:?}");
    response
}

fn bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| partition.records.as_ref()).map(|records| records.len()).sum()
}

#[test]
fn throttled_fetch_is_empty_and_keeps_its_session() {
    run(async {
        let cluster = Cluster::start(1).await;
        let (slow, other) = (client(&cluster, "slow").await, client(&cluster, "other").await);
        create(&other, "t", 1, 1, &[]).await;
        let (_, id) = leader(&other, "t").await;
        for _ in 0..10 {
            write(&other, "t", 1, 20_000).await;
        }
        set_quota(&other, "user", "*", "consumer_byte_rate", 100_000.0).await;
        let session = fetch(&slow, id, 0, (0, 0)).await.session_id;
        assert!(session != 0);
        let (start, mut epoch, mut received, mut empty) = (Instant::now(), 1, 0, 0);
        while start.elapsed() < Duration::from_secs(30) {
            let response = fetch(&slow, id, 0, (session, epoch)).await;
            assert_eq!(response.session_id, session);
            assert!(response.throttle_time_ms == 0 || bytes(&response) == 0, "{response:?}");
            empty += i32::from(response.throttle_time_ms > 0);
            received += bytes(&response);
            epoch += 1;
        }
        let ratio = received as f64 / (100_000.0 * start.elapsed().as_secs_f64());
        assert!((0.8..=1.1).contains(&ratio), "{ratio} of the quota");
        assert!(empty > 0);
        let throttled = fetch(&slow, id, 0, (0, 0)).await;
        assert!(
            throttled.throttle_time_ms == 0 || throttled.session_id == 0,
            "a throttled fetch creates no session"
        );
        drop((slow, other));
        cluster.stop_all().await;
    });
}

#[test]
fn replication_and_liveness_probes_are_not_throttled() {
    run(async {
        let cluster = Cluster::start(3).await;
        let free = client(&cluster, "free").await;
        create(&free, "t", 1, 3, &[("min.insync.replicas", "3")]).await;
        set_quota(&free, "client-id", "free", "producer_byte_rate", 1e9).await;
        set_quota(&free, "client-id", "free", "request_percentage", 1e9).await;
        for key in ["producer_byte_rate", "consumer_byte_rate", "request_percentage"] {
            set_quota(&free, "client-id", "*", key, 1.0).await;
        }
        for _ in 0..20 {
            let (leader, _) = leader(&free, "t").await;
            let options = ConnectOptions { client_id: "free".to_owned(), ..ConnectOptions::default() };
            let network = cluster.network.host("client");
            let connection = Connection::connect(&network, &format!("n{leader}"), 9092, &options).await;
            let client = Client::new(connection.expect("connected"));
            let sent_at = Instant::now();
            write(&client, "t", -1, 100_000).await;
            assert!(sent_at.elapsed() < ONE_SECOND, "replication was throttled");
        }
        drop(free);
        cluster.stop_all().await;
    });
}

#[test]
fn controller_mutation_quota_throttles_topic_creation() {
    run(async {
        let cluster = Cluster::start(3).await;
        let admin = client(&cluster, "admin").await;
        set_quota(&admin, "user", "ANONYMOUS", "controller_mutation_rate", 1.0).await;
        let create_topic = async |version: i16, name: &str| {
            let topics = vec![
                CreatableTopic::default()
                    .with_name(topic(name))
                    .with_num_partitions(12)
                    .with_replication_factor(1),
            ];
            let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000);
            let ResponseKind::CreateTopics(response) = admin.send(version, request).await else {
                panic!("unexpected response type")
            };
            (response.topics[0].error_code, response.throttle_time_ms > 0)
        };
        assert_eq!(create_topic(7, "a").await, (0, false));
        assert_eq!(create_topic(7, "b").await, (89, true));
        // The connection was muted until the client was within its quota again.
        assert_eq!(create_topic(7, "b").await, (0, false));
        assert_eq!(create_topic(5, "c").await, (0, true));
        drop(admin);
        cluster.stop_all().await;
    });
}

#[test]
fn connections_above_the_ip_rate_are_delayed_and_then_closed() {
    run(async {
        let cluster = Cluster::start(1).await;
        let admin = client(&cluster, "admin").await;
        set_quota(&admin, "ip", "*", "connection_creation_rate", 1.0).await;
        let (mut served, start) = (0, Instant::now());
        for _ in 0..15 {
            let client = client(&cluster, "many").await;
            served += i32::from(client.try_send(0, ApiVersionsRequest::default()).await.is_some());
        }
        let waited = start.elapsed();
        assert!((10..15).contains(&served), "{served} were served");
        assert!(waited > ONE_SECOND, "connections were closed without a delay, after {waited:?}");
        let metadata = admin.try_send(12, MetadataRequest::default()).await;
        assert!(metadata.is_some(), "existing connections stay open");
        drop(admin);
        cluster.stop_all().await;
    });
}

#[test]
fn removing_a_quota_unmutes_a_throttled_client() {
    run(async {
        let cluster = Cluster::start(1).await;
        let (slow, admin) = (client(&cluster, "slow").await, client(&cluster, "admin").await);
        create(&slow, "t", 1, 1, &[]).await;
        leader(&slow, "t").await;
        set_quota(&admin, "client-id", "slow", "producer_byte_rate", 100.0).await;
        assert!(write(&slow, "t", 1, 100_000).await > 900_000, "the throttle time exceeds 15 minutes");
        let start = Instant::now();
        set_quota(&admin, "client-id", "slow", "producer_byte_rate", 0.0).await;
        write(&slow, "t", 1, 1_000).await;
        assert!(start.elapsed() <= 3 * ONE_SECOND, "the client was muted for {:?}", start.elapsed());
        drop((slow, admin));
        cluster.stop_all().await;
    });
}

#[test]
fn pipelined_requests_are_throttled_too() {
    run(async {
        let cluster = Cluster::start(1).await;
        let slow = client(&cluster, "slow").await;
        create(&slow, "t", 1, 1, &[]).await;
        leader(&slow, "t").await;
        set_quota(&slow, "client-id", "slow", "producer_byte_rate", 10_000.0).await;
        let start = Instant::now();
        let (write, list) = (write(&slow, "t", 1, 130_000), slow.send(4, ListGroupsRequest::default()));
        let timed_write = async { (write.await, start.elapsed()) };
        let ((throttle_ms, first), _) = tokio::join!(timed_write, list);
        assert!(
            throttle_ms >= 12_000 && first < ONE_SECOND,
            "throttle time {throttle_ms} ms, returned after {first:?}"
        );
        let waited = i32::try_from(start.elapsed().as_millis()).expect("in range");
        assert!(waited >= throttle_ms, "the next response arrived after {waited} ms");
        drop(slow);
        cluster.stop_all().await;
    });
}

#[test]
fn requests_share_disk_writes_within_a_quota_and_are_throttled_beyond_it() {
    run(async {
        let cluster = Cluster::start(1).await;
        let producer = client(&cluster, "producer").await;
        create(&producer, "t", 1, 1, &[]).await;
        leader(&producer, "t").await;
        let burst = async |bytes| join_all((0..50).map(|_| write(&producer, "t", 1, bytes))).await;
        burst(10).await;
        for (name, key, value) in [
            ("absent", "producer_byte_rate", 1.0),
            ("*", "request_percentage", 50.0),
            ("producer", "producer_byte_rate", 1_000.0),
        ] {
            set_quota(&producer, "client-id", name, key, value).await;
            let before = cluster.disk(1).operations();
            assert_eq!(burst(10).await, [0; 50]);
            let operations = cluster.disk(1).operations() - before;
            assert!(operations <= 20, "{operations} disk operations with a {key} for {name}");
        }
        let start = Instant::now();
        let throttled = burst(500).await.into_iter().filter(|throttle_ms| *throttle_ms > 0).count();
        assert!(throttled >= 40, "{throttled} of 50 requests were throttled");
        assert!(start.elapsed() >= 25 * ONE_SECOND, "25 kB took {:?} at 1 kB/s", start.elapsed());
        drop(producer);
        cluster.stop_all().await;
    });
}

#[test]
fn a_client_without_request_time_to_spare_is_handled_one_request_at_a_time() {
    run(async {
        let cluster = Cluster::start(1).await;
        let producer = client(&cluster, "producer").await;
        create(&producer, "t", 1, 1, &[]).await;
        leader(&producer, "t").await;
        set_quota(&producer, "client-id", "producer", "request_percentage", 0.001).await;
        let before = cluster.disk(1).operations();
        join_all((0..50).map(|_| write(&producer, "t", 1, 10))).await;
        let operations = cluster.disk(1).operations() - before;
        assert!(operations >= 50, "{operations} disk operations for 50 requests");
        drop(producer);
        cluster.stop_all().await;
    });
}
