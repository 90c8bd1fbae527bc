//! Invariants of an image, asserted for the resources that a batch changed.
//!
//! Replay rejects records that would violate them, so a failure here is a bug in Kastle.

use model::{NodeId, TopicId};

use crate::delta::MetadataDelta;
use crate::image::Image;
use crate::partition::{PartitionRegistration, has_duplicates};
use crate::topics::Topic;

impl Image {
    /// Asserts the invariants for everything in `changes`. Run it after each batch.
    pub fn check(&self, changes: &MetadataDelta) {
        assert_eq!(self.topics.names.len(), self.topics.by_id.len(), "topics by name and by id disagree");
        changes.topics_created.keys().for_each(|id| self.check_topic(*id));
        for (id, name) in &changes.topics_deleted {
            let is_recreated = changes.topics_created.contains_key(id);
            assert!(is_recreated || self.topic_by_id(*id).is_none(), "a deleted topic still exists");
            assert!(
                is_recreated || self.topics.names.get(name) != Some(id),
                "a deleted topic is still indexed by name"
            );
        }
        for (id, index) in &changes.partitions {
            let topic = self.topic_by_id(*id).expect("the topic of a changed partition exists");
            let partition = topic.partition(*index).expect("a changed partition exists");
            self.check_partition(topic, partition);
        }
        for id in &changes.brokers {
            assert!(
                self.broker(*id).is_none_or(|broker| broker.id == *id),
                "a broker is stored under the wrong id"
            );
        }
    }

    fn check_topic(&self, id: TopicId) {
        let topic = self.topic_by_id(id).expect("a created topic exists");
        assert_eq!(topic.id, id, "a topic is stored under the wrong id");
        assert_eq!(self.topics.names.get(&topic.name), Some(&id), "a topic's name maps to another id");
    }

    fn check_partition(&self, topic: &Topic, partition: &PartitionRegistration) {
        let PartitionRegistration { replicas, directories, isr, leader, .. } = partition;
        assert!(leader.is_none_or(|leader| replicas.contains(&leader)), "the leader is not a replica");
        assert!(isr.iter().all(|node| replicas.contains(node)), "an ISR member is not a replica");
        assert!(
            !has_duplicates(replicas) && !has_duplicates(isr),
            "duplicate node in the replicas or the ISR"
        );
        assert_eq!(directories.len(), replicas.len(), "the numbers of directories and replicas differ");
        let counted =
            |node: &NodeId| self.topics.by_broker.get(node).and_then(|topics| topics.get(&topic.id));
        assert!(
            replicas.iter().all(|node| counted(node).is_some()),
            "a replica is missing from the index by broker"
        );
    }
}
