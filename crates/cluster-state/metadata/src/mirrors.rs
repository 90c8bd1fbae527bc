//! The mirrors, and the state of the topics and partitions that they copy.
//!
//! Invariant: each topic here exists, and each partition belongs to a topic here. Replay skips records that would break it.

use std::sync::Arc;

use imbl::OrdMap;
use model::{PartitionIndex, TopicId};
use record_schemas::metadata::{MetadataRecord, Mirror, MirroredPartition, MirroredTopic, NoOpRecord};

use crate::delta::MetadataDelta;
use crate::topics::TopicsImage;

/// The mirroring state of the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorsImage {
    mirrors: OrdMap<String, Arc<Mirror>>,
    topics: OrdMap<TopicId, Arc<MirroredTopic>>,
    partitions: OrdMap<(TopicId, PartitionIndex), Arc<MirroredPartition>>,
}

impl MirrorsImage {
    /// Returns the mirrors, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Mirror>> {
        self.mirrors.values()
    }

    /// Whether there is no mirror.
    pub fn is_empty(&self) -> bool {
        self.mirrors.is_empty()
    }

    /// Looks up a mirror.
    pub fn get(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.mirrors.get(name)
    }

    /// Returns the topics that are or were mirrored.
    pub fn topics(&self) -> impl Iterator<Item = &MirroredTopic> {
        self.topics.values().map(Arc::as_ref)
    }

    /// Returns the topics of one mirror, including the promoted ones.
    pub fn topics_of<'a>(&'a self, mirror: &'a str) -> impl Iterator<Item = &'a MirroredTopic> {
        self.topics().filter(move |it| it.mirror == mirror)
    }

    /// Returns the state of a topic that is or was mirrored.
    pub fn topic(&self, id: TopicId) -> Option<&MirroredTopic> {
        self.topics.get(&id).map(Arc::as_ref)
    }

    /// Returns the state of a topic that clients cannot write to.
    pub fn read_only(&self, id: TopicId) -> Option<&MirroredTopic> {
        self.topic(id).filter(|it| it.is_read_only())
    }

    /// Returns the state of a partition, which is the default until something has happened to it.
    pub fn partition(&self, topic_id: TopicId, index: PartitionIndex) -> MirroredPartition {
        let stored = self.partitions.get(&(topic_id, index)).map(|it| MirroredPartition::clone(it));
        stored.unwrap_or_else(|| MirroredPartition { topic_id, partition: index.get(), ..Default::default() })
    }

    pub(crate) fn apply(&mut self, record: &NoOpRecord, topics: &TopicsImage, changes: &mut MetadataDelta) {
        for mirror in &record.mirrors {
            match mirror.is_deleted {
                true => self.mirrors.remove(&mirror.name),
                false => self.mirrors.insert(mirror.name.clone(), Arc::new(mirror.clone())),
            };
        }
        for topic in record.mirrored_topics.iter().filter(|it| topics.by_id.contains_key(&it.topic_id)) {
            self.topics.insert(topic.topic_id, Arc::new(topic.clone()));
        }
        for it in record.mirrored_partitions.iter().filter(|it| self.topics.contains_key(&it.topic_id)) {
            self.partitions.insert((it.topic_id, PartitionIndex::new(it.partition)), Arc::new(it.clone()));
        }
        changes.mirrors |= record.is_about_mirrors();
    }

    pub(crate) fn remove_topic(&mut self, id: TopicId, changes: &mut MetadataDelta) {
        if self.topics.remove(&id).is_some() {
            let all = (id, PartitionIndex::new(i32::MIN))..=(id, PartitionIndex::new(i32::MAX));
            let keys: Vec<_> = self.partitions.range(all).map(|(key, _)| *key).collect();
            keys.iter().for_each(|key| _ = self.partitions.remove(key));
            changes.mirrors = true;
        }
    }

    pub(crate) fn records(&self, emit: &mut dyn FnMut(MetadataRecord)) {
        self.mirrors.values().for_each(|it| emit(Mirror::clone(it).into()));
        self.topics.values().for_each(|it| emit(MirroredTopic::clone(it).into()));
        self.partitions.values().for_each(|it| emit(MirroredPartition::clone(it).into()));
    }
}
