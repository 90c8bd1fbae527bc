//! The space on one disk, and how much more it may take.

use model::NodeId;

/// A disk counts as at most this many times as full as its logs alone make it. Otherwise a nearly empty broker on a large
/// shared disk would accept no replica, and give up its own for no gain.
const USED_PER_LOG_BYTE_MAX: f64 = 16.0;
/// A disk counts as full with less than this many times its reserve, below which the broker rejects producers.
const RESERVES_FREE_MIN: f64 = 2.0;

/// One file system of one broker. All sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DiskLoad {
    /// The broker.
    pub node: NodeId,
    /// Whether it has a log directory that is not cordoned.
    pub accepts_replicas: bool,
    /// The capacity.
    pub total: u64,
    /// The free space.
    pub free: u64,
    /// `log.dir.reserve.bytes`.
    pub reserve: u64,
    /// The size of its logs.
    pub logs: u64,
    /// The size of the trash, which gives way when space runs out.
    pub trash: u64,
    /// The size of the files that are about to be deleted.
    pub deleted: u64,
    /// The bytes that moves have yet to copy to it.
    pub arriving: u64,
    /// The size of the logs that moves will remove from it.
    pub leaving: u64,
    /// The positions of its partitions in the layout, sorted.
    pub partitions: Vec<usize>,
}

impl DiskLoad {
    /// Returns the bytes that can be copied to it now without exceeding the share `limit`. With `evicts_trash`, they may
    /// displace the trash.
    pub fn room(&self, limit: f64, evicts_trash: bool) -> f64 {
        let trash = if evicts_trash { self.trash } else { 0 };
        self.headroom(limit, self.arriving as f64, trash as f64)
    }

    /// Returns the bytes by which it exceeds the share `limit` once all moves and deletions have completed.
    pub fn excess(&self, limit: f64) -> f64 {
        -self.headroom(limit, self.growth(), (self.trash + self.deleted) as f64)
    }

    /// Returns the share that is in use, as `df` would show it.
    pub fn used_share(&self) -> f64 {
        1.0 - self.free as f64 / self.total.max(1) as f64
    }

    /// Returns the share that is in use once all moves and deletions have completed.
    pub fn final_share(&self) -> f64 {
        (self.used_share() + (self.growth() - self.deleted as f64) / self.total.max(1) as f64).max(0.0)
    }

    fn growth(&self) -> f64 {
        self.arriving as f64 - self.leaving as f64
    }

    /// Returns the bytes that fit below `limit` after the logs have grown by `growth`, and `freed` other bytes are gone.
    fn headroom(&self, limit: f64, growth: f64, freed: f64) -> f64 {
        let (logs, free) = (self.logs as f64 + growth, self.free as f64 + freed - growth);
        let by_capacity = free - (1.0 - limit) * self.total as f64;
        let weight = USED_PER_LOG_BYTE_MAX * (1.0 - limit);
        let by_logs = (limit * free - weight * logs) / (weight + limit);
        by_capacity.max(by_logs).min(free - RESERVES_FREE_MIN * self.reserve as f64)
    }
}
