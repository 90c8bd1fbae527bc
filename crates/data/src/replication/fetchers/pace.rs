//! The bound on what followers fetch for replicas that are being moved (KIP-73).
//!
//! While the bound is overdrawn, partitions that it is for are left out of the requests.
//! Those in sync are not: without them the leader could commit nothing. Where the disk has too
//! little room, all wait but the node's own topics; where it owes a checkpoint, those too.

use log::checkpoint::OF_EACH_LOG;
use model::{Millis, is_internal_topic};

use crate::replicas::checkpoint;
use crate::replicas::partition::{Key, Partition};
use crate::replicas::plane::Plane;
use crate::replication::fetchers::Followed;
use crate::replication::fetchers::ask::Asked;
use crate::storage::checkpoints::OWED_RETRY;
use crate::storage::disk_space::{self, Level};
use crate::throttle::Throttles;

/// Until when each bound is overdrawn, if it is.
#[derive(Clone, Copy)]
pub(super) struct Debts {
    listed: Option<Millis>,
    added: Option<Millis>,
}

impl Debts {
    pub(super) fn at(plane: &Plane, now: Millis) -> Self {
        let throttles = &plane.throttles;
        Self { listed: throttles.follower.pauses_until(now), added: throttles.added.pauses_until(now) }
    }
}

/// Until when a partition is left out: after an error, because too much was fetched already, or for want
/// of room.
pub(super) fn rests_until(plane: &Plane, debts: Debts, followed: &Followed) -> Option<Millis> {
    let partition = &followed.partition;
    let listed = debts.listed.filter(|_| is_throttled(plane, partition) && !is_in_sync(plane, partition.key));
    let added = debts.added.filter(|_| is_arriving(plane, partition.key));
    let disk = waits_for_room(plane, partition).max(waits_for_checkpoints(plane, partition));
    followed.not_before.max(listed).max(added).max(disk)
}

/// Until when a replica waits for its directory's checkpoints. It must not take records at offsets that they call
/// durable or committed, nor tell its leader of a deletion that a kill would undo.
fn waits_for_checkpoints(plane: &Plane, partition: &Partition) -> Option<Millis> {
    let dir = plane.dirs.checkpoints.is_any_owed().then(|| partition.peek().dir)?;
    let waits = OF_EACH_LOG.into_iter().any(|name| checkpoint::is_owed(plane, dir, name));
    waits.then(|| plane.options.clock.now().after(OWED_RETRY))
}

/// Until when a replica waits for room on its disk; the node's own topics do not.
fn waits_for_room(plane: &Plane, partition: &Partition) -> Option<Millis> {
    let space = &plane.dirs.space;
    // Every partition is asked about, and disks have room.
    let is_held = space.is_any_at(Level::Critical) && space.level(partition.peek().dir) == Level::Critical;
    let waits = is_held && !is_internal_topic(partition.name.topic.as_str());
    waits.then(|| plane.options.clock.now().after(disk_space::INTERVAL))
}

/// Counts what an answer brought.
pub(super) fn spend<'a>(plane: &Plane, brought: impl Iterator<Item = (&'a Asked, usize)>) {
    let Throttles { follower, added, .. } = &plane.throttles;
    if !follower.is_limited() && !added.is_limited() {
        return;
    }
    let now = plane.options.clock.now();
    for (Asked { partition, .. }, bytes) in brought.filter(|(_, bytes)| *bytes > 0) {
        if is_throttled(plane, partition) {
            follower.spend(now, bytes);
        }
        if is_arriving(plane, partition.key) {
            added.spend(now, bytes);
        }
    }
}

fn is_throttled(plane: &Plane, partition: &Partition) -> bool {
    let is_added = is_added(plane, partition.key);
    partition.peek().settings.throttled_followers.holds(partition.key.1, is_added)
}

fn is_arriving(plane: &Plane, key: Key) -> bool {
    is_added(plane, key) && !is_in_sync(plane, key)
}

fn is_added(plane: &Plane, (topic, index): Key) -> bool {
    let versioned = plane.options.published.get();
    versioned.image.partition(topic, index).is_some_and(|known| known.adding.contains(&plane.options.node))
}

fn is_in_sync(plane: &Plane, (topic, index): Key) -> bool {
    let versioned = plane.options.published.get();
    versioned.image.partition(topic, index).is_some_and(|known| known.isr.contains(&plane.options.node))
}
