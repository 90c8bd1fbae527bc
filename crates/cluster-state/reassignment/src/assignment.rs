//! The working replica assignment while a plan is computed, with per-broker counts.
//!
//! Brokers, topics and partitions are addressed by index, because planning visits each of them many times.
//! Every change goes through [`WorkingAssignment::set_replicas`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::{NodeId, TopicPartition};

use crate::layout::{BrokerAvailability, ClusterLayout, PartitionLayout, PartitionMove};

/// The index of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokerIdx(pub usize);

/// The index of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicIdx(pub usize);

/// The index of a partition. The partitions of a topic are consecutive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionIdx(pub usize);

/// A broker's role for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRole {
    Replica,
    /// The preferred leader, which is the first replica.
    Leader,
}

/// The partitions that a count covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountScope {
    Topic(TopicIdx),
    All,
}

/// A mutable replica assignment.
pub struct WorkingAssignment<'a> {
    brokers: Vec<BrokerAssignment>,
    topics: Vec<Range<PartitionIdx>>,
    partitions: Vec<PlannedPartition<'a>>,
}

/// A partition with its original state and its planned replicas.
pub struct PlannedPartition<'a> {
    pub name: &'a TopicPartition,
    pub original: &'a PartitionLayout,
    pub topic: TopicIdx,
    pub replicas: Vec<BrokerIdx>,
}

/// The replicas assigned to one broker.
struct BrokerAssignment {
    node: NodeId,
    /// The rack, identified by its first broker.
    rack: BrokerIdx,
    accepts_replicas: bool,
    bytes: u64,
    /// Indexed by `ReplicaRole`.
    counts: [RoleCounts; 2],
}

#[derive(Default)]
struct RoleCounts {
    partitions: BTreeSet<PartitionIdx>,
    by_topic: BTreeMap<TopicIdx, usize>,
}

impl<'a> WorkingAssignment<'a> {
    /// Creates the assignment for `layout`. Only active brokers that are not `leaving` accept new replicas.
    pub fn new(layout: &'a ClusterLayout, leaving: &[NodeId]) -> Self {
        let mut assignment = Self { brokers: Vec::new(), topics: Vec::new(), partitions: Vec::new() };
        layout.partitions.iter().for_each(|(name, original)| assignment.add_partition(name, original));
        for (&node, broker) in &layout.brokers {
            let rack =
                BrokerIdx(layout.brokers.values().take_while(|other| other.rack != broker.rack).count());
            let accepts_replicas = broker.state == BrokerAvailability::Active && !leaving.contains(&node);
            assignment.brokers.push(BrokerAssignment {
                node,
                rack,
                accepts_replicas,
                bytes: 0,
                counts: Default::default(),
            });
        }
        for index in assignment.partitions() {
            let broker_index =
                |node| assignment.brokers.binary_search_by_key(node, |assigned| assigned.node).map(BrokerIdx);
            let replicas: Result<_, _> =
                assignment.partition(index).original.replicas.iter().map(broker_index).collect();
            assignment
                .set_replicas(index, replicas.expect("the layout contains every broker that has a replica"));
        }
        assignment
    }

    fn add_partition(&mut self, name: &'a TopicPartition, original: &'a PartitionLayout) {
        let index = PartitionIdx(self.partitions.len());
        if self.partitions.last().is_none_or(|last| last.name.topic != name.topic) {
            self.topics.push(index..index);
        }
        let topic = TopicIdx(self.topics.len() - 1);
        self.topics[topic.0].end.0 += 1;
        self.partitions.push(PlannedPartition { name, original, topic, replicas: Vec::new() });
    }

    pub fn partitions(&self) -> impl Iterator<Item = PartitionIdx> + use<> {
        (0..self.partitions.len()).map(PartitionIdx)
    }

    /// Returns each topic with the indexes of its partitions.
    pub fn topics(&self) -> impl Iterator<Item = (TopicIdx, Range<usize>)> {
        self.topics.iter().enumerate().map(|(index, range)| (TopicIdx(index), range.start.0..range.end.0))
    }

