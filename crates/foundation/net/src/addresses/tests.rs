//! Tests Kafka and HTTP connections to a name whose addresses fail in different ways.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use wire::messages::ApiVersionsRequest;

use super::interleave;
use crate::http::{Url, get_json};
use crate::pipe::{PipeHost, PipeNetwork, serve_api_versions};
use crate::{ConnectOptions, Connection, Listener, Network, Stream};

/// The behavior of the machine at one address.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Server {
    Refuses,
    DropsPackets,
    Closes,
    Silent,
    DeniesAuthentication,
    Kafka,
    Http,
}

const BROKEN: [Server; 4] = [Server::Refuses, Server::DropsPackets, Server::Closes, Server::Silent];
const TIMEOUT: Duration = Duration::from_secs(5);

/// A network in which every name has one address per server. The port tells them apart.
struct SeveralAddresses {
    client: PipeHost,
    servers: Vec<Server>,
}

#[async_trait]
impl Network for SeveralAddresses {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.client.bind(address).await
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        super::connect_any(self, host, &self.resolve(host, port).await?).await
    }

    async fn resolve(&self, _: &str, _: u16) -> io::Result<Vec<SocketAddr>> {
        Ok((0..self.servers.len() as u16).map(|index| ([127, 0, 0, 1], index).into()).collect())
    }

    async fn connect_at(&self, _: &str, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        if self.servers[usize::from(address.port())] == Server::DeniesAuthentication {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "wrong password"));
        }
        self.client.connect(&format!("s{}", address.port()), 1).await
    }
}

async fn network(servers: &[Server]) -> SeveralAddresses {
    let pipes = PipeNetwork::new();
    for (index, &server) in servers.iter().enumerate() {
        let name = format!("s{index}");
        let host = pipes.host(&name);
        match server {
            Server::Refuses => {}
            Server::DropsPackets => pipes.isolate(&name),
            _ => drop(tokio::spawn(serve(server, host.bind(":1").await.expect("a free port")))),
        }
    }
    SeveralAddresses { client: pipes.host("client"), servers: servers.to_vec() }
}

async fn serve(server: Server, mut listener: Box<dyn Listener>) {
    let mut open = Vec::new();
    while let Ok(stream) = listener.accept().await {
        match server {
            Server::Silent => open.push(stream),
            Server::Kafka => drop(tokio::spawn(serve_api_versions(stream, Arc::default()))),
            Server::Http => {
                let (mut read, mut write) = stream.split().expect("a pipe");
                assert!(read.read(&mut [0; 1_024]).await.expect("a request") > 0);
                let response = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nkeys";
                write.write_all(response).await.expect("the client reads");
            }
            _ => {}
        }
    }
}

/// Returns every order of one working server and two broken ones.
fn arrangements(working: Server) -> Vec<[Server; 3]> {
    let pairs = BROKEN.into_iter().flat_map(|one| BROKEN.map(|other| (one, other)));
    pairs.flat_map(|(a, b)| [[working, a, b], [a, working, b], [a, b, working]]).collect()
}

#[tokio::test(start_paused = true)]
async fn a_kafka_connection_reaches_the_one_address_that_responds() {
    for connect_timeout in [TIMEOUT, Duration::from_millis(100)] {
        let options = ConnectOptions { connect_timeout, ..ConnectOptions::default() };
        for servers in arrangements(Server::Kafka) {
            let connection = Connection::connect(&network(&servers).await, "name", 1, &options).await;
            let connection = connection.unwrap_or_else(|error| panic!("{servers:?}: {error}"));
            let response = connection.send(0, ApiVersionsRequest::default(), TIMEOUT).await;
            assert!(response.is_ok(), "{servers:?}: {response:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_http_request_reaches_the_one_address_that_responds() {
    let url = Url::parse("http://name/keys").expect("a URL");
    for servers in arrangements(Server::Http) {
        let body = tokio::time::timeout(TIMEOUT, get_json(&network(&servers).await, &url)).await;
        assert!(matches!(&body, Ok(Ok(body)) if body == b"keys"), "{servers:?}: {body:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_refused_only_if_every_address_refuses() {
    for servers in BROKEN.into_iter().flat_map(|one| BROKEN.map(|other| [one, other])) {
        let options = ConnectOptions::default();
        let connection = Connection::connect(&network(&servers).await, "name", 1, &options).await;
        let is_refused = connection.is_err_and(|error| error.is_refused());
        assert_eq!(is_refused, servers == [Server::Refuses; 2], "{servers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_denied_authentication_is_reported_whatever_the_other_addresses_do() {
    for servers in arrangements(Server::DeniesAuthentication) {
        let options = ConnectOptions::default();
        let connection = Connection::connect(&network(&servers).await, "name", 1, &options).await;
        assert!(connection.is_err_and(|error| error.is_denied()), "{servers:?}");
    }
}

#[test]
fn address_families_alternate() {
    let parse = |list: &str| -> Vec<SocketAddr> {
        list.split(' ').map(|address| address.parse().expect("an address")).collect()
    };
    let resolved = parse("[::1]:1 [::1]:2 [::1]:1 [::1]:3 127.0.0.1:4");
    assert_eq!(interleave(resolved.into_iter()), parse("[::1]:1 127.0.0.1:4 [::1]:2 [::1]:3"));
}
