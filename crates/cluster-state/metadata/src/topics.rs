//! Topics and their partitions, with an index from broker to topics.
//!
//! The index stores partition counts per topic instead of partition lists. It finds the topics affected by a
//! broker failure using a few dozen bytes per topic, and changes only when replicas change. Leaderships and
//! ISR memberships are found by scanning those topics.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::{NodeId, PartitionIndex, TopicId, TopicName};
use record_schemas::metadata::{
    ClearElrRecord, MetadataRecord, MetadataVersion, PartitionChangeRecord, PartitionRecord,
    RemoveTopicRecord, TopicOrigin, TopicRecord,
};

use crate::delta::MetadataDelta;
use crate::error::ReplayError;
use crate::partition::PartitionRegistration;

/// A topic and its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic name.
    pub name: TopicName,
    /// The topic id.
    pub id: TopicId,
    /// The topic from whose trash entries this one was restored.
    pub origin: Option<Box<TopicOrigin>>,
    /// Sorted by index. A vector is used because most topics are small and indexes have no gaps.
    partitions: Vec<(PartitionIndex, Arc<PartitionRegistration>)>,
}

impl Topic {
    /// Looks up a partition.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionRegistration> {
        let position = self.position(index).ok()?;
        Some(&self.partitions[position].1)
    }

    /// Returns all partitions, sorted by index.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = (PartitionIndex, &PartitionRegistration)> {
        self.partitions.iter().map(|(index, partition)| (*index, partition.as_ref()))
    }

    /// Returns the number of partitions.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns the name of its folder in the remote storage. A restored topic keeps that of the deleted one.
    pub fn remote_folder(&self) -> String {
        let inherited = self.origin.as_ref().map(|it| it.remote_folder.clone()).filter(|it| !it.is_empty());
        inherited.unwrap_or_else(|| format!("{}-{}", self.name, self.id))
    }

    fn position(&self, index: PartitionIndex) -> Result<usize, usize> {
        // Fast path: partition n is almost always at position n.
        let guess = usize::try_from(index.get()).unwrap_or(usize::MAX);
        if self.partitions.get(guess).is_some_and(|(actual, _)| *actual == index) {
            return Ok(guess);
        }
        self.partitions.binary_search_by_key(&index, |(index, _)| *index)
    }

    fn put(&mut self, index: PartitionIndex, partition: Arc<PartitionRegistration>) {
        match self.position(index) {
            Ok(position) => self.partitions[position].1 = partition,
            Err(position) => self.partitions.insert(position, (index, partition)),
        }
    }
}

/// All topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TopicsImage {
    pub(crate) by_id: OrdMap<TopicId, Arc<Topic>>,
    pub(crate) names: OrdMap<TopicName, TopicId>,
    /// The number of replicas per broker and topic. Zero counts have no entry.
    pub(crate) by_broker: OrdMap<NodeId, OrdMap<TopicId, u32>>,
    /// The partitions with a damaged replica, so that a heartbeat need not visit the others.
    pub(crate) damaged: OrdSet<(TopicId, PartitionIndex)>,
}

