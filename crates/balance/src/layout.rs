//! A cluster as a plan sees it, and what a plan changes.

use std::collections::BTreeMap;

use model::{NodeId, TopicPartition};

/// Brokers and what lies on them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// All that are registered, and all that a partition names.
    pub brokers: BTreeMap<NodeId, Broker>,
    /// The partitions of all topics.
    pub partitions: BTreeMap<TopicPartition, Partition>,
}

/// A broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    /// `broker.rack`. Those without one count as one rack.
    pub rack: Option<String>,
    /// Whether it takes replicas.
    pub state: State,
    /// Room on its disks, where it said.
    pub free_bytes: Option<u64>,
}

/// How a broker stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It serves, and takes new replicas.
    Serves,
    /// It serves, and takes none (KIP-1066).
    Cordoned,
    /// It is fenced, silent, or not registered.
    #[default]
    Down,
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Those of them that are in sync.
    pub isr: Vec<NodeId>,
    /// Without one nothing can be copied.
    pub leader: Option<NodeId>,
    /// The size of its largest replica.
    pub bytes: u64,
}

/// A partition that gets other replicas, or the same in another order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// Which.
    pub partition: TopicPartition,
    /// What it has.
    pub from: Vec<NodeId>,
    /// What it shall have.
    pub to: Vec<NodeId>,
    /// The size of one replica.
    pub bytes: u64,
}

/// What lies on a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// How many replicas.
    pub replicas: usize,
    /// How many of them lead.
    pub leaders: usize,
    /// Their size.
    pub bytes: u64,
}

impl Layout {
    /// What lies on each broker.
    pub fn loads(&self) -> BTreeMap<NodeId, Load> {
        let mut loads = BTreeMap::new();
        loads.extend(self.brokers.keys().map(|&node| (node, Load::default())));
        for partition in self.partitions.values() {
            for node in &partition.replicas {
                let load = loads.get_mut(node).expect("a layout has each broker that it names");
                load.replicas += 1;
                load.leaders += usize::from(partition.leader == Some(*node));
                load.bytes += partition.bytes;
            }
        }
        loads
    }

    /// As it is once `moves` are done and their preferred replicas lead.
    pub fn after(&self, moves: &[Move]) -> Self {
        let mut after = self.clone();
        for Move { partition, from, to, bytes } in moves {
            let (replicas, isr, leader) = (to.clone(), to.clone(), to.first().copied());
            let had = after
                .partitions
                .insert(partition.clone(), Partition { replicas, isr, leader, bytes: *bytes });
            assert!(had.is_some_and(|had| had.replicas == *from), "a move of another layout");
        }
        after
    }
}

impl Move {
    /// The brokers that get a replica.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    /// What they have to copy together.
    pub fn copy_bytes(&self) -> u64 {
        self.bytes * self.adding().count() as u64
    }
}
