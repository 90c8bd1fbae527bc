//! Pairs each replica that the metadata assigns to a node with the state of its log.

use metadata::{Image, PartitionRegistration, Topic};
use model::{NodeId, Offset, TopicId, TopicPartition};

use crate::inventory::{Checkpointed, Inventory, ReplicaInventory};
use crate::migrating_node::MigratingNode;
use crate::topic_ids::{IdMatch, IdMatcher, complete_replicas};

/// A replica that the metadata assigns to a node.
pub struct AssignedReplica<'a> {
    /// The partition's name.
    pub partition: TopicPartition,
    /// Its topic.
    pub topic: &'a Topic,
    /// Its state in the metadata.
    pub registration: &'a PartitionRegistration,
    /// The replicas that have all committed records.
    pub complete: Vec<NodeId>,
    /// The log with the partition's name, if there is a readable one.
    pub log: Option<&'a ReplicaInventory>,
    /// Kafka's checkpoint entries for the log.
    pub checkpointed: Checkpointed,
    /// The state of the log.
    pub state: LogState,
    /// Whether the log's `partition.metadata` must be written.
    pub needs_id: bool,
}

/// The state of an assigned replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// Nothing shows that it has lost records.
    Intact,
    /// No log directory has it.
    Missing,
    /// It cannot be read.
    Unreadable,
    /// It has no segment, or it ends below an offset that Kafka checkpointed.
    Short,
    /// It has this other topic ID.
    Foreign(TopicId),
}

/// Returns the replicas that `image` assigns to `node`.
pub fn assigned_replicas<'a>(node: &'a MigratingNode, image: &'a Image) -> Vec<AssignedReplica<'a>> {
    let matcher = IdMatcher::new(node, image);
    let dirs = || node.directories.all.iter().map(|dir| &dir.inventory);
    let assigned = image.partitions_on(node.directories.node).filter(|_| node.old.is_broker);
    let pair = |(topic, index, registration): (&'a Topic, _, &'a PartitionRegistration)| {
        let partition = TopicPartition { topic: topic.name.clone(), partition: index };
        let found = dirs().find_map(|dir| Some((dir, dir.replicas.get(&partition)?)));
        // After a move, the previous directory may keep outdated entries (KAFKA-8362).
        let checkpointed = match found {
            Some((dir, _)) => dir.checkpointed(&partition),
            None => dirs()
                .map(|dir| dir.checkpointed(&partition))
                .max_by_key(Checkpointed::end)
                .unwrap_or_default(),
        };
        let id_match = found.map(|(_, log)| matcher.compare(topic, log));
        let state = match (found, id_match) {
            _ if dirs().any(|dir| dir.unreadable.contains_key(&partition)) => LogState::Unreadable,
            (None, _) => LogState::Missing,
            (_, Some(IdMatch::Foreign(id))) => LogState::Foreign(id),
            (Some((dir, log)), _) if is_short(dir, log, checkpointed) => LogState::Short,
            _ => LogState::Intact,
        };
        let (complete, log) = (complete_replicas(registration), found.map(|(_, log)| log));
        let needs_id = id_match == Some(IdMatch::Rewrite);
        AssignedReplica { partition, topic, registration, complete, log, checkpointed, state, needs_id }
    };
    assigned.map(pair).collect()
}

fn is_short(dir: &Inventory, log: &ReplicaInventory, checkpointed: Checkpointed) -> bool {
    if log.segments.is_empty() {
        // Kafka gives every log a segment and a checkpoint entry. An empty log that Kastle created before a
        // rollback has neither.
        let has_checkpoints = !dir.unusable_checkpoints.contains(&log::checkpoint::RECOVERY_POINT);
        return checkpointed != Checkpointed::default() || !has_checkpoints;
    }
    // After a power failure, the high watermark may be above the synced end of the log.
    let reached =
        if dir.is_clean { checkpointed.end() } else { checkpointed.recovery_point.unwrap_or_default() };
    log.end < reached
}

impl AssignedReplica<'_> {
    /// Returns the end offset of the replica's own log, which is 0 if it has none.
    pub fn end(&self) -> Offset {
        let own = self.log.filter(|_| !matches!(self.state, LogState::Foreign(_)));
        own.map_or(Offset::ZERO, |log| log.end)
    }
}
