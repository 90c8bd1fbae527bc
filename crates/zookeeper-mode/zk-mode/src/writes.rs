//! Converts decisions about topics and partitions into batches of znode writes, each of which is one multi.
//!
//! A partition change is exactly one write to its state znode, conditional on the version that was read, so the
//! partition epoch always equals that version. A change of its replicas is in the same batch. A large decision is split
//! between partitions: each then has either its old or its new state.

use std::collections::{BTreeMap, BTreeSet};

use controller::partition_change::ids;
use metadata::{
    ConfigResource, Image, LeaderRecoveryState, MetadataDelta, PartitionRegistration, ResourceKind,
};
use model::{NodeId, Offset, TopicId};
use record_schemas::metadata::MetadataRecord;

use crate::mirror::Mirror;
use crate::paths;
use crate::znodes::kastle::Change;
use crate::znodes::topics::{Assignment, PartitionState, TopicZnode};

/// The size at which a new batch starts. ZooKeeper closes the connection on a request above 1 MiB.
const BATCH_BYTES: usize = 200 << 10;
/// The largest batch, which leaves room for the other operations of its multi.
const BATCH_BYTES_MAX: usize = 900 << 10;
/// The size of an operation without its path and data, including a long chroot and the znode's ACL.
const OPERATION_BYTES: usize = 128;
/// The typical size of a partition's entry in a topic's znode.
const ASSIGNMENT_BYTES: usize = 32;

/// A write to one persistent znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Creates a znode that must not exist.
    Create(String, Vec<u8>),
    /// Replaces the data of a znode that must have this version.
    Set(String, Vec<u8>, i32),
    /// Creates a znode, or replaces its data.
    Put(String, Vec<u8>),
    /// Creates an empty znode, unless it exists.
    Ensure(String),
    /// Deletes a znode, if it exists.
    Remove(String),
}

/// Writes that take effect together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// The writes, in order.
    pub writes: Vec<Write>,
    /// The topics and partitions that they change.
    pub change: Change,
}

/// The writes of a decision.
#[derive(Debug, Default)]
pub struct WritePlan {
    /// The writes to topics and partitions, in order.
    pub batches: Vec<WriteBatch>,
    /// The other records: configs, quotas, credentials, ACLs and tokens.
    pub entity_records: Vec<MetadataRecord>,
}

impl Mirror {
    /// Plans the writes for `records`, which were decided on `image`, the image of this mirror. New partitions get no
    /// state: the controller adds it when it sees them.
    pub fn plan_writes(
        &self,
        image: &Image,
        records: &[MetadataRecord],
        controller_epoch: i32,
    ) -> Result<WritePlan, String> {
        let (mut after, mut changes) = (image.clone(), MetadataDelta::default());
        for record in records {
            after.replay(Offset::ZERO, record, &mut changes).map_err(|error| error.to_string())?;
        }
        let mut batcher = Batcher::new(self);
        for (id, name) in &changes.topics_created {
            batcher.create_topic(&after, *id, name.as_str());
        }
        for (id, index) in
            changes.partitions.iter().filter(|(id, _)| !changes.topics_created.contains_key(id))
        {
            let topic = after.topic_by_id(*id).expect("the topic of a changed partition exists");
            let partition = topic.partition(*index).expect("a changed partition exists");
            let before = image.partition(*id, *index);
            batcher.change_partition((topic.name.as_str(), index.get()), before, partition, controller_epoch);
        }
        for name in changes.topics_deleted.values() {
            batcher.push(Write::Ensure(paths::delete_marker(name.as_str())));
            batcher.flush_if_full();
        }
        let created: BTreeSet<&str> = changes.topics_created.values().map(|name| name.as_str()).collect();
        let is_entity = |record: &&MetadataRecord| match record {
            MetadataRecord::Topic(_) | MetadataRecord::RemoveTopic(_) => false,
            MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => false,
            MetadataRecord::Config(it) if it.resource_type == ResourceKind::TOPIC.0 => {
                !created.contains(it.resource_name.as_str())
            }
            _ => true,
        };
        let batches = batcher.finish();
        if batches.iter().any(|batch| batch.writes.iter().map(Write::bytes).sum::<usize>() > BATCH_BYTES_MAX)
        {
            return Err(
                "the topic's znode would exceed ZooKeeper's limit of 1 MiB; use fewer partitions".to_owned()
            );
        }
        Ok(WritePlan { batches, entity_records: records.iter().filter(is_entity).cloned().collect() })
    }

