//! The topics of the mirror, and the pausing of this node's replicas.
//!
//! A log is deleted when the image no longer assigns it to this node, so two rules protect it:
//!
//! - A topic leaves the image only if its znode is gone or was created again. A deletion marker removes nothing,
//!   but without one, the znode was removed by hand. The topic has then *vanished*, and its logs are set aside.
//!   A new ID in the same znode replaces only a topic that has no replica here.
//! - A broker is a replica while the topic's znode or the partition's state names it. Kafka changes the two at
//!   different times during a reassignment, in either order.
//!
//! Nothing is made up: a topic enters the image once it has an ID, and a partition without a state has no leader.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use metadata::ResourceKind;
use model::{NodeId, PartitionIndex, TopicId, TopicName, is_planted};
use record_schemas::metadata::{ConfigRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};

use super::{Mirror, PartitionKey};
use crate::znodes::topics::{Assignment, PartitionState, TopicZnode};

/// The znodes of a topic, without the states of its partitions.
#[derive(Clone, Debug, Default)]
pub struct TopicRead {
    /// The zxid that created the topic's znode.
    pub czxid: i64,
    /// The version of that znode.
    pub version: i32,
    /// Its content.
    pub znode: TopicZnode,
    /// The recorded ID, which takes precedence. The znode has another while it cannot be repaired.
    pub recorded_id: Option<TopicId>,
    /// The topic's configs.
    pub configs: BTreeMap<String, String>,
    /// The zxid of their last change, if their znode exists.
    pub config_mzxid: Option<i64>,
}

#[derive(Debug, Default)]
pub(crate) struct MirroredTopic {
    pub czxid: i64,
    pub version: i32,
    /// The ID in the image.
    pub id: Option<TopicId>,
    /// The ID in the znode.
    pub stored_id: Option<TopicId>,
    /// Whether the topic's deletion was requested, and is not known to be canceled.
    pub is_marked: bool,
    pub partitions: BTreeMap<i32, MirroredPartition>,
    pub configs: BTreeMap<String, String>,
    pub config_mzxid: Option<i64>,
}

#[derive(Debug)]
pub(crate) struct MirroredPartition {
    pub assignment: Assignment,
    pub state: Option<PartitionState>,
    /// Whether a replica on this node waits for the controller to start it.
    pub is_stopped: bool,
    /// The leader epoch of the last LeaderAndIsr request.
    pub started_epoch: i32,
    /// The replicas in the first such request of that epoch, which are the ones that may enter the ISR.
    pub started_replicas: Vec<i32>,
}

