//! Reads a cluster's layout: brokers and partitions from the metadata, and sizes from each broker's log
//! directories.

use std::collections::{BTreeMap, BTreeSet};

use model::{ErrorCode, NodeId, PartitionIndex, TopicName, TopicPartition};
use reassignment::{BrokerAvailability, BrokerLayout, ClusterLayout, PartitionLayout};
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;
use wire::messages::{BrokerId, DescribeLogDirsRequest};

use crate::failure::{CommandResult, Failure};
use crate::legacy::{check, unexpected_response};
use crate::reassign::cordon;
use client::nodes::ClusterNodes;
use client::{ClusterClient, Destination, UnreachableRetry};

/// The size of each replica on a broker, in bytes.
pub type ReplicaSizes = BTreeMap<TopicPartition, u64>;

/// Reads the layout of the whole cluster. Retries while a failed broker is not yet fenced.
pub async fn layout(cluster: &mut ClusterClient) -> CommandResult<ClusterLayout> {
    // Fail at once if the whole cluster is unreachable.
    cluster.controller().await?;
    let mut retry = UnreachableRetry::default();
    loop {
        if let Some(layout) = retry.check(read_layout(cluster).await.map_err(crate::legacy::error)).await? {
            return Ok(layout);
        }
    }
}

async fn read_layout(cluster: &mut ClusterClient) -> CommandResult<ClusterLayout> {
    let mut layout =
        ClusterLayout { partitions: partitions(cluster, None).await?, ..ClusterLayout::default() };
    let mut unlisted = BTreeSet::new();
    for registered in ClusterNodes::fetch(cluster).await?.nodes {
        let node = NodeId::new(registered.broker_id.0);
        let mut broker =
            BrokerLayout { rack: registered.rack.map(|rack| rack.to_string()), ..BrokerLayout::default() };
        if !registered.is_fenced {
            let dirs = log_dirs(cluster, node).await?;
            broker.state = if cordon::is_cordoned(cluster, node, &dirs).await? {
                BrokerAvailability::Cordoned
            } else {
                BrokerAvailability::Active
            };
            broker.free_bytes = dirs.iter().map(|dir| u64::try_from(dir.usable_bytes).ok()).sum();
            for (name, bytes) in sizes(&dirs)? {
                match layout.partitions.get_mut(&name) {
                    Some(partition) => partition.bytes = partition.bytes.max(bytes),
                    None => drop(unlisted.insert(name.topic.to_string())),
                }
            }
        }
        layout.brokers.insert(node, broker);
    }
    for &node in layout.partitions.values().flat_map(|partition| &partition.replicas) {
        layout.brokers.entry(node).or_default();
    }
    // A Metadata request for all topics omits those that the principal may not describe, so a broker could
    // appear empty. Requesting them by name turns that into an authorization error.
    partitions(cluster, Some(&Vec::from_iter(unlisted))).await?;
    Ok(layout)
}

/// Returns the partitions of these topics, or of all topics, without their sizes. Unknown topics are omitted.
pub async fn partitions(
    cluster: &mut ClusterClient,
    topics: Option<&[String]>,
) -> CommandResult<BTreeMap<TopicPartition, PartitionLayout>> {
    let mut partitions = BTreeMap::new();
    for topic in cluster.metadata(topics, false).await?.topics {
        let topic_name = topic.name.ok_or_else(unexpected_response)?;
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            check(&format!("describe the topic {}", topic_name.as_str()), topic.error_code, None)?;
        }
        for entry in topic.partitions {
            let (name, replicas) = (name(&topic_name, entry.partition_index)?, nodes(&entry.replica_nodes));
            if replicas.is_empty() || (1..replicas.len()).any(|at| replicas[..at].contains(&replicas[at])) {
                return Err(Failure::rejected(format!(
                    "invalid assignment of {name}: it has no replicas or a duplicate one; see `kastle \
                     topics describe`"
                )));
            }
            let (isr, leader) = (nodes(&entry.isr_nodes), NodeId::from_wire(entry.leader_id.0));
            partitions.insert(name, PartitionLayout { replicas, isr, leader, bytes: 0 });
        }
    }
    Ok(partitions)
}

/// Returns a broker's online log directories.
pub async fn log_dirs(
    cluster: &mut ClusterClient,
    node: NodeId,
) -> CommandResult<Vec<DescribeLogDirsResult>> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut response = cluster.call(Destination::Node(node.get()), request).await?;
    check(&format!("describe the log directories of broker {node}"), response.error_code, None)?;
    response.results.retain(|dir| dir.error_code == ErrorCode::None.code());
    Ok(response.results)
}

/// Returns the size of each replica in `dirs`, excluding future replicas of moves between directories.
pub fn sizes(dirs: &[DescribeLogDirsResult]) -> CommandResult<ReplicaSizes> {
    let mut sizes = ReplicaSizes::new();
    for topic in dirs.iter().flat_map(|dir| &dir.topics) {
        for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
            sizes.insert(
                name(&topic.name, log.partition_index)?,
                u64::try_from(log.partition_size).unwrap_or(0),
            );
        }
    }
    Ok(sizes)
}

/// Converts a topic name and partition index from a response.
pub fn name(topic: &str, index: i32) -> CommandResult<TopicPartition> {
    let topic = TopicName::new(topic).map_err(|_| unexpected_response())?;
    Ok(TopicPartition { topic, partition: PartitionIndex::new(index) })
}

/// Converts broker ids from a response.
pub fn nodes(ids: &[BrokerId]) -> Vec<NodeId> {
    ids.iter().map(|id| NodeId::new(id.0)).collect()
}
