//! The permissions that each API checks, and its errors when they are denied, compared with Kafka 4.4.0.
//!
//! `permissions/kafka.tsv` has one line per request: its name, the checks made against an authorizer that
//! allows everything, the checks made against one that denies everything, and the error codes in the denied
//! response. `KASTLE_ORACLE=HOST:PORT` sends the same requests to a Kafka node whose controller listens on
//! the next port, with client ids `ask000`, `ask001` and so on, and prints the error codes. That node's
//! authorizer has to record the checks.

mod operations;
mod requests;
mod verdicts;
mod versions;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use auth::{Authorizer, Operation, Principal, Resource, ResourceType};
use net::{ConnectOptions, Connection, TcpNetwork};
use wire::api::SERVED;
use wire::messages::ResponseKind;

use crate::support::{Client, Cluster, run};

/// The results recorded from Kafka 4.4.0.
const KAFKA: &str = include_str!("permissions/kafka.tsv");

/// Configures the internal topics for a single node.
const SINGLE_NODE: &str = "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n\
                     transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\n\
                     transaction.state.log.min.isr=1\nshare.coordinator.state.topic.num.partitions=1\n\
                     share.coordinator.state.topic.replication.factor=1\n\
                     share.coordinator.state.topic.min.isr=1\n";

/// An authorizer that records every check and allows or denies all of them.
#[derive(Default)]
struct RecordingAuthorizer {
    denies: AtomicBool,
    checks: Mutex<BTreeSet<String>>,
}

impl RecordingAuthorizer {
    fn record(&self, check: String) -> bool {
        self.checks.lock().unwrap_or_else(PoisonError::into_inner).insert(check);
        !self.denies.load(Ordering::Relaxed)
    }

    fn take(&self) -> String {
        let checks = std::mem::take(&mut *self.checks.lock().unwrap_or_else(PoisonError::into_inner));
        checks.into_iter().collect::<Vec<_>>().join(", ")
    }
}

impl Authorizer for RecordingAuthorizer {
    fn permits(&self, _: &Principal, _: IpAddr, operation: Operation, resource: Resource<'_>) -> bool {
        self.record(format!("{operation:?} {:?} {}", resource.kind, resource.name))
    }

    fn permits_any(&self, _: &Principal, _: IpAddr, operation: Operation, kind: ResourceType) -> bool {
        self.record(format!("{operation:?} any {kind:?}"))
    }
}

/// Returns the distinct error codes at any level of a response.
fn error_codes_of(response: &ResponseKind) -> String {
    let text = format!("{response:?}");
    let parsed = text.split("error_code: ").skip(1).map(|rest| {
        let end = rest.find(|it: char| !it.is_ascii_digit() && it != '-').unwrap_or(rest.len());
        rest[..end].parse::<i16>().expect("a number")
    });
    let codes: BTreeSet<i16> = parsed.filter(|code| *code != 0).collect();
    codes.iter().map(i16::to_string).collect::<Vec<_>>().join(" ")
}

/// Creates the topics that the requests refer to, and waits until coordinators and producer ids are
/// available.
async fn prepare(client: &Client) {
    client.send(7, requests::topics()).await;
    let coordinators = [0, 1, 2].map(|kind| (6, requests::coordinator(kind)));
    for (version, request) in coordinators.into_iter().chain([(4, requests::producer(None))]) {
        while !error_codes_of(&client.send(version, request.clone()).await).is_empty() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Sends every request. Returns its name, the recorded authorization checks and the error codes of its
/// response.
async fn send_all(cluster: &Cluster, recorder: &RecordingAuthorizer) -> Vec<(&'static str, String, String)> {
    let mut results = Vec::new();
    for (port, requests) in [(9092, requests::client_requests()), (9093, requests::node_requests())] {
        let client = cluster.client_at(1, port).await;
        for (name, version, request) in requests {
            recorder.take();
            let response = client.send(version, request).await;
            results.push((name, recorder.take(), error_codes_of(&response)));
        }
    }
    results
}

#[test]
fn every_served_api_has_a_request() {
    let covered = [requests::client_requests(), requests::node_requests()].concat();
    let covered: Vec<_> = covered.iter().filter_map(|(.., request)| wire::request::api_of(request)).collect();
    let missing = SERVED.iter().filter(|api| !covered.contains(&api.key)).map(|api| api.name);
    assert_eq!(missing.collect::<Vec<_>>(), Vec::<&str>::new(), "add a request in permissions/requests.rs");
}

#[test]
fn every_api_checks_the_same_permissions_and_returns_the_same_errors_as_kafka() {
    run(async {
        let recorder = Arc::new(RecordingAuthorizer::default());
        let cluster = Cluster::start_with_authorizer(1, 1, SINGLE_NODE, Some(recorder.clone())).await;
        let mut results = Vec::new();
        for denies in [false, true] {
            recorder.denies.store(false, Ordering::Relaxed);
            prepare(&cluster.client(1).await).await;
            recorder.denies.store(denies, Ordering::Relaxed);
            results.push(send_all(&cluster, &recorder).await);
        }
        cluster.stop_all().await;
        let pairs = results[0].iter().zip(&results[1]);
        let lines = pairs.map(|((name, permitted, _), (_, denied, codes))| {
            format!("{name}\t{permitted}\t{denied}\t{codes}")
        });
        let lines: Vec<String> = lines.collect();
        let mismatches: Vec<&str> = lines
            .iter()
            .map(String::as_str)
            .filter(|line| !KAFKA.lines().any(|kafka| kafka == *line))
            .collect();
        assert!(
            mismatches.is_empty(),
            "{} lines differ from Kafka's:\n{}",
            mismatches.len(),
            mismatches.join("\n")
        );
        assert_eq!(lines.len(), KAFKA.lines().count(), "the table has lines without a request");
    });
}

#[test]
#[ignore = "needs a running Kafka (set KASTLE_ORACLE=HOST:PORT); run with --include-ignored"]
fn manual_print_kafkas_authorization_errors() {
    run_against_oracle(
        &std::env::var("KASTLE_ORACLE").expect("KASTLE_ORACLE is the HOST:PORT of a running Kafka"),
    );
}

fn run_against_oracle(address: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
        let port = port.parse().expect("a port");
        let connect = |port: u16, name: &str| {
            let options = ConnectOptions { client_id: name.to_owned(), ..ConnectOptions::default() };
            async move {
                Connection::connect(&TcpNetwork, host, port, &options).await.expect("Kafka is reachable")
            }
        };
        prepare(&Client::new(connect(port, "prepares").await)).await;
        let client_requests = requests::client_requests().into_iter().map(|item| (port, item));
        let node_requests = requests::node_requests().into_iter().map(|item| (port + 1, item));
        for (number, (port, (name, version, request))) in client_requests.chain(node_requests).enumerate() {
            let client = Client::new(connect(port, &format!("ask{number:03}")).await);
            let item = tokio::time::timeout(Duration::from_secs(5), client.try_send(version, request)).await;
            let response = item.ok().flatten();
            let error_codes = response.as_ref().map_or_else(|| "no answer".to_owned(), error_codes_of);
            println!("{number:03}\t{name}\t{error_codes}\t{response:?}");
        }
    });
}
