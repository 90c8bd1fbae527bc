//! Faults that are injected while records are produced: process kills, pauses and restarts, network
//! partitions, full and failed disks, and reassignments.
//!
//! A fault is injected several times at even intervals, and heals before the next round. A fault without any
//! effect would prove nothing, so its effect is verified wherever it can be observed from outside.

mod bad_disk;
mod drain;
mod partition;

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use needs::wait::{Wait, eventually, require};
use net::{ConnectOptions, Connection, TcpNetwork};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, IncrementalAlterConfigsRequest, MetadataResponse,
    RequestKind, ResponseKind, text, topic,
};

use crate::cluster::{Cluster, ClusterSpec};

/// The config resource type `BROKER`.
const BROKER: i8 = 4;
/// A size that exceeds any disk.
const HUGE_RESERVE: &str = "4611686018427387904";
const RESERVE: &str = "log.dir.reserve.bytes";
/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Limit on retries and polls. A request can go to a node that was just killed, and is then retried on the
/// next.
const ATTEMPTS: usize = 40;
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
            Self::Restart => {
                let status = cluster.nodes[index].stop()?;
                ensure!(status.success(), "a controlled shutdown exited with {status}");
                cluster.nodes[index].start()?;
            }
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
    let config = AlterableConfig::default().with_name(text(RESERVE)).with_value(Some(text(bytes)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(text(&node.to_string()))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    match send_to_any(cluster, 1, request)? {
        ResponseKind::IncrementalAlterConfigs(response) if response.responses[0].error_code == 0 => Ok(()),
        other => bail!("cannot set {RESERVE}: {other:?}"),
    }
}

/// Reassigns each partition to the next three nodes.
fn reassign(cluster: &Cluster, name: &str, partitions: i32, round: usize) -> Result<()> {
    let nodes = cluster.nodes.len();
    let replicas = |partition: i32| {
        let first = partition as usize + round + 1;
        (first..first + 3).map(|index| BrokerId(cluster.nodes[index % nodes].id)).collect()
    };
    let target = |partition| {
        let target = ReassignablePartition::default().with_partition_index(partition);
        target.with_replicas(Some(replicas(partition)))
    };
    let reassignment = ReassignableTopic::default()
        .with_name(topic(name))
        .with_partitions((0..partitions).map(target).collect());
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![reassignment]).with_timeout_ms(10_000);
    // The topic is auto-created by its first record, which may still be in flight.
    eventually(WAIT.every_ms(250), || {
        let kind = send_to_any(cluster, 0, request.clone())?;
        let ResponseKind::AlterPartitionReassignments(response) = &kind else { bail!("{kind:?}") };
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let is_accepted = response.error_code == 0 && partitions.all(|it| it.error_code == 0);
        require(is_accepted, format!("the reassignment is accepted: {kind:?}"))
    })
}

/// Sends a request to each broker in turn until one responds.
pub(super) fn send_to_any(
    cluster: &Cluster,
    version: i16,
    request: impl Into<RequestKind>,
) -> Result<ResponseKind> {
    let request = request.into();
    let mut last_error = None;
    for round in 0..ATTEMPTS {
        let brokers = cluster.brokers();
        let port = brokers[round % brokers.len()].client_port;
        let attempt = async {
            let connection =
                Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?;
            anyhow::Ok(connection.send(version, request.clone(), REQUEST_TIMEOUT).await?)
        };
        match block_on(attempt) {
            Ok(response) => return Ok(response),
            Err(error) => last_error = Some(error),
        }
        std::thread::sleep(Duration::from_millis(250));
    }
    Err(last_error.context("no request was sent")?)
}

/// Runs a future to completion. The scenarios run on plain threads, without a runtime.
pub(super) fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future)
}
