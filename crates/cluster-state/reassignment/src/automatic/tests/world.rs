//! A cluster that executes planned moves, and asserts the rules that each one must obey.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeId, PartitionIndex, TopicName, TopicPartition};

use crate::automatic::*;
use crate::layout::{BrokerAvailability, BrokerLayout, PartitionLayout};

pub const MB: u64 = 1_000_000;
pub const GB: u64 = 1_000 * MB;
/// The number of plans after which the planner counts as not converging.
const PLANS_MAX: usize = 300;

#[derive(Clone)]
pub struct World {
    pub policy: Policy,
    pub brokers: BTreeMap<NodeId, BrokerLayout>,
    pub disks: Vec<DiskLoad>,
    pub partitions: BTreeMap<TopicPartition, Partition>,
    gone: BTreeSet<NodeId>,
}

#[derive(Clone)]
pub struct Partition {
    /// The brokers with their disks, preferred leader first.
    pub replicas: Vec<(NodeId, usize)>,
    pub bytes: u64,
    pub load: PartitionLoad,
}

impl World {
    /// Creates a broker for each letter, which is its rack. Each has one disk of 1 TB.
    pub fn new(racks: &str) -> Self {
        let (bytes_tolerated, rate_tolerated, started) = (GB, MB, BTreeSet::new());
        let policy = Policy { disk_threshold: 0.8, tolerance: 0.1, bytes_tolerated, rate_tolerated, started };
        let (brokers, disks, partitions, gone) = Default::default();
        let mut world = Self { policy, brokers, disks, partitions, gone };
        for (id, rack) in (0..).zip(racks.chars()) {
            let broker =
                BrokerLayout { rack: Some(rack.into()), state: BrokerAvailability::Active, free_bytes: None };
            world.brokers.insert(NodeId::new(id), broker);
            world.add_disk(id, 1_000 * GB);
        }
        world
    }

    pub fn add_disk(&mut self, id: i32, total: u64) {
        let node = NodeId::new(id);
        self.disks.push(DiskLoad {
            node,
            accepts_replicas: true,
            total,
            free: total,
            reserve: GB,
            ..DiskLoad::default()
        });
    }

    pub fn racks(&mut self, racks: &[Option<&str>]) {
        self.brokers.values_mut().zip(racks).for_each(|(broker, rack)| broker.rack = rack.map(str::to_owned));
    }

    /// Adds a topic. Each digit of a partition is a broker.
    pub fn topic(&mut self, name: &str, bytes: u64, partitions: &[&str]) {
        for (index, digits) in (0..).zip(partitions) {
            self.add_partition(
                (name, index),
                bytes,
                digits.bytes().map(|digit| usize::from(digit - b'0')).collect(),
            );
        }
    }

    pub fn add_partition(&mut self, (topic, index): (&str, i32), bytes: u64, disks: Vec<usize>) {
        disks.iter().for_each(|&disk| self.resize(disk, bytes as i64));
        let replicas = disks.into_iter().map(|disk| (self.disks[disk].node, disk)).collect();
        self.partitions
            .insert(name(topic, index), Partition { replicas, bytes, load: PartitionLoad::default() });
    }

    pub fn partition(&mut self, topic: &str, index: i32) -> &mut Partition {
        self.partitions.get_mut(&name(topic, index)).expect("the partition exists")
    }

    /// Sets the produce and the fetch rate of each partition of a topic.
    pub fn traffic(&mut self, topic: &str, rates: (u64, u64)) {
        for (_, it) in self.partitions.iter_mut().filter(|(name, _)| name.topic.as_str() == topic) {
            (it.load.produce_rate, it.load.fetch_rate) = rates;
        }
    }

    pub fn stop(&mut self, id: i32) {
        self.brokers.get_mut(&NodeId::new(id)).expect("the broker exists").state = BrokerAvailability::Down;
    }

    pub fn give_up(&mut self, id: i32) {
        self.stop(id);
        self.gone.insert(NodeId::new(id));
    }

    pub fn cordon(&mut self, id: i32) {
        self.brokers.get_mut(&NodeId::new(id)).expect("the broker exists").state =
            BrokerAvailability::Cordoned;
        self.disks.iter_mut().filter(|it| it.node.get() == id).for_each(|it| it.accepts_replicas = false);
    }

