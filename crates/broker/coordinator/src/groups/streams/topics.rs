//! Resolves a topology against the cluster's topics: the number of tasks, and the missing internal topics.
//!
//! ```text
//!   source topics ------------> subtopology --+--> changelog topics     as many partitions as its sources
//!   repartition topics -------^               +--> repartition topics   as configured, or like its sources
//! ```
//!
//! Repartition and changelog topics are internal to the application, and are created if they are missing.
//! Problems are reported with Kafka's statuses and messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use record_schemas::offsets::{StreamsSubtopology, StreamsTopic};

use crate::groups::cluster::ClusterView;
use crate::groups::error::GroupError;
use crate::groups::streams::StreamsTopology;

/// Maximum number of topic names in a status message.
const NAMES_LISTED_MAX: usize = 3;

/// The status codes of a heartbeat response, with Kafka's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatus {
    /// The member runs an older topology epoch.
    StaleTopology = 0,
    /// Source topics do not exist.
    MissingSourceTopics = 1,
    /// Copartitioned or internal topics have the wrong partition counts.
    IncorrectlyPartitionedTopics = 2,
    /// Internal topics have yet to be created.
    MissingInternalTopics = 3,
    /// A member requested the shutdown of the whole application.
    ShutdownApplication = 4,
    /// The assignment is postponed.
    AssignmentDelayed = 5,
    /// The member lacks client tags for rack-aware standby assignment.
    MissingClientTags = 6,
}

/// The reason why tasks cannot be assigned yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicProblem {
    /// The status code.
    pub status: StreamsStatus,
    /// The status message.
    pub detail: String,
}

/// A topology resolved against the cluster's topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfiguredTopology {
    /// The task count of each subtopology. Empty while source topics are missing or partition counts
    /// conflict.
    pub tasks: BTreeMap<Arc<str>, i32>,
    /// The required partition count of each internal topic.
    pub partitions: BTreeMap<String, i32>,
    /// The internal topics that do not exist.
    pub missing: Vec<StreamsTopic>,
    /// The problem that blocks the assignment, if any.
    pub problem: Option<TopicProblem>,
}

/// Iterates over the topics that a subtopology consumes.
pub(crate) fn sources(subtopology: &StreamsSubtopology) -> impl Iterator<Item = &str> {
    let internal = subtopology.repartition_source_topics.iter().map(|topic| topic.name.as_str());
    subtopology.source_topics.iter().map(String::as_str).chain(internal)
}

/// Returns the topics that must exist for the application to run.
pub(crate) fn required(topology: &StreamsTopology) -> BTreeSet<&str> {
    let all = topology.subtopologies.iter().flat_map(|it| {
        let changelogs = it.state_changelog_topics.iter().map(|topic| topic.name.as_str());
        sources(it).chain(changelogs)
    });
    all.collect()
}

/// Resolves a topology. Fails if it is invalid regardless of the cluster's topics.
pub(crate) fn configure(
    topology: &StreamsTopology,
    cluster: &dyn ClusterView,
) -> Result<ConfiguredTopology, GroupError> {
    let sources = topology.subtopologies.iter().flat_map(|it| &it.source_topics);
    let missing: BTreeSet<&str> =
        sources.map(String::as_str).filter(|topic| cluster.topic(topic).is_none()).collect();
    if !missing.is_empty() {
        let detail = format!("Source topics {} are missing.", summarize_names(missing));
        return Ok(blocked(TopicProblem { status: StreamsStatus::MissingSourceTopics, detail }));
    }
    let mut counts = PartitionCounts { topology, cluster, decided: BTreeMap::new() };
    counts.decide_repartition_topics()?;
    match counts.enforce_copartitioning()? {
        Some(problem) => Ok(blocked(problem)),
        None => counts.finish(),
    }
}

fn blocked(problem: TopicProblem) -> ConfiguredTopology {
    ConfiguredTopology { problem: Some(problem), ..ConfiguredTopology::default() }
}

fn invalid(text: impl Into<String>) -> GroupError {
    GroupError::InvalidTopology(text.into())
}

