//! The planner's input, a snapshot of the cluster, and its output, the moves.

use std::collections::BTreeMap;

use model::{NodeId, TopicPartition};

/// The brokers of a cluster and their replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterLayout {
    /// All registered brokers, and all brokers that have a replica.
    pub brokers: BTreeMap<NodeId, BrokerLayout>,
    /// The partitions of all topics.
    pub partitions: BTreeMap<TopicPartition, PartitionLayout>,
}

/// A broker, as input to the planner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerLayout {
    /// `broker.rack`. Brokers without a rack count as one rack.
    pub rack: Option<String>,
    /// Whether the broker accepts new replicas.
    pub state: BrokerAvailability,
    /// The free disk space, if reported.
    pub free_bytes: Option<u64>,
}

/// The availability of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrokerAvailability {
    /// The broker is up and accepts new replicas.
    Active,
    /// The broker is up, but accepts no new replicas (KIP-1066).
    Cordoned,
    /// The broker is fenced, unresponsive or not registered.
    #[default]
    Down,
}

/// A partition, as input to the planner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLayout {
    /// The replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// The leader. A partition without one cannot be moved.
    pub leader: Option<NodeId>,
    /// The size of the largest replica.
    pub bytes: u64,
}

/// The reassignment of one partition to other replicas, or to another replica order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The current replicas.
    pub from: Vec<NodeId>,
    /// The target replicas.
    pub to: Vec<NodeId>,
    /// The size of one replica.
    pub bytes: u64,
}

/// The load of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerLoad {
    /// The number of replicas.
    pub replicas: usize,
    /// The number of leaders.
    pub leaders: usize,
    /// The total size of the replicas.
    pub bytes: u64,
}

impl ClusterLayout {
    /// Returns the load of each broker.
    pub fn loads(&self) -> BTreeMap<NodeId, BrokerLoad> {
        let mut loads = BTreeMap::new();
        loads.extend(self.brokers.keys().map(|&node| (node, BrokerLoad::default())));
        for partition in self.partitions.values() {
            for node in &partition.replicas {
                let load = loads.get_mut(node).expect("the layout contains every broker that has a replica");
                load.replicas += 1;
                load.leaders += usize::from(partition.leader == Some(*node));
                load.bytes += partition.bytes;
            }
        }
        loads
    }

    /// Returns the layout after `moves` have completed and their preferred leaders are elected.
    pub fn after(&self, moves: &[PartitionMove]) -> Self {
        let mut after = self.clone();
        for PartitionMove { partition, from, to, bytes } in moves {
            let (replicas, isr, leader) = (to.clone(), to.clone(), to.first().copied());
            let original = after
                .partitions
                .insert(partition.clone(), PartitionLayout { replicas, isr, leader, bytes: *bytes });
            assert!(
                original.is_some_and(|original| original.replicas == *from),
                "the move belongs to another layout"
            );
        }
        after
    }
}

impl PartitionMove {
    /// Returns the brokers that get a new replica.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    /// Returns the total number of bytes to copy.
    pub fn copy_bytes(&self) -> u64 {
        self.bytes * self.adding().count() as u64
    }
}
