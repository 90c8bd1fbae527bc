//! The filters of `kastle topics list` and `kastle topics describe`, with the definitions of Kafka's tool.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use client::ClusterClient;
use client::configs::{self, Configs, DescribeOptions, EntityType, TOPIC_SOURCE};
use client::reassignments;
use regex::Regex;
use wire::messages::MetadataResponse;
use wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

use crate::failure::{CommandResult, print_note};

/// The time after which the controller counts as unavailable, and reassignments are not considered.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Args, Clone)]
pub struct TopicFilter {
    /// Select topics whose whole name matches this regular expression.
    #[arg(long, alias = "regex", value_name = "REGEX", value_parser = parse_pattern)]
    pub pattern: Option<Regex>,
    /// Exclude internal topics.
    #[arg(long)]
    exclude_internal: bool,
    /// Select partitions with a replica that is not in the ISR, other than one that a reassignment adds.
    #[arg(long, alias = "under-replicated-partitions")]
    under_replicated: bool,
    /// Select partitions without a leader.
    #[arg(long, aliases = ["unavailable", "unavailable-partitions"])]
    offline: bool,
    /// Select partitions whose ISR is smaller than min.insync.replicas.
    #[arg(long, alias = "under-min-isr-partitions")]
    under_min_isr: bool,
    /// Select partitions whose ISR is as large as min.insync.replicas.
    #[arg(long, alias = "at-min-isr-partitions")]
    at_min_isr: bool,
    /// Select topics that have configs of their own.
    #[arg(long, alias = "topics-with-overrides")]
    with_overrides: bool,
    /// Select the topic with this id.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    topic_id: Option<String>,
}

impl TopicFilter {
    /// Returns the selected topics in order, each with the partitions that are in any of the selected states. A
    /// topic with an error is kept, for the caller to report.
    pub async fn apply(
        &self,
        cluster: &mut ClusterClient,
        metadata: MetadataResponse,
    ) -> CommandResult<Vec<SelectedTopic>> {
        let mut topics = metadata.topics;
        topics.retain(|topic| {
            let has_id = |id: &String| wire::messages::from_wire_uuid(topic.topic_id).to_string() == *id;
            !(self.exclude_internal && topic.is_internal)
                && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(name(topic)))
                && self.topic_id.as_ref().is_none_or(has_id)
        });
        if topics.is_empty() && self.pattern.is_some() {
            print_note(
                "no topic matches; the pattern is a regular expression for the whole name, such as 'orders.*'",
            );
        }
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        if self.with_overrides {
            let overridden = with_overrides(cluster, &names(&topics)).await?;
            topics.retain(|topic| topic.error_code != 0 || overridden.contains(name(topic)));
        }
        let mut min_isr: BTreeMap<String, usize> = BTreeMap::new();
        if self.under_min_isr || self.at_min_isr {
            for (name, value) in
                configs::topic_values(cluster, &names(&topics), "min.insync.replicas").await?
            {
                min_isr.extend(value?.parse().ok().map(|value| (name, value)));
            }
        }
        let lacks_replicas = |it: &MetadataResponsePartition| it.isr_nodes.len() < it.replica_nodes.len();
        let needs_moves =
            self.under_replicated && topics.iter().flat_map(|it| &it.partitions).any(lacks_replicas);
        let adding = if needs_moves { adding_replicas(cluster).await } else { BTreeMap::new() };
        let selects_states = self.under_replicated || self.offline || self.under_min_isr || self.at_min_isr;
        let selected = topics.into_iter().filter_map(|mut topic| {
            let (name, partition_count) = (name(&topic).to_owned(), topic.partitions.len());
            let (min_isr, adding) = (min_isr.get(&name).copied(), adding.get(&name));
            topic.partitions.retain(|it| {
                let (isr, adding) = (it.isr_nodes.len(), adding.and_then(|of| of.get(&it.partition_index)));
                let is_offline = !metadata.brokers.iter().any(|broker| broker.node_id == it.leader_id);
                !selects_states
                    || (self.under_replicated && isr + adding.unwrap_or(&0) < it.replica_nodes.len())
                    || (self.offline && is_offline)
                    || (self.under_min_isr && (is_offline || Some(isr) < min_isr))
                    || (self.at_min_isr && Some(isr) == min_isr)
            });
            topic.partitions.sort_by_key(|it| it.partition_index);
            let is_selected = !selects_states || !topic.partitions.is_empty() || topic.error_code != 0;
            is_selected.then_some(SelectedTopic { name, partition_count, metadata: topic })
        });
        Ok(selected.collect())
    }
}

/// A topic with its selected partitions.
pub struct SelectedTopic {
    pub name: String,
    /// The number of all its partitions.
    pub partition_count: usize,
    pub metadata: MetadataResponseTopic,
}

/// Parses a pattern that must match a whole topic name, as in Kafka.
pub fn parse_pattern(text: &str) -> Result<Regex, String> {
    let anchored = Regex::new(text).and_then(|_| Regex::new(&format!("^(?:{text})$")));
    anchored.map_err(|error| {
        let cause = error.to_string();
        let cause = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("{cause}; expected a regular expression, such as 'orders.*'")
    })
}

fn name(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}

fn names(topics: &[MetadataResponseTopic]) -> Vec<String> {
    topics.iter().filter(|topic| topic.error_code == 0).map(|topic| name(topic).to_owned()).collect()
}

async fn with_overrides(cluster: &mut ClusterClient, names: &[String]) -> CommandResult<BTreeSet<String>> {
    let mut overridden = BTreeSet::new();
    let collect = |name: String, configs: client::Result<Configs>| -> client::Result {
        overridden.extend(configs?.iter().any(|it| it.config_source == TOPIC_SOURCE).then_some(name));
        Ok(())
    };
    configs::describe_each(cluster, (EntityType::Topic, names), DescribeOptions::default(), collect).await?;
    Ok(overridden)
}

/// Returns the number of replicas that reassignments add, by topic and partition. Empty if the controller is
/// unavailable or denies the request: then more partitions are selected, never fewer.
async fn adding_replicas(cluster: &mut ClusterClient) -> BTreeMap<String, BTreeMap<i32, usize>> {
    let moves = tokio::time::timeout(CONTROLLER_TIMEOUT, reassignments::list(cluster)).await;
    let mut adding: BTreeMap<String, BTreeMap<i32, usize>> = BTreeMap::new();
    for it in moves.into_iter().flatten().flatten() {
        adding
            .entry(it.partition.topic.to_string())
            .or_default()
            .insert(it.partition.partition.get(), it.adding().count());
    }
    adding
}
