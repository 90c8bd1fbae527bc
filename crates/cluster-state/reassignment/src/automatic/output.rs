//! The result of the balancer's planner.

use std::collections::BTreeMap;

use model::{NodeId, TopicPartition};

use super::disks::DiskLoad;

/// The purpose of a move. The codes are stored in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Goal {
    /// Replace a replica on a broker that is gone, or in a failed log directory.
    Repair = 1,
    /// Place the replicas of a partition in different racks.
    Racks = 2,
    /// Keep a disk below the threshold.
    Disk = 3,
    /// Spread a busy topic across the brokers.
    Topic = 4,
    /// Even out the stored bytes.
    Bytes = 5,
    /// Even out the bytes per second that are written to all replicas.
    Writes = 6,
    /// Even out the replica counts.
    Replicas = 7,
    /// Even out the produce traffic of leaders.
    Produce = 8,
    /// Even out the fetch traffic of leaders.
    Fetch = 9,
    /// Even out the leader counts.
    Leaders = 10,
}

/// A value for each goal of [`Goal::LOADS`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct BrokerLoads(pub(super) [f64; 6]);

/// The planned moves and their effect.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BalancePlan {
    /// The moves. Those of one partition must run in this order.
    pub moves: Vec<PlannedMove>,
    /// The loads of each broker before and after them.
    pub loads: BTreeMap<NodeId, [BrokerLoads; 2]>,
    /// The disks of the input after them.
    pub disks: Vec<DiskLoad>,
    /// The goals that they do not reach.
    pub unmet: Vec<UnmetGoal>,
}

/// One step for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The broker that has the replica or the leadership.
    pub from: NodeId,
    /// The broker that gets it, which is the same one for a move between disks.
    pub to: NodeId,
    /// The replica or the leadership.
    pub transfer: Transfer,
    /// The partition's produce traffic in bytes per second.
    pub produce_rate: u64,
    /// The cause.
    pub reason: Reason,
}

/// The subject of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transfer {
    /// The preferred leadership.
    Leadership,
    /// A replica. If it was the preferred leader and leads, the new one takes over.
    Replica {
        /// The index of the target disk in the input.
        disk: usize,
        /// The size of the replica.
        bytes: u64,
    },
}

/// The goal of a move, with the figures that called for it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Reason {
    /// The goal.
    pub goal: Goal,
    /// The source's load, its count for a topic, or the used share of its disk.
    pub source: f64,
    /// The target's load or count.
    pub target: f64,
    /// The average, or the threshold of the disk.
    pub reference: f64,
}

/// A goal that a plan does not reach.
#[derive(Clone, Debug, PartialEq)]
pub enum UnmetGoal {
    /// Partitions keep a lost replica, or too many in one rack.
    Partitions {
        /// [`Goal::Repair`] or [`Goal::Racks`].
        goal: Goal,
        /// The reason.
        obstacle: Obstacle,
        /// The first of them.
        first: TopicPartition,
        /// Their number.
        count: usize,
    },
    /// The rack rule is not pursued, because other brokers have a rack and this one has none.
    MissingRack(NodeId),
    /// The disk with this index stays above the threshold.
    Disk(usize),
    /// The brokers with the highest and the lowest load stay too far apart, mostly because of this obstacle.
    Uneven([NodeId; 2], Reason, Obstacle),
}

/// The reason why a partition does not move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// Its topic is excluded.
    Excluded,
    /// It has no leader with a complete log.
    NoSource,
    /// All its brokers have other settings than the possible targets.
    OtherSettings,
    /// All brokers that accept replicas have one already.
    NoBroker,
    /// The brokers that could take it lack the disk space.
    NoSpace,
    /// It is being moved already.
    Moving,
    /// It is under-replicated or has a damaged log, or its last copy failed.
    Unhealthy,
    /// It has fewer replicas than its minimum ISR.
    MinIsr,
    /// It would be in fewer racks.
    Racks,
    /// It left the target recently.
    RecentlyLeft,
    /// The target has no replica that could lead it.
    NoFollower,
    /// The move is allowed, but would not make the loads more even.
    NoGain,
}

impl Goal {
    /// All goals.
    pub const ALL: [Self; 10] = [
        Self::Repair,
        Self::Racks,
        Self::Disk,
        Self::Topic,
        Self::Bytes,
        Self::Writes,
        Self::Replicas,
        Self::Produce,
        Self::Fetch,
        Self::Leaders,
    ];
    /// The goals that even out a load. Each replica carries the first three, and only the leader the others.
    pub const LOADS: [Self; 6] =
        [Self::Bytes, Self::Writes, Self::Replicas, Self::Produce, Self::Fetch, Self::Leaders];

    /// Decodes a stored goal. Returns `None` for one of a later release.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|goal| *goal as i8 == code)
    }

    /// Returns its name for users.
    pub fn name(self) -> &'static str {
        ["repair", "racks", "disk", "topic", "bytes", "writes", "replicas", "produce", "fetch", "leaders"]
            [self as usize - 1]
    }

    /// Returns the position of a load in [`Self::LOADS`].
    pub(super) fn dimension(self) -> usize {
        self as usize - Self::Bytes as usize
    }
}

impl BrokerLoads {
    /// Returns the load that one replica adds to its broker.
    pub fn of_replica(bytes: u64, (produce_rate, fetch_rate): (u64, u64), is_leader: bool) -> Self {
        let [produce, fetch, leaders] = if is_leader { [produce_rate, fetch_rate, 1] } else { [0; 3] };
        Self([bytes, produce_rate, 1, produce, fetch, leaders].map(|value| value as f64))
    }

    /// Returns the value for one of [`Goal::LOADS`].
    pub fn get(&self, goal: Goal) -> f64 {
        self.0[goal.dimension()]
    }

    /// Returns the sum with `factor` times `other`.
    pub fn plus(&self, factor: f64, other: &Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] + factor * other.0[at]))
    }
}

impl Reason {
    pub(super) fn of(goal: Goal) -> Self {
        Self { goal, source: 0.0, target: 0.0, reference: 0.0 }
    }
}
