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
/// The rate of the measurement with one consumer.
pub const ONE_CONSUMER: Tailing = Tailing { per_second: 500, consumers: 1 };
/// 10,000 deliveries per second, which one thread of the generator receives without a backlog.
const FAN_OUT: Tailing = Tailing { per_second: 100, consumers: 100 };
/// The warm-up has a higher rate, because a JVM compiles a method after a number of calls.
const WARM_UP_FACTOR: u32 = 4;

/// A producer and the consumers that wait for its records.
#[derive(Clone, Copy)]
pub struct Tailing {
    per_second: u32,
    consumers: usize,
}

/// Returns a scenario with one consumer on three nodes, and one with many consumers on one node.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, nodes, tailing| {
        Scenario::shared(name, description, nodes, move |cluster, scale| run(cluster, scale, tailing))
    };
    vec![
        scenario("latency", "three nodes, 500 records/s, acks=all, end-to-end latency", 3, ONE_CONSUMER),
        scenario(
            "fan-out-100",
            "one node, 100 records/s, end-to-end latency to each of 100 consumers",
            1,
            FAN_OUT,
        ),
    ]
}

/// Warms up the consumer's path, and then measures for `duration`. The topic must have one partition.
pub fn end_to_end(
    cluster: &mut BenchCluster<'_>,
    topic: &WorkloadTopic,
    Tailing { per_second, consumers }: Tailing,
    duration: Duration,
    scale: &Scale,
) -> Result<paced::LatencyResult> {
    let (name, connection) = (topic.name(), &topic.connections()[0]);
    warm_up::until_steady(cluster, scale, |cluster, window| {
        let schedule = Schedule::new(WARM_UP_FACTOR * per_second, window);
        Ok(paced::drive(cluster, connection, name, schedule, consumers)?.per_second)
    })?;
    rustix::fs::sync();
    paced::drive(cluster, connection, name, Schedule::new(per_second, duration), consumers)
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, tailing: Tailing) -> Result<Vec<Measurement>> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, ProduceWorkload::SINGLE_ALL, scale)?;
    topic.warm_up(cluster, scale)?;
    let outcome = end_to_end(cluster, &topic, tailing, 6 * scale.min_duration(), scale)?;
    topic.delete(cluster)?;
    let percentile = |figure, share| Measurement::new(figure, outcome.latencies.percentile_ms(share));
    Ok(vec![
        percentile("p50 ms", 0.5),
        percentile("p99 ms", 0.99),
        percentile("p99.9 ms", 0.999),
        Measurement::new("CPU µs per record", outcome.cpu_micros),
    ])
}
