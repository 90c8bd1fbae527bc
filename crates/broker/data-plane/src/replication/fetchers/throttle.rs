//! Delays follower fetches for replication throttles (KIP-73), low disk space and pending checkpoints.
//!
//! While a throttle is exceeded, its partitions are omitted from fetches. Replicas in the ISR are exempt,
//! because the leader could not commit without them. When disk space is critical, only internal topics are
//! replicated. The others are fetched now and then, to learn the leader's log start offset, which frees space. While a checkpoint write is pending, no partition of that directory is fetched.

use std::time::Duration;

use log::checkpoint::PER_LOG_CHECKPOINTS;
use model::{Millis, is_internal_topic};

use crate::partitions::checkpoint;
use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;
use crate::replication::fetchers::FollowedPartition;
use crate::replication::fetchers::request::FetchPosition;
use crate::storage::checkpoints::PENDING_RETRY;
use crate::storage::disk_space::{self, SpaceLevel};
use crate::throttle::Throttles;

/// The interval between the fetches of a paused replica. Each wastes up to `replica.fetch.max.bytes`.
const PAUSED_FETCH_INTERVAL: Duration = Duration::from_secs(10);

/// The time until which each throttle is exceeded, if it is.
#[derive(Clone, Copy)]
pub(super) struct ThrottleDelays {
    listed: Option<Millis>,
    added: Option<Millis>,
    balancer: Option<Millis>,
}

impl ThrottleDelays {
    pub(super) fn current(plane: &PlaneState, now: Millis) -> Self {
        let throttles = &plane.throttles;
        Self {
            listed: throttles.follower.throttled_until(now),
            added: throttles.added.throttled_until(now),
            balancer: throttles.balancer.throttled_until(now),
        }
    }
}

/// Returns the time until which a partition is omitted: after an error, for a throttle, or because of its
/// disk.
pub(super) fn delayed_until(
    plane: &PlaneState,
    delays: ThrottleDelays,
    followed: &FollowedPartition,
) -> Option<Millis> {
    let partition = &followed.partition;
    let listed =
        delays.listed.filter(|_| is_throttled(plane, partition) && !is_in_sync(plane, partition.key));
    let added = delays.added.filter(|_| is_catching_up(plane, partition.key));
    let balancer = delays.balancer.filter(|_| is_balancer_copy(plane, partition.key));
    let disk = disk_space_delay(plane, partition).max(checkpoint_delay(plane, partition));
    followed.not_before.max(listed).max(added).max(balancer).max(disk)
}

/// Delays a replica while its directory's checkpoints are stale. It must not append at offsets that they list
/// as synced or committed, nor report a deletion to the leader that a crash would undo.
fn checkpoint_delay(plane: &PlaneState, partition: &Partition) -> Option<Millis> {
    let dir = plane.dirs.checkpoints.is_any_pending().then(|| partition.peek().dir)?;
    let waits = PER_LOG_CHECKPOINTS.into_iter().any(|name| checkpoint::is_pending(plane, dir, name));
    waits.then(|| plane.options.clock.now().after(PENDING_RETRY))
}

/// Delays a paused replica between the fetches whose records it discards.
fn disk_space_delay(plane: &PlaneState, partition: &Partition) -> Option<Millis> {
    let discarded_at = is_paused(plane, partition).then(|| partition.peek().discarded_at)??;
    let now = plane.options.clock.now();
    (now.since(discarded_at) < PAUSED_FETCH_INTERVAL).then(|| now.after(disk_space::INTERVAL))
}

/// Whether a replica must not append, because its disk space is critical. Internal topics are exempt.
pub(super) fn is_paused(plane: &PlaneState, partition: &Partition) -> bool {
    let space = &plane.dirs.space;
    // Fast path: this runs for every partition, and disks normally have space.
    space.is_any_at(SpaceLevel::Critical)
        && space.level(partition.peek().dir) == SpaceLevel::Critical
        && !is_internal_topic(partition.name.topic.as_str())
}

/// Charges the fetched bytes to the throttles.
pub(super) fn record_fetched<'a>(
    plane: &PlaneState,
    fetched: impl Iterator<Item = (&'a FetchPosition, usize)>,
) {
    let Throttles { follower, added, balancer, .. } = &plane.throttles;
    if !follower.is_limited() && !added.is_limited() && !balancer.is_limited() {
        return;
    }
    let now = plane.options.clock.now();
    for (FetchPosition { partition, .. }, bytes) in fetched.filter(|(_, bytes)| *bytes > 0) {
        if is_throttled(plane, partition) {
            follower.record(now, bytes);
        }
        if is_catching_up(plane, partition.key) {
            added.record(now, bytes);
        }
        if is_balancer_copy(plane, partition.key) {
            balancer.record(now, bytes);
        }
    }
}

fn is_throttled(plane: &PlaneState, partition: &Partition) -> bool {
    let is_added = is_added(plane, partition.key);
    partition.peek().settings.throttled_followers.applies_to(partition.key.1, is_added)
}

fn is_balancer_copy(plane: &PlaneState, key: PartitionKey) -> bool {
    is_catching_up(plane, key) && plane.is_moved_by_balancer(key)
}

fn is_catching_up(plane: &PlaneState, key: PartitionKey) -> bool {
    is_added(plane, key) && !is_in_sync(plane, key)
}

fn is_added(plane: &PlaneState, (topic, index): PartitionKey) -> bool {
    let versioned = plane.options.published.get();
    versioned
        .image
        .partition(topic, index)
        .is_some_and(|registration| registration.adding.contains(&plane.options.node))
}

fn is_in_sync(plane: &PlaneState, (topic, index): PartitionKey) -> bool {
    let versioned = plane.options.published.get();
    versioned
        .image
        .partition(topic, index)
        .is_some_and(|registration| registration.isr.contains(&plane.options.node))
}
