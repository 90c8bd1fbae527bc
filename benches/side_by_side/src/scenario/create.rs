//! Creation of many partitions: the time until all have a leader and a log, and their memory use.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::report::Measurement;
use crate::scenario::memory::resident;
use crate::scenario::{Scale, Scenario, create_many};
use crate::server::BenchCluster;

const TIMEOUT: Duration = Duration::from_secs(300);

/// Returns the scenarios with 1,000, 10,000 and, with `--huge`, 50,000 partitions.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, partitions: u64| Scenario {
        is_huge: partitions > 10_000,
        ..Scenario::exclusive(name, description, 1, move |cluster, scale| run(cluster, scale, partitions))
    };
    vec![
        scenario("create-1000", "one node, create 100 topics of 10 partitions", 1_000),
        scenario("create-10000", "one node, create 1,000 topics of 10 partitions", 10_000),
        scenario("create-50000", "one node, create 5,000 topics of 10 partitions", 50_000),
    ]
}

/// Waits until the first node has a directory for each of the `partitions` that `create_many` created.
pub fn await_logs(cluster: &BenchCluster<'_>, partitions: usize) -> Result<()> {
    let start_time = Instant::now();
    loop {
        let entries = fs::read_dir(&cluster.nodes[0].data)?;
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let logs = names.filter(|name| name.starts_with("many-")).count();
        if logs >= partitions {
            return Ok(());
        }
        ensure!(start_time.elapsed() < TIMEOUT, "only {logs} of {partitions} logs exist after {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, partitions: u64) -> Result<Vec<Measurement>> {
    let partitions = usize::try_from(scale.scaled(partitions))?;
    let cpu_before = cluster.cpu_seconds()?;
    let start_time = Instant::now();
    create_many(cluster, partitions)?;
    await_logs(cluster, partitions)?;
    let elapsed = start_time.elapsed().as_secs_f64();
    let cpu_seconds = cluster.cpu_seconds()? - cpu_before;
    Ok(vec![
        Measurement::new("s until all are available", elapsed),
        Measurement::new("CPU-s", cpu_seconds),
        resident(cluster)?,
    ])
}
