//! The scenarios. Each runs one workload on a cluster and returns its measurements.

mod catch_up;
mod clients;
mod counts;
mod create;
mod failover;
mod fetch;
mod fill;
mod fixed_rate;
mod groups;
mod interference;
mod latency;
mod memory;
mod offsets;
mod produce;
mod quotas;
mod repair;
mod restart;
mod scattered;
mod security;
mod shutdown;
mod sparse;
mod transactions;
mod trash;
mod warm_up;
mod workload;

use std::time::{Duration, Instant};

use anyhow::Result;
use client::topics::{self, NewTopic};
use needs::wait::{Wait, block_on, eventually, require};

use crate::load::frames::{BatchSize, EncodedBatch, ProduceFrame};
use crate::load::produce::RunBounds;
use crate::load::stream::dial;
use crate::report::Measurement;
use crate::server::{BenchCluster, ClusterProfile, ServerKind};

/// The size of the workloads.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// Whether to run only a tenth.
    pub short: bool,
    /// Size of each record's value.
    pub value_bytes: usize,
    /// Time limit of each warm-up.
    pub warm_up_max: Duration,
}

impl Scale {
    /// Returns `full`, or a tenth of it in a short run.
    pub fn scaled(&self, full: u64) -> u64 {
        if self.short { (full / 10).max(1) } else { full }
    }

    /// Returns the minimum duration of a measurement.
    pub fn min_duration(&self) -> Duration {
        Duration::from_secs(if self.short { 1 } else { 3 })
    }

    /// Returns the maximum duration of a measurement.
    pub fn limit(&self) -> Duration {
        Duration::from_secs(if self.short { 5 } else { 10 })
    }

    /// Returns the bounds of a measurement of `requests` requests in a full run.
    pub fn bounds(&self, requests: u64) -> RunBounds {
        RunBounds { requests: self.scaled(requests), min_duration: self.min_duration(), limit: self.limit() }
    }
}

