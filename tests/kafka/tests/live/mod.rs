//! Live migrations: Kafka's nodes are replaced one at a time while clients run.

mod clocks;
mod kraft;
mod machines;
pub mod workload;
mod zookeeper;

use std::sync::{Condvar, Mutex, PoisonError};

use anyhow::{Context, Result, ensure};
use needs::wait::{Wait, eventually};
use serde_json::Value;

/// The number of clusters that are running, and a signal that one has ended.
static RUNNING: (Mutex<usize>, Condvar) = (Mutex::new(0), Condvar::new());

/// Permission to run a cluster. Each has up to seven JVMs, so more than one per core would starve their heartbeats.
struct ClusterPermit;

impl ClusterPermit {
    fn acquire() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let running = RUNNING.0.lock().unwrap_or_else(PoisonError::into_inner);
        let running = RUNNING.1.wait_while(running, |running| *running >= cores);
        *running.unwrap_or_else(PoisonError::into_inner) += 1;
        Self
    }
}

impl Drop for ClusterPermit {
    fn drop(&mut self) {
        *RUNNING.0.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        RUNNING.1.notify_one();
    }
}

/// Checks that a Kastle broker's console shows the migration's phase, and the topics and groups of the mixed cluster.
fn check_console(address: &str, source: &str, phase: &str) -> Result<()> {
    let get = |route: &str| -> Result<Value> {
        let (status, body) = cluster::get(address, &format!("/api/v1/{route}"))?;
        ensure!(status == 200, "{route}: {status} {body}");
        Ok(serde_json::from_str(&body)?)
    };
    let check = || -> Result<()> {
        let overview = get("overview")?;
        let migration = &overview["migration"];
        ensure!(migration["source"] == source && migration["phase"] == phase, "{overview}");
        let topics = get("topics")?;
        ensure!(topics["total"].as_u64() > Some(0), "{topics}");

        // The ZooKeeper cluster has an authorizer, so a notice replaces the groups of each Kafka broker.
        // Kafka assigns the coordinators at random, and a Kastle broker may have none of the groups.
        let groups = get("groups")?;
        let length = |list: &Value| list.as_array().map_or(0, Vec::len);
        let mut hidden = 0;
        if source == "zookeeper" {
            hidden = length(&migration["kafka_brokers"]);
            ensure!(length(&groups["notices"]) == hidden, "{groups}");
        }
        ensure!(hidden > 0 || groups["total"].as_u64() > Some(0), "{groups}");
        Ok(())
    };
    eventually(Wait::secs(120), check).context("the console")
}
