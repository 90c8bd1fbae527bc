//! Measures the time from an empty directory to the first acknowledged record, and an idle node's memory.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use model::{LeaderEpoch, Offset, Timestamp};
use needs::wait::{Wait, eventually_async};
use net::{ConnectOptions, Connection, TcpNetwork};
use records::batch::{BatchBuilder, NewRecord};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{Bytes, MetadataRequest, ProduceRequest, ResponseKind, topic};

use crate::cluster::{Cluster, ClusterSpec};

const PRODUCE_VERSION: i16 = 9;
const METADATA_VERSION: i16 = 12;
const TIMEOUT: Duration = Duration::from_secs(30);
/// Time for the node to become idle.
const SETTLE: Duration = Duration::from_secs(2);

/// Result of a run.
#[derive(Clone, Copy, Debug)]
pub struct StartupOutcome {
    /// Time for `storage format`, `start`, and producing a record to an auto-created topic.
    pub first_produce: Duration,
    /// Resident memory of the node when idle.
    pub resident_bytes: u64,
}

/// Runs the measurement on a single node.
pub async fn run() -> Result<StartupOutcome> {
    let mut cluster = Cluster::prepare(ClusterSpec::new(1))?;
    let start = Instant::now();
    cluster.format()?;
    cluster.spawn_all()?;
    produce_one(&cluster, "first").await?;
    let first_produce = start.elapsed();
    tokio::time::sleep(SETTLE).await;
    Ok(StartupOutcome { first_produce, resident_bytes: cluster.node(1).resident_bytes()? })
}

/// Produces one record with `acks=all` to partition 0 of `name` on the first node, retrying until it is
/// acknowledged. The topic is auto-created if necessary.
pub async fn produce_one(cluster: &Cluster, name: &str) -> Result<()> {
    let port = cluster.nodes.first().context("the cluster has no nodes")?.client_port;
    let wait = Wait::from(TIMEOUT).every_ms(2);
    eventually_async(wait, async || attempt(port, name).await).await.context("nothing was acknowledged")
}

async fn attempt(port: u16, name: &str) -> Result<()> {
    let connection = Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?;
    let requested_topic = MetadataRequestTopic::default().with_name(Some(topic(name)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![requested_topic]))
        .with_allow_auto_topic_creation(true);
    connection.send(METADATA_VERSION, request, TIMEOUT).await?;
    produce(&connection, &[name.to_owned()], 0..1).await
}

/// Produces one record with `acks=all` to each given partition of each topic, in one request.
pub async fn produce(connection: &Connection, names: &[String], partitions: Range<i32>) -> Result<()> {
    let record = one_record()?;
    let partition_data =
        |index| PartitionProduceData::default().with_index(index).with_records(Some(record.clone()));
    let data = |name: &String| {
        let partitions = partitions.clone().map(partition_data).collect();
        TopicProduceData::default().with_name(topic(name)).with_partition_data(partitions)
    };
    let timeout_ms = i32::try_from(TIMEOUT.as_millis())?;
    let topics = names.iter().map(data).collect();
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(timeout_ms).with_topic_data(topics);
    match connection.send(PRODUCE_VERSION, request, TIMEOUT).await? {
        ResponseKind::Produce(response) => {
            let mut responses = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            match responses.find(|partition| partition.error_code != 0) {
                None => Ok(()),
                Some(failed) => bail!("Produce failed with error {}", failed.error_code),
            }
        }
        other => bail!("unexpected response to Produce: {other:?}"),
    }
}

fn one_record() -> Result<Bytes> {
    let mut batch = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1));
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    let timestamp = Timestamp::new(i64::try_from(now.as_millis())?);
    batch.push(&NewRecord { timestamp, value: Some(b"hello"), ..NewRecord::default() });
    let mut bytes = Vec::new();
    batch.finish(&mut bytes)?;
    Ok(bytes.into())
}