type ScenarioFn = Box<dyn Fn(&mut BenchCluster<'_>, &Scale) -> Result<Vec<Measurement>>>;

/// One benchmark.
pub struct Scenario {
    /// Its name for `--scenario`.
    pub name: &'static str,
    /// A one-line description.
    pub description: &'static str,
    /// Number of nodes in the cluster.
    pub nodes: i32,
    /// The features of the cluster.
    pub profile: ClusterProfile,
    /// Whether it runs on Kafka.
    pub has_kafka: bool,
    /// Whether it runs on the other Kastle of `--baseline`, which may be an earlier release.
    pub has_baseline: bool,
    /// Whether the floor supports it.
    pub has_floor: bool,
    /// Whether it runs on Nisshi.
    pub has_nisshi: bool,
    /// Whether it needs a cluster of its own.
    pub is_exclusive: bool,
    /// Whether it runs only with `--huge`.
    pub is_huge: bool,
    /// The workload.
    pub run: ScenarioFn,
}

impl Scenario {
    /// Creates a scenario that needs its own cluster and that the floor does not support.
    fn exclusive(
        name: &'static str,
        description: &'static str,
        nodes: i32,
        run: impl Fn(&mut BenchCluster<'_>, &Scale) -> Result<Vec<Measurement>> + 'static,
    ) -> Self {
        Self {
            name,
            description,
            nodes,
            profile: ClusterProfile::Plain,
            has_kafka: true,
            has_baseline: true,
            has_floor: false,
            has_nisshi: false,
            is_exclusive: true,
            is_huge: false,
            run: Box::new(run),
        }
    }

    /// Creates a scenario that can share a cluster and that the floor does not support.
    fn shared(
        name: &'static str,
        description: &'static str,
        nodes: i32,
        run: impl Fn(&mut BenchCluster<'_>, &Scale) -> Result<Vec<Measurement>> + 'static,
    ) -> Self {
        Self { is_exclusive: false, ..Self::exclusive(name, description, nodes, run) }
    }

    /// Whether it runs on this server.
    pub fn supports(&self, kind: ServerKind) -> bool {
        match kind {
            ServerKind::Kafka => self.has_kafka,
            ServerKind::Floor => self.has_floor,
            ServerKind::Nisshi => self.has_nisshi,
            ServerKind::Baseline => self.has_baseline,
            ServerKind::Kastle => true,
        }
    }

    /// Whether `other` needs the same kind of cluster.
    pub fn is_compatible(&self, other: &Self) -> bool {
        (self.nodes, self.profile) == (other.nodes, other.profile)
    }
}

/// Returns the scenarios that match `names` exactly or by prefix, or all of them if `names` is empty.
pub fn select(names: &[String], huge: bool) -> Vec<Scenario> {
    // Scenarios that can share a cluster are adjacent, so that they also share its JVM's compiled code.
    let mut all = produce::scenarios();
    all.extend(quotas::scenarios());
    all.extend(fetch::scenarios());
    all.extend(clients::scenarios());
    all.extend(transactions::scenarios());
    all.extend(offsets::scenarios());
    all.extend(produce::three_node_scenarios());
    all.extend(fixed_rate::scenarios());
    all.extend(latency::scenarios());
    all.extend(interference::scenarios());
    all.extend(scattered::scenarios());
    all.extend(sparse::scenarios(huge));
    all.extend(catch_up::scenarios());
    all.extend(memory::scenarios());
    all.extend(create::scenarios());
    all.extend(trash::scenarios());
    all.extend(repair::scenarios());
    all.extend(restart::scenarios());
    all.extend(failover::scenarios());
    all.extend(shutdown::scenarios());
    all.extend(groups::scenarios());
    all.extend(security::scenarios());
    all.extend(counts::scenarios());
    all.retain(|scenario| huge || !scenario.is_huge);
    let is_exact: Vec<bool> =
        names.iter().map(|name| all.iter().any(|scenario| scenario.name == name)).collect();
    all.retain(|scenario| {
        let fits = |(name, &exact): (&String, &bool)| {
            if exact { scenario.name == name } else { scenario.name.starts_with(name) }
        };
        names.is_empty() || names.iter().zip(&is_exact).any(fits)
    });
    all
}

/// Partitions per topic, and topics per request, when many partitions are created.
const PARTITIONS_EACH: i32 = 10;
const TOPICS_PER_REQUEST: usize = 100;

/// Creates topics with `partitions` partitions in total, and waits until each has a leader.
fn create_many(cluster: &BenchCluster<'_>, partitions: usize) -> Result<()> {
    let topic = |number| NewTopic {
        name: format!("many-{number}"),
        partitions: Some(PARTITIONS_EACH),
        ..NewTopic::default()
    };
    let all: Vec<NewTopic> = (0..partitions / PARTITIONS_EACH as usize).map(topic).collect();
    let mut client = cluster.client()?;
    for batch in all.chunks(TOPICS_PER_REQUEST) {
        block_on(topics::create(&mut client, batch, false))?.all()?;
    }
    // The wait is measured, so it polls more often than the client would.
    eventually(Wait::secs(120).every_ms(5).fail_fast(), || {
        let metadata = block_on(client.metadata(None, false))?;
        let led =
            metadata.topics.iter().flat_map(|it| &it.partitions).filter(|it| it.leader_id.0 >= 0).count();
        require(led >= partitions, format!("{partitions} partitions have a leader, not only {led}"))
    })
}

/// Counts the partitions that `node` leads, or those without a leader for `-1`.
fn led_by(metadata: &wire::messages::MetadataResponse, node: i32) -> usize {
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.filter(|partition| partition.leader_id.0 == node).count()
}

/// Retries until one record is acknowledged, and returns the time that took.
fn first_acknowledged(port: u16, topic: &str, index: i32, timeout: Duration) -> Result<Duration> {
    let frame = ProduceFrame::new(topic, &[index], &EncodedBatch::new(BatchSize::Records(1), 100)?, -1)?;
    let start_time = Instant::now();
    loop {
        match attempt(port, &frame) {
            Ok(()) => return Ok(start_time.elapsed()),
            Err(error) if start_time.elapsed() > timeout => {
                return Err(error.context(format!("nothing was acknowledged within {timeout:?}")));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

fn attempt(port: u16, frame: &ProduceFrame) -> Result<()> {
    use std::io::{Read, Write};
    let mut stream = dial(port)?;
    stream.write_all(&frame.bytes)?;
    let mut response = vec![0; 4];
    stream.read_exact(&mut response)?;
    let length = wire::frame::length([response[0], response[1], response[2], response[3]], 1 << 20)?;
    response.resize(4 + length, 0);
    stream.read_exact(&mut response[4..])?;
    frame.check(&response)
}