    /// Returns a scope for each topic, followed by the scope for all topics.
    pub fn scopes(&self) -> impl Iterator<Item = CountScope> + use<> {
        (0..self.topics.len()).map(|index| CountScope::Topic(TopicIdx(index))).chain([CountScope::All])
    }

    /// Returns the brokers that accept new replicas.
    pub fn available_brokers(&self) -> impl Iterator<Item = BrokerIdx> {
        (0..self.brokers.len()).map(BrokerIdx).filter(|&broker| self.accepts_replicas(broker))
    }

    /// Returns the brokers that accept new replicas, least loaded first.
    pub fn ranked(&self, role: ReplicaRole, scope: CountScope) -> Vec<BrokerIdx> {
        let mut brokers: Vec<BrokerIdx> = self.available_brokers().collect();
        brokers.sort_by_cached_key(|&broker| self.load_key(broker, role, scope));
        brokers
    }

    /// Returns a broker's sort key: its count in `scope`, its total count, and its bytes.
    pub fn load_key(&self, broker: BrokerIdx, role: ReplicaRole, scope: CountScope) -> (usize, usize, u64) {
        (self.count(broker, role, scope), self.count(broker, role, CountScope::All), self.bytes(broker))
    }

    pub fn accepts_replicas(&self, broker: BrokerIdx) -> bool {
        self.brokers[broker.0].accepts_replicas
    }

    pub fn node(&self, broker: BrokerIdx) -> NodeId {
        self.brokers[broker.0].node
    }

    /// Returns the first broker of the same rack.
    pub fn rack(&self, broker: BrokerIdx) -> BrokerIdx {
        self.brokers[broker.0].rack
    }

    pub fn bytes(&self, broker: BrokerIdx) -> u64 {
        self.brokers[broker.0].bytes
    }