    /// Plans the IDs and the first states of the topics that lack them, as Kafka's controller does: the ISR is the
    /// active replicas, and the first is the leader. A partition without an active replica waits.
    pub fn plan_initialization(
        &mut self,
        controller_epoch: i32,
        mut new_id: impl FnMut() -> TopicId,
    ) -> Vec<WriteBatch> {
        let mut names = self.incomplete_topics();
        // With a new ID, the replicas would set their logs aside.
        names.retain(|name| !self.has_lost_id(name.as_str()));
        let mut batcher = Batcher::new(self);
        // The states of a marked topic may be deleted already, and new ones would reuse their leader epochs.
        for name in names.iter().map(|name| name.as_str()).filter(|name| !self.markers().contains(*name)) {
            let topic = &self.topics[name];
            if topic.stored_id.is_none() {
                batcher.topic_znode(name).id.get_or_insert_with(&mut new_id);
            }
            let mut has_parent = false;
            for (index, partition) in topic.partitions.iter().filter(|(_, it)| it.state.is_none()) {
                let replicas = partition.assignment.replicas.iter().copied();
                let isr: Vec<i32> = replicas.filter(|id| self.is_active(NodeId::new(*id))).collect();
                let Some(&leader) = isr.first() else { continue };
                if !std::mem::replace(&mut has_parent, true) {
                    batcher.push(Write::Ensure(paths::partitions(name)));
                }
                let state = PartitionState { leader, leader_epoch: 0, isr, is_recovering: false, version: 0 };
                batcher.push(Write::Ensure(format!("{}/{index}", paths::partitions(name))));
                batcher.push(Write::Create(paths::state(name, *index), state.to_bytes(controller_epoch)));
                batcher.note_state(name, *index);
                batcher.flush_if_full();
            }
            batcher.flush_if_full();
        }
        batcher.finish()
    }

    /// Whether a marked topic can be deleted now. A Kafka broker that returned with a log of the topic would reject a
    /// new topic of the same name, so all replicas must be registered.
    pub fn can_delete(&self, name: &str) -> bool {
        let partitions = self.topics.get(name).into_iter().flat_map(|topic| topic.partitions.values());
        partitions
            .flat_map(|it| &it.assignment.replicas)
            .all(|id| self.brokers().contains_key(&NodeId::new(*id)))
    }

    /// Plans the deletion of a topic whose partitions have these znode names. The marker is deleted last.
    pub fn plan_deletion(&self, name: &str, partitions: &[String]) -> Vec<WriteBatch> {
        let (mut batcher, parent) = (Batcher::new(self), paths::partitions(name));
        for partition in partitions {
            batcher.push(Write::Remove(format!("{parent}/{partition}/state")));
            batcher.push(Write::Remove(format!("{parent}/{partition}")));
            batcher.flush_if_full();
        }
        for path in [parent, paths::topic(name), paths::topic_config(name), paths::delete_marker(name)] {
            batcher.push(Write::Remove(path));
        }
        batcher.current.change.topics.insert(name.to_owned());
        batcher.current.change.deleted.insert(name.to_owned());
        batcher.finish()
    }
}

impl Write {
    /// Returns the path of the znode.
    pub fn path(&self) -> &str {
        let (Self::Create(path, _)
        | Self::Set(path, ..)
        | Self::Put(path, _)
        | Self::Ensure(path)
        | Self::Remove(path)) = self;
        path
    }

    fn bytes(&self) -> usize {
        let data = match self {
            Self::Create(_, data) | Self::Set(_, data, _) | Self::Put(_, data) => data.len(),
            Self::Ensure(_) | Self::Remove(_) => 0,
        };
        OPERATION_BYTES + self.path().len() + data
    }
}

