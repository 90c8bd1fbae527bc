//! End-to-end latency at a fixed rate, from when a record is due until a consumer has it.

use std::time::Duration;

use anyhow::Result;

use crate::load::paced;
use crate::load::schedule::Schedule;
use crate::report::Measurement;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, Scenario, warm_up};
use crate::server::BenchCluster;

const TOPIC: &str = "paced";
const PER_SECOND: u32 = 500;
/// A higher rate for the warm-up, because a JVM compiles a method after a number of calls.
const WARM_UP_PER_SECOND: u32 = 2_000;

/// Returns the scenario, on three nodes.
pub fn scenarios() -> Vec<Scenario> {
    vec![Scenario::shared("latency", "three nodes, 500 records/s, acks=all, end-to-end latency", 3, run)]
}

/// Warms up the consumer's path, and then measures for `duration`. The topic must have one partition.
pub fn end_to_end(
    cluster: &mut BenchCluster<'_>,
    topic: &WorkloadTopic,
    duration: Duration,
    scale: &Scale,
) -> Result<paced::LatencyResult> {
    let (name, connection) = (topic.name(), &topic.connections()[0]);
    warm_up::until_steady(cluster, scale, |cluster, window| {
        Ok(paced::drive(cluster, connection, name, Schedule::new(WARM_UP_PER_SECOND, window))?.per_second)
    })?;
    rustix::fs::sync();
    paced::drive(cluster, connection, name, Schedule::new(PER_SECOND, duration))
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, ProduceWorkload::SINGLE_ALL, scale)?;
    topic.warm_up(cluster, scale)?;
    let outcome = end_to_end(cluster, &topic, 6 * scale.min_duration(), scale)?;
    topic.delete(cluster)?;
    let percentile = |figure, share| Measurement::new(figure, outcome.latencies.percentile_ms(share));
    Ok(vec![
        percentile("p50 ms", 0.5),
        percentile("p99 ms", 0.99),
        percentile("p99.9 ms", 0.999),
        Measurement::new("CPU µs per record", outcome.cpu_micros),
    ])
}