    pub fn partition(&self, index: PartitionIdx) -> &PlannedPartition<'a> {
        &self.partitions[index.0]
    }

    /// Returns the number of partitions in `scope` for which the broker has `role`.
    pub fn count(&self, broker: BrokerIdx, role: ReplicaRole, scope: CountScope) -> usize {
        let role_counts = &self.brokers[broker.0].counts[role as usize];
        match scope {
            CountScope::Topic(topic) => role_counts.by_topic.get(&topic).copied().unwrap_or(0),
            CountScope::All => role_counts.partitions.len(),
        }
    }

    /// Returns the partitions in `scope` for which the broker has `role`.
    pub fn partitions_of(
        &self,
        broker: BrokerIdx,
        role: ReplicaRole,
        scope: CountScope,
    ) -> impl Iterator<Item = PartitionIdx> {
        let range = match scope {
            CountScope::Topic(topic) => self.topics[topic.0].clone(),
            CountScope::All => PartitionIdx(0)..PartitionIdx(self.partitions.len()),
        };
        self.brokers[broker.0].counts[role as usize].partitions.range(range).copied()
    }

    /// Whether moving `role` from `from` to `to` leaves the partition's topic at least as balanced.
    pub fn keeps_topic_balanced(
        &self,
        index: PartitionIdx,
        role: ReplicaRole,
        (from, to): (BrokerIdx, BrokerIdx),
    ) -> bool {
        let topic = CountScope::Topic(self.partition(index).topic);
        self.count(from, role, topic) > self.count(to, role, topic)
    }

    /// Returns the number of the partition's replicas in the rack of `broker`, not counting `except`.
    pub fn replicas_in_rack(
        &self,
        index: PartitionIdx,
        broker: BrokerIdx,
        except: Option<BrokerIdx>,
    ) -> usize {
        let rack = self.brokers[broker.0].rack;
        let others = self.partition(index).replicas.iter().filter(|&&other| Some(other) != except);
        others.filter(|other| self.brokers[other.0].rack == rack).count()
    }

    /// Whether the replica on `from` can move to `to` without reducing rack diversity.
    pub fn can_move(&self, index: PartitionIdx, (from, to): (BrokerIdx, BrokerIdx)) -> bool {
        let planned = self.partition(index);
        planned.original.leader.is_some()
            && !planned.replicas.contains(&to)
            && self.replicas_in_rack(index, to, Some(from)) <= self.replicas_in_rack(index, from, Some(from))
    }

    /// Returns the best broker for an additional replica, or for one that replaces `instead`.
    pub fn best_broker(&self, index: PartitionIdx, instead: Option<BrokerIdx>) -> Option<BrokerIdx> {
        let planned = self.partition(index);
        let free = self.available_brokers().filter(|broker| !planned.replicas.contains(broker));
        free.min_by_key(|&it| {
            (
                self.replicas_in_rack(index, it, instead),
                self.load_key(it, ReplicaRole::Replica, CountScope::Topic(planned.topic)),
            )
        })
    }

    /// Replaces `from` with `to` in the replica list. If `to` is already a replica, the two swap positions.
    pub fn replace_replica(&mut self, index: PartitionIdx, (from, to): (BrokerIdx, BrokerIdx)) {
        assert!(self.accepts_replicas(to), "the target broker does not accept replicas");
        let replicas = &self.partition(index).replicas;
        assert!(replicas.contains(&from), "the source broker is not a replica");
        let other = |&broker: &BrokerIdx| match broker {
            _ if broker == from => to,
            _ if broker == to => from,
            _ => broker,
        };
        self.set_replicas(index, replicas.iter().map(other).collect());
    }

    /// Sets the replicas of a partition and updates the counts.
    pub fn set_replicas(&mut self, index: PartitionIdx, replicas: Vec<BrokerIdx>) {
        assert!(!replicas.is_empty(), "a partition without replicas");
        assert!(
            (1..replicas.len()).all(|at| !replicas[..at].contains(&replicas[at])),
            "two replicas on one broker"
        );
        let planned = &mut self.partitions[index.0];
        for (role, count) in [(ReplicaRole::Replica, usize::MAX), (ReplicaRole::Leader, 1)] {
            let [old, new] = [&planned.replicas, &replicas].map(|all| &all[..count.min(all.len())]);
            let bytes = if role == ReplicaRole::Replica { planned.original.bytes } else { 0 };
            for broker in old.iter().filter(|broker| !new.contains(broker)) {
                let assigned = &mut self.brokers[broker.0];
                let counts = &mut assigned.counts[role as usize];
                assert!(counts.partitions.remove(&index), "a replica is missing from the counts");
                *counts.by_topic.entry(planned.topic).or_default() -= 1;
                assigned.bytes -= bytes;
            }
            for broker in new.iter().filter(|broker| !old.contains(broker)) {
                let assigned = &mut self.brokers[broker.0];
                let counts = &mut assigned.counts[role as usize];
                assert!(counts.partitions.insert(index), "a replica is counted twice");
                *counts.by_topic.entry(planned.topic).or_default() += 1;
                assigned.bytes += bytes;
            }
        }
        planned.replicas = replicas;
    }

    /// Whether the partition's replicas differ from the layout.
    pub fn is_changed(&self, index: PartitionIdx) -> bool {
        !self.nodes(index).eq(self.partition(index).original.replicas.iter().copied())
    }

    /// Returns the net moves from the layout to this assignment. Changes that cancel out produce no move.
    pub fn moves(&self) -> Vec<PartitionMove> {
        let moved = |index| {
            let PlannedPartition { name, original, .. } = *self.partition(index);
            PartitionMove {
                partition: name.clone(),
                from: original.replicas.clone(),
                to: self.nodes(index).collect(),
                bytes: original.bytes,
            }
        };
        self.partitions().filter(|&index| self.is_changed(index)).map(moved).collect()
    }

    fn nodes(&self, index: PartitionIdx) -> impl Iterator<Item = NodeId> {
        self.partition(index).replicas.iter().map(|&broker| self.node(broker))
    }
}
