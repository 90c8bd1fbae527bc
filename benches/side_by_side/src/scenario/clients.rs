//! Produce throughput of real clients: one idempotent producer with `acks=all` and otherwise default settings
//! sends records without keys as fast as it can, or at a fixed rate.
//!
//! The latency is the client's own, from the send call to the acknowledgement, so it includes the time in the
//! client's buffer. The client shares the CPUs with the server, and often limits the throughput.

mod java;
mod librdkafka;

use anyhow::Result;

use crate::report::Measurement;
use crate::scenario::{Scale, Scenario};
use crate::server::{BenchCluster, total_end_offset};

const TOPIC: &str = "clients";
const PARTITIONS: i32 = 12;
/// A rate that both servers sustain, and at which a batch fills before the default `linger.ms` of 5 ms.
const RECORDS_PER_SECOND: u32 = 100_000;

/// The result of a client's run.
struct ClientRun {
    records: u64,
    seconds: f64,
    /// Server CPU time for those records.
    cpu_seconds: f64,
    latencies: Vec<Measurement>,
}

/// Warms up and measures a client that writes to `TOPIC` at the given port.
type Measure = fn(&mut BenchCluster<'_>, u16, &Scale) -> Result<ClientRun>;

/// Returns one scenario for each client.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, measure: Measure| {
        Scenario::shared(name, description, 1, move |cluster, scale| run(cluster, scale, measure))
    };
    vec![
        scenario(
            "client-librdkafka",
            "one node, 12 partitions, one librdkafka producer, idempotent, acks=all",
            librdkafka::measure,
        ),
        scenario("client-java", "the same with Kafka's ProducerPerformance", |cluster, port, scale| {
            java::measure(cluster, port, None, scale)
        }),
        scenario("client-java-rate", "the same at 100,000 records/s", |cluster, port, scale| {
            java::measure(cluster, port, Some(RECORDS_PER_SECOND), scale)
        }),
    ]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, measure: Measure) -> Result<Vec<Measurement>> {
    let port = cluster.create_topic(TOPIC, PARTITIONS, &[])?[0];
    let run = measure(cluster, port, scale)?;
    cluster.delete_topic(TOPIC)?;
    let costs = [
        Measurement::new("records/s", run.records as f64 / run.seconds),
        Measurement::new("CPU µs per record", run.cpu_seconds * 1e6 / run.records as f64),
    ];
    Ok(costs.into_iter().chain(run.latencies).collect())
}

/// Returns the number of records that the server has stored.
fn stored_records(cluster: &BenchCluster<'_>) -> Result<u64> {
    Ok(u64::try_from(total_end_offset(&mut cluster.client()?, TOPIC, PARTITIONS)?)?)
}
