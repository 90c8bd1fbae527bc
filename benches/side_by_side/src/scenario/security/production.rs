//! Produce throughput with a typical production setup, and with the same records without it.

use std::io::{Read, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use records::codec::Codec;

use crate::load::frames::{BatchSize, RecordValues};
use crate::load::produce::{RunBounds, RunTotals};
use crate::load::stream::dial;
use crate::report::Measurement;
use crate::scenario::Scale;
use crate::scenario::security::{acls, users};
use crate::scenario::workload::{ProduceWorkload, ProducerKind, WorkloadTopic};
use crate::server::{BenchCluster, ClientListener, ServerKind};

const TOPIC: &str = "events";
const PLAIN: ProduceWorkload = ProduceWorkload {
    partitions: 12,
    size: BatchSize::Records(100),
    values: RecordValues::Json(Codec::None),
    ..ProduceWorkload::SINGLE_ALL
};
const SCRAPE_INTERVAL: Duration = Duration::from_secs(10);
/// Runs of a measurement. Together they last longer than the scrape interval, unless they are short.
const RUNS: usize = 4;

/// Measures with TLS, SCRAM, ACLs, idempotence, compression, the audit log and scrapes.
pub fn with_setup(cluster: &mut BenchCluster<'_>, scale: &Scale, codec: Codec) -> Result<Vec<Measurement>> {
    acls::create(cluster, TOPIC)?;
    users::add_client_user(cluster, ClientListener::SaslTls)?;
    let workload =
        ProduceWorkload { values: RecordValues::Json(codec), producer: ProducerKind::Idempotent, ..PLAIN };
    // Kafka has no HTTP endpoint for its metrics.
    let http_port = (cluster.kind != ServerKind::Kafka).then_some(cluster.nodes[0].http_port);
    std::thread::scope(|scope| {
        let (running, stopped) = mpsc::channel();
        let scraper = scope.spawn(move || http_port.map_or(Ok(()), |port| scrape_until(port, &stopped)));
        let metrics = measure(cluster, scale, workload, ClientListener::SaslTls);
        drop(running);
        scraper.join().expect("the scraper does not panic").context("cannot scrape the metrics")?;
        metrics
    })
}

/// Measures with none of that.
pub fn without_setup(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    measure(cluster, scale, PLAIN, ClientListener::Plaintext)
}

fn measure(
    cluster: &mut BenchCluster<'_>,
    scale: &Scale,
    workload: ProduceWorkload,
    listener: ClientListener,
) -> Result<Vec<Measurement>> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, workload, scale)?;
    topic.listener = listener;
    topic.warm_up(cluster, scale)?;
    let mut totals = RunTotals::default();
    for _ in 0..RUNS {
        totals += topic.measure(cluster, RunBounds::lasting(scale.min_duration()))?;
    }
    topic.delete(cluster)?;
    Ok(vec![
        Measurement::new("records/s", totals.records_per_second()),
        Measurement::new("CPU µs per request", totals.cpu_micros_per_request()),
        Measurement::note("batch bytes per record", totals.bytes as f64 / totals.records as f64),
    ])
}

/// Scrapes the metrics until the sender of `stopped` is dropped.
fn scrape_until(port: u16, stopped: &Receiver<()>) -> Result<()> {
    loop {
        let (mut stream, mut response) = (dial(port)?, Vec::new());
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        stream.read_to_end(&mut response)?;
        let text = String::from_utf8_lossy(&response);
        let status = text.lines().next().unwrap_or_default();
        ensure!(status.starts_with("HTTP/1.1 200"), "the response is '{status}'");
        if stopped.recv_timeout(SCRAPE_INTERVAL) != Err(RecvTimeoutError::Timeout) {
            return Ok(());
        }
    }
}
