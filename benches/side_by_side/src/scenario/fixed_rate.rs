//! Latency of the produce acknowledgement on three nodes under open-loop load: at half of each server's own
//! maximum, and at a series of rates that is the same for all servers.

use anyhow::Result;

use crate::load::open_loop;
use crate::load::produce::RunBounds;
use crate::load::schedule::Schedule;
use crate::report::{Measurement, curve_figure};
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, Scenario, warm_up};
use crate::server::BenchCluster;

const TOPIC: &str = "fixed";
const WORKLOAD: ProduceWorkload =
    ProduceWorkload { partitions: 12, connections: 2, ..ProduceWorkload::SINGLE_ALL };
/// The rates of the curve, in requests per second.
const RATES: [u32; 14] = [
    500, 1_000, 2_000, 3_000, 4_000, 6_000, 8_000, 12_000, 16_000, 32_000, 64_000, 128_000, 192_000, 256_000,
];
/// Median latency above which a rate is not sustained. An overload of 4 % builds such a backlog within a run,
/// whereas a single pause hardly moves the median.
const SUSTAINED_P50_MS_MAX: f64 = 50.0;

/// Returns both scenarios.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario::shared(
            "three-half-load",
            "three nodes, 12 partitions, one record per request, acks=all: latency at half of the maximum rate",
            3,
            half_load,
        ),
        Scenario::shared(
            "latency-curve",
            "the same at rising rates, up to the first that is not sustained",
            3,
            curve,
        ),
    ]
}

fn half_load(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, WORKLOAD, scale)?;
    topic.warm_up(cluster, scale)?;
    let maximum = topic.measure(cluster, RunBounds::lasting(scale.min_duration()))?.requests_per_second();
    let per_second = (maximum / 2.0) as u32;
    warm_up_at(cluster, &topic, per_second, scale)?;
    let schedule = Schedule::new(per_second, 4 * scale.min_duration());
    let run = open_loop::drive(cluster, topic.connections(), schedule)?;
    topic.delete(cluster)?;
    let latencies = run.latencies();
    let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|share| latencies.percentile_ms(share));
    // Each server runs at its own rate, so only the maximum is comparable.
    Ok(vec![
        Measurement::new("maximum requests/s", maximum),
        Measurement::note("p50 ms", p50),
        Measurement::note("p99 ms", p99),
        Measurement::note("p99.9 ms", p999),
        Measurement::note("p99.9 / p50", p999 / p50),
        Measurement::note("p99.9 ms of the generator's delay", run.send_delays().percentile_ms(0.999)),
        Measurement::note("CPU µs per request", run.cpu_micros),
    ])
}

fn curve(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, WORKLOAD, scale)?;
    topic.warm_up(cluster, scale)?;
    warm_up_at(cluster, &topic, RATES[2], scale)?;
    let (mut metrics, mut sustained) = (Vec::new(), 0);
    for per_second in RATES {
        let schedule = Schedule::new(per_second, scale.min_duration());
        let latencies = open_loop::drive(cluster, topic.connections(), schedule)?.latencies();
        if latencies.percentile_ms(0.5) > SUSTAINED_P50_MS_MAX {
            break;
        }
        metrics.push(Measurement::new(curve_figure(per_second), latencies.percentile_ms(0.99)));
        sustained = per_second;
    }
    topic.delete(cluster)?;
    metrics.insert(0, Measurement::new("highest sustained requests/s", f64::from(sustained)));
    Ok(metrics)
}

/// Warms up with open-loop load, in which a server idles and waits more often than in a closed loop.
pub fn warm_up_at(
    cluster: &mut BenchCluster<'_>,
    topic: &WorkloadTopic,
    per_second: u32,
    scale: &Scale,
) -> Result<()> {
    warm_up::until_steady(cluster, scale, |cluster, window| {
        Ok(open_loop::drive(cluster, topic.connections(), Schedule::new(per_second, window))?.per_second())
    })?;
    rustix::fs::sync();
    Ok(())
}
