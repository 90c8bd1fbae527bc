//! Resident memory of an idle node, and with thousands of connections.

use std::time::Duration;

use anyhow::Result;
use wire::messages::ApiVersionsRequest;

use crate::load::raw::RawConnection;
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario};
use crate::server::BenchCluster;

/// With a limit of 20,000 open files, Kastle accepts 9,000 connections and reserves the rest for logs and
/// other nodes.
const CONNECTIONS: u64 = 8_000;
/// Time for a busy node to become idle.
pub const SETTLE: Duration = Duration::from_secs(5);

/// Returns both scenarios.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario::exclusive("memory-idle", "total and anonymous resident memory of a new node", 1, idle),
        Scenario::exclusive(
            "memory-connections",
            "8,000 connections that each sent one request: resident memory and CPU time",
            1,
            connections,
        ),
    ]
}

/// Measures resident memory once the node is idle.
pub fn resident(cluster: &BenchCluster<'_>) -> Result<Measurement> {
    std::thread::sleep(SETTLE);
    Ok(Measurement::new("MiB resident", cluster.resident_bytes()? as f64 / f64::from(1 << 20)))
}

fn idle(cluster: &mut BenchCluster<'_>, _scale: &Scale) -> Result<Vec<Measurement>> {
    let total = resident(cluster)?;
    Ok(vec![total, Measurement::new("MiB anonymous", cluster.anonymous_bytes()? as f64 / f64::from(1 << 20))])
}

fn connections(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let port = cluster.node(1)?.port;
    let mut open = Vec::new();
    let cpu_before = cluster.cpu_seconds()?;
    for _ in 0..scale.scaled(CONNECTIONS) {
        let mut client = RawConnection::connect(port)?;
        client.call(0, ApiVersionsRequest::default())?;
        open.push(client);
    }
    let cpu_seconds = cluster.cpu_seconds()? - cpu_before;
    let memory = resident(cluster)?;
    Ok(vec![memory, Measurement::new("CPU µs per connection", cpu_seconds * 1e6 / open.len() as f64)])
}
