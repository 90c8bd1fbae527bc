//! Deletion and restore of a topic with many partitions. Every record is verified afterwards.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::{topics, trash};
use needs::wait::block_on;
use private_rpc::diagnosis::TrashQuery;
use records::batch::Batches;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{BrokerId, FetchRequest, ListOffsetsRequest, ProduceRequest, ResponseKind, topic};

use crate::load::frames::{EncodedBatch, FETCH, PRODUCE};
use crate::load::raw::RawConnection;
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario};
use crate::server::BenchCluster;

const TOPIC: &str = "restored";
const PARTITIONS: u64 = 10_000;
/// Bounds the work of one Produce or Fetch request.
const PARTITIONS_PER_REQUEST: usize = 20;
const LIST_OFFSETS: i16 = 5;
const TIMEOUT: Duration = Duration::from_secs(300);
/// Each poll describes all partitions, which takes CPU time from the work that is measured.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The partitions that each node leads, by its port.
type Leaders = BTreeMap<u16, Vec<i32>>;

/// Returns the scenario.
pub fn scenarios() -> Vec<Scenario> {
    let description = "three nodes, delete and restore a topic with a record in each of 10,000 partitions";
    vec![Scenario { has_kafka: false, ..Scenario::exclusive("trash-10000", description, 3, run) }]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let partitions = usize::try_from(scale.scaled(PARTITIONS))?;
    cluster.create_topic(TOPIC, i32::try_from(partitions)?, &[])?;
    await_full_isr(cluster)?;
    for_each_chunk(&await_leaders(cluster, partitions)?, produce)?;

    let mut client = cluster.client()?;
    // Connects before the measurement.
    block_on(client.api_versions())?;
    let query = TrashQuery { topic: TOPIC.to_owned(), ..TrashQuery::default() };
    let (cpu_before, start_time) = (cluster.cpu_seconds()?, Instant::now());
    block_on(topics::delete(&mut client, &[TOPIC.to_owned()]))?.single()?;
    poll("the trash entries", || {
        let entries = block_on(trash::list(&mut client, query.clone()))?.entries.len();
        Ok((entries == partitions * cluster.nodes.len()).then_some(()))
    })?;
    let deleted = start_time.elapsed().as_secs_f64();

    let start_time = Instant::now();
    block_on(trash::restore_topic(&mut client, query))?;
    await_leaders(cluster, partitions)?;
    let served = start_time.elapsed().as_secs_f64();
    await_full_isr(cluster)?;
    let (replicated, cpu_seconds) = (start_time.elapsed().as_secs_f64(), cluster.cpu_seconds()? - cpu_before);
    for_each_chunk(&await_leaders(cluster, partitions)?, verify)?;
    Ok(vec![
        Measurement::new("s until all are in the trash", deleted),
        Measurement::new("s until all are restored", served),
        Measurement::new("s until all ISRs are complete", replicated),
        Measurement::new("CPU-s", cpu_seconds),
    ])
}