impl TopicsImage {
    pub(crate) fn by_name(&self, name: &str) -> Option<&Topic> {
        let id = self.names.get(name)?;
        self.by_id.get(id).map(Arc::as_ref)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Topic> {
        self.names.values().filter_map(|id| self.by_id.get(id)).map(Arc::as_ref)
    }

    pub(crate) fn partitions_on(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = (&Topic, PartitionIndex, &PartitionRegistration)> {
        let topics = self.by_broker.get(&broker).into_iter().flat_map(OrdMap::keys);
        let topics = topics.filter_map(|id| self.by_id.get(id));
        let all = topics.flat_map(|topic| {
            topic.partitions().map(|(index, partition)| (topic.as_ref(), index, partition))
        });
        all.filter(move |(_, _, partition)| partition.replicas.contains(&broker))
    }

    pub(crate) fn partition_count_on(&self, broker: NodeId) -> usize {
        let counts = self.by_broker.get(&broker).into_iter().flat_map(OrdMap::values);
        counts.map(|count| *count as usize).sum()
    }

    pub(crate) fn create(
        &mut self,
        record: &TopicRecord,
        changes: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let id = record.topic_id;
        let invalid_name = |error| ReplayError::invalid("TopicRecord", "name", "a valid topic name", error);
        let name = TopicName::new(&record.name).map_err(invalid_name)?;
        if let Some(existing) = self.names.get(&name) {
            return Err(already_in_use("name", &name, existing, id));
        }
        if let Some(existing) = self.by_id.get(&id) {
            return Err(already_in_use("id", id, &existing.name, &name));
        }
        let origin = record.origin.clone().map(Box::new);
        self.by_id.insert(id, Arc::new(Topic { name: name.clone(), id, origin, partitions: Vec::new() }));
        self.names.insert(name.clone(), id);
        changes.topics_created.insert(id, name);
        Ok(())
    }

    /// Adds a partition. As in Kafka, an existing one is replaced.
    pub(crate) fn put_partition(
        &mut self,
        record: &PartitionRecord,
        changes: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let unknown = || ReplayError::unknown("PartitionRecord", "topic", record.topic_id);
        if !self.by_id.contains_key(&record.topic_id) {
            return Err(unknown());
        }
        if record.partition_id < 0 {
            let field = format!("index of a partition of topic {}", record.topic_id);
            return Err(ReplayError::invalid("PartitionRecord", field, "0 or more", record.partition_id));
        }
        let partition = PartitionRegistration::from_record(record)?;
        self.put(record.topic_id, PartitionIndex::new(record.partition_id), partition, changes);
        Ok(())
    }

    pub(crate) fn change_partition(
        &mut self,
        record: &PartitionChangeRecord,
        changes: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let name = "PartitionChangeRecord";
        let unknown = || ReplayError::unknown(name, "topic", record.topic_id);
        let topic = self.by_id.get(&record.topic_id).ok_or_else(unknown)?;
        let index = PartitionIndex::new(record.partition_id);
        let unknown = || ReplayError::unknown(name, "partition", format!("{index} of topic {}", topic.name));
        let next = topic.partition(index).ok_or_else(unknown)?.merge(record)?;
        self.put(record.topic_id, index, next, changes);
        Ok(())
    }

    /// Clears the ELR of one topic, or of all topics if the name is empty.
    pub(crate) fn clear_elr(
        &mut self,
        record: &ClearElrRecord,
        changes: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let topics: Vec<Arc<Topic>> = if record.topic_name.is_empty() {
            self.by_id.values().cloned().collect()
        } else {
            let unknown = || ReplayError::unknown("ClearElrRecord", "topic", &record.topic_name);
            let id = self.names.get(record.topic_name.as_str()).ok_or_else(unknown)?;
            self.by_id.get(id).cloned().into_iter().collect()
        };
        // Compute all changes before applying any, so that a rejected record changes nothing.
        let mut cleared = Vec::new();
        for topic in topics {
            for (index, partition) in topic.partitions().filter(|(_, partition)| partition.has_elr()) {
                cleared.push((topic.id, index, partition.without_elr(topic.id, index)?));
            }
        }
        for (id, index, partition) in cleared {
            self.put(id, index, partition, changes);
        }
        Ok(())
    }

    pub(crate) fn remove(
        &mut self,
        record: &RemoveTopicRecord,
        changes: &mut MetadataDelta,
    ) -> Result<Arc<Topic>, ReplayError> {
        let unknown = || ReplayError::unknown("RemoveTopicRecord", "topic", record.topic_id);
        let topic = self.by_id.remove(&record.topic_id).ok_or_else(unknown)?;
        self.names.remove(&topic.name);
        for (index, partition) in topic.partitions() {
            self.damaged.remove(&(topic.id, index));
            self.update_broker_index(topic.id, &partition.replicas, &[]);
        }
        changes.mark_deleted(topic.id, topic.name.clone());
        Ok(topic)
    }

    fn put(
        &mut self,
        id: TopicId,
        index: PartitionIndex,
        partition: PartitionRegistration,
        changes: &mut MetadataDelta,
    ) {
        let topic = Arc::make_mut(self.by_id.get_mut(&id).expect("the caller checked that the topic exists"));
        let existing = topic.partition(index).map(|existing| existing.replicas.clone()).unwrap_or_default();
        let partition = Arc::new(partition);
        topic.put(index, partition.clone());
        if existing != partition.replicas {
            self.update_broker_index(id, &existing, &partition.replicas);
        }
        if partition.damaged_replicas().is_empty() {
            self.damaged.remove(&(id, index));
        } else {
            self.damaged.insert((id, index));
        }
        changes.partitions.insert((id, index));
    }

    /// Updates the index for a partition whose replicas change from `from` to `to`.
    fn update_broker_index(&mut self, topic: TopicId, from: &[NodeId], to: &[NodeId]) {
        for broker in to {
            let topics = self.by_broker.entry(*broker).or_default();
            *topics.entry(topic).or_default() += 1;
        }
        for broker in from {
            let topics = self.by_broker.get_mut(broker).expect("a replica is counted");
            let count = topics.get_mut(&topic).expect("a replica is counted");
            *count -= 1;
            if *count == 0 {
                topics.remove(&topic);
            }
            if topics.is_empty() {
                self.by_broker.remove(broker);
            }
        }
    }

    pub(crate) fn diff(&self, new: &Self, changes: &mut MetadataDelta) {
        use imbl::ordmap::DiffItem;
        for item in self.by_id.diff(&new.by_id) {
            match item {
                DiffItem::Add(id, topic) => {
                    changes.topics_created.insert(*id, topic.name.clone());
                    changes.partitions.extend(topic.partitions().map(|(index, _)| (*id, index)));
                }
                DiffItem::Remove(id, topic) => changes.mark_deleted(*id, topic.name.clone()),
                DiffItem::Update { old: (_, old), new: (id, new) } => {
                    let differs = |(index, partition): &(PartitionIndex, &PartitionRegistration)| {
                        old.partition(*index) != Some(*partition)
                    };
                    changes
                        .partitions
                        .extend(new.partitions().filter(differs).map(|(index, _)| (*id, index)));
                }
            }
        }
    }

    pub(crate) fn records(&self, level: MetadataVersion, emit: &mut dyn FnMut(MetadataRecord)) {
        for topic in self.by_id.values() {
            let origin = topic.origin.as_deref().cloned();
            emit(TopicRecord { name: topic.name.as_str().to_owned(), topic_id: topic.id, origin }.into());
            for (index, partition) in topic.partitions() {
                emit(partition.to_record(topic.id, index, level).into());
            }
        }
    }
}

fn already_in_use(
    kind: &'static str,
    id: impl ToString,
    existing: impl ToString,
    got: impl ToString,
) -> ReplayError {
    let (id, existing, got) = (id.to_string(), existing.to_string(), got.to_string());
    ReplayError::AlreadyInUse { record: "TopicRecord", kind, id, existing, got }
}
