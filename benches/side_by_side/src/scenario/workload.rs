//! A produce workload and the topic that receives it.
//!
//! The topic is recreated between runs when it has grown, which bounds the disk use of a long warm-up and lets
//! every server start its measurement without dirty pages.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use crate::load::frames::{BatchSize, EncodedBatch, ProduceFrame};
use crate::load::produce::{ProduceConnection, RunBounds, RunTotals, drive};
use crate::scenario::{Scale, warm_up};
use crate::server::BenchCluster;

/// Size of all replicas above which the topic is recreated before the next run.
const STORED_BYTES_MAX: u64 = 1 << 30;
/// The same before a measurement. A smaller topic is synced instead, which is faster.
const SYNCED_BYTES_MAX: u64 = 256 << 20;
/// Time limit for the first requests to a new topic.
const FIRST_REQUESTS_TIMEOUT: Duration = Duration::from_secs(30);

/// The shape of the requests and of the topic.
#[derive(Clone, Copy)]
pub struct ProduceWorkload {
    /// Number of partitions of the topic.
    pub partitions: i32,
    /// Number of partitions in each request.
    pub per_request: usize,
    /// Size of each batch.
    pub size: BatchSize,
    /// `acks`, where -1 is `all`.
    pub acks: i16,
    /// Whether the topic has `flush.messages=1`.
    pub flush: bool,
    /// Whether the batches have a producer ID and sequence numbers. Only for closed-loop load.
    pub is_idempotent: bool,
    /// Connections to each leader.
    pub connections: usize,
}

/// An existing topic, and the connections that write the workload to it.
pub struct WorkloadTopic {
    /// Whether closed-loop runs use the TLS listener of a secure cluster.
    pub uses_tls: bool,
    name: &'static str,
    workload: ProduceWorkload,
    batch: EncodedBatch,
    connections: Vec<ProduceConnection>,
    stored_bytes: u64,
}

impl ProduceWorkload {
    /// 64 KiB batches to one partition with `acks=1`.
    pub const BATCHES: Self = Self {
        partitions: 1,
        per_request: 1,
        size: BatchSize::Bytes(64 << 10),
        acks: 1,
        flush: false,
        is_idempotent: false,
        connections: 2,
    };
    /// One record per request to one partition with `acks=1`.
    pub const SINGLE: Self = Self { size: BatchSize::Records(1), connections: 4, ..Self::BATCHES };
    /// The same with `acks=all`.
    pub const SINGLE_ALL: Self = Self { acks: -1, ..Self::SINGLE };

    /// Returns a request with one record for each of `partitions`.
    pub const fn single_per_partition(partitions: i32) -> Self {
        Self { partitions, per_request: partitions as usize, size: BatchSize::Records(1), ..Self::BATCHES }
    }
}

impl WorkloadTopic {
    /// Creates the topic.
    pub fn create(
        cluster: &BenchCluster<'_>,
        name: &'static str,
        workload: ProduceWorkload,
        scale: &Scale,
    ) -> Result<Self> {
        let batch = EncodedBatch::new(workload.size, scale.value_bytes)?;
        let mut topic =
            Self { uses_tls: false, name, workload, batch, connections: Vec::new(), stored_bytes: 0 };
        topic.create_empty(cluster)?;
        Ok(topic)
    }

    /// Returns its name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the plaintext connections. They are valid until the next call that may recreate the topic.
    pub fn connections(&self) -> &[ProduceConnection] {
        &self.connections
    }

    /// Runs closed-loop load until the server is steady.
    pub fn warm_up(&mut self, cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<()> {
        warm_up::until_steady(cluster, scale, |cluster, window| {
            Ok(self.run(cluster, RunBounds::lasting(window))?.requests_per_second())
        })
        .map(drop)
    }

    /// Runs closed-loop load, starting without dirty pages.
    pub fn measure(&mut self, cluster: &mut BenchCluster<'_>, bounds: RunBounds) -> Result<RunTotals> {
        self.clear_dirty_pages(cluster)?;
        self.run(cluster, bounds)
    }

    /// Recreates or syncs the topic, so that no writeback of earlier runs slows down the next one.
    pub fn clear_dirty_pages(&mut self, cluster: &mut BenchCluster<'_>) -> Result<()> {
        self.recreate_above(cluster, SYNCED_BYTES_MAX)?;
        rustix::fs::sync();
        Ok(())
    }

    /// Runs closed-loop load.
    pub fn run(&mut self, cluster: &mut BenchCluster<'_>, bounds: RunBounds) -> Result<RunTotals> {
        self.recreate_above(cluster, STORED_BYTES_MAX)?;
        let mut connections = self.connections.clone();
        if self.uses_tls {
            for connection in &mut connections {
                connection.port = cluster.tls_port(connection.port)?;
            }
        }
        let totals = drive(cluster, &connections, bounds)?;
        self.stored_bytes += totals.bytes * cluster.nodes.len() as u64;
        Ok(totals)
    }

    /// Deletes the topic.
    pub fn delete(self, cluster: &mut BenchCluster<'_>) -> Result<()> {
        cluster.delete_topic(self.name)
    }

    fn recreate_above(&mut self, cluster: &mut BenchCluster<'_>, bytes: u64) -> Result<()> {
        if self.stored_bytes > bytes {
            cluster.delete_topic(self.name)?;
            self.create_empty(cluster)?;
        }
        Ok(())
    }

    fn create_empty(&mut self, cluster: &BenchCluster<'_>) -> Result<()> {
        let configs: &[_] = if self.workload.flush { &[("flush.messages", "1")] } else { &[] };
        let mut led: BTreeMap<u16, Vec<i32>> = BTreeMap::new();
        for (index, port) in (0..).zip(cluster.create_topic(self.name, self.workload.partitions, configs)?) {
            led.entry(port).or_default().push(index);
        }
        self.connections.clear();
        self.stored_bytes = 0;
        for (port, partitions) in led {
            let frames = partitions.chunks(self.workload.per_request).map(|indexes| self.frame(indexes));
            let mut connection = ProduceConnection { port, frames: frames.collect::<Result<_>>()? };
            // The first write to a partition opens its files and waits for its followers to start fetching.
            let requests = connection.frames.len() as u64;
            let bounds = RunBounds { requests, limit: FIRST_REQUESTS_TIMEOUT, ..RunBounds::default() };
            drive(cluster, std::slice::from_ref(&connection), bounds)?;
            for _ in 0..self.workload.connections {
                self.connections.push(connection.clone());
                // Each connection starts with other partitions.
                let step = connection.frames.len() / self.workload.connections;
                connection.frames.rotate_left(step);
            }
        }
        Ok(())
    }

    fn frame(&self, partitions: &[i32]) -> Result<ProduceFrame> {
        let mut frame = ProduceFrame::new(self.name, partitions, &self.batch, self.workload.acks)?;
        frame.is_idempotent = self.workload.is_idempotent;
        Ok(frame)
    }
}
