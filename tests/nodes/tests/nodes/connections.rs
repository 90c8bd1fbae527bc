//! Connection limits, listener changes, request ordering and request validation.

mod ordering;

use std::time::Duration;

use net::{ConnectOptions, Connection};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{
    ApiVersionsRequest, BrokerId, DeleteGroupsRequest, ListOffsetsRequest, OffsetFetchRequest, ResponseKind,
    text, topic,
};

use crate::support::groups::TestGroup;
use crate::support::records::{batch, configure, create, produce};
use crate::support::{Cluster, run};

const BROKER: i8 = 4;
/// Longer than any response takes.
const TIMEOUT: Duration = Duration::from_secs(5);

async fn dial(cluster: &Cluster, port: u16) -> Option<Connection> {
    let network = cluster.network.host("client");
    Connection::connect(&network, "n1", port, &ConnectOptions::default()).await.ok()
}

/// Returns `served`, `waits` or `closed`.
async fn state(connection: &Connection) -> &'static str {
    match tokio::time::timeout(TIMEOUT, connection.send(0, ApiVersionsRequest::default(), TIMEOUT * 2)).await
    {
        Err(_) => "waits",
        Ok(Ok(_)) => "served",
        Ok(Err(_)) => "closed",
    }
}

/// Opens four connections at once and returns their states.
async fn states(cluster: &Cluster) -> [&'static str; 4] {
    let mut connections = Vec::new();
    for _ in 0..4 {
        connections.push(dial(cluster, 9092).await.expect("connected"));
    }
    let mut states = [""; 4];
    for (slot, connection) in states.iter_mut().zip(&connections) {
        *slot = state(connection).await;
    }
    states
}

#[test]
fn connection_limits_can_be_changed_at_run_time() {
    run(async {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        configure(&client, BROKER, "1", "max.connections", "4").await;
        tokio::time::sleep(TIMEOUT).await;
        let two = ["served", "served", "waits", "waits"];
        assert_eq!(
            states(&cluster).await,
            two,
            "the first client and the controller's liveness probe use two slots"
        );
        configure(&client, BROKER, "1", "max.connections.per.ip", "4").await;
        configure(&client, BROKER, "", "max.connections", "100").await;
        tokio::time::sleep(TIMEOUT).await;
        assert_eq!(states(&cluster).await, two, "the per-broker limit overrides the cluster default");
        configure(&client, BROKER, "1", "max.connections", "100").await;
        tokio::time::sleep(TIMEOUT).await;
        let three = ["served", "served", "served", "closed"];
        assert_eq!(states(&cluster).await, three, "the last connection is the fifth from its address");
        drop(client);
        cluster.stop_all().await;
    });
}

#[test]
fn pipelined_request_sees_the_effect_of_the_previous_one() {
    run(async {
        let cluster = Cluster::start(3).await;
        let group = TestGroup::new("g");
        let client = cluster.client(group.coordinator(&cluster).await).await;
        create(&client, "t", 1, 3, &[]).await;
        assert_eq!(group.commit(&cluster, "t", &[(0, 2)]).await, "t-0 NONE");
        let delete = DeleteGroupsRequest::default().with_groups_names(vec![group.id.clone()]);
        let all = OffsetFetchRequest::default().with_group_id(group.id.clone()).with_topics(None);
        let (_, offsets) = tokio::join!(client.send(2, delete), client.send(7, all));
        let ResponseKind::OffsetFetch(offsets) = offsets else { panic!("unexpected response type") };
        assert!(offsets.topics.is_empty(), "{offsets:?}");
        drop(client);
        cluster.stop_all().await;
    });
}

#[test]
fn connections_above_the_creation_rate_are_delayed() {
    run(async {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        configure(&client, BROKER, "1", "max.connection.creation.rate", "1").await;
        tokio::time::sleep(TIMEOUT).await;
        let start = tokio::time::Instant::now();
        for _ in 0..30 {
            let connection = dial(&cluster, 9092).await.expect("connected");
            connection
                .send(0, ApiVersionsRequest::default(), 10 * TIMEOUT)
                .await
                .expect("the request is served");
        }
        let elapsed = start.elapsed().as_secs();
        assert!((19..=31).contains(&elapsed), "30 connections were accepted within {elapsed} s");
        drop(client);
        cluster.stop_all().await;
    });
}

#[test]
fn listener_port_can_be_changed_at_run_time() {
    run(async {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        let listeners = "PLAINTEXT://n1:9192,CONTROLLER://n1:9093";
        configure(&client, BROKER, "1", "listeners", listeners).await;
        tokio::time::sleep(TIMEOUT).await;
        assert!(dial(&cluster, 9092).await.is_none(), "the old port is closed");
        let moved = dial(&cluster, 9192).await.expect("connected");
        assert_eq!(state(&moved).await, "served");
        drop((client, moved));
        cluster.stop_all().await;
    });
}

#[test]
fn invalid_client_software_name_is_rejected() {
    run(async {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        for (name, version, code) in [("a-client", "1.0", 0), ("a client", "1.0", 42), ("a-client", "", 42)] {
            let request = ApiVersionsRequest::default()
                .with_client_software_name(text(name))
                .with_client_software_version(text(version));
            let ResponseKind::ApiVersions(response) = client.send(3, request).await else {
                panic!("unexpected response type")
            };
            assert_eq!((response.error_code, response.api_keys.is_empty()), (code, code != 0), "{name}");
        }
        drop(client);
        cluster.stop_all().await;
    });
}

#[test]
fn duplicate_partition_in_list_offsets_is_rejected() {
    run(async {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        create(&client, "t", 2, 1, &[]).await;
        produce(&client, "t", -1, batch(&["one"], None)).await.expect("the partition has a leader");
        let partition = |index, timestamp| {
            let data = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
            data.with_current_leader_epoch(-1)
        };
        let requested = vec![partition(0, -1), partition(1, -1), partition(0, -2)];
        let requested = ListOffsetsTopic::default().with_name(topic("t")).with_partitions(requested);
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![requested]);
        let ResponseKind::ListOffsets(response) = client.send(9, request).await else {
            panic!("unexpected response type")
        };
        let results = response.topics[0].partitions.iter();
        let results: Vec<_> = results.map(|it| (it.partition_index, it.error_code, it.offset)).collect();
        assert_eq!(results, [(0, 42, -1), (1, 0, 0)]);
        drop(client);
        cluster.stop_all().await;
    });
}