/// Formats the first names of a list and the number of the others.
fn summarize_names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    let listed = names[..names.len().min(NAMES_LISTED_MAX)].join(", ");
    match names.len() - names.len().min(NAMES_LISTED_MAX) {
        0 => listed,
        more => format!("{listed} and {more} additional topics"),
    }
}

/// The partition counts of internal topics, as far as they are decided.
struct PartitionCounts<'a> {
    topology: &'a StreamsTopology,
    cluster: &'a dyn ClusterView,
    decided: BTreeMap<String, i32>,
}

impl<'a> PartitionCounts<'a> {
    /// Returns the actual or planned partition count of a topic.
    fn get(&self, topic: &str) -> Option<i32> {
        let existing = self.cluster.topic(topic).map(|topic| topic.partitions);
        existing.or_else(|| self.decided.get(topic).copied())
    }

    fn repartition_topics(&self) -> impl Iterator<Item = &'a StreamsTopic> + use<'a> {
        self.topology.subtopologies.iter().flat_map(|it| &it.repartition_source_topics)
    }

    /// Gives each repartition topic without a configured count the highest count of its writer's inputs.
    /// Those may be repartition topics too, so this iterates until all are decided.
    fn decide_repartition_topics(&mut self) -> Result<(), GroupError> {
        for topic in self.repartition_topics().filter(|topic| topic.partitions != 0) {
            self.decided.insert(topic.name.clone(), topic.partitions);
        }
        loop {
            let (mut has_undecided, mut made_progress) = (false, false);
            for subtopology in &self.topology.subtopologies {
                for sink in &subtopology.repartition_sink_topics {
                    if self.decided.contains_key(sink) {
                        continue;
                    }
                    match self.max_input_partitions(subtopology) {
                        Some(count) => {
                            self.decided.insert(sink.clone(), count);
                            made_progress = true;
                        }
                        None => has_undecided = true,
                    }
                }
            }
            if !has_undecided {
                break;
            }
            if !made_progress {
                return Err(invalid(
                    "Failed to compute number of partitions for all repartition topics. There may be loops in the topology that cannot be resolved.",
                ));
            }
        }
        match self.repartition_topics().all(|topic| self.decided.contains_key(&topic.name)) {
            true => Ok(()),
            false => Err(invalid(
                "Failed to compute number of partitions for all repartition topics, because a repartition source topic is never used as a sink topic.",
            )),
        }
    }

    /// Returns the highest known partition count of a subtopology's inputs.
    fn max_input_partitions(&self, subtopology: &StreamsSubtopology) -> Option<i32> {
        let internal = subtopology.repartition_source_topics.iter();
        let internal = internal.filter_map(|topic| self.decided.get(&topic.name).copied());
        internal.chain(subtopology.source_topics.iter().filter_map(|topic| self.get(topic))).max()
    }

    /// Checks that copartitioned topics have equal partition counts, and adjusts repartition topics without a
    /// configured count.
    fn enforce_copartitioning(&mut self) -> Result<Option<TopicProblem>, GroupError> {
        for subtopology in &self.topology.subtopologies {
            for group in &subtopology.copartition_groups {
                let index = |position: &i16| usize::try_from(*position).ok();
                let external = group.source_topics.iter();
                let external = external
                    .map(|position| subtopology.source_topics.get(index(position)?).map(String::as_str));
                let internal = group.repartition_source_topics.iter();
                let internal = internal.map(|position| {
                    Some(subtopology.repartition_source_topics.get(index(position)?)?.name.as_str())
                });
                let topics: Option<BTreeSet<&str>> = external.chain(internal).collect();
                let topics = topics.ok_or_else(|| {
                    let id = &subtopology.subtopology_id;
                    invalid(format!("A copartition group of subtopology {id} names a topic that the subtopology does not read."))
                })?;
                if let Some(problem) = self.enforce(&topics)? {
                    return Ok(Some(problem));
                }
            }
        }
        Ok(None)
    }

