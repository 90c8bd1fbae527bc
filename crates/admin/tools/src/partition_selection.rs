//! Selects partitions by `TOPIC[:0,2]` arguments or by a file, and checks that they exist.
//!
//! A selection that names an unknown partition fails as a whole, before a command changes anything.

pub mod file;

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use client::ClusterClient;
use model::{PartitionIndex, TopicName, TopicPartition};

use crate::failure::{CommandResult, Failure};
use crate::groups::selection::TopicSelection;

/// The maximum number of partitions that a message lists.
const LISTED_MAX: usize = 3;

#[derive(Args)]
pub struct PartitionArguments {
    /// Topics, each optionally with partitions.
    #[arg(value_name = "TOPIC[:0,2]")]
    topics: Vec<TopicSelection>,
    /// Select only these partitions of the topics.
    #[arg(long, short, value_name = "0,2", value_delimiter = ',', requires = "topics")]
    partition: Vec<i32>,
}

impl PartitionArguments {
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// Returns the selection with more whole topics.
    pub fn with_topics(&self, names: &[String]) -> Self {
        let whole = names.iter().map(|name| TopicSelection { topic: name.clone(), partitions: Vec::new() });
        Self { topics: self.topics.iter().cloned().chain(whole).collect(), partition: self.partition.clone() }
    }

    pub fn topic_names(&self) -> Vec<String> {
        let names: BTreeSet<&String> = self.topics.iter().map(|it| &it.topic).collect();
        names.into_iter().cloned().collect()
    }

    /// Returns the selected partitions of the cluster. `action` completes "cannot ..." in errors.
    pub async fn fetch(
        &self,
        cluster: &mut ClusterClient,
        action: &str,
    ) -> CommandResult<BTreeSet<TopicPartition>> {
        self.resolve(&client::partitions::describe(cluster, Some(&self.topic_names())).await?, action)
    }

    /// Returns the selected partitions among the `existing` ones. `action` completes "cannot ..." in errors.
    pub fn resolve<V>(
        &self,
        existing: &BTreeMap<TopicPartition, V>,
        action: &str,
    ) -> CommandResult<BTreeSet<TopicPartition>> {
        let mut selected = BTreeSet::new();
        for TopicSelection { topic, partitions } in &self.topics {
            if !partitions.is_empty() && !self.partition.is_empty() {
                return Err(Failure::usage(format!(
                    "cannot {action}: the partitions of {topic} are given twice; use TOPIC:0,2 or --partition"
                )));
            }
            let topic = TopicName::new(topic)
                .map_err(|error| Failure::usage(format!("cannot {action}: invalid topic name: {error}")))?;
            let named =
                |index| TopicPartition { topic: topic.clone(), partition: PartitionIndex::new(index) };
            if partitions.is_empty() && self.partition.is_empty() {
                selected.insert(named(0));
                selected.extend(existing.range(named(0)..=named(i32::MAX)).map(|(name, _)| name.clone()));
            }
            selected.extend(partitions.iter().chain(&self.partition).copied().map(named));
        }
        check_existing(&selected, existing, action)?;
        Ok(selected)
    }
}

/// Fails at the first partition that is not among the `existing` ones.
pub fn check_existing<'a, V>(
    names: impl IntoIterator<Item = &'a TopicPartition>,
    existing: &BTreeMap<TopicPartition, V>,
    action: &str,
) -> CommandResult {
    let Some(name) = names.into_iter().find(|name| !existing.contains_key(name)) else { return Ok(()) };
    let (topic, index) = (&name.topic, name.partition);
    let looks_like_partition = topic.as_str().rsplit_once('-').filter(|(_, it)| it.parse::<u32>().is_ok());
    let cause = match (existing.keys().rfind(|it| it.topic == *topic), looks_like_partition) {
        (Some(last), _) => format!("{topic} has no partition {index}; choose 0 to {}", last.partition),
        (None, Some((prefix, index))) => {
            format!(
                "there is no topic {topic}; see `kastle topics list`, or write {prefix}:{index} for a partition"
            )
        }
        (None, None) => format!("there is no topic {topic}; see `kastle topics list`"),
    };
    Err(Failure::rejected(format!("cannot {action}: {cause}")))
}

/// Names the first few partitions for a message: `a-0,a-1,a-2 and 5 more`.
pub fn summary<'a>(names: impl IntoIterator<Item = &'a TopicPartition>) -> String {
    let mut names = names.into_iter();
    let listed = crate::output::list(names.by_ref().take(LISTED_MAX));
    match names.count() {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}
