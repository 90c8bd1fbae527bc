//! Follows the balancer's moves to this broker: sets their throttle, and runs those between its log directories.

use std::collections::BTreeMap;

use metadata::{Image, MetadataDelta, PartitionRegistration};
use model::NodeId;
use record_schemas::metadata::{BalancerMove, MoveKind};

use crate::partitions::incoming::IncomingCopy;
use crate::partitions::partition::{PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::settings::SettingsResolver;

/// The running moves that copy a replica to one of this broker's log directories.
#[derive(Default)]
pub(super) struct IncomingMoves(BTreeMap<PartitionKey, BalancerMove>);

impl IncomingMoves {
    /// Applies a metadata step, after its replicas exist.
    pub(super) fn apply(
        &mut self,
        plane: &PlaneState,
        settings: &SettingsResolver,
        image: &Image,
        changes: &MetadataDelta,
    ) {
        let current = |key: &PartitionKey| incoming(image.partition(key.0, key.1)?, plane.options.node);
        let had_moves = !self.0.is_empty();
        for (key, ended) in self.0.extract_if(.., |key, known| current(key) != Some(known)) {
            if relocation(plane, &ended).is_some_and(|dir| plane.moves.is_pending(key, dir)) {
                plane.moves.cancel(key);
            }
        }
        for (key, started) in changes.partitions.iter().filter_map(|key| Some((*key, current(key)?))) {
            if self.0.insert(key, started.clone()).is_none()
                && let Some((dir, partition)) = relocation(plane, started).zip(plane.partition(key))
                && partition.peek().dir != dir
            {
                plane.moves.request(key, partition.name.clone(), dir);
            }
        }
        if had_moves || !self.0.is_empty() {
            // A copy that is not faster than its partition's producers never catches up.
            let produced =
                self.0.values().map(|it| it.produce_rate.unsigned_abs()).reduce(u64::saturating_add);
            let rate = produced.map(|produced| produced.saturating_add(settings.balancer_rate(image)));
            plane.throttles.balancer.adjust_rate(plane.options.clock.now(), rate);
        }
    }
}

/// Returns the log directory in which the balancer wants this broker's replica, if that is online.
pub(super) fn target_dir(plane: &PlaneState, partition: &PartitionRegistration) -> Option<usize> {
    online_dir(plane, incoming(partition, plane.options.node)?)
}

/// Records the part of the replica on `node` in the partition's running move.
pub(super) fn observe(state: &mut PartitionState, partition: &PartitionRegistration, node: NodeId) {
    state.is_handing_over = is_handing_over(partition, node);
    state.incoming = incoming(partition, node).map(|running| {
        let known = state.incoming.take().filter(|it| it.started_at == running.time);
        let mut copy = known.unwrap_or_else(|| Box::new(IncomingCopy::new(running.time)));
        copy.replaces_follower =
            partition.leader != Some(NodeId::new(running.from)) && running.goal != BalancerMove::REPAIR_GOAL;
        copy
    });
}

/// Whether the balancer took the replica from `node` although the source of the copy may have had a gap. A repair must not wait for
/// that, and a compacted topic has gaps by design. A full disk needs the space.
pub(super) fn is_replaced_unchecked(
    state: &PartitionState,
    partition: &PartitionRegistration,
    node: NodeId,
) -> bool {
    let is_unchecked = |goal| {
        goal == BalancerMove::REPAIR_GOAL
            || state.settings.topic.cleanup.compact && goal != BalancerMove::DISK_GOAL
    };
    partition.balancer_move().is_some_and(|it| it.from == node.get() && is_unchecked(it.goal))
}

/// Whether another broker is about to take the leadership from `node`.
fn is_handing_over(partition: &PartitionRegistration, node: NodeId) -> bool {
    partition.running_move().is_some_and(|it| match it.kind() {
        Some(MoveKind::Leader) => it.to != node.get(),
        Some(MoveKind::Replica) => it.from == node.get(),
        _ => false,
    })
}

fn incoming(partition: &PartitionRegistration, node: NodeId) -> Option<&BalancerMove> {
    partition.running_move().filter(|it| it.to == node.get() && it.kind() != Some(MoveKind::Leader))
}

/// Returns the target of a move between log directories.
fn relocation(plane: &PlaneState, planned: &BalancerMove) -> Option<usize> {
    online_dir(plane, planned).filter(|_| planned.kind() == Some(MoveKind::Directory))
}

fn online_dir(plane: &PlaneState, planned: &BalancerMove) -> Option<usize> {
    plane
        .dirs
        .all
        .iter()
        .position(|(_, id)| *id == planned.directory)
        .filter(|dir| !plane.dirs.failed.contains(*dir))
}