    fn enforce(&mut self, topics: &BTreeSet<&str>) -> Result<Option<TopicProblem>, GroupError> {
        let all: BTreeMap<&str, bool> =
            self.repartition_topics().map(|topic| (topic.name.as_str(), topic.partitions != 0)).collect();
        let counts_of = |topics: &mut dyn Iterator<Item = &'a str>| -> BTreeMap<&'a str, i32> {
            topics.map(|topic| (topic, self.get(topic).unwrap_or(0))).collect()
        };
        let internal = counts_of(&mut all.keys().copied().filter(|topic| topics.contains(topic)));
        let fixed = counts_of(&mut all.iter().filter(|(_, is_fixed)| **is_fixed).map(|(topic, _)| *topic));
        let others: BTreeMap<&str, i32> = topics
            .iter()
            .filter(|topic| !internal.contains_key(*topic))
            .map(|topic| (*topic, self.get(topic).unwrap_or(0)))
            .collect();
        let reference = if others.is_empty() { &fixed } else { &others };
        let Some(&count) = reference.values().next().or_else(|| internal.values().max()) else {
            return Ok(None);
        };
        if reference.values().any(|other| *other != count) {
            let listed = if others.is_empty() { &internal } else { &others };
            let listed: Vec<String> =
                listed.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
            let detail = format!(
                "Following topics do not have the same number of partitions: [{{{}}}]",
                listed.join(", ")
            );
            return Ok(Some(TopicProblem { status: StreamsStatus::IncorrectlyPartitionedTopics, detail }));
        }
        if count == 0 {
            let names: Vec<&str> = internal.keys().copied().collect();
            let text = "All topics in the copartition group had undefined partition number";
            return Err(invalid(format!("{text}: [{}]", names.join(", "))));
        }
        for (topic, had) in internal {
            if all[topic] && had != count {
                let detail = format!(
                    "Number of partitions [{had}] of repartition topic [{topic}] doesn't match number of partitions [{count}] of the source topic."
                );
                return Ok(Some(TopicProblem {
                    status: StreamsStatus::IncorrectlyPartitionedTopics,
                    detail,
                }));
            }
            self.decided.insert(topic.to_owned(), count);
        }
        Ok(None)
    }

    /// Counts the tasks and finds the missing internal topics.
    fn finish(mut self) -> Result<ConfiguredTopology, GroupError> {
        let mut tasks = BTreeMap::new();
        for subtopology in &self.topology.subtopologies {
            let max = sources(subtopology).filter_map(|topic| self.get(topic)).max();
            let none =
                || invalid(format!("No source topics found for subtopology {}", subtopology.subtopology_id));
            let max = max.ok_or_else(none)?;
            tasks.insert(subtopology.subtopology_id.as_str().into(), max);
            for topic in &subtopology.state_changelog_topics {
                self.decided.insert(topic.name.clone(), max);
            }
        }
        let changelogs = self.topology.subtopologies.iter().flat_map(|it| &it.state_changelog_topics);
        let internal: BTreeMap<&str, &StreamsTopic> =
            self.repartition_topics().chain(changelogs).map(|topic| (topic.name.as_str(), topic)).collect();
        let mut missing = Vec::new();
        let mut partitions = BTreeMap::new();
        for (name, topic) in internal {
            let expected = if topic.partitions == 0 { self.decided[name] } else { topic.partitions };
            partitions.insert(name.to_owned(), expected);
            match self.cluster.topic(name).map(|topic| topic.partitions) {
                None => missing.push(StreamsTopic { partitions: expected, ..topic.clone() }),
                Some(found) if found != expected => {
                    let detail = format!(
                        "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                    );
                    return Ok(blocked(TopicProblem {
                        status: StreamsStatus::IncorrectlyPartitionedTopics,
                        detail,
                    }));
                }
                Some(_) => {}
            }
        }
        let problem = (!missing.is_empty()).then(|| {
            let names = missing.iter().map(|topic| topic.name.as_str());
            let detail = format!("Internal topics are missing: {}", summarize_names(names));
            TopicProblem { status: StreamsStatus::MissingInternalTopics, detail }
        });
        Ok(ConfiguredTopology { tasks, partitions, missing, problem })
    }
}
