//! `kastle transactions find-hanging`: finds open transactions that no coordinator will complete (KIP-664).
//!
//! The candidates are open transactions whose producer has been idle for longer than the maximum transaction
//! timeout. One is hanging if its producer has no transactional id, or if that id's current transaction does
//! not include the partition. No marker will be written for it, so it blocks `read_committed` consumers
//! indefinitely.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use model::ErrorCode;
use serde_json::{Value, json};
use wire::messages::describe_producers_response::ProducerState;
use wire::messages::describe_transactions_response::TransactionState;
use wire::messages::metadata_response::MetadataResponseTopic;
use wire::messages::{ListTransactionsRequest, ProducerId};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line};
use crate::legacy::response_error;
use crate::output;
use crate::transactions::{coordinator, now, producers};
use client::ClusterClient;

#[derive(Args)]
pub struct Arguments {
    /// Search only this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Search only this partition of the topic.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// Search only the partitions that this broker leads.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Ignore transactions with a write within this time: milliseconds, or a duration such as 15m. Use the brokers'
    /// transaction.max.timeout.ms.
    #[arg(long, value_name = "MS", default_value = "900000", value_parser = crate::units::parse_duration)]
    max_timeout: Duration,
    #[command(flatten)]
    target: ConnectionArguments,
}

/// An open transaction in a partition.
struct OpenTransaction {
    topic: String,
    partition: i32,
    producer: ProducerState,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| find(cluster, arguments))
}

async fn find(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let candidates = find_candidates(&mut cluster, arguments).await?;
    let ids: BTreeSet<i64> = candidates.iter().map(|open| open.producer.producer_id.0).collect();
    let states = coordinator_states(&mut cluster, ids).await?;
    let hanging: Vec<&OpenTransaction> = candidates
        .iter()
        .filter(|open| is_hanging(&open.topic, open.partition, open.producer.producer_id.0, &states))
        .collect();
    if arguments.target.json {
        return output::json(&Value::Array(hanging.iter().map(|open| to_json(open)).collect()));
    }
    if hanging.is_empty() {
        return print_line("none");
    }
    let header =
        ["TOPIC", "PARTITION", "START-OFFSET", "PRODUCER-ID", "EPOCH", "COORDINATOR-EPOCH", "IDLE-MS"];
    output::table(&header, hanging.iter().map(|open| row(open)).collect())
}

async fn find_candidates(
    cluster: &mut ClusterClient,
    arguments: &Arguments,
) -> CommandResult<Vec<OpenTransaction>> {
    let names = arguments.topic.as_ref().map(|name| vec![name.clone()]);
    let topics = cluster.metadata(names.as_deref(), false).await?.topics;
    let max_timeout_ms = i64::try_from(arguments.max_timeout.as_millis()).unwrap_or(i64::MAX);
    let cutoff = now().saturating_sub(max_timeout_ms);
    let mut found = Vec::new();
    for topic in &topics {
        let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
        let code = ErrorCode::from_code(topic.error_code);
        if code.is_error() {
            return Err(response_error(&format!("describe the topic {name}"), code, None));
        }
        for (leader, partitions) in partitions_by_leader(topic, arguments) {
            for (partition, producers) in producers::describe(cluster, leader, &name, partitions).await? {
                let open = producers.into_iter().filter(|producer| {
                    producer.current_txn_start_offset >= 0 && producer.last_timestamp < cutoff
                });
                found.extend(open.map(|producer| OpenTransaction {
                    topic: name.clone(),
                    partition,
                    producer,
                }));
            }
        }
    }
    Ok(found)
}

/// Groups the selected partitions by leader.
fn partitions_by_leader(topic: &MetadataResponseTopic, arguments: &Arguments) -> BTreeMap<i32, Vec<i32>> {
    let mut by_leader: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for partition in &topic.partitions {
        let (leader, index) = (partition.leader_id.0, partition.partition_index);
        let is_selected = arguments.partition.is_none_or(|selected| selected == index)
            && arguments.broker.is_none_or(|broker| broker == leader);
        if leader >= 0 && is_selected {
            by_leader.entry(leader).or_default().push(index);
        }
    }
    by_leader
}

/// Returns the coordinators' transaction state for each of these producer ids.
pub(crate) async fn coordinator_states(
    cluster: &mut ClusterClient,
    ids: BTreeSet<i64>,
) -> CommandResult<BTreeMap<i64, TransactionState>> {
    let mut states = BTreeMap::new();
    if ids.is_empty() {
        return Ok(states);
    }
    let request = ListTransactionsRequest::default()
        .with_producer_id_filters(ids.into_iter().map(ProducerId).collect())
        .with_duration_filter(-1);
    for (_, listed) in coordinator::list(cluster, &request).await? {
        let id = listed.transactional_id.to_string();
        if let Some((_, state)) = coordinator::describe(cluster, &id).await? {
            states.insert(listed.producer_id.0, state);
        }
    }
    Ok(states)
}

/// Whether the open transaction of a producer is unknown to its coordinator.
pub(crate) fn is_hanging(
    topic: &str,
    partition: i32,
    producer: i64,
    states: &BTreeMap<i64, TransactionState>,
) -> bool {
    states.get(&producer).is_none_or(|state| !includes_partition(state, topic, partition))
}

/// Whether the coordinator will write a marker to this partition.
pub fn includes_partition(state: &TransactionState, topic: &str, partition: i32) -> bool {
    state.topics.iter().any(|it| it.topic.as_str() == topic && it.partitions.contains(&partition))
}

fn to_json(open: &OpenTransaction) -> Value {
    let producer = &open.producer;
    json!({
        "topic": open.topic, "partition": open.partition, "startOffset": producer.current_txn_start_offset,
        "producerId": producer.producer_id.0, "producerEpoch": producer.producer_epoch,
        "coordinatorEpoch": producer.coordinator_epoch, "lastTimestamp": producer.last_timestamp,
    })
}

fn row(open: &OpenTransaction) -> Vec<String> {
    let producer = &open.producer;
    vec![
        open.topic.clone(),
        open.partition.to_string(),
        producer.current_txn_start_offset.to_string(),
        producer.producer_id.0.to_string(),
        producer.producer_epoch.to_string(),
        producer.coordinator_epoch.to_string(),
        now().saturating_sub(producer.last_timestamp).to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use wire::messages::describe_transactions_response::TopicData;
    use wire::messages::topic;

    use super::*;

    fn check(partition: i32, producer: i64, expected: bool) {
        let data = TopicData::default().with_topic(topic("t")).with_partitions(vec![0, 3]);
        let states = BTreeMap::from([(7, TransactionState::default().with_topics(vec![data]))]);
        assert_eq!(is_hanging("t", partition, producer, &states), expected, "{partition}");
    }

    #[test]
    fn transaction_hangs_unless_its_coordinator_lists_the_partition() {
        check(0, 7, false);
        check(3, 7, false);
        check(1, 7, true);
        check(0, 8, true);
    }
}
