//! Observes the partitions in a Metadata response, with their topics' settings and their reassignments.

use std::collections::BTreeMap;
use std::time::Duration;

use diagnosis::health::{PartitionObservation, TopicObservation, TopicSettings};
use reassignment::PartitionMove;
use wire::messages::MetadataResponse;
use wire::messages::metadata_response::MetadataResponseTopic;

use super::visit::{self, within};
use crate::cluster_client::ClusterClient;
use crate::configs;
use crate::error::Result;

/// The number of topics per DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;
const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// Returns the topics by name, and the failure to read the settings of those that `needs_settings` selects.
pub(super) async fn observe(
    client: &mut ClusterClient,
    metadata: &MetadataResponse,
    needs_settings: fn(&MetadataResponseTopic) -> bool,
    timeout: Duration,
) -> (Vec<TopicObservation>, Result) {
    let named = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic)));
    let named: BTreeMap<String, _> = named.collect();
    let names: Vec<String> = named.iter().filter(|it| needs_settings(it.1)).map(|it| it.0.clone()).collect();
    let mut outcome = Ok(());
    let (mut settings, mut missing) =
        (BTreeMap::new(), "the broker did not describe the configs of some topics".to_owned());
    for names in names.chunks(TOPICS_PER_REQUEST) {
        match within(timeout, configs::describe_topics(client, names, &[MIN_ISR, UNCLEAN_ELECTION])).await {
            Ok(results) => settings.extend(results.into_iter().map(|(name, result)| {
                let values = visit::config_values(result, "DescribeConfigs on some topics");
                let parsed = values.map(|values| TopicSettings {
                    min_isr: values.get(MIN_ISR).and_then(|value| value.parse().ok()).unwrap_or(1),
                    allows_unclean_election: values
                        .get(UNCLEAN_ELECTION)
                        .is_some_and(|it| it.eq_ignore_ascii_case("true")),
                });
                (name, parsed)
            })),
            Err(error) => {
                missing = format!("{missing}: {error}");
                outcome = Err(error);
                break;
            }
        }
    }
    let topics = named.into_iter().map(|(name, topic)| {
        let partitions = topic.partitions.iter().map(|it| PartitionObservation {
            index: it.partition_index,
            has_leader: it.leader_id.0 >= 0,
            replicas: it.replica_nodes.len(),
            isr: it.isr_nodes.len(),
            copying_to: Vec::new(),
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_by_key(|partition| partition.index);
        let settings = settings.remove(&name).unwrap_or_else(|| Err(missing.clone()));
        TopicObservation { name, partitions, settings }
    });
    (topics.collect(), outcome)
}

/// Marks the replicas that a reassignment adds and that are not in the ISR yet.
pub(super) fn add_reassignments(
    topics: &mut [TopicObservation],
    metadata: &MetadataResponse,
    moves: &[PartitionMove],
) {
    let moves: BTreeMap<_, _> =
        moves.iter().map(|it| ((it.partition.topic.as_str(), it.partition.partition.get()), it)).collect();
    for topic in &metadata.topics {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        let Ok(at) = topics.binary_search_by(|it| it.name.as_str().cmp(name)) else { continue };
        for listed in &topic.partitions {
            let Some(running) = moves.get(&(name, listed.partition_index)) else { continue };
            let is_copying = |id: &i32| {
                listed.replica_nodes.iter().any(|it| it.0 == *id)
                    && listed.isr_nodes.iter().all(|it| it.0 != *id)
            };
            if let Some(partition) =
                topics[at].partitions.iter_mut().find(|it| it.index == listed.partition_index)
            {
                partition.copying_to = running.adding().map(|id| id.get()).filter(is_copying).collect();
            }
        }
    }
}