/// Packs writes into batches.
struct Batcher<'a> {
    mirror: &'a Mirror,
    batches: Vec<WriteBatch>,
    current: WriteBatch,
    bytes: usize,
    /// The topic znodes with all changes so far, each with its version before the current batch.
    topics: BTreeMap<String, (TopicZnode, i32)>,
    /// The topics whose znode the current batch must write.
    edited: BTreeSet<String>,
}

impl<'a> Batcher<'a> {
    fn new(mirror: &'a Mirror) -> Self {
        let (batches, current, topics, edited) = Default::default();
        Self { mirror, batches, current, bytes: 0, topics, edited }
    }

    fn create_topic(&mut self, image: &Image, id: TopicId, name: &str) {
        let topic = image.topic_by_id(id).expect("a created topic exists");
        let partitions = topic.partitions().map(|(index, partition)| (index.get(), assignment(partition)));
        let znode = TopicZnode { id: Some(id), partitions: partitions.collect() };
        let configs = image.configs(&ConfigResource::topic(name)).cloned().unwrap_or_default();
        let configs = serde_json::json!({"version": 1, "config": configs}).to_string().into_bytes();
        // As in Kafka, there is no change notification: brokers read the configs when they learn of the topic.
        self.push(Write::Put(paths::topic_config(name), configs));
        self.push(Write::Create(paths::topic(name), znode.to_bytes()));
        self.current.change.topics.insert(name.to_owned());
        self.flush_if_full();
    }

    fn change_partition(
        &mut self,
        (name, index): (&str, i32),
        before: Option<&PartitionRegistration>,
        after: &PartitionRegistration,
        controller_epoch: i32,
    ) {
        if before.map(assignment) != Some(assignment(after)) {
            self.topic_znode(name).partitions.insert(index, assignment(after));
        }
        let stored = self.mirror.topics[name].partitions.get(&index).and_then(|it| it.state.as_ref());
        if let Some(stored) = stored {
            let state = PartitionState {
                leader: after.leader.map_or(-1, NodeId::get),
                leader_epoch: after.leader_epoch.get(),
                isr: ids(&after.isr),
                is_recovering: after.leader_recovery_state == LeaderRecoveryState::Recovering,
                version: stored.version + 1,
            };
            assert!(state.leader_epoch >= stored.leader_epoch, "a leader epoch never decreases");
            self.push(Write::Set(
                paths::state(name, index),
                state.to_bytes(controller_epoch),
                stored.version,
            ));
            self.note_state(name, index);
            self.flush_if_full();
        }
    }

    /// Returns a topic's znode for editing. The current batch writes it.
    fn topic_znode(&mut self, name: &str) -> &mut TopicZnode {
        let topic = &self.mirror.topics[name];
        if self.edited.insert(name.to_owned()) {
            // A batch with a huge topic still takes many of its partitions.
            self.bytes += (topic.partitions.len() * ASSIGNMENT_BYTES).min(BATCH_BYTES / 2);
        }
        &mut self.topics.entry(name.to_owned()).or_insert_with(|| (topic.to_znode(), topic.version)).0
    }

    fn note_state(&mut self, name: &str, index: i32) {
        self.current.change.states.entry(name.to_owned()).or_default().insert(index);
    }

    fn push(&mut self, write: Write) {
        self.bytes += write.bytes();
        self.current.writes.push(write);
    }

    fn flush_if_full(&mut self) {
        if self.bytes >= BATCH_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        for name in std::mem::take(&mut self.edited) {
            let (znode, version) = self.topics.get_mut(&name).expect("an edited topic has a znode");
            self.current.writes.push(Write::Set(paths::topic(&name), znode.to_bytes(), *version));
            *version += 1;
            self.current.change.topics.insert(name);
        }
        if !self.current.writes.is_empty() {
            self.batches.push(std::mem::take(&mut self.current));
        }
        self.bytes = 0;
    }

    fn finish(mut self) -> Vec<WriteBatch> {
        self.flush();
        self.batches
    }
}

fn assignment(partition: &PartitionRegistration) -> Assignment {
    Assignment {
        replicas: ids(&partition.replicas),
        adding: ids(&partition.adding),
        removing: ids(&partition.removing),
    }
}
