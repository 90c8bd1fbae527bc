//! `kastle explain partition TOPIC [PARTITION]`: prints the current state and the recent changes with their causes.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::time::Duration;

use clap::Args;
use client::health::{RemovalWait, record_facts, removal_waits};
use client::topics::leader;
use client::{ClusterClient, Error, Resource};
use diagnosis::history::{Event, ResourceFilter, ResourceKind};
use model::ErrorCode;
use record_formats::time;
use serde_json::{Value, json};
use wire::messages::BrokerId;
use wire::messages::metadata_response::MetadataResponsePartition;

use crate::connection::ConnectionArguments;
use crate::explain::integrity;
use crate::failure::{CommandResult, Failure, print_line};
use crate::metadata_history::log::MetadataLog;
use crate::metadata_history::{format, keep_last};
use crate::{output, units};

/// The time for which a bootstrap server may be unresponsive.
pub(super) const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Args)]
pub struct Arguments {
    /// Topic, or TOPIC-PARTITION.
    topic: String,
    /// Partition; all partitions of the topic by default.
    #[arg(value_name = "PARTITION")]
    index: Option<i32>,
    /// Partition, in Kafka's spelling.
    #[arg(long, hide = true, conflicts_with = "index")]
    partition: Option<i32>,
    /// Start at this time (2026-01-31T08:30, in UTC without a zone) or this long ago (2h).
    #[arg(long, value_name = "TIME", value_parser = units::parse_time)]
    since: Option<i64>,
    /// Show only the last COUNT changes.
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    limit: usize,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

/// The most recent changes of some partitions.
pub(super) struct RecentChanges {
    pub(super) log: MetadataLog,
    pub(super) events: VecDeque<Event>,
    /// The number of older changes that did not fit.
    pub(super) omitted: usize,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    cluster.find_responsive(BOOTSTRAP_TIMEOUT).await?;
    let (topic, index, partitions) = resolve(&mut cluster, arguments).await?;
    let mut replicas = Vec::new();
    for partition in &partitions {
        replicas.extend(partition.replica_nodes.iter().map(|broker| (partition.partition_index, broker.0)));
    }
    let facts = Box::pin(record_facts(&mut cluster, &replicas)).await;
    let (integrity_lines, integrity_json) = integrity::describe(&facts, &topic, index);
    let mut waits = removal_waits(&facts, &topic, &replicas);
    waits.retain(|it| index.is_none_or(|index| it.partition == index));
    if !arguments.target.json {
        partitions.iter().try_for_each(|partition| print_line(state_line(&topic, partition)))?;
        integrity_lines.iter().try_for_each(print_line)?;
        for RemovalWait { partition, broker, reason } in &waits {
            print_line(format_args!("{topic}-{partition}  deletions wait on broker {broker}: {reason}"))?;
        }
    }
    let is_recent = |event: &Event| arguments.since.is_none_or(|since| event.time >= since);
    let RecentChanges { log, events, omitted } =
        recent_changes(&mut cluster, &topic, index, arguments.limit, &is_recent).await?;
    if arguments.target.json {
        output::json(&json!({
            "topic": topic, "partitions": partitions.iter().map(state_json).collect::<Value>(),
            "events": events.iter().map(format::event_json).collect::<Value>(), "omitted": omitted,
            "log": format::extent_json(&log), "deletion_waits": waits.iter().map(wait_json).collect::<Value>(),
            "integrity": integrity_json,
        }))?;
        return log.check_intact();
    }
    if omitted > 0 {
        print_line(format_args!("{omitted} earlier changes are not shown; raise --limit to see them"))?;
    }
    for Event { time, change, cause, .. } in &events {
        let name = format!("{topic}-{}", change.resource.partition.unwrap_or(-1));
        print_line(format_args!("{}  {name}  {}", time::text(*time), change.summary()))?;
        cause.iter().try_for_each(|cause| print_line(format_args!("  cause: {}", cause.text)))?;
    }
    if events.is_empty() && omitted == 0 {
        print_line("no changes in this period")?;
    }
    format::extent_lines(&log).iter().try_for_each(print_line)?;
    log.check_intact()
}

/// Returns the last `limit` changes of a topic's partitions that `is_selected` accepts.
pub(super) async fn recent_changes(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
    limit: usize,
    is_selected: &dyn Fn(&Event) -> bool,
) -> CommandResult<RecentChanges> {
    let mut log = MetadataLog::of_cluster(cluster, Some(topic)).await?;
    let filter = ResourceFilter {
        names: [(ResourceKind::Topic, topic.to_owned())].into(),
        partition,
        ..ResourceFilter::default()
    };
    let (mut events, mut count) = (VecDeque::new(), 0);
    let mut on_event = |event: Event| {
        if event.change.resource.kind == ResourceKind::Partition && is_selected(&event) {
            count += 1;
            keep_last(&mut events, event, limit);
        }
        Ok(ControlFlow::Continue(()))
    };
    log.replay(filter, &mut on_event).await?;
    Ok(RecentChanges { log, omitted: count - events.len(), events })
}

/// Returns the topic, the selected index, and the state of the selected partitions. `orders-3` is partition 3 of
/// `orders` if that exists, as in log lines and directory names, and otherwise a topic.
async fn resolve(
    cluster: &mut ClusterClient,
    arguments: &Arguments,
) -> CommandResult<(String, Option<i32>, Vec<MetadataResponsePartition>)> {
    let index = arguments.index.or(arguments.partition);
    let split = arguments.topic.rsplit_once(['-', ':']).filter(|_| index.is_none());
    let mut first_failure = None;
    if let Some((topic, index)) = split.and_then(|(topic, index)| Some((topic, index.parse().ok()?))) {
        match partitions(cluster, topic, Some(index)).await {
            Ok(found) => return Ok((topic.to_owned(), Some(index), found)),
            Err(failure) => first_failure = Some(failure),
        }
    }
    let found = partitions(cluster, &arguments.topic, index).await;
    Ok((arguments.topic.clone(), index, found.map_err(|failure| first_failure.unwrap_or(failure))?))
}

/// Returns the state of one partition or of all, ordered by index.
pub(super) async fn partitions(
    cluster: &mut ClusterClient,
    topic: &str,
    index: Option<i32>,
) -> CommandResult<Vec<MetadataResponsePartition>> {
    let response = cluster.metadata(Some(&[topic.to_owned()]), false).await?;
    let found = response.topics.into_iter().next().ok_or_else(Error::unexpected_response)?;
    let (code, mut partitions) = (ErrorCode::from_code(found.error_code), found.partitions);
    if code.is_error() && partitions.is_empty() {
        let failure = Failure::from(Resource::topic(topic).error("find the topic", code, None));
        return Err(match code {
            ErrorCode::UnknownTopicOrPartition => failure
                .with_hint("if it was deleted, `kastle metadata history --topic NAME` shows its history"),
            _ => failure,
        });
    }
    let last = partitions.len().saturating_sub(1);
    partitions.retain(|partition| index.is_none_or(|index| partition.partition_index == index));
    partitions.sort_by_key(|partition| partition.partition_index);
    match index.filter(|_| partitions.is_empty()) {
        Some(index) => Err(Failure::rejected(format!(
            "cannot find partition {index} of {topic}: its partitions are 0 to {last}"
        ))),
        None => Ok(partitions),
    }
}

fn state_line(topic: &str, partition: &MetadataResponsePartition) -> String {
    let leader = leader(partition).map_or_else(|| "none (offline)".to_owned(), |id| id.to_string());
    let mut isr = ids(&partition.isr_nodes);
    isr.sort_unstable();
    let isr = if isr.is_empty() { "none".to_owned() } else { output::list(isr) };
    let replicas = output::list(ids(&partition.replica_nodes));
    format!("{topic}-{}  leader {leader}  isr {isr}  replicas {replicas}", partition.partition_index)
}

fn state_json(partition: &MetadataResponsePartition) -> Value {
    json!({
        "partition": partition.partition_index, "leader": leader(partition),
        "isr": ids(&partition.isr_nodes), "replicas": ids(&partition.replica_nodes),
    })
}

fn wait_json(wait: &RemovalWait) -> Value {
    json!({"partition": wait.partition, "broker": wait.broker, "reason": wait.reason})
}

fn ids(nodes: &[BrokerId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}
