//! What lies where: the metadata's word on brokers and partitions, and each broker's on its disks.

use std::collections::{BTreeMap, BTreeSet};

use balance::{Broker, Layout, Partition, State};
use model::{ErrorCode, NodeId, PartitionIndex, TopicName, TopicPartition};
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;
use wire::messages::{BrokerId, DescribeLogDirsRequest};

use crate::client::{Cluster, Patience, To, answer, check, unexpected};
use crate::failure::{Failure, Outcome};
use crate::reassign::cordon;

/// What a broker's disks hold.
pub type Sizes = BTreeMap<TopicPartition, u64>;

/// All of the cluster. A broker that has just died is waited out.
pub async fn layout(cluster: &mut Cluster) -> Outcome<Layout> {
    // A cluster that is not there at all is not waited for.
    cluster.controller().await?;
    let mut patience = Patience::default();
    loop {
        if let Some(layout) = patience.bear(look(cluster).await).await? {
            return Ok(layout);
        }
    }
}

async fn look(cluster: &mut Cluster) -> Outcome<Layout> {
    let mut layout = Layout { partitions: partitions(cluster, None).await?, ..Layout::default() };
    let mut unlisted = BTreeSet::new();
    for registered in cluster.registered().await? {
        let node = NodeId::new(registered.broker_id.0);
        let mut broker = Broker { rack: registered.rack.map(|rack| rack.to_string()), ..Broker::default() };
        if !registered.is_fenced {
            let dirs = log_dirs(cluster, node).await?;
            broker.state =
                if cordon::covers(cluster, node, &dirs).await? { State::Cordoned } else { State::Serves };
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
    // The list of all topics leaves out what the asker may not see, and a broker would pass for empty that is not. Who
    // asks for them by name is refused.
    partitions(cluster, Some(&Vec::from_iter(unlisted))).await?;
    Ok(layout)
}

/// The partitions of these topics, or of all, without their sizes. A topic that is not there has none.
pub async fn partitions(
    cluster: &mut Cluster,
    topics: Option<&[String]>,
) -> Outcome<BTreeMap<TopicPartition, Partition>> {
    let mut partitions = BTreeMap::new();
    for topic in cluster.metadata(topics, false).await?.topics {
        let topic_name = topic.name.ok_or_else(unexpected)?;
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            check(&format!("see the topic {}", topic_name.as_str()), topic.error_code, None)?;
        }
        for told in topic.partitions {
            let (name, replicas) = (name(&topic_name, told.partition_index)?, nodes(&told.replica_nodes));
            if replicas.is_empty() || (1..replicas.len()).any(|at| replicas[..at].contains(&replicas[at])) {
                return Err(Failure::refused(format!(
                    "cannot read where {name} lies: it has no replica, or one twice; `kastle topics describe` shows it"
                )));
            }
            let (isr, leader) = (nodes(&told.isr_nodes), NodeId::from_wire(told.leader_id.0));
            partitions.insert(name, Partition { replicas, isr, leader, bytes: 0 });
        }
    }
    Ok(partitions)
}

/// The log directories of a broker that work.
pub async fn log_dirs(cluster: &mut Cluster, node: NodeId) -> Outcome<Vec<DescribeLogDirsResult>> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut response = answer!(DescribeLogDirs, cluster.ask(To::Node(node.get()), request).await?);
    check(&format!("see the disks of broker {node}"), response.error_code, None)?;
    response.results.retain(|dir| dir.error_code == ErrorCode::None.code());
    Ok(response.results)
}

/// What they hold, without copies on their way from one of them to another.
pub fn sizes(dirs: &[DescribeLogDirsResult]) -> Outcome<Sizes> {
    let mut sizes = Sizes::new();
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

/// A partition that an answer names.
pub fn name(topic: &str, index: i32) -> Outcome<TopicPartition> {
    let topic = TopicName::new(topic).map_err(|_| unexpected())?;
    Ok(TopicPartition { topic, partition: PartitionIndex::new(index) })
}

/// Brokers that an answer names.
pub fn nodes(ids: &[BrokerId]) -> Vec<NodeId> {
    ids.iter().map(|id| NodeId::new(id.0)).collect()
}
