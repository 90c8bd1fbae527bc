//! Reads the replicas and leaders of partitions, and converts partition names for requests and responses.

use std::collections::BTreeMap;

use model::{ErrorCode, NodeId, PartitionIndex, TopicName, TopicPartition};
use reassignment::PartitionLayout;
use wire::messages::BrokerId;

use crate::batch::group_by;
use crate::cluster_client::ClusterClient;
use crate::error::{Error, Resource, Result};

/// Partitions with their replicas and leaders.
pub type Partitions = BTreeMap<TopicPartition, PartitionLayout>;

/// Returns the partitions of these topics, or of all topics, without their sizes. Unknown topics are omitted.
pub async fn describe(cluster: &mut ClusterClient, topics: Option<&[String]>) -> Result<Partitions> {
    let mut partitions = BTreeMap::new();
    for topic in cluster.metadata(topics, false).await?.topics {
        let topic_name = topic.name.ok_or_else(Error::unexpected_response)?;
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            Resource::topic(&topic_name).check("describe the topic", topic.error_code, None)?;
        }
        for entry in topic.partitions {
            let (name, replicas) = (name(&topic_name, entry.partition_index)?, nodes(&entry.replica_nodes));
            if replicas.is_empty() || (1..replicas.len()).any(|at| replicas[..at].contains(&replicas[at])) {
                return Err(Error::Rejected(format!(
                    "invalid assignment of {name}: it has no replicas or a duplicate one"
                )));
            }
            let (isr, leader) = (nodes(&entry.isr_nodes), NodeId::from_wire(entry.leader_id.0));
            partitions.insert(name, PartitionLayout { replicas, isr, leader, bytes: 0 });
        }
    }
    Ok(partitions)
}

/// Converts a topic name and partition index from a response.
pub fn name(topic: &str, index: i32) -> Result<TopicPartition> {
    let topic = TopicName::new(topic).map_err(|_| Error::unexpected_response())?;
    Ok(TopicPartition { topic, partition: PartitionIndex::new(index) })
}

/// Converts broker ids from a response.
pub(crate) fn nodes(ids: &[BrokerId]) -> Vec<NodeId> {
    ids.iter().map(|id| NodeId::new(id.0)).collect()
}

/// Returns the distinct topics of the partitions.
pub fn topics_of<'a>(names: impl IntoIterator<Item = &'a TopicPartition>) -> Vec<String> {
    by_topic(names).into_keys().map(str::to_owned).collect()
}

/// Groups partition indexes by topic, as requests require.
pub fn by_topic<'a>(names: impl IntoIterator<Item = &'a TopicPartition>) -> BTreeMap<&'a str, Vec<i32>> {
    group_by(names.into_iter().map(|name| (name.topic.as_str(), name.partition.get())))
}
