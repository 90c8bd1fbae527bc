//! Lists, starts and cancels partition reassignments (KIP-455), and measures their progress.

use std::collections::BTreeMap;

use model::{ErrorCode, NodeId, TopicPartition};
use reassignment::PartitionMove;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest, topic,
};

use crate::failure::CommandResult;
use crate::legacy::check_retriable;
use crate::reassign::layout::{self, ReplicaSizes, name, nodes};
use client::ClusterClient;

/// Returns all reassignments in progress, without their sizes.
pub async fn list(cluster: &mut ClusterClient) -> CommandResult<Vec<PartitionMove>> {
    let (to, request) =
        (cluster.controller().await?, ListPartitionReassignmentsRequest::default().with_topics(None));
    let response = cluster.call(to, request).await?;
    check_retriable("list the reassignments", response.error_code, response.error_message.as_deref())?;
    let mut moves = Vec::new();
    for topic in &response.topics {
        for entry in &topic.partitions {
            let without = |excluded: &[BrokerId]| {
                nodes(&Vec::from_iter(entry.replicas.iter().copied().filter(|id| !excluded.contains(id))))
            };
            let (from, to) = (without(&entry.adding_replicas), without(&entry.removing_replicas));
            moves.push(PartitionMove {
                partition: name(&topic.name, entry.partition_index)?,
                from,
                to,
                bytes: 0,
            });
        }
    }
    Ok(moves)
}

/// Starts the reassignments.
pub async fn start(cluster: &mut ClusterClient, moves: &[PartitionMove]) -> CommandResult {
    let replicas =
        |planned: &PartitionMove| Some(planned.to.iter().map(|node| BrokerId(node.get())).collect());
    alter(cluster, moves, replicas, "move").await.map(drop)
}

/// Cancels the reassignments. Returns the partitions that were reverted, which excludes those that completed
/// in the meantime.
pub async fn cancel(
    cluster: &mut ClusterClient,
    moves: &[PartitionMove],
) -> CommandResult<Vec<TopicPartition>> {
    alter(cluster, moves, |_| None, "cancel the reassignment of").await
}

async fn alter(
    cluster: &mut ClusterClient,
    moves: &[PartitionMove],
    replicas: fn(&PartitionMove) -> Option<Vec<BrokerId>>,
    verb: &str,
) -> CommandResult<Vec<TopicPartition>> {
    let one = |it: &PartitionMove| {
        ReassignablePartition::default()
            .with_partition_index(it.partition.partition.get())
            .with_replicas(replicas(it))
    };
    let topics = by_topic(moves).map(|(name, moves)| {
        ReassignableTopic::default().with_name(topic(name)).with_partitions(moves.iter().map(one).collect())
    });
    let request = AlterPartitionReassignmentsRequest::default().with_topics(topics.collect());
    let to = cluster.controller().await?;
    let response = cluster.call(to, request).await?;
    check_retriable(&format!("{verb} partitions"), response.error_code, response.error_message.as_deref())?;
    let mut altered = Vec::new();
    for topic in &response.responses {
        for entry in
            topic.partitions.iter().filter(|it| it.error_code != ErrorCode::NoReassignmentInProgress.code())
        {
            let partition = name(&topic.name, entry.partition_index)?;
            check_retriable(
                &format!("{verb} {partition}"),
                entry.error_code,
                entry.error_message.as_deref(),
            )?;
            altered.push(partition);
        }
    }
    Ok(altered)
}

/// Groups consecutive moves of the same topic, as requests require.
pub fn by_topic(moves: &[PartitionMove]) -> impl Iterator<Item = (&str, &[PartitionMove])> {
    let topics = moves.chunk_by(|one, next| one.partition.topic == next.partition.topic);
    topics.map(|moves| (moves[0].partition.topic.as_str(), moves))
}

/// Returns the bytes that the adding replicas of each move have copied. A replica on a fenced broker counts
/// as 0.
pub async fn copied_bytes_per_move(
    cluster: &mut ClusterClient,
    moves: &[PartitionMove],
) -> CommandResult<Vec<u64>> {
    let mut sizes: BTreeMap<NodeId, ReplicaSizes> = BTreeMap::new();
    for node in cluster.unfenced_brokers().await? {
        if moves.iter().flat_map(PartitionMove::adding).any(|added| added == node) {
            sizes.insert(node, layout::sizes(&layout::log_dirs(cluster, node).await?)?);
        }
    }
    let copied_bytes = |it: &PartitionMove| {
        it.adding().filter_map(|node| Some(it.bytes.min(*sizes.get(&node)?.get(&it.partition)?))).sum()
    };
    Ok(moves.iter().map(copied_bytes).collect())
}
