//! Faults that are injected while records are produced: process kills, pauses and restarts, network
//! partitions, full and failed disks, and reassignments.
//!
//! A fault is injected several times at even intervals, and heals before the next round. A fault without any
//! effect would prove nothing, so its effect is verified wherever it can be observed from outside.

mod bad_disk;
mod drain;
mod partition;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use client::Destination;
use client::configs::{self, EntityType};
use needs::wait::{Wait, block_on, eventually, require};
use wire::messages::MetadataResponse;
use wire::messages::metadata_response::MetadataResponsePartition;

use crate::admin::start_reassignment;
use crate::cluster::{Cluster, ClusterSpec};

/// A size that exceeds any disk.
const HUGE_RESERVE: &str = "4611686018427387904";
const RESERVE: &str = "log.dir.reserve.bytes";
const WAIT: Wait = Wait::secs(60).every_ms(500).fail_fast();

/// The fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// Kill one node at a time with `kill -9`.
    Kill,
    /// Kill all nodes at once with `kill -9`.
    KillAll,
    /// Suspend one node at a time with SIGSTOP for longer than its session timeout, then resume it.
    Pause,
    /// Isolate the active controller or another leader from all other nodes, in one direction or both.
    Partition,
    /// Perform a rolling restart with controlled shutdowns.
    Restart,
    /// Put one node at a time below its disk space reserve for a while.
    LowDiskSpace,
    /// Fail one of a node's two disks and replace it with an empty one, one node at a time.
    BadDisk,
    /// Reassign every partition to the next nodes while one node is killed.
    Reassign,
    /// Drain one broker at a time with `kastle brokers` while another is killed, then rebalance.
    Drain,
}

impl Fault {
    /// Returns the cluster that this fault needs.
    pub fn cluster_spec(self) -> ClusterSpec {
        match self {
            Self::Pause => short_sessions(),
            Self::Partition => short_sessions().with_links().with("replica.lag.time.max.ms=2000"),
            Self::BadDisk => ClusterSpec::new(3).with_disks().with("log.flush.interval.messages=100"),
            Self::Reassign | Self::Drain => ClusterSpec::new(4),
            _ => ClusterSpec::new(3),
        }
    }

    /// Injects and heals round `round` of the fault, in about `interval`.
    pub(super) fn inject(
        self,
        cluster: &mut Cluster,
        (name, partitions): (&str, i32),
        round: usize,
        interval: Duration,
    ) -> Result<()> {
        let index = round % cluster.nodes.len();
        std::thread::sleep(interval / 4);
        match self {
            Self::Kill => kill(cluster, index, interval / 2)?,
            Self::KillAll => {
                cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
                std::thread::sleep(interval / 4);
                cluster.spawn_all()?;
            }
            Self::Pause => pause(cluster, index, interval / 2)?,
            Self::Partition => partition::inject(cluster, round, interval / 2)?,
            Self::Restart => cluster.nodes[index].restart()?,
            Self::LowDiskSpace => exhaust_disk_space(cluster, index, interval / 2)?,
            Self::BadDisk => bad_disk::inject(cluster, round, interval / 2)?,
            Self::Drain => drain::inject(cluster, index, interval / 4)?,
            Self::Reassign => {
                reassign(cluster, name, partitions, round)?;
                kill(cluster, index, interval / 2)?;
            }
        }
        std::thread::sleep(interval / 4);
        Ok(())
    }
}

/// Returns three nodes with a short broker session timeout.
fn short_sessions() -> ClusterSpec {
    ClusterSpec::new(3).with("broker.session.timeout.ms=1500").with("broker.heartbeat.interval.ms=300")
}

/// Kills a node with `kill -9` and restarts it after `downtime`.
pub(super) fn kill(cluster: &mut Cluster, index: usize, downtime: Duration) -> Result<()> {
    cluster.nodes[index].kill()?;
    std::thread::sleep(downtime);
    cluster.nodes[index].start()?;
    Ok(())
}

/// Suspends a node for at least `downtime`, and until it is fenced. That takes longer if it was the active
/// controller, because broker sessions start over on the new one.
fn pause(cluster: &mut Cluster, index: usize, downtime: Duration) -> Result<()> {
    let witness = cluster.nodes[(index + 1) % cluster.nodes.len()].id;
    let id = cluster.nodes[index].id;
    cluster.nodes[index].pause()?;
    std::thread::sleep(downtime);
    let is_fenced =
        |metadata: &MetadataResponse| !metadata.brokers.iter().any(|broker| broker.node_id.0 == id);
    let fenced = await_metadata(cluster, witness, &format!("the suspended node {id} is fenced"), is_fenced);
    cluster.nodes[index].resume()?;
    fenced
}

/// Waits until the metadata of node `witness` satisfies `condition`.
fn await_metadata(
    cluster: &Cluster,
    witness: i32,
    description: &str,
    condition: impl Fn(&MetadataResponse) -> bool,
) -> Result<()> {
    let metadata = || block_on(cluster.metadata_of(witness));
    eventually(WAIT, || require(condition(&metadata()?), description))
        .with_context(|| format!("node {witness} sees {:?}", metadata()))
}

fn partitions(metadata: &MetadataResponse) -> impl Iterator<Item = &MetadataResponsePartition> {
    metadata.topics.iter().flat_map(|topic| &topic.partitions)
}

fn exhaust_disk_space(cluster: &mut Cluster, index: usize, duration: Duration) -> Result<()> {
    let node = cluster.nodes[index].id;
    let count_warnings = |cluster: &Cluster| cluster.nodes[index].log().matches("half the reserve").count();
    let before = count_warnings(cluster);
    set_reserve(cluster, node, HUGE_RESERVE)?;
    std::thread::sleep(duration);
    let after = count_warnings(cluster);
    set_reserve(cluster, node, "0")?;
    ensure!(after > before, "node {node} did not log that it is low on disk space");
    Ok(())
}

/// Sets a node's disk space reserve.
fn set_reserve(cluster: &Cluster, node: i32, bytes: &str) -> Result<()> {
    let (mut client, edits) = (cluster.client()?, [configs::change(RESERVE, Some(bytes))]);
    let broker = (EntityType::Broker, &*node.to_string());
    Ok(block_on(configs::alter(&mut client, Destination::Any, broker, &edits, false, "set the reserve of"))?)
}

/// Reassigns each partition to the next three nodes.
fn reassign(cluster: &Cluster, name: &str, partitions: i32, round: usize) -> Result<()> {
    let replicas = |partition: i32| {
        let first = partition as usize + round + 1;
        (first..first + 3).map(|index| cluster.nodes[index % cluster.nodes.len()].id).collect()
    };
    let targets: Vec<Vec<i32>> = (0..partitions).map(replicas).collect();
    // The topic is auto-created by its first record, which may still be in flight.
    eventually(Wait::secs(60).every_ms(250), || start_reassignment(&mut cluster.client()?, name, &targets))
}
