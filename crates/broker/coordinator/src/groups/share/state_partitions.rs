//! Tracks which partitions of a share group have a state in the share coordinator.
//!
//! ```text
//!   subscribed --> initializing --> initialized --(offsets or group deleted)--> deleting --> removed
//! ```
//!
//! The record is written before each request to the share coordinator, and again after its response. The next
//! group coordinator therefore knows which requests may have been sent, and repeats them.

use std::collections::{BTreeMap, BTreeSet};

use model::TopicId;
use record_schemas::offsets::{ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo};

use crate::groups::consumer::PartitionSet;

/// The partitions of one topic, with the name that the record also stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedPartitions {
    /// The topic name.
    pub name: String,
    /// The partition indexes.
    pub partitions: BTreeSet<i32>,
}

/// Partitions and topic names, by topic ID.
pub type PartitionsByTopic = BTreeMap<TopicId, NamedPartitions>;

/// The content of a group's ShareGroupStatePartitionMetadata record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatePartitionMetadata {
    /// Partitions whose initialization was requested but is not confirmed.
    pub initializing: PartitionsByTopic,
    /// Partitions that have a state.
    pub initialized: PartitionsByTopic,
    /// Topics whose deletion was requested but is not confirmed.
    pub deleting: BTreeMap<TopicId, String>,
}

impl StatePartitionMetadata {
    /// Restores the metadata from its record.
    pub(crate) fn from_value(value: ShareGroupStatePartitionMetadataValue) -> Self {
        let named = |topics: Vec<TopicPartitionsInfo>| -> PartitionsByTopic {
            let topics = topics.into_iter().map(|it| {
                (
                    it.topic_id,
                    NamedPartitions { name: it.topic_name, partitions: it.partitions.into_iter().collect() },
                )
            });
            topics.filter(|(_, topic)| !topic.partitions.is_empty()).collect()
        };
        Self {
            initializing: named(value.initializing_topics),
            initialized: named(value.initialized_topics),
            deleting: value.deleting_topics.into_iter().map(|it| (it.topic_id, it.topic_name)).collect(),
        }
    }

    /// Returns the record value.
    pub(crate) fn to_value(&self) -> ShareGroupStatePartitionMetadataValue {
        let topics = |named: &PartitionsByTopic| {
            let topics = named.iter().map(|(&topic_id, topic)| TopicPartitionsInfo {
                topic_id,
                topic_name: topic.name.clone(),
                partitions: topic.partitions.iter().copied().collect(),
            });
            topics.collect()
        };
        let deleting = self.deleting.iter();
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: topics(&self.initializing),
            initialized_topics: topics(&self.initialized),
            deleting_topics: deleting
                .map(|(&topic_id, name)| TopicInfo { topic_id, topic_name: name.clone() })
                .collect(),
        }
    }

    /// Whether a partition's state is initialized.
    pub fn is_initialized(&self, topic: TopicId, partition: i32) -> bool {
        self.initialized.get(&topic).is_some_and(|topic| topic.partitions.contains(&partition))
    }

    /// Whether a partition's initialization may have been requested.
    pub(crate) fn is_initializing(&self, topic: TopicId, partition: i32) -> bool {
        self.initializing.get(&topic).is_some_and(|topic| topic.partitions.contains(&partition))
    }

    /// Marks partitions as initializing, and cancels the deletion of their topics.
    pub(crate) fn mark_initializing(&mut self, added: &PartitionsByTopic) {
        for (id, topic) in added {
            self.deleting.remove(id);
            let existing = self.initializing.entry(*id).or_default();
            existing.name.clone_from(&topic.name);
            existing.partitions.extend(&topic.partitions);
        }
    }

    /// Marks initializing partitions as initialized. Ignores those whose topic was removed in the meantime.
    pub(crate) fn mark_initialized(&mut self, topic_partitions: &PartitionSet) {
        for (id, partitions) in topic_partitions {
            let Some(topic) = self.initializing.get_mut(id) else { continue };
            let initialized = self.initialized.entry(*id).or_default();
            initialized.name.clone_from(&topic.name);
            initialized.partitions.extend(partitions.iter().filter(|it| topic.partitions.remove(it)));
        }
        self.initializing.retain(|_, topic| !topic.partitions.is_empty());
        self.initialized.retain(|_, topic| !topic.partitions.is_empty());
    }

    /// Marks a topic's states as being deleted.
    pub(crate) fn mark_deleting(&mut self, id: TopicId, name: &str) {
        self.initializing.remove(&id);
        self.initialized.remove(&id);
        self.deleting.insert(id, name.to_owned());
    }

    /// Removes deleted topics.
    pub(crate) fn remove_topics(&mut self, is_deleted: impl Fn(TopicId) -> bool) {
        self.initializing.retain(|id, _| !is_deleted(*id));
        self.initialized.retain(|id, _| !is_deleted(*id));
        self.deleting.retain(|id, _| !is_deleted(*id));
    }

    /// Returns all topics that appear in the record.
    pub(crate) fn topics(&self) -> BTreeSet<TopicId> {
        self.initializing.keys().chain(self.initialized.keys()).chain(self.deleting.keys()).copied().collect()
    }
}
