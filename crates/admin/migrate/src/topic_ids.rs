//! Reconciles the topic IDs of a cluster's metadata with those in its logs' `partition.metadata`.
//!
//! A node sets a log aside if its ID differs from the topic's. In ZooKeeper mode the IDs also differ when the log
//! is the topic's own: tools that write znodes drop the ID, and the next controller assigns a new one
//! (KAFKA-14190).
//!
//! | The znode has | The log has | Result |
//! |---|---|---|
//! | no ID | an ID, and the import can read the log | The topic gets the log's ID. |
//! | no ID | an ID, and is on another machine | The log of an in-sync replica gets the ID that the import derived. |
//! | any | no valid ID, or no records | The log gets the topic's ID. |
//! | an ID | another ID | The log is foreign. It may belong to a deleted topic, which only the operator knows. |

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, MetadataDelta, PartitionRegistration, Topic};
use model::{ClusterId, NodeId, Offset, TopicId, TopicName, TopicPartition};
use record_schemas::metadata::MetadataRecord;
use zookeeper::derived_topic_id;

use crate::directories::NodeDirectories;
use crate::import::{ClusterImport, ImportError};
use crate::inventory::ReplicaInventory;
use crate::migrating_node::MigratingNode;

/// The relation of a log to the topic that has its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdMatch {
    /// The log has the topic's ID.
    Same,
    /// The log belongs to the topic, and its `partition.metadata` must be written.
    Rewrite,
    /// The log has this other ID.
    Foreign(TopicId),
}

/// Decides which logs of one node belong to their topics.
pub struct IdMatcher {
    /// For each topic with a derived ID, the IDs in the node's in-sync logs.
    lost_ids: BTreeMap<TopicName, BTreeSet<TopicId>>,
}

impl IdMatcher {
    /// Creates the matcher for `node`.
    pub fn new(node: &MigratingNode, image: &Image) -> Self {
        let mut lost_ids: BTreeMap<TopicName, BTreeSet<TopicId>> = BTreeMap::new();
        for (partition, replica) in node.directories.replicas() {
            let Some((topic, registration)) = find(image, partition) else { continue };
            let Some(id) = replica.topic_id.filter(|id| *id != topic.id) else { continue };
            if replica.end > Offset::ZERO
                && complete_replicas(registration).contains(&node.directories.node)
                && is_derived(&node.directories.cluster, topic)
            {
                lost_ids.entry(topic.name.clone()).or_default().insert(id);
            }
        }
        Self { lost_ids }
    }

    /// Compares a log with `topic`.
    pub fn compare(&self, topic: &Topic, replica: &ReplicaInventory) -> IdMatch {
        let is_lost_id = |id| self.lost_ids.get(&topic.name).is_some_and(|ids| ids.iter().eq([&id]));
        match replica.topic_id {
            Some(id) if id == topic.id => IdMatch::Same,
            Some(id) if replica.end > Offset::ZERO && !is_lost_id(id) => IdMatch::Foreign(id),
            _ => IdMatch::Rewrite,
        }
    }
}

/// Returns the topic and the state of a partition.
pub fn find<'a>(
    image: &'a Image,
    partition: &TopicPartition,
) -> Option<(&'a Topic, &'a PartitionRegistration)> {
    let topic = image.topic(partition.topic.as_str())?;
    Some((topic, topic.partition(partition.partition)?))
}

/// Returns the replicas that have all committed records, and so may become the first leader.
pub fn complete_replicas(partition: &PartitionRegistration) -> Vec<NodeId> {
    let eligible = partition.elr.iter().filter(|id| !partition.isr.contains(id));
    let complete: Vec<NodeId> = partition.isr.iter().chain(eligible).copied().collect();
    match partition.last_known_elr.first() {
        _ if !complete.is_empty() => complete,
        Some(&last_leader) => vec![last_leader],
        None => partition.replicas.to_vec(),
    }
}

/// Gives each topic whose znode has no ID the ID in the logs of `nodes`.
pub fn take_from_logs(import: &mut ClusterImport, nodes: &[MigratingNode]) -> Result<(), ImportError> {
    // The logs that have each ID: in sync with records, with records, and in total.
    let mut votes: BTreeMap<TopicId, BTreeMap<TopicId, [usize; 3]>> = BTreeMap::new();
    for NodeDirectories { node, all, .. } in nodes.iter().map(|node| &node.directories) {
        for (partition, replica) in all.iter().flat_map(|dir| &dir.inventory.replicas) {
            let Some((topic, registration)) = find(&import.image, partition) else { continue };
            // A directory that was copied from another topic has that topic's ID.
            let is_usable = |id: &TopicId| {
                *id == topic.id || !id.is_reserved() && import.image.topic_by_id(*id).is_none()
            };
            let Some(id) = replica.topic_id.filter(is_usable) else { continue };
            if registration.replicas.contains(node) && is_derived(&import.cluster, topic) {
                let has_records = replica.end > Offset::ZERO;
                let count = votes.entry(topic.id).or_default().entry(id).or_default();
                count[0] += usize::from(has_records && complete_replicas(registration).contains(node));
                count[1] += usize::from(has_records);
                count[2] += 1;
            }
        }
    }
    let (mut replaced, mut taken) = (BTreeMap::new(), BTreeSet::new());
    for (derived, counts) in votes {
        let best = counts.into_iter().max_by_key(|(_, count)| *count).map(|(id, _)| id);
        replaced.extend(best.filter(|id| *id != derived && taken.insert(*id)).map(|id| (derived, id)));
    }
    if !replaced.is_empty() {
        import.image = with_ids(&import.image, &replaced)?;
    }
    Ok(())
}

/// Rebuilds an image with some topic IDs replaced.
fn with_ids(image: &Image, replaced: &BTreeMap<TopicId, TopicId>) -> Result<Image, ImportError> {
    let (mut rebuilt, mut changes) = (Image::default(), MetadataDelta::default());
    let replace = |id: &mut TopicId| *id = replaced.get(id).copied().unwrap_or(*id);
    for mut record in image.to_records() {
        match &mut record {
            MetadataRecord::Topic(topic) => replace(&mut topic.topic_id),
            MetadataRecord::Partition(partition) => replace(&mut partition.topic_id),
            _ => {}
        }
        let replayed = rebuilt.replay(Offset::ZERO, &record, &mut changes);
        replayed.map_err(|error| ImportError::Replay(error.to_string()))?;
    }
    Ok(rebuilt)
}

/// Whether the topic's znode had no ID.
fn is_derived(cluster: &ClusterId, topic: &Topic) -> bool {
    topic.id == derived_topic_id(cluster, topic.name.as_str())
}
