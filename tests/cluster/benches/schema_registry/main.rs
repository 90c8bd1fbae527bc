//! Measures the schema registry: load time, memory, lookups, registrations and the cost of validation on the broker.
//!
//! ```text
//! KASTLE_BINARY=$PWD/target/release/kastle cargo bench -p kastle-cluster --bench schema_registry
//! ```
//!
//! `KASTLE_SIZE` is the highest number of versions. All requests are encoded before they are timed, so the results
//! hardly depend on the profile of this program. The tables show medians.

mod corpus;
mod http;
mod produce;
mod registry;
mod validation;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec, Node, run};

const DEFAULT_SIZE: usize = 100_000;

fn main() -> Result<()> {
    let size =
        std::env::var("KASTLE_SIZE").map_or(Ok(DEFAULT_SIZE), |size| size.parse()).context("KASTLE_SIZE")?;
    ensure!(size >= 100, "KASTLE_SIZE must be at least 100");
    registry::measure(size)?;
    validation::measure(size)
}

/// Starts brokers that serve the registry, with an empty `_schemas`.
fn start_cluster(nodes: i32) -> Result<Cluster> {
    let config =
        format!("schema.registry.listener=127.0.0.1:{{port+3}}\noffsets.topic.replication.factor={nodes}");
    let cluster = Cluster::start(ClusterSpec::new(nodes).with(&config))?;
    run(&["topics", "create", "_schemas", "--config", "cleanup.policy=compact", "-b", &cluster.bootstrap()])?;
    Ok(cluster)
}

/// The cost of a number of operations.
#[derive(Clone, Copy)]
struct Cost {
    per_second: f64,
    /// The broker's CPU time per operation.
    cpu_seconds: f64,
}

impl Cost {
    /// Runs `work`, which returns its number of operations.
    fn of(node: &Node, work: impl FnOnce() -> Result<usize>) -> Result<Self> {
        let (before, start) = (cpu_nanoseconds(node)?, Instant::now());
        let operations = work()? as f64;
        let per_second = operations / start.elapsed().as_secs_f64();
        let after = cpu_nanoseconds(node)?;
        let used: u64 = after.iter().map(|(thread, total)| total - before.get(thread).unwrap_or(&0)).sum();
        Ok(Self { per_second, cpu_seconds: used as f64 / 1e9 / operations })
    }

    fn median(costs: &[Self]) -> Self {
        Self {
            per_second: median(costs.iter().map(|cost| cost.per_second)),
            cpu_seconds: median(costs.iter().map(|cost| cost.cpu_seconds)),
        }
    }
}

/// Returns the CPU time of each thread. The total of the process has a resolution of only 10 ms.
fn cpu_nanoseconds(node: &Node) -> Result<BTreeMap<OsString, u64>> {
    let mut threads = BTreeMap::new();
    for task in fs::read_dir(format!("/proc/{}/task", node.pid().context("the node is not running")?))? {
        let task = task?;
        // The thread may have exited.
        if let Ok(text) = fs::read_to_string(task.path().join("schedstat")) {
            threads.insert(task.file_name(), text.split(' ').next().unwrap_or_default().parse()?);
        }
    }
    Ok(threads)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    percentile(values, 50)
}

fn percentile(values: impl Iterator<Item = f64>, percent: usize) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() * percent / 100]
}
