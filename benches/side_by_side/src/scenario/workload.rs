//! A produce workload and the topic that receives it.
//!
//! The topic is recreated between runs when it has grown, which bounds the disk use of a long warm-up and lets
//! every server start its measurement without dirty pages.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use crate::load::frames::{BatchSize, EncodedBatch, ProduceFrame, RecordValues};
use crate::load::produce::{ProduceConnection, RunBounds, RunTotals, drive};
use crate::load::serial;
use crate::scenario::{Scale, warm_up};
use crate::server::{BenchCluster, ClientListener};

/// Size of all replicas above which the topic is recreated before the next run.
const STORED_BYTES_MAX: u64 = 1 << 30;
/// The same before a measurement. A smaller topic is synced instead, which is faster.
const SYNCED_BYTES_MAX: u64 = 256 << 20;
/// Time limit for the first requests to a new topic.
const FIRST_REQUESTS_TIMEOUT: Duration = Duration::from_secs(30);
/// Whether each run of a comparison has the feature. In this order, a drift of the machine affects both alike.
const ALTERNATION: [bool; 8] = [false, true, true, false, true, false, false, true];

/// The shape of the requests and of the topic.
#[derive(Clone, Copy)]
pub struct ProduceWorkload {
    /// Number of partitions of the topic.
    pub partitions: i32,
    /// Number of partitions in each request.
    pub per_request: usize,
    /// Size of each batch.
    pub size: BatchSize,
    /// The content of the records.
    pub values: RecordValues,
    /// `acks`, where -1 is `all`.
    pub acks: i16,
    /// Whether the topic has `flush.messages=1`.
    pub flush: bool,
    /// The guarantees of the producers. Only closed-loop load supports others than the plain ones.
    pub producer: ProducerKind,
    /// Connections to each leader.
    pub connections: usize,
    /// Whether closed-loop load has several requests in flight on each connection. Only such load supports TLS
    /// and idempotence.
    pub is_pipelined: bool,
}

/// The guarantees of a producer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ProducerKind {
    /// None.
    Plain,
    /// Its batches have a producer ID and sequence numbers.
    Idempotent,
    /// Each run is also one transaction (KIP-890). Only for one node.
    Transactional,
}

/// An existing topic, and the connections that write the workload to it.
pub struct WorkloadTopic {
    /// The listener of closed-loop runs.
    pub listener: ClientListener,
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
        values: RecordValues::Random,
        acks: 1,
        flush: false,
        producer: ProducerKind::Plain,
        connections: 2,
        is_pipelined: true,
    };
    /// One record per request to one partition with `acks=1`.
    pub const SINGLE: Self = Self { size: BatchSize::Records(1), connections: 4, ..Self::BATCHES };
    /// The same with `acks=all`.
    pub const SINGLE_ALL: Self = Self { acks: -1, ..Self::SINGLE };
    /// The same with idempotence.
    pub const SINGLE_IDEMPOTENT: Self = Self { producer: ProducerKind::Idempotent, ..Self::SINGLE_ALL };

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
        let batch = EncodedBatch::with_values(workload.size, workload.values, scale.value_bytes)?;
        let mut topic = Self {
            listener: ClientListener::Plaintext,
            name,
            workload,
            batch,
            connections: Vec::new(),
            stored_bytes: 0,
        };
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

    /// Warms up, measures alternately without and with a feature, and deletes the topic. Returns the totals in
    /// that order. `switch` turns the feature on or off, and its last call turns it off.
    pub fn alternate(
        mut self,
        cluster: &mut BenchCluster<'_>,
        scale: &Scale,
        switch: impl Fn(&BenchCluster<'_>, &mut Self, bool) -> Result<()>,
    ) -> Result<[RunTotals; 2]> {
        // Each window has both, because a JVM discards code that it compiled for only one of them.
        warm_up::until_steady(cluster, scale, |cluster, window| {
            let mut totals = RunTotals::default();
            for is_on in [false, true] {
                switch(cluster, &mut self, is_on)?;
                totals += self.run(cluster, RunBounds::lasting(window / 2))?;
            }
            Ok(totals.requests_per_second())
        })?;
        let mut totals = <[RunTotals; 2]>::default();
        for is_on in ALTERNATION {
            switch(cluster, &mut self, is_on)?;
            totals[usize::from(is_on)] +=
                self.measure(cluster, RunBounds::lasting(scale.min_duration() / 3))?;
        }
        switch(cluster, &mut self, false)?;
        self.delete(cluster)?;
        Ok(totals)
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
        for connection in &mut connections {
            connection.port = cluster.listener_port(connection.port, self.listener)?;
        }
        let totals = if self.workload.is_pipelined {
            drive(cluster, &connections, bounds)?
        } else {
            serial::drive(cluster, &connections, bounds.min_duration)?
        };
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
            for number in 0..self.workload.connections {
                let mut connection = self.connection(port, &partitions)?;
                if number == 0 {
                    // The first write to a partition opens its files and waits for its followers to start
                    // fetching.
                    let requests = connection.frames.len() as u64;
                    let bounds =
                        RunBounds { requests, limit: FIRST_REQUESTS_TIMEOUT, ..RunBounds::default() };
                    drive(cluster, std::slice::from_ref(&connection), bounds)?;
                }
                // Each connection starts with other partitions.
                let count = connection.frames.len();
                connection.frames.rotate_left(number * count / self.workload.connections);
                self.connections.push(connection);
            }
        }
        Ok(())
    }

    /// Encodes the requests of the next connection.
    fn connection(&self, port: u16, partitions: &[i32]) -> Result<ProduceConnection> {
        let ProduceWorkload { per_request, acks, producer, .. } = self.workload;
        let id = (producer == ProducerKind::Transactional)
            .then(|| format!("{}-{}", self.name, self.connections.len()));
        let frames = partitions.chunks(per_request).map(|indexes| {
            let mut frame = ProduceFrame::transactional(id.clone(), self.name, indexes, &self.batch, acks)?;
            frame.is_idempotent = producer != ProducerKind::Plain;
            Ok(frame)
        });
        Ok(ProduceConnection { port, frames: frames.collect::<Result<_>>()? })
    }
}
