//! Lists, starts and cancels partition reassignments (KIP-455), and measures their progress.

pub mod cordons;
pub mod dir_moves;
mod execution;
pub mod layout;
pub mod throttles;

use std::collections::BTreeMap;

use model::{ErrorCode, TopicPartition};
use reassignment::PartitionMove;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest};

pub use self::execution::Execution;
use crate::batch::request_topics;
use crate::cluster_client::ClusterClient;
use crate::error::{Error, Resource, Result};
use crate::log_dirs::BrokerDirs;
use crate::partitions::{name, nodes};

/// The number of reassignments in one request. Kafka's controller rejects more than 10,000.
const MOVES_PER_REQUEST: usize = 5_000;

/// The change that a request makes to each of its partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Alteration {
    Start,
    StartWithSameFactor,
    Cancel,
}

/// Returns all reassignments in progress, without their sizes.
pub async fn list(cluster: &mut ClusterClient) -> Result<Vec<PartitionMove>> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let to = cluster.controller().await?;
    let response = cluster.call(to, request.with_timeout_ms(cluster.operation_timeout_ms())).await?;
    Resource::Cluster
        .check("list the reassignments", response.error_code, response.error_message.as_deref())
        .map_err(Error::retriable)?;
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

/// Starts reassignments, which may add or remove replicas. After an error, some of them may have started.
pub async fn start(cluster: &mut ClusterClient, moves: &[PartitionMove]) -> Result {
    alter(cluster, moves, Alteration::Start).await.map(drop)
}

/// Like [`start`], but the controller rejects a change of the replication factor (KIP-860).
pub async fn start_with_same_factor(cluster: &mut ClusterClient, moves: &[PartitionMove]) -> Result {
    alter(cluster, moves, Alteration::StartWithSameFactor).await.map(drop)
}

/// Cancels the reassignments. Returns the partitions that were reverted, which excludes those that completed
/// in the meantime.
pub async fn cancel(cluster: &mut ClusterClient, moves: &[PartitionMove]) -> Result<Vec<TopicPartition>> {
    alter(cluster, moves, Alteration::Cancel).await
}

async fn alter(
    cluster: &mut ClusterClient,
    moves: &[PartitionMove],
    alteration: Alteration,
) -> Result<Vec<TopicPartition>> {
    let verb = if alteration == Alteration::Cancel { "cancel the reassignment of" } else { "move" };
    let mut altered = Vec::new();
    for moves in moves.chunks(MOVES_PER_REQUEST) {
        let request = request(moves, alteration).with_timeout_ms(cluster.operation_timeout_ms());
        let to = cluster.controller().await?;
        let response = cluster.call(to, request).await?;
        Resource::Cluster
            .check(&format!("{verb} partitions"), response.error_code, response.error_message.as_deref())
            .map_err(Error::retriable)?;
        for topic in &response.responses {
            for entry in topic
                .partitions
                .iter()
                .filter(|it| it.error_code != ErrorCode::NoReassignmentInProgress.code())
            {
                Resource::Partition(topic.name.to_string(), entry.partition_index)
                    .check(verb, entry.error_code, entry.error_message.as_deref())
                    .map_err(Error::retriable)?;
                altered.push(name(&topic.name, entry.partition_index)?);
            }
        }
    }
    Ok(altered)
}

fn request(moves: &[PartitionMove], alteration: Alteration) -> AlterPartitionReassignmentsRequest {
    let partitions = moves.iter().map(|it| {
        let replicas = (alteration != Alteration::Cancel)
            .then(|| it.to.iter().map(|node| BrokerId(node.get())).collect());
        let partition = ReassignablePartition::default().with_partition_index(it.partition.partition.get());
        (it.partition.topic.as_str(), partition.with_replicas(replicas))
    });
    let entry = |name, all| ReassignableTopic::default().with_name(name).with_partitions(all);
    AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(alteration != Alteration::StartWithSameFactor)
        .with_topics(request_topics(partitions, entry))
}

/// Returns the bytes that the adding replicas of each move have copied. A replica on a fenced broker counts
/// as 0.
pub async fn copied_bytes_per_move(cluster: &mut ClusterClient, moves: &[PartitionMove]) -> Result<Vec<u64>> {
    let mut brokers = BTreeMap::new();
    for node in cluster.unfenced_brokers().await? {
        if moves.iter().flat_map(PartitionMove::adding).any(|added| added == node) {
            brokers.insert(node, BrokerDirs::read(cluster, node).await?.replicas);
        }
    }
    let copied_bytes = |it: &PartitionMove| {
        it.adding()
            .filter_map(|node| Some(it.bytes.min(brokers.get(&node)?.get(&it.partition)?.bytes())))
            .sum()
    };
    Ok(moves.iter().map(copied_bytes).collect())
}