impl Mirror {
    /// Returns the names of the topics, including those without an ID.
    pub fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(TopicName::as_str)
    }

    /// Returns the zxid that created a topic's znode.
    pub fn topic_czxid(&self, name: &str) -> Option<i64> {
        self.topics.get(name).map(|topic| topic.czxid)
    }

    /// Returns the version of a topic's znode.
    pub fn topic_version(&self, name: &str) -> Option<i32> {
        self.topics.get(name).map(|topic| topic.version)
    }

    /// Whether the topic's znode lists this partition.
    pub fn has_partition(&self, name: &str, index: i32) -> bool {
        self.topics.get(name).is_some_and(|topic| topic.partitions.contains_key(&index))
    }

    /// Returns the partitions whose state must be read together with this version of a topic.
    pub fn states_to_read(&self, name: &str, read: &TopicRead, all: bool) -> BTreeSet<i32> {
        let known =
            self.topics.get(name).filter(|topic| topic.czxid == read.czxid && topic.id == read.id() && !all);
        let is_current = |index: &i32, assignment: &Assignment| {
            let partition = known.and_then(|topic| topic.partitions.get(index));
            partition.is_some_and(|it| it.assignment == *assignment && it.state.is_some())
        };
        let stale = read.znode.partitions.iter().filter(|(index, it)| !is_current(index, it));
        stale.map(|(index, _)| *index).collect()
    }

    /// Adds or updates a topic. Returns `false` if its znode has another ID than the image.
    pub fn set_topic(&mut self, name: &TopicName, read: TopicRead) -> bool {
        if self.topics.get(name).is_some_and(|topic| self.is_replaced(topic, &read)) {
            self.remove_topic(name.as_str());
        }
        let topic = self.topics.entry(name.clone()).or_default();
        let new_id = read.id().filter(|_| topic.id.is_none());
        if let Some(topic_id) = new_id {
            (topic.id, topic.configs) = (Some(topic_id), BTreeMap::new());
            self.records.push(TopicRecord { name: name.to_string(), topic_id, origin: None }.into());
        }
        (topic.czxid, topic.version, topic.stored_id) = (read.czxid, read.version, read.znode.id);
        // A marker outlives its topic, and was read before it.
        topic.is_marked = self.markers.contains(name.as_str());
        topic.partitions.retain(|index, _| read.znode.partitions.contains_key(index));
        for (index, assignment) in read.znode.partitions {
            let partition = topic.partitions.entry(index).or_insert_with(|| MirroredPartition {
                assignment: Assignment::default(),
                state: None,
                is_stopped: !self.is_activated && !is_planted!(ReplicaRunsUnactivated),
                started_epoch: -1,
                started_replicas: Vec::new(),
            });
            if new_id.is_some() || partition.assignment != assignment || assignment.replicas.is_empty() {
                partition.assignment = assignment;
                self.changed.insert((name.clone(), index));
            }
        }
        if topic.id.is_some() {
            let removed = topic.configs.keys().filter(|key| !read.configs.contains_key(*key));
            let set = read.configs.iter().filter(|(key, value)| topic.configs.get(*key) != Some(value));
            for (key, value) in removed.map(|key| (key, None)).chain(set.map(|(key, it)| (key, Some(it)))) {
                let (resource_type, resource_name) = (ResourceKind::TOPIC.0, name.to_string());
                let record =
                    ConfigRecord { resource_type, resource_name, name: key.clone(), value: value.cloned() };
                self.records.push(record.into());
            }
        }
        (topic.configs, topic.config_mzxid) = (read.configs, read.config_mzxid);
        self.maybe_incomplete.insert(name.clone());
        topic.id == topic.stored_id
    }

    fn is_replaced(&self, topic: &MirroredTopic, read: &TopicRead) -> bool {
        let can_take_id = || {
            read.id().is_some()
                && topic.id.is_some()
                && !topic.partitions.values().any(|partition| partition.has_replica(self.node))
                && self.topics.values().all(|other| other.id != read.id())
        };
        // A znode that was restored from a backup has a new czxid, but the same ID.
        topic.id != read.id() && (topic.czxid != read.czxid || can_take_id())
    }

    /// Whether a topic is in use, but its ID is unknown. A controller assigns the ID before the first state.
    pub fn has_lost_id(&self, name: &str) -> bool {
        let has_state = |topic: &MirroredTopic| topic.partitions.values().any(|it| it.state.is_some());
        self.topics.get(name).is_some_and(|topic| topic.id.is_none() && has_state(topic))
    }

    /// Removes a topic whose znode is gone.
    pub fn remove_topic(&mut self, name: &str) {
        self.maybe_incomplete.remove(name);
        self.deleting.remove(name);
        let Some(MirroredTopic { id: Some(topic_id), partitions, is_marked, .. }) = self.topics.remove(name)
        else {
            return;
        };
        self.records.push(RemoveTopicRecord { topic_id, deletion: None }.into());
        if !is_marked {
            self.vanished.insert(topic_id);
        }
        for index in partitions.into_keys() {
            self.paused.remove(&(topic_id, PartitionIndex::new(index)));
        }
    }

    /// Updates a partition's state. The higher version wins, unless `is_current` says that `state` was read after a
    /// sync, and is therefore at least as recent as every request so far.
    pub fn set_state(
        &mut self,
        name: &TopicName,
        index: i32,
        state: Option<PartitionState>,
        is_current: bool,
    ) {
        let Some(partition) = self.topics.get_mut(name).and_then(|it| it.partitions.get_mut(&index)) else {
            return;
        };
        let version = |state: &Option<PartitionState>| state.as_ref().map(|state| state.version);
        let is_current = is_current || (is_planted!(OlderStateWins) && state.is_some());
        if partition.state != state && (is_current || version(&state) > version(&partition.state)) {
            if state.is_none() {
                self.maybe_incomplete.insert(name.clone());
            }
            partition.state = state;
            self.changed.insert((name.clone(), index));
        }
    }

    /// Returns the topics with a deletion marker.
    pub fn markers(&self) -> &BTreeSet<String> {
        &self.markers
    }

    /// Replaces the deletion markers. Returns the partitions of the topics that lost theirs, which must be read
    /// again: if the deletion was canceled, Kafka's controller may have changed their states without sending them.
    pub fn set_markers(&mut self, markers: BTreeSet<String>) -> BTreeMap<String, BTreeSet<i32>> {
        if is_planted!(DeletionMarkerTrusted) {
            markers.iter().for_each(|name| self.remove_topic(name));
        }
        let canceled = &self.markers - &markers;
        self.deleting.retain(|name| markers.contains(name));
        markers.iter().for_each(|name| self.note_marked(name));
        self.markers = markers;
        let partitions = |name: String| {
            let indexes = self.topics.get(name.as_str())?.partitions.keys().copied().collect();
            Some((name, indexes))
        };
        canceled.into_iter().filter_map(partitions).collect()
    }

    /// Notes that a topic has or had a deletion marker.
    pub fn note_marked(&mut self, name: &str) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.is_marked = true;
        }
    }

    /// Returns the topics whose znode was removed without a deletion that this node knows of.
    pub fn vanished(&self) -> &OrdSet<TopicId> {
        &self.vanished
    }

    /// Treats the deletion of every marked topic as started, because the interim controller sends no requests.
    pub fn start_deletions(&mut self) {
        self.deleting.clone_from(&self.markers);
    }

    /// Returns the topics that are being deleted, which clients must not see.
    pub fn deleting(&self) -> &BTreeSet<String> {
        &self.deleting
    }

    /// Returns the replicas of this node that must neither lead nor follow, as of the last update.
    pub fn paused(&self) -> &OrdSet<PartitionKey> {
        &self.paused
    }

    /// Whether a controller has started replicas of this process.
    pub fn is_activated(&self) -> bool {
        self.is_activated
    }

    /// Starts all replicas of this node, as the interim controller would if it sent requests.
    pub fn activate(&mut self) {
        self.is_activated = true;
        for (name, topic) in &mut self.topics {
            for (index, partition) in &mut topic.partitions {
                if std::mem::take(&mut partition.is_stopped) && partition.has_replica(self.node) {
                    self.changed.insert((name.clone(), *index));
                }
            }
        }
    }

    /// Pauses every replica that is not a leader, now and later. Kafka 2.8 would add a follower that is shutting down
    /// back to the ISR if it still fetched.
    pub fn leave(&mut self) {
        self.is_leaving = true;
        for (name, topic) in &self.topics {
            let local = topic.partitions.iter().filter(|(_, partition)| partition.has_replica(self.node));
            self.changed.extend(local.map(|(index, _)| (name.clone(), *index)));
        }
    }

    /// Returns every broker that is a replica of some partition.
    pub fn replica_brokers(&self) -> BTreeSet<NodeId> {
        let partitions = self.topics.values().flat_map(|topic| topic.partitions.values());
        partitions.flat_map(MirroredPartition::named).map(NodeId::new).collect()
    }

    /// Like [`Mirror::replica_brokers`], without the topics that are marked for deletion.
    pub(crate) fn retained_replica_brokers(&self) -> BTreeSet<NodeId> {
        let topics = self.topics.iter().filter(|(name, _)| !self.markers.contains(name.as_str()));
        let partitions = topics.flat_map(|(_, topic)| topic.partitions.values());
        partitions.flat_map(MirroredPartition::named).map(NodeId::new).collect()
    }

    /// Returns the partitions whose ISR has both this node and a registered broker. While this node is not
    /// registered, a controller will remove it from those ISRs.
    pub fn isrs_shared_with_live_brokers(&self) -> Vec<(TopicName, i32)> {
        let is_shared = |partition: &MirroredPartition| {
            let is_live = |id| id != self.node.get() && self.brokers.contains_key(&NodeId::new(id));
            partition.in_sync().any(|id| id == self.node.get()) && partition.in_sync().any(is_live)
        };
        // Kafka's controller does not change the ISRs of a topic that is marked for deletion.
        let topics = self.topics.iter().filter(|(name, _)| !self.markers.contains(name.as_str()));
        let shared = topics.flat_map(|(name, topic)| {
            let partitions = topic.partitions.iter().filter(|(_, partition)| is_shared(partition));
            partitions.map(|(index, _)| (name.clone(), *index))
        });
        shared.collect()
    }

    /// Returns the topics that lack their ID or the state of a partition.
    pub(crate) fn incomplete_topics(&mut self) -> Vec<TopicName> {
        self.maybe_incomplete.retain(|name| {
            let topic = &self.topics[name];
            topic.stored_id.is_none() || topic.partitions.values().any(|partition| partition.state.is_none())
        });
        self.maybe_incomplete.iter().cloned().collect()
    }

    /// Adds the records of the changed partitions to the update.
    pub(super) fn emit_partitions(&mut self) {
        for (name, index) in std::mem::take(&mut self.changed) {
            let Some(topic) = self.topics.get(&name) else { continue };
            let (Some(id), Some(partition)) = (topic.id, topic.partitions.get(&index)) else { continue };
            let record = partition.to_record(id, index);
            let is_paused = partition.has_replica(self.node)
                && (partition.is_stopped || (self.is_leaving && record.leader != self.node.get()));
            let key = (id, PartitionIndex::new(index));
            if is_paused {
                self.paused.insert(key);
            } else {
                self.paused.remove(&key);
            }
            self.records.push(record.into());
        }
    }
}

