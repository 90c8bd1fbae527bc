//! A broker's state as lines of text. Two brokers with the same log directory must produce the same lines.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster::scenarios::reader::reader;
use needs::wait::{Wait, eventually_async, require};
use net::{ConnectOptions, Connection, TcpNetwork};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, DescribeProducersRequest,
    DescribeTransactionsRequest, GroupId, ListOffsetsRequest, OffsetFetchRequest, RequestKind, ResponseKind,
    TransactionalId, text, topic,
};

use super::members::GROUPS;
use super::workload::{COMPACTED, COPIERS, COPIES, OPEN, RECORDS, RENEWED};

/// The ListOffsets timestamps for the earliest, latest and max-timestamp offsets.
const TIMESTAMPS: [i64; 3] = [-2, -1, -3];
/// The length of the value prefix that is compared.
const VALUE_PREFIX: usize = 30;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a coordinator gets to load its log.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The error codes of a broker that is not the leader yet or is still loading.
const RETRIABLE_CODES: [&str; 6] = ["3", "5", "6", "14", "15", "16"];

/// Queries the broker at `port` and reads all topics.
pub async fn broker_state(port: u16, bootstrap: &str) -> Result<Vec<String>> {
    let connection = Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?;
    let mut lines = Vec::new();
    for (version, request) in requests() {
        lines.push(query(&connection, version, request).await?);
    }
    for name in [RECORDS, COPIES] {
        lines.extend(
            read(bootstrap, name)?.into_iter().map(|(offset, record)| format!("{name} {offset} {record}")),
        );
    }
    // Only the latest record of each key is compared, since compaction may or may not have removed older
    // ones.
    let latest = read(bootstrap, COMPACTED)?.into_iter().map(|(offset, record)| {
        let (key, value) = record.split_once(':').expect("the record has a key");
        (key.to_owned(), (offset, value.to_owned()))
    });
    let latest: BTreeMap<String, (i64, String)> = latest.collect();
    lines.extend(latest.into_iter().map(|(key, latest)| format!("{COMPACTED} {key} {latest:?}")));
    Ok(lines)
}

fn requests() -> Vec<(i16, RequestKind)> {
    let mut requests: Vec<(i16, RequestKind)> = Vec::new();
    for name in [RECORDS, COMPACTED, COPIES] {
        let item = TopicRequest::default().with_name(topic(name)).with_partition_indexes(vec![0]);
        requests.push((0, DescribeProducersRequest::default().with_topics(vec![item]).into()));
        requests.extend(
            TIMESTAMPS
                .iter()
                .flat_map(|&timestamp| [0, 1].map(|isolation| (8, list_offsets(name, timestamp, isolation)))),
        );
    }
    for group in GROUPS.into_iter().chain([COPIERS]) {
        let item = OffsetFetchRequestGroup::default().with_group_id(GroupId(text(group))).with_topics(None);
        requests.push((8, OffsetFetchRequest::default().with_groups(vec![item]).into()));
    }
    let [old, new] = GROUPS.map(|group| vec![GroupId(text(group))]);
    requests.push((5, DescribeGroupsRequest::default().with_groups(old).into()));
    requests.push((1, ConsumerGroupDescribeRequest::default().with_group_ids(new).into()));
    for id in [OPEN, RENEWED] {
        let ids = vec![TransactionalId(text(id))];
        requests.push((0, DescribeTransactionsRequest::default().with_transactional_ids(ids).into()));
    }
    requests
}

fn list_offsets(name: &str, timestamp: i64, isolation: i8) -> RequestKind {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let item = ListOffsetsTopic::default().with_name(topic(name)).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_isolation_level(isolation).with_topics(vec![item]).into()
}

/// Sends a request, retrying while the broker is starting up, and formats the response.
async fn query(connection: &Connection, version: i16, request: RequestKind) -> Result<String> {
    eventually_async(Wait::from(LOAD_TIMEOUT).every_ms(50).fail_fast(), async || {
        let text = format_response(connection.send(version, request.clone(), REQUEST_TIMEOUT).await?);
        let is_loading = RETRIABLE_CODES.iter().any(|code| text.contains(&format!("error_code: {code},")));
        require(!is_loading, format!("{request:?} succeeds: {text}")).map(|()| text)
    })
    .await
}

/// Formats a response without the parts that legitimately differ between leaders.
fn format_response(raw: ResponseKind) -> String {
    match raw {
        ResponseKind::ListOffsets(mut response) => {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| partition.leader_epoch = 0);
            format!("{response:?}")
        }
        ResponseKind::DescribeProducers(mut response) => {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| {
                partition.active_producers.sort_by_key(|producer| producer.producer_id.0)
            });
            format!("{response:?}")
        }
        other => format!("{other:?}"),
    }
}

/// Returns the committed records of a topic as (offset, key and value prefix).
fn read(bootstrap: &str, name: &str) -> Result<Vec<(i64, String)>> {
    let consumer = reader(bootstrap, name, 1)?;
    let mut records = Vec::new();
    loop {
        match consumer.poll(REQUEST_TIMEOUT).context("timed out before the end of the partition")? {
            Ok(message) => {
                let [key, value] = [message.key(), message.payload()]
                    .map(|bytes| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned());
                records.push((message.offset(), format!("{key}: {}", &value[..VALUE_PREFIX])));
            }
            Err(KafkaError::PartitionEOF(_)) => return Ok(records),
            Err(error) => return Err(error.into()),
        }
    }
}
