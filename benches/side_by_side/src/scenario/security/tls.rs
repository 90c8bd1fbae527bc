//! Producing, fetching and connecting with TLS.

use anyhow::Result;
use wire::messages::ApiVersionsRequest;

use crate::load::churn::{self, ChurnResult};
use crate::load::produce::RunTotals;
use crate::load::raw::RawConnection;
use crate::report::Measurement;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, fetch, warm_up};
use crate::server::{BenchCluster, ClientListener};

const TOPIC: &str = "secured";
const REQUESTS: u64 = 24_000;

pub fn produce_batches(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, ProduceWorkload::BATCHES, scale)?;
    topic.listener = ClientListener::Tls;
    topic.warm_up(cluster, scale)?;
    let totals = topic.measure(cluster, scale.bounds(REQUESTS))?;
    topic.delete(cluster)?;
    Ok(fetch::metrics(&totals))
}

/// Compares the produce throughput per second of server CPU time with and without TLS.
pub fn ratio(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let batches = alternate(cluster, ProduceWorkload::BATCHES, scale)?;
    let [batches_plain, batches_tls] = batches.map(|totals| totals.bytes as f64 / 1e6 / totals.cpu_seconds);
    let single = alternate(cluster, ProduceWorkload::SINGLE, scale)?;
    let [single_plain, single_tls] = single.map(|totals| totals.records as f64 / totals.cpu_seconds);
    Ok(vec![
        Measurement::new("64 KiB batches: MB per CPU-s in plaintext", batches_plain),
        Measurement::new("64 KiB batches: MB per CPU-s with TLS", batches_tls),
        Measurement::note("64 KiB batches: TLS / plaintext", batches_tls / batches_plain),
        Measurement::new("single records: records per CPU-s in plaintext", single_plain),
        Measurement::new("single records: records per CPU-s with TLS", single_tls),
        Measurement::note("single records: TLS / plaintext", single_tls / single_plain),
    ])
}

pub fn fetch_hot(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let mut connections = fetch::fill_topic(cluster, scale)?;
    let port = cluster.listener_port(cluster.nodes[0].port, ClientListener::Tls)?;
    connections.iter_mut().for_each(|connection| connection.port = port);
    fetch::fetch_repeatedly(cluster, &connections, scale)
}

/// Measures new connections, each with a full handshake.
pub fn connect(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let port = cluster.listener_port(cluster.nodes[0].port, ClientListener::Tls)?;
    let run_clients = |cluster: &BenchCluster<'_>, duration| {
        churn::drive(cluster, duration, || {
            RawConnection::from_stream(cluster.dial(port)?).call(0, ApiVersionsRequest::default()).map(drop)
        })
    };
    warm_up::until_steady(cluster, scale, |cluster, window| Ok(run_clients(cluster, window)?.per_second))?;
    let ChurnResult { per_second, cpu_micros } = run_clients(cluster, scale.min_duration())?;
    Ok(vec![
        Measurement::new("connections/s", per_second),
        Measurement::new("CPU µs per connection", cpu_micros),
    ])
}

/// Returns the totals of alternating runs in plaintext and with TLS.
fn alternate(
    cluster: &mut BenchCluster<'_>,
    workload: ProduceWorkload,
    scale: &Scale,
) -> Result<[RunTotals; 2]> {
    WorkloadTopic::create(cluster, TOPIC, workload, scale)?.alternate(cluster, scale, |_, topic, uses_tls| {
        topic.listener = if uses_tls { ClientListener::Tls } else { ClientListener::Plaintext };
        Ok(())
    })
}
