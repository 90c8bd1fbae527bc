//! Measures a node with many partitions: creation time, recovery time after `kill -9`, and resource usage.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::groups::committed;
use client::offsets::NamedPartition;
use client::topics::NewTopic;
use needs::wait::{Wait, eventually_async, require};
use net::{ConnectOptions, Connection, TcpNetwork};

use crate::cluster::{Cluster, ClusterSpec, metadata};
use crate::http::{get, http_address};
use crate::scenarios::startup::{produce, produce_one};

const CREATE_TIMEOUT: Duration = Duration::from_secs(60);
const SCRAPES: usize = 9;
const WAIT: Wait = Wait::secs(CREATE_TIMEOUT.as_secs()).every_ms(5).fail_fast();

/// The topics to create.
#[derive(Clone, Copy, Debug)]
pub struct TopicsSpec {
    /// Number of topics.
    pub count: usize,
    /// Partitions per topic.
    pub partitions: i32,
    /// Topics per CreateTopics request.
    pub per_call: usize,
}

/// Result of a run.
#[derive(Clone, Copy, Debug)]
pub struct ScaleOutcome {
    /// Time from the first request until every partition has a leader and a log on disk.
    pub created: Duration,
    /// Resident memory at that point.
    pub resident_bytes: u64,
    /// Time from the restart after `kill -9` to the first acknowledged record.
    pub restarted: Duration,
    /// Resident memory after a record has then been written to every partition.
    pub resident_bytes_written: u64,
    /// Open file descriptors at that point.
    pub open_files: usize,
    /// Median duration of a metrics scrape, with two groups per topic.
    pub scraped: Duration,
    /// Size of the scrape's response.
    pub scrape_bytes: usize,
}

/// Runs the measurement on a single node.
pub async fn run(topics: TopicsSpec) -> Result<ScaleOutcome> {
    // With one node, the offsets topic can have only one replica.
    let mut cluster = Cluster::start(ClusterSpec::new(1).with("offsets.topic.replication.factor=1"))?;
    let start = Instant::now();
    create(&cluster, topics).await?;
    await_logs(&cluster, topics).await?;
    let created = start.elapsed();
    let node = cluster.node(1);
    let resident_bytes = node.resident_bytes()?;
    node.kill()?;
    let start = Instant::now();
    node.start()?;
    produce_one(&cluster, "topic-0").await?;
    let restarted = start.elapsed();
    produce_to_all(&cluster, topics).await?;
    let node = cluster.node(1);
    let (resident_bytes_written, open_files) = (node.resident_bytes()?, node.open_files()?);
    commit(&cluster, topics.count * 2).await?;
    let (scraped, scrape_bytes) = scrape(&cluster)?;
    Ok(ScaleOutcome {
        created,
        resident_bytes,
        restarted,
        resident_bytes_written,
        open_files,
        scraped,
        scrape_bytes,
    })
}

/// Commits one offset for each of `groups` groups.
async fn commit(cluster: &Cluster, groups: usize) -> Result<()> {
    let (mut client, offsets) = (cluster.client()?, [(NamedPartition::new("topic-0", 0), 1)].into());
    for number in 0..groups {
        committed::commit(&mut client, &format!("group-{number}"), &offsets).await?;
    }
    Ok(())
}

/// Returns the median duration and the response size of a metrics scrape.
fn scrape(cluster: &Cluster) -> Result<(Duration, usize)> {
    let address = http_address(&cluster.nodes[0])?;
    let mut times = Vec::new();
    let mut bytes = 0;
    for _ in 0..SCRAPES {
        let start = Instant::now();
        let (status, body) = get(&address, "/metrics")?;
        times.push(start.elapsed());
        ensure!(status == 200 && body.ends_with("# EOF\n"), "{status}");
        bytes = body.len();
    }
    times.sort();
    Ok((times[SCRAPES / 2], bytes))
}

/// Creates `topics` and waits until every partition has a leader.
pub async fn create(cluster: &Cluster, topics: TopicsSpec) -> Result<()> {
    let mut client = cluster.client()?.with_request_timeout(CREATE_TIMEOUT);
    let topic = |number| NewTopic {
        name: format!("topic-{number}"),
        partitions: Some(topics.partitions),
        ..NewTopic::default()
    };
    for call in Vec::from_iter((0..topics.count).map(topic)).chunks(topics.per_call) {
        client::topics::create(&mut client, call, false).await?.all()?;
    }
    let expected = topics.count * usize::try_from(topics.partitions)?;
    eventually_async(WAIT, async || {
        let current = metadata(&mut client).await?;
        let partitions = current.topics.iter().flat_map(|topic| &topic.partitions);
        let led = partitions.filter(|partition| partition.leader_id.0 >= 0).count();
        require(led == expected, "every partition has a leader")
    })
    .await
}

/// Produces one record to every partition.
async fn produce_to_all(cluster: &Cluster, topics: TopicsSpec) -> Result<()> {
    let connection = connect(cluster).await?;
    let names: Vec<String> = (0..topics.count).map(|number| format!("topic-{number}")).collect();
    for call in names.chunks(topics.per_call) {
        produce(&connection, call, 0..topics.partitions).await?;
    }
    Ok(())
}

async fn connect(cluster: &Cluster) -> Result<Connection> {
    let port = cluster.nodes.first().context("the cluster has no nodes")?.client_port;
    Ok(Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?)
}

/// Waits until the only node has a directory for every partition.
async fn await_logs(cluster: &Cluster, topics: TopicsSpec) -> Result<()> {
    let expected = topics.count * usize::try_from(topics.partitions)?;
    eventually_async(WAIT, async || {
        let entries = std::fs::read_dir(cluster.data_dir(1))?
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let logs = entries.filter(|name| name.starts_with("topic-")).count();
        require(logs >= expected, format!("{expected} logs exist, but there are {logs}"))
    })
    .await
}