fn poll<T>(what: &str, mut attempt: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let start_time = Instant::now();
    loop {
        if let Some(result) = attempt()? {
            return Ok(result);
        }
        ensure!(start_time.elapsed() < TIMEOUT, "still waiting for {what} after {TIMEOUT:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until each partition has a leader that serves it.
fn await_leaders(cluster: &BenchCluster<'_>, partitions: usize) -> Result<Leaders> {
    poll("the leaders", || {
        let found = describe(cluster)?;
        if found.iter().filter(|it| it.leader_id.0 >= 0).count() < partitions {
            return Ok(None);
        }
        let mut leaders = Leaders::new();
        for partition in found {
            let node = cluster.nodes.iter().find(|node| node.id == partition.leader_id.0);
            leaders.entry(node.context("unknown leader")?.port).or_default().push(partition.partition_index);
        }
        for (port, led) in &leaders {
            if !serves(*port, led)? {
                return Ok(None);
            }
        }
        Ok(Some(leaders))
    })
}

/// Whether the node serves all these partitions. The client would add Metadata requests to the measured work.
fn serves(port: u16, partitions: &[i32]) -> Result<bool> {
    let latest =
        |&index: &i32| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1);
    let item = ListOffsetsTopic::default()
        .with_name(topic(TOPIC))
        .with_partitions(partitions.iter().map(latest).collect());
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![item]);
    let ResponseKind::ListOffsets(response) = RawConnection::connect(port)?.call(LIST_OFFSETS, request)?
    else {
        bail!("unexpected response to ListOffsets");
    };
    Ok(response.topics.iter().flat_map(|it| &it.partitions).all(|it| it.error_code == 0))
}

fn await_full_isr(cluster: &BenchCluster<'_>) -> Result<()> {
    poll("complete ISRs", || {
        Ok(describe(cluster)?.iter().all(|it| it.isr_nodes.len() == cluster.nodes.len()).then_some(()))
    })
}

/// Returns the topic's partitions.
fn describe(cluster: &BenchCluster<'_>) -> Result<Vec<MetadataResponsePartition>> {
    let topics = block_on(cluster.client()?.metadata(None, false))?.topics.into_iter();
    Ok(topics.filter(|it| it.name == Some(topic(TOPIC))).flat_map(|it| it.partitions).collect())
}

fn for_each_chunk(leaders: &Leaders, action: fn(&mut RawConnection, &[i32]) -> Result<()>) -> Result<()> {
    for (port, led) in leaders {
        let mut client = RawConnection::connect(*port)?;
        led.chunks(PARTITIONS_PER_REQUEST).try_for_each(|chunk| action(&mut client, chunk))?;
    }
    Ok(())
}

/// Writes a record to each partition, whose value is the partition's index.
fn produce(client: &mut RawConnection, partitions: &[i32]) -> Result<()> {
    let mut data = TopicProduceData::default().with_name(topic(TOPIC));
    for &index in partitions {
        let batch = EncodedBatch::single(&index.to_be_bytes())?.bytes;
        data.partition_data
            .push(PartitionProduceData::default().with_index(index).with_records(Some(batch.into())));
    }
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(100_000).with_topic_data(vec![data]);
    let ResponseKind::Produce(response) = client.call(PRODUCE, request)? else {
        bail!("unexpected response to Produce");
    };
    let failed =
        response.responses.iter().flat_map(|it| &it.partition_responses).find(|it| it.error_code != 0);
    ensure!(failed.is_none(), "Produce failed: {failed:?}");
    Ok(())
}

/// Checks that each partition has exactly its record, at offset 0.
fn verify(client: &mut RawConnection, partitions: &[i32]) -> Result<()> {
    let items = partitions.iter().map(|&index| {
        FetchPartition::default()
            .with_partition(index)
            .with_current_leader_epoch(-1)
            .with_partition_max_bytes(1 << 10)
    });
    let item = FetchTopic::default().with_topic(topic(TOPIC)).with_partitions(items.collect());
    let request = FetchRequest::default().with_replica_id(BrokerId(-1)).with_session_epoch(-1);
    let ResponseKind::Fetch(response) =
        client.call(FETCH, request.with_max_bytes(1 << 20).with_topics(vec![item]))?
    else {
        bail!("unexpected response to Fetch");
    };
    let results: Vec<_> = response.responses.iter().flat_map(|it| &it.partitions).collect();
    ensure!(results.len() == partitions.len(), "the Fetch response lacks partitions");
    for result in results {
        let batch = Batches::new(result.records.as_deref().unwrap_or_default()).next();
        let batch = batch.with_context(|| format!("a record is missing: {result:?}"))??;
        batch.check_crc()?;
        let records = batch.records(1 << 10)?;
        let record = records.iter().next().context("a batch is empty")??;
        let is_own = record.value == Some(&result.partition_index.to_be_bytes()[..]);
        ensure!(is_own && result.high_watermark == 1, "a partition has other records: {result:?}");
    }
    Ok(())
}