impl TopicRead {
    fn id(&self) -> Option<TopicId> {
        self.recorded_id.or(self.znode.id)
    }
}

impl MirroredTopic {
    /// Returns the znode as it was read.
    pub fn to_znode(&self) -> TopicZnode {
        let partitions = self.partitions.iter().map(|(index, it)| (*index, it.assignment.clone()));
        TopicZnode { id: self.stored_id.or(self.id), partitions: partitions.collect() }
    }
}

impl MirroredPartition {
    /// Returns the brokers in the assignment, then those in the state, with repetitions.
    fn named(&self) -> impl Iterator<Item = i32> {
        self.assignment.replicas.iter().copied().filter(|id| *id >= 0).chain(self.in_sync())
    }

    /// Returns the ISR and the leader, which is in sync even if an edited znode says otherwise.
    fn in_sync(&self) -> impl Iterator<Item = i32> {
        self.state
            .iter()
            .flat_map(|state| state.isr.iter().chain([&state.leader]))
            .copied()
            .filter(|id| *id >= 0)
    }

    fn has_replica(&self, node: NodeId) -> bool {
        self.named().any(|id| id == node.get())
    }

    fn to_record(&self, topic_id: TopicId, partition_id: i32) -> PartitionRecord {
        if is_planted!(MissingStateSynthesized) && self.state.is_none() {
            let (assignment, isr) = (self.assignment.clone(), self.assignment.replicas.clone());
            let state =
                PartitionState { leader: isr[0], leader_epoch: 0, isr, is_recovering: false, version: 0 };
            return Self { assignment, state: Some(state), started_replicas: Vec::new(), ..*self }
                .to_record(topic_id, partition_id);
        }
        let state = self.state.as_ref();
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: distinct(self.named()),
            adding_replicas: self.assignment.adding.clone(),
            removing_replicas: self.assignment.removing.clone(),
            isr: distinct(self.in_sync()),
            leader: state.map_or(-1, |it| it.leader.max(-1)),
            leader_epoch: state.map_or(0, |it| it.leader_epoch),
            partition_epoch: state.map_or(0, |it| it.version),
            leader_recovery_state: state.map_or(0, |it| i8::from(it.is_recovering)),
            ..PartitionRecord::default()
        }
    }
}

fn distinct(ids: impl Iterator<Item = i32>) -> Vec<i32> {
    let mut found = Vec::new();
    for id in ids {
        if !found.contains(&id) {
            found.push(id);
        }
    }
    found
}
