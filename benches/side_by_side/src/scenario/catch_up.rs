//! Catch-up replication: a restarted node replicates the data that was written while it was down.
//!
//! Throughput is measured from its first new byte, so process and JVM startup count only in the total time.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::ClusterClient;
use needs::wait::block_on;

use crate::load::frames::{BatchSize, EncodedBatch, ProduceFrame};
use crate::load::produce::{ProduceConnection, RunBounds, drive};
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario};
use crate::server::BenchCluster;

const TOPIC: &str = "missed";
const PARTITIONS: i32 = 12;
/// The node that is stopped.
const STOPPED_NODE: i32 = 3;
/// 2 GiB of 64 KiB batches.
const BATCHES: u64 = 32_768;
const FILL_TIMEOUT: Duration = Duration::from_secs(180);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the scenario.
pub fn scenarios() -> Vec<Scenario> {
    vec![Scenario::exclusive(
        "catch-up",
        "three nodes, 12 partitions: one node is stopped while 2 GiB are written, then catches up",
        3,
        run,
    )]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    cluster.create_topic(TOPIC, PARTITIONS, &[])?;
    cluster.node(STOPPED_NODE)?.stop()?;
    let missed = write(cluster, scale)?;
    let mut client = cluster.client()?;
    await_isr_size(&mut client, 2)?;
    // Flush dirty pages, whose writeback would slow down the measurement.
    rustix::fs::sync();
    let data = cluster.node(STOPPED_NODE)?.data.clone();
    let stored = stored_bytes(&data)?;
    let start_time = Instant::now();
    cluster.spawn(STOPPED_NODE)?;
    while stored_bytes(&data)? <= stored {
        ensure!(
            start_time.elapsed() < CATCH_UP_TIMEOUT,
            "node {STOPPED_NODE} fetched nothing within {CATCH_UP_TIMEOUT:?}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
    let (cpu_before, first) = (cluster.cpu_seconds()?, Instant::now());
    await_isr_size(&mut client, 3)?;
    let (rate, total) = (missed as f64 / first.elapsed().as_secs_f64(), start_time.elapsed());
    let cpu_seconds = cluster.cpu_seconds()? - cpu_before;
    Ok(vec![
        Measurement::new("MB/s", rate / 1e6),
        Measurement::new("CPU-s per GB", cpu_seconds / (missed as f64 / 1e9)),
        Measurement::new("s from startup until in the ISR", total.as_secs_f64()),
    ])
}

/// Produces to the current leaders, and returns the number of bytes written.
fn write(cluster: &BenchCluster<'_>, scale: &Scale) -> Result<u64> {
    let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for (partition, leader) in block_on(cluster.client()?.partitions(TOPIC, false))?.leaders {
        led.entry(leader).or_default().push(partition);
    }
    ensure!(!led.contains_key(&STOPPED_NODE), "node {STOPPED_NODE} is still a leader after it was stopped");
    let batch = EncodedBatch::new(BatchSize::Bytes(64 << 10), scale.value_bytes)?;
    let mut connections = Vec::new();
    for (leader, partitions) in led {
        let node = cluster.nodes.iter().find(|node| node.id == leader).context("unknown leader")?;
        let frames = partitions.iter().map(|&index| ProduceFrame::new(TOPIC, &[index], &batch, 1));
        connections.push(ProduceConnection { port: node.port, frames: frames.collect::<Result<_>>()? });
    }
    let bounds = RunBounds { requests: scale.scaled(BATCHES), limit: FILL_TIMEOUT, ..RunBounds::default() };
    Ok(drive(cluster, &connections, bounds)?.bytes)
}

/// Waits until every partition's ISR has exactly `replicas` members.
fn await_isr_size(client: &mut ClusterClient, replicas: usize) -> Result<()> {
    let start_time = Instant::now();
    loop {
        let metadata = block_on(client.metadata(Some(&[TOPIC.to_owned()]), false))?;
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.all(|partition| partition.isr_nodes.len() == replicas) {
            return Ok(());
        }
        ensure!(
            start_time.elapsed() < CATCH_UP_TIMEOUT,
            "the ISRs do not have {replicas} members after {CATCH_UP_TIMEOUT:?}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the size of the topic's segments in a data directory.
fn stored_bytes(data: &Path) -> Result<u64> {
    let mut bytes = 0;
    for dir in fs::read_dir(data)? {
        let dir = dir?;
        if !dir.file_name().to_str().is_some_and(|name| name.starts_with(TOPIC)) {
            continue;
        }
        for file in fs::read_dir(dir.path())? {
            let file = file?;
            if file.path().extension().is_some_and(|extension| extension == "log") {
                bytes += file.metadata()?.len();
            }
        }
    }
    Ok(bytes)
}
