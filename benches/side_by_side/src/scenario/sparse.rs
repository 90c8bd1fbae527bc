//! The cost of idle partitions and connections: the throughput of the active 1 % with and without the rest.
//!
//! The machine's speed drifts by more than that cost while the partitions are created. So a second node has
//! only the active ones, and the load alternates between the two nodes. The node without load is paused, or
//! its background work would slow down the other.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Resource, getrlimit};
use wire::messages::ApiVersionsRequest;

use crate::load::produce::{RunBounds, RunTotals};
use crate::load::raw::RawConnection;
use crate::report::Measurement;
use crate::scenario::create::await_logs;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, Scenario, create_many};
use crate::server::BenchCluster;

const PARTITIONS: u64 = 100_000;
const CONNECTIONS: u64 = 10_000;
const ACTIVE: ProduceWorkload =
    ProduceWorkload { partitions: 1_000, per_request: 10, connections: 100, ..ProduceWorkload::SINGLE };
/// Number of runs on each node. Together they include periodic work on every partition, such as checkpoints.
const RUNS: u32 = 6;
/// Share of the open file limit that Kastle grants to client connections, for limits up to 43,000.
const CONNECTION_SHARE_PERCENT: u64 = 45;
/// Connections that stay free for control requests, and for those of a finished run that are still closing.
const SPARE_CONNECTIONS: u64 = 200;
/// CPU use, in cores, below which the server has finished creating the partitions.
const IDLE_CORES_MAX: f64 = 0.1;
const IDLE_WINDOW: Duration = Duration::from_secs(1);
/// Time limit for that. CPU use that lasts longer is part of the cost of idle partitions.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the scenario. Kafka needs many minutes to create the partitions, so it runs only if `huge`.
pub fn scenarios(huge: bool) -> Vec<Scenario> {
    let description =
        "one node, 100,000 partitions and 10,000 connections, of which 1 % are active (Kafka with --huge)";
    vec![Scenario { has_kafka: huge, ..Scenario::exclusive("sparse", description, 1, run) }]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let mut reference = cluster.start_another()?;
    let mut reference_topic = warm_topic(&mut reference, scale)?;
    cluster.warm_ups.append(&mut reference.warm_ups);
    let idle_partitions = usize::try_from(scale.scaled(PARTITIONS - ACTIVE.partitions as u64))?;
    create_many(cluster, idle_partitions)?;
    await_logs(cluster, idle_partitions)?;
    let count =
        connections_max(getrlimit(Resource::Nofile).current).saturating_sub(ACTIVE.connections as u64);
    let port = cluster.node(1)?.port;
    let mut idle =
        (0..scale.scaled(count)).map(|_| RawConnection::connect(port)).collect::<Result<Vec<_>>>()?;
    send_request(&mut idle)?;
    await_idle(cluster)?;
    let mut topic = warm_topic(cluster, scale)?;
    let bounds = RunBounds::lasting(4 * scale.min_duration() / RUNS);
    let (mut alone, mut among) = (RunTotals::default(), RunTotals::default());
    for _ in 0..RUNS {
        alone += cluster.while_paused(|| reference_topic.run(&mut reference, bounds))?;
        among += reference.while_paused(|| topic.run(cluster, bounds))?;
    }
    send_request(&mut idle).context("the server closed an idle connection")?;
    Ok(vec![
        Measurement::new("records/s alone", alone.records_per_second()),
        Measurement::new("records/s among the idle ones", among.records_per_second()),
        Measurement::note(
            "throughput among / alone",
            among.records_per_second() / alone.records_per_second(),
        ),
        Measurement::note(
            "CPU per record among / alone",
            among.cpu_micros_per_request() / alone.cpu_micros_per_request(),
        ),
        Measurement::note("partitions", idle_partitions as f64 + f64::from(ACTIVE.partitions)),
        Measurement::note("connections", (idle.len() + ACTIVE.connections) as f64),
        Measurement::new("MiB resident", cluster.resident_bytes()? as f64 / f64::from(1 << 20)),
    ])
}

fn warm_topic(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<WorkloadTopic> {
    let mut topic = WorkloadTopic::create(cluster, "active", ACTIVE, scale)?;
    topic.warm_up(cluster, scale)?;
    topic.clear_dirty_pages(cluster)?;
    Ok(topic)
}

/// Returns the number of connections to open, which is lower than `CONNECTIONS` under a low open file limit.
fn connections_max(open_files: Option<u64>) -> u64 {
    let accepted = open_files.map_or(u64::MAX, |limit| limit.saturating_mul(CONNECTION_SHARE_PERCENT) / 100);
    accepted.saturating_sub(SPARE_CONNECTIONS).min(CONNECTIONS)
}

fn send_request(clients: &mut [RawConnection]) -> Result<()> {
    clients.iter_mut().try_for_each(|client| client.call(0, ApiVersionsRequest::default()).map(drop))
}

fn await_idle(cluster: &BenchCluster<'_>) -> Result<()> {
    let start_time = Instant::now();
    while start_time.elapsed() < IDLE_TIMEOUT {
        let before = cluster.cpu_seconds()?;
        std::thread::sleep(IDLE_WINDOW);
        if cluster.cpu_seconds()? - before < IDLE_CORES_MAX * IDLE_WINDOW.as_secs_f64() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::connections_max;

    #[test]
    fn the_open_file_limit_bounds_the_connections() {
        let limits = [Some(256), Some(20_000), Some(1 << 20), None];
        assert_eq!(limits.map(connections_max), [0, 8_800, 10_000, 10_000]);
    }
}