    /// Returns the planner's input.
    pub fn cluster(&self) -> LoadedCluster {
        let mut cluster =
            LoadedCluster { gone: self.gone.clone(), disks: self.disks.clone(), ..LoadedCluster::default() };
        cluster.layout.brokers = self.brokers.clone();
        for (position, (name, it)) in self.partitions.iter().enumerate() {
            let (replicas, isr) = (Vec::from_iter(it.replicas.iter().map(|it| it.0)), self.live(it));
            let health = match isr.len() {
                0 => Mobility::NoSource,
                count if count < replicas.len() => Mobility::Relief,
                _ => Mobility::Free,
            };
            it.replicas.iter().for_each(|it| cluster.disks[it.1].partitions.push(position));
            cluster.loads.push(PartitionLoad { mobility: it.load.mobility.min(health), ..it.load.clone() });
            let layout = PartitionLayout { replicas, leader: isr.first().copied(), isr, bytes: it.bytes };
            cluster.layout.partitions.insert(name.clone(), layout);
        }
        for disk in cluster.disks.iter_mut().filter(|it| !self.is_up(it.node)) {
            *disk = DiskLoad { node: disk.node, total: GB, free: GB, ..DiskLoad::default() };
        }
        cluster
    }

    /// Plans until no move is left. `choose` may reorder the moves of a plan, and returns how many of them run.
    pub fn settle(&mut self, choose: &mut dyn FnMut(&mut Vec<PlannedMove>) -> usize) -> Vec<PlannedMove> {
        let mut all = Vec::new();
        for _ in 0..PLANS_MAX {
            let mut moves = plan(&self.cluster(), &self.policy).moves;
            if moves.is_empty() {
                self.policy.started.clear();
                return all;
            }
            let count = choose(&mut moves);
            // All copies may be complete before the first old replica is deleted.
            let freed: Vec<_> = moves[..count].iter().filter_map(|it| self.execute(it)).collect();
            freed.into_iter().for_each(|(disk, bytes)| self.resize(disk, -(bytes as i64)));
            all.extend(moves.drain(..count));
        }
        panic!("the plans do not converge: {:#?}", &all[all.len() - 10..]);
    }

    /// Returns the number of racks that have a live replica.
    fn rack_count(&self, partition: &Partition) -> usize {
        BTreeSet::from_iter(self.live(partition).iter().map(|node| &self.brokers[node].rack)).len()
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.brokers[&node].state != BrokerAvailability::Down
    }

    fn live(&self, partition: &Partition) -> Vec<NodeId> {
        partition.replicas.iter().map(|it| it.0).filter(|node| self.is_up(*node)).collect()
    }

    fn resize(&mut self, disk: usize, bytes: i64) {
        let disk = &mut self.disks[disk];
        disk.free = disk.free.checked_add_signed(-bytes).expect("a disk overflows");
        disk.logs = disk.logs.checked_add_signed(bytes).expect("a disk has its logs");
    }

    /// Applies a move as the controller does. Returns the disk and the size of the replica to delete.
    fn execute(&mut self, planned: &PlannedMove) -> Option<(usize, u64)> {
        let PlannedMove { from, to, reason: Reason { goal, .. }, .. } = *planned;
        let before = self.partitions[&planned.partition].clone();
        let position = |node| before.replicas.iter().position(|it| it.0 == node);
        let (mut after, source) = (before.clone(), position(from).expect("the source has a replica"));
        assert!(before.load.mobility > Mobility::NoSource && self.is_up(to), "{planned:?}");
        self.policy.started.insert(goal);
        let Transfer::Replica { disk, bytes } = planned.transfer else {
            after.replicas.swap(0, position(to).expect("the new leader has a replica"));
            self.partitions.insert(planned.partition.clone(), after);
            return None;
        };
        assert!(from == to || position(to).is_none(), "two replicas on one broker: {planned:?}");
        assert!(self.disks[disk].node == to && self.disks[disk].accepts_replicas, "{planned:?}");
        let limit = if goal == Goal::Repair { self.policy.disk_limit() } else { self.policy.disk_threshold };
        assert!(self.disks[disk].room(limit, true) >= bytes as f64 - 1.0, "a disk is filled: {planned:?}");
        assert!(goal <= Goal::Racks || !before.load.left.contains(&to), "a replica returns: {planned:?}");
        self.resize(disk, bytes as i64);
        after.replicas[source] = (to, disk);
        if let Some(leader) = self.live(&before).first().and_then(|it| position(*it)).filter(|_| source == 0)
        {
            after.replicas.swap(0, leader);
        }
        after.load.left.extend((goal != Goal::Repair && from != to).then_some(from));
        assert!(self.rack_count(&after) >= self.rack_count(&before), "a rack is lost: {planned:?}");
        self.partitions.insert(planned.partition.clone(), after);
        Some((before.replicas[source].1, bytes))
    }
}

fn name(topic: &str, index: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicName::new(topic).expect("a valid name"),
        partition: PartitionIndex::new(index),
    }
}
