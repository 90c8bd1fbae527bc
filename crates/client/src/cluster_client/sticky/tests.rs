//! Tests of the sticky client against stub brokers on an in-memory network.

use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use futures_util::future::BoxFuture;
use net::pipe::{PipeHost, PipeNetwork};
use net::{ConnectOptions, Connection, FrameReader, Network, Stream};
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::metadata_response::MetadataResponseBroker;
use wire::messages::{BrokerId, MetadataResponse, ResponseKind, text};

use crate::address::Address;
use crate::cluster_client::{ClusterClient, ConnectFailure, Connector};

const HOSTS: [&str; 3] = ["a", "b", "c"];
const PORT: u16 = 9092;

struct PipeConnector(PipeHost);

impl Connector for PipeConnector {
    fn identity(&self) -> Vec<u8> {
        Vec::new()
    }

    fn connect<'a>(&'a self, (host, port): &'a Address) -> BoxFuture<'a, Result<Connection, ConnectFailure>> {
        Box::pin(async move {
            let connection = Connection::connect(&self.0, host, *port, &ConnectOptions::default()).await;
            connection.map_err(|error| ConnectFailure::Unreachable(error.to_string()))
        })
    }
}

/// Starts all brokers, and returns a client for those in `bootstrap`.
async fn start(bootstrap: &[&str]) -> (PipeNetwork, ClusterClient) {
    let network = PipeNetwork::new();
    for host in HOSTS {
        let mut listener =
            network.host(host).bind(&format!("{host}:{PORT}")).await.expect("the port is free");
        net::task::spawn(async move {
            while let Ok(stream) = listener.accept().await {
                net::task::spawn(serve(host, stream));
            }
        });
    }
    let bootstrap = bootstrap.iter().map(|host| ((*host).to_owned(), PORT)).collect();
    let client = ClusterClient::sticky(Arc::new(PipeConnector(network.host("client"))), bootstrap);
    (network, client)
}

/// Responds with metadata that lists all brokers, and has the broker's own host as the cluster ID.
async fn serve(host: &'static str, stream: Box<dyn Stream>) {
    let (read, mut write) = stream.split().expect("a pipe has two ends");
    let mut frames = FrameReader::new(read, 1 << 10);
    while let Ok(Some(mut frame)) = frames.next().await {
        let (key, version, id) = (frame.get_i16(), frame.get_i16(), frame.get_i32());
        let broker = |(id, host)| {
            MetadataResponseBroker::default()
                .with_node_id(BrokerId(id))
                .with_host(text(host))
                .with_port(PORT.into())
        };
        let (api, response) = if key == ApiKey::Metadata as i16 {
            let metadata = MetadataResponse::default().with_brokers((0..).zip(HOSTS).map(broker).collect());
            (ApiKey::Metadata, ResponseKind::Metadata(metadata.with_cluster_id(Some(text(host)))))
        } else {
            (
                ApiKey::ApiVersions,
                ResponseKind::ApiVersions(wire::response::api_versions(ListenerKind::Broker)),
            )
        };
        let mut bytes = Vec::new();
        wire::response::encode(id, api, version, &response, &mut bytes).expect("the response is valid");
        let _ = write.write_all(&bytes).await;
    }
}

async fn responder(client: &mut ClusterClient) -> Option<String> {
    Some(client.metadata(Some(&[]), false).await.ok()?.cluster_id?.to_string())
}

#[tokio::test(start_paused = true)]
async fn a_server_that_drops_packets_is_skipped_quickly_and_not_used_when_it_returns() {
    let (network, mut client) = start(&HOSTS).await;
    network.isolate("a");
    let started = Instant::now();
    assert_eq!(responder(&mut client).await.as_deref(), Some("b"));
    assert!(started.elapsed() < Duration::from_secs(1));
    network.heal("a");
    assert_eq!(responder(&mut client).await.as_deref(), Some("b"));
    assert_eq!(network.connections("client", "b"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_request_is_not_sent_again_and_the_next_one_goes_to_another_server() {
    let (network, mut client) = start(&HOSTS).await;
    assert_eq!(responder(&mut client).await.as_deref(), Some("a"));
    network.isolate("a");
    let started = Instant::now();
    assert_eq!(responder(&mut client).await, None);
    assert_eq!((started.elapsed().as_secs(), client.operation_timeout_ms()), (15, 12_000));
    network.heal("a");
    assert_eq!(responder(&mut client).await.as_deref(), Some("b"));
}

#[tokio::test(start_paused = true)]
async fn a_client_for_one_node_reuses_connections_and_never_uses_another_node() {
    let (network, mut root) = start(&["b"]).await;
    let mut client = root.for_node(("a".to_owned(), PORT));
    assert_eq!(responder(&mut client).await.as_deref(), Some("a"));
    network.kill("a");
    assert_eq!(responder(&mut client).await, None);
    assert_eq!(responder(&mut client.fork()).await, None);
    assert_eq!(responder(&mut client.fork()).await, None);

    assert_eq!(responder(&mut root.fork()).await.as_deref(), Some("b"));
    assert_eq!(network.connections("client", "b"), 1);
    assert_eq!(responder(&mut root).await.as_deref(), Some("b"));
    assert_eq!(network.connections("client", "b"), 1);
}
