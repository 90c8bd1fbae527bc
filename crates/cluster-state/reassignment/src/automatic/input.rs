//! The input of the balancer's planner.

use std::collections::BTreeSet;

use model::NodeId;

use super::disks::DiskLoad;
use super::output::Goal;
use crate::layout::ClusterLayout;

/// A cluster with its reported load. Moves in progress count as completed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadedCluster {
    /// The brokers and partitions.
    pub layout: ClusterLayout,
    /// The load of each partition, in the order of `layout.partitions`.
    pub loads: Vec<PartitionLoad>,
    /// The disks of all brokers that are up.
    pub disks: Vec<DiskLoad>,
    /// The brokers that have been down for so long that their replicas must be replaced.
    pub gone: BTreeSet<NodeId>,
    /// The replicas in failed log directories that must be replaced: the partition's position in the layout, and the broker.
    pub failed_replicas: BTreeSet<(usize, NodeId)>,
    /// The brokers that get a repair if and only if no other can, whatever their state in the layout.
    pub last_resort: BTreeSet<NodeId>,
}

/// The traffic of a partition, and the restrictions on moving it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionLoad {
    /// The bytes per second that clients produce.
    pub produce_rate: u64,
    /// The bytes per second that clients fetch.
    pub fetch_rate: u64,
    /// The goals for which it may move.
    pub mobility: Mobility,
    /// The brokers that it left recently. Only a repair or the rack rule returns it to one of them.
    pub left: Vec<NodeId>,
}

/// The goals for which a partition may move. Each variant includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mobility {
    /// None, until its move in progress ends.
    Moving,
    /// None: its topic is excluded.
    Excluded,
    /// None: it has no leader, or the leader's log is damaged.
    NoSource,
    /// None: all its brokers have other settings than the possible targets.
    OtherSettings,
    /// Only a repair. A follower's log is damaged, so a move could delete a good copy.
    Repair,
    /// Also a move between the disks of a broker. It has fewer replicas than its minimum ISR.
    Local,
    /// Also the relief of a disk by another broker. It is under-replicated, possibly because that disk is full.
    Relief,
    /// All.
    #[default]
    Free,
}

/// The settings of a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    /// The share of a disk, from 0 to 1, above which it is relieved.
    pub disk_threshold: f64,
    /// The tolerated difference between a broker's load and the average, as a share of the average.
    pub tolerance: f64,
    /// The difference in stored bytes that is always tolerated.
    pub bytes_tolerated: u64,
    /// The difference in bytes per second that is always tolerated.
    pub rate_tolerated: u64,
    /// The goals of recent moves. They are pursued beyond the point that triggers them, so that the cluster does not come
    /// to rest where any fluctuation causes a move.
    pub started: BTreeSet<Goal>,
}

impl Policy {
    /// Returns the share to which a repair may fill a disk.
    pub fn disk_limit(&self) -> f64 {
        self.disk_threshold.midpoint(1.0)
    }

    /// Returns the share to which a disk is relieved.
    pub(super) fn disk_relieved(&self) -> f64 {
        self.disk_threshold * 15.0 / 16.0
    }

    /// Returns the share to which evening out the load may fill a disk. It is below [`Self::disk_relieved`], so that a
    /// relieved disk is not filled again.
    pub fn disk_comfortable(&self) -> f64 {
        self.disk_threshold * 7.0 / 8.0
    }
}
