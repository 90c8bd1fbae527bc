//! The leader side of the replication throttle (KIP-73).
//!
//! A throttled follower gets a response without records, but its position is still updated. All bytes sent
//! for a throttled partition count toward the rate, but an in-sync follower is never throttled.

use model::{Millis, PartitionIndex};
use net::Chunk;

use crate::requests::fetch::cached_partition::CachedPartition;
use crate::requests::fetch::context::FetchContext;
use crate::requests::fetch::encode::FetchPartitionOutput;

/// The remaining throttle quota during one read of all partitions.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderQuota {
    is_limited: bool,
    left: usize,
}

impl FetchContext {
    /// Returns the current quota.
    pub(super) fn quota(&self, now: Millis) -> LeaderQuota {
        let throttle = &self.plane.throttles.leader;
        let is_limited = self.reader.is_some() && throttle.is_limited();
        LeaderQuota { is_limited, left: if is_limited { throttle.allowance(now) } else { usize::MAX } }
    }

    /// Whether the partition's records are withheld from this follower.
    pub(super) fn should_throttle(&self, quota: &LeaderQuota, fetched: &CachedPartition) -> bool {
        quota.is_limited && quota.left == 0 && self.is_throttled(fetched) && !self.is_in_sync(fetched)
    }

    /// Subtracts a partition's records from the quota.
    pub(super) fn reduce_quota(
        &self,
        quota: &mut LeaderQuota,
        fetched: &CachedPartition,
        out: &FetchPartitionOutput,
    ) {
        let bytes = out.records.as_ref().map_or(0, Chunk::len);
        if quota.is_limited && bytes > 0 && self.is_throttled(fetched) {
            quota.left = quota.left.saturating_sub(bytes);
        }
    }

    /// Charges the sent records to the throttle.
    pub(super) fn charge_throttle(&self, fetched: &CachedPartition, out: &FetchPartitionOutput) {
        let bytes = out.records.as_ref().map_or(0, Chunk::len);
        let throttle = &self.plane.throttles.leader;
        if self.reader.is_some() && bytes > 0 && throttle.is_limited() && self.is_throttled(fetched) {
            throttle.record(self.plane.options.clock.now(), bytes);
        }
    }

    fn is_throttled(&self, fetched: &CachedPartition) -> bool {
        let (Ok(partition), Some(reader)) = (&fetched.partition, self.reader) else { return false };
        let (topic, index) = partition.key;
        let versioned = self.plane.options.published.get();
        let registration = versioned.image.partition(topic, index);
        let is_added = registration.is_some_and(|registration| registration.adding.contains(&reader.node));
        partition.peek().settings.throttled_leaders.applies_to(PartitionIndex::new(fetched.index), is_added)
    }

    fn is_in_sync(&self, fetched: &CachedPartition) -> bool {
        let (Ok(partition), Some(reader)) = (&fetched.partition, self.reader) else { return true };
        match partition.peek().replica.role() {
            replica::ReplicaRole::Leader(leader) => leader.isr().any(|node| node == reader.node),
            _ => true,
        }
    }
}
