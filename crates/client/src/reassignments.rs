//! Lists partition reassignments (KIP-455).

use model::{NodeId, PartitionIndex, TopicName, TopicPartition};
use reassignment::PartitionMove;
use wire::messages::{BrokerId, ListPartitionReassignmentsRequest};

use crate::cluster_client::ClusterClient;
use crate::error::{Error, Resource, Result};

/// Returns all reassignments in progress, without their sizes.
pub async fn list(cluster: &mut ClusterClient) -> Result<Vec<PartitionMove>> {
    let to = cluster.controller().await?;
    let response = cluster.call(to, ListPartitionReassignmentsRequest::default().with_topics(None)).await?;
    Resource::Cluster
        .check("list the reassignments", response.error_code, response.error_message.as_deref())
        .map_err(Error::retriable)?;
    let mut moves = Vec::new();
    for topic in &response.topics {
        let name = TopicName::new(topic.name.as_str()).map_err(|_| Error::unexpected_response())?;
        for entry in &topic.partitions {
            let without = |excluded: &[BrokerId]| {
                entry
                    .replicas
                    .iter()
                    .filter(|id| !excluded.contains(id))
                    .map(|id| NodeId::new(id.0))
                    .collect()
            };
            let partition =
                TopicPartition { topic: name.clone(), partition: PartitionIndex::new(entry.partition_index) };
            let (from, to) = (without(&entry.adding_replicas), without(&entry.removing_replicas));
            moves.push(PartitionMove { partition, from, to, bytes: 0 });
        }
    }
    Ok(moves)
}
