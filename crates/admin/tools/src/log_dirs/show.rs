//! `kastle log-dirs list` and `kastle log-dirs describe`.
//!
//! Each broker gets one request. The results of the others are printed even if one broker fails.

use std::cmp::Reverse;

use clap::{Args, ValueEnum};
use client::nodes::ClusterNodes;
use client::{ClusterClient, Destination, log_dirs, partitions};
use model::{ErrorCode, NodeId};
use serde_json::{Value, json};
use wire::messages::describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_note, record_failure};
use crate::partition_selection::PartitionArguments;
use crate::{output, size};

#[derive(Args)]
pub struct ListArguments {
    /// Show only these brokers.
    #[arg(long, aliases = ["brokers", "broker-list"], value_name = "NODES", value_delimiter = ',')]
    broker: Vec<i32>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

#[derive(Args)]
pub struct DescribeArguments {
    #[command(flatten)]
    partitions: PartitionArguments,
    /// Show only these topics.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', conflicts_with = "topics")]
    topic_list: Vec<String>,
    /// Order of the table.
    #[arg(long, value_name = "ORDER", default_value = "broker")]
    sort: Order,
    #[command(flatten)]
    pub brokers: ListArguments,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Order {
    Broker,
    Partition,
    Size,
}

/// The directories of each broker that responded, and the failure of the last one that did not.
type Described = (Vec<(i32, Vec<DescribeLogDirsResult>)>, CommandResult);

pub async fn list(mut cluster: ClusterClient, arguments: &ListArguments) -> CommandResult {
    let (brokers, outcome) = fetch(&mut cluster, &arguments.broker).await?;
    let dirs = brokers.iter().flat_map(|(node, dirs)| dirs.iter().map(move |dir| (node, dir)));
    let totals = dirs.map(|(node, dir)| {
        let state = if dir.error_code == 0 { "online" } else { "offline" };
        let space = [dir.usable_bytes, dir.total_bytes].map(|it| u64::try_from(it).ok());
        (
            node,
            dir.log_dir.as_str(),
            state,
            logs(dir).count(),
            logs(dir).map(|(_, log)| bytes(log)).sum::<u64>(),
            space,
        )
    });
    if arguments.target.json {
        let objects = totals.map(|(node, dir, state, replicas, bytes, [free, total])| {
            json!({
                "broker": node, "logDir": dir, "state": state, "replicas": replicas, "bytes": bytes,
                "freeBytes": free, "totalBytes": total,
            })
        });
        return output::json(&objects.collect()).and(outcome);
    }
    let rows = totals.map(|(node, dir, state, replicas, bytes, space)| {
        let [free, total] = space.map(|it| output::or_dash(it.map(size::text)));
        vec![
            node.to_string(),
            dir.to_owned(),
            state.to_owned(),
            replicas.to_string(),
            size::text(bytes),
            free,
            total,
        ]
    });
    output::table(&["NODE", "DIRECTORY", "STATE", "REPLICAS", "SIZE", "FREE", "TOTAL"], rows.collect())
        .and(outcome)
}

pub async fn describe(mut cluster: ClusterClient, arguments: &DescribeArguments) -> CommandResult {
    let (mut brokers, outcome) = fetch(&mut cluster, &arguments.brokers.broker).await?;
    let partitions = arguments.partitions.with_topics(&arguments.topic_list);
    if !partitions.is_empty() {
        let selected = partitions.fetch(&mut cluster, "describe the log directories").await?;
        for topic in brokers.iter_mut().flat_map(|(_, dirs)| dirs).flat_map(|dir| &mut dir.topics) {
            let name = &topic.name;
            topic.partitions.retain(|log| {
                partitions::name(name, log.partition_index).is_ok_and(|it| selected.contains(&it))
            });
        }
    }
    if arguments.brokers.target.json {
        let brokers = brokers.iter().map(|(node, dirs)| {
            object(json!({ "broker": node }), "logDirs", dirs.iter().map(to_json).collect())
        });
        return output::json(&object(json!({ "version": 1 }), "brokers", brokers.collect())).and(outcome);
    }
    print_table(&brokers, arguments.sort).and(outcome)
}

async fn fetch(cluster: &mut ClusterClient, requested: &[i32]) -> CommandResult<Described> {
    let nodes = ClusterNodes::fetch(cluster).await?;
    if let Some(&id) = requested.iter().find(|id| nodes.get(**id).is_none()) {
        return Err(nodes.unknown(id).into());
    }
    let (mut brokers, mut outcome) = (Vec::new(), Ok(()));
    for node in nodes.nodes.iter().filter(|it| requested.is_empty() || requested.contains(&it.broker_id.0)) {
        let id = node.broker_id.0;
        if node.is_fenced && requested.is_empty() {
            print_note(format_args!("broker {id} is down or fenced, and is not shown"));
            continue;
        }
        match fetch_one(&nodes, cluster, id).await {
            Ok(dirs) => brokers.push((id, dirs)),
            Err(failure) => record_failure(&mut outcome, failure),
        }
    }
    Ok((brokers, outcome))
}

async fn fetch_one(
    nodes: &ClusterNodes,
    cluster: &ClusterClient,
    id: i32,
) -> CommandResult<Vec<DescribeLogDirsResult>> {
    let mut dirs =
        log_dirs::describe(&mut nodes.client(cluster, id)?, Destination::Any, NodeId::new(id)).await?;
    dirs.sort_by(|one, other| one.log_dir.cmp(&other.log_dir));
    Ok(dirs)
}

/// Returns each replica in a directory with its topic, in order.
fn logs(dir: &DescribeLogDirsResult) -> impl Iterator<Item = (&str, &DescribeLogDirsPartition)> {
    let logs =
        dir.topics.iter().flat_map(|topic| topic.partitions.iter().map(|log| (topic.name.as_str(), log)));
    let mut logs: Vec<_> = logs.collect();
    logs.sort_by_key(|(topic, log)| (*topic, log.partition_index));
    logs.into_iter()
}

fn bytes(log: &DescribeLogDirsPartition) -> u64 {
    u64::try_from(log.partition_size).unwrap_or(0)
}

/// Adds a field without the copy that `json!` would make of it.
fn object(mut object: Value, key: &str, value: Value) -> Value {
    object[key] = value;
    object
}

/// Converts a directory to the format of Kafka's tool.
fn to_json(dir: &DescribeLogDirsResult) -> Value {
    let partitions = logs(dir).map(|(topic, log)| {
        json!({
            "partition": format!("{topic}-{}", log.partition_index), "size": log.partition_size,
            "offsetLag": log.offset_lag, "isFuture": log.is_future_key,
        })
    });
    let error =
        Some(ErrorCode::from_code(dir.error_code)).filter(|code| code.is_error()).map(ErrorCode::name);
    object(json!({ "logDir": dir.log_dir.as_str(), "error": error }), "partitions", partitions.collect())
}

fn print_table(brokers: &[(i32, Vec<DescribeLogDirsResult>)], order: Order) -> CommandResult {
    let mut replicas = Vec::new();
    for (node, dir) in brokers.iter().flat_map(|(node, dirs)| dirs.iter().map(move |dir| (node, dir))) {
        if dir.error_code != 0 {
            print_note(format_args!(
                "the log directory {} of broker {node} is offline",
                dir.log_dir.as_str()
            ));
        }
        replicas.extend(logs(dir).map(|(topic, log)| (node, dir.log_dir.as_str(), topic, log)));
    }
    match order {
        Order::Broker => {}
        Order::Partition => replicas.sort_by_key(|(_, _, topic, log)| (*topic, log.partition_index)),
        Order::Size => replicas.sort_by_key(|(.., log)| Reverse(log.partition_size)),
    }
    let rows = replicas.into_iter().map(|(node, dir, topic, log)| {
        let state = if log.is_future_key { "future" } else { "current" };
        let name = format!("{topic}-{}", log.partition_index);
        vec![
            node.to_string(),
            dir.to_owned(),
            name,
            state.to_owned(),
            log.offset_lag.to_string(),
            size::text(bytes(log)),
        ]
    });
    output::table(&["NODE", "DIRECTORY", "PARTITION", "STATE", "LAG", "SIZE"], rows.collect())
}
