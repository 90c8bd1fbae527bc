//! The records that start, complete and cancel one move.

use config::BalancerConfig;
use metadata::PartitionRegistration;
use model::{NodeId, Timestamp, is_planted};
use reassignment::automatic::Goal;
use record_schemas::metadata::{BalancerMove, ChangeCause, MetadataRecord, MoveKind, PartitionChangeRecord};

use crate::elect::ElectionType;
use crate::fence::TopicElectionConfig;
use crate::partition_change::PartitionChangeBuilder;
use crate::requests::reassign::set_target;
use crate::view::{ControllerView, TopicIdPartition};

/// The number of windows for which a replica does not return to a broker that it left, and a failed copy is not repeated:
/// an hour by default.
pub(super) const LEFT_WINDOWS: u32 = 12;
/// The most brokers that a partition remembers to have left.
const LEFT_MAX: usize = 16;

/// Whether `time` is within `windows` windows of the current time, in either direction, since clocks differ.
pub(super) fn is_recent(time: i64, now: Timestamp, config: &BalancerConfig, windows: u32) -> bool {
    u128::from(time.abs_diff(now.get())) < (config.window * windows).as_millis()
}

/// The reason to cancel a move.
#[derive(Clone)]
pub(super) struct Cancellation {
    pub reason: String,
    /// Whether the copy failed, so that the next one probably would too.
    pub has_failed: bool,
}

/// Returns the brokers that the partition left recently.
pub(super) fn recently_left<'a>(
    partition: &'a PartitionRegistration,
    now: Timestamp,
    config: &BalancerConfig,
) -> &'a [i32] {
    let last = partition.balancer_move().filter(|it| is_recent(it.time, now, config, LEFT_WINDOWS));
    last.map_or(&[], |it| &it.left)
}

/// Whether the partition is still in the state for which the move was planned.
pub(super) fn may_start(
    view: &ControllerView<'_>,
    partition: &PartitionRegistration,
    planned: &BalancerMove,
) -> bool {
    let (from, to) = (NodeId::new(planned.from), NodeId::new(planned.to));
    let is_urgent = matches!(Goal::from_code(planned.goal), Some(Goal::Repair | Goal::Disk));
    let fits = match planned.kind() {
        Some(MoveKind::Leader) => partition.preferred_leader() == Some(from) && partition.isr.contains(&to),
        Some(MoveKind::Replica) => partition.replicas.contains(&from) && !partition.replicas.contains(&to),
        Some(MoveKind::Directory) => partition.directory(to).is_some_and(|dir| dir != planned.directory),
        None => false,
    };
    let is_needed = planned.goal != BalancerMove::REPAIR_GOAL || !partition.isr.contains(&from);
    fits && is_needed
        && view.is_healthy(to)
        && !partition.damaged_replicas().contains(&to)
        && partition.leader.is_some()
        && !partition.is_reassigning()
        && (is_urgent || partition.isr.len() == partition.replicas.len())
}

/// Starts a move. Only that of a replica changes the assignment. For the others, the record notifies the brokers.
pub(super) fn start(
    view: &ControllerView<'_>,
    key: TopicIdPartition,
    planned: &BalancerMove,
    config: &BalancerConfig,
) -> MetadataRecord {
    let partition = view.image.partition(key.0, key.1).expect("a move starts on an existing partition");
    let is_replica = planned.kind() == Some(MoveKind::Replica);
    let mut left = recently_left(partition, view.wall_clock, config).to_vec();
    // A broker that returns after a repair must get its share again.
    left.extend((is_replica && planned.goal != Goal::Repair as i8).then_some(planned.from));
    left.drain(..left.len().saturating_sub(LEFT_MAX));
    let started = BalancerMove { time: view.wall_clock.get(), is_running: true, left, ..planned.clone() };
    record(view, key, (started, ChangeCause::BalancerMove), |change| {
        if is_replica {
            let mut target = replaced(&partition.replicas, planned.from, planned.to);
            // Otherwise the partition would get a new leader at the next preferred election.
            let leader = target.iter().position(|node| Some(*node) == partition.leader);
            if let Some(leader) = leader.filter(|_| target[0].get() == planned.to) {
                target.swap(0, leader);
            }
            set_target(change, partition, target);
            if is_planted!(MoveDropsSourceEarly) {
                change.isr.retain(|node| node.get() != planned.from || Some(*node) == partition.leader);
            }
        }
    })
}

/// Makes the target the preferred leader, and elects it.
pub(super) fn complete_leader(
    view: &ControllerView<'_>,
    key: TopicIdPartition,
    running: &BalancerMove,
) -> MetadataRecord {
    let ended = BalancerMove { is_running: false, ..running.clone() };
    record(view, key, (ended, ChangeCause::BalancerMove), |change| {
        let target = change.replicas.iter().position(|node| node.get() == running.to);
        change.replicas.swap(0, target.expect("any change of the replicas ends the move"));
        change.election = ElectionType::Preferred;
    })
}

/// Ends a move, and restores the replicas. Returns `None` while the partition has no leader, because the incomplete copy
/// may then be all that is left.
pub(super) fn cancel(
    view: &ControllerView<'_>,
    key: TopicIdPartition,
    running: &BalancerMove,
    Cancellation { reason, has_failed }: Cancellation,
) -> Option<MetadataRecord> {
    let partition = view.image.partition(key.0, key.1)?;
    let is_replica = running.kind() == Some(MoveKind::Replica);
    if is_replica && (partition.leader.is_none() || partition.isr.contains(&NodeId::new(running.to))) {
        return None;
    }
    let failed_at = if has_failed { view.wall_clock.get() } else { 0 };
    let ended = BalancerMove { is_running: false, failed_at, reason, ..running.clone() };
    Some(record(view, key, (ended, ChangeCause::BalancerCanceled), |change| {
        if is_replica {
            change.replicas.retain(|node| node.get() != running.from);
            change.replicas = replaced(&change.replicas, running.to, running.from);
            change.adding.clear();
            change.removing.clear();
        }
    }))
}

fn replaced(replicas: &[NodeId], old: i32, new: i32) -> Vec<NodeId> {
    replicas.iter().map(|&node| if node.get() == old { NodeId::new(new) } else { node }).collect()
}

/// Builds the record with the new state of the move, and with the changes that `edit` makes.
fn record(
    view: &ControllerView<'_>,
    key: TopicIdPartition,
    (state, cause): (BalancerMove, ChangeCause),
    edit: impl FnOnce(&mut PartitionChangeBuilder<'_>),
) -> MetadataRecord {
    let topic = view.image.topic_by_id(key.0).expect("a move has a topic");
    let partition = topic.partition(key.1).expect("a move has a partition");
    let rules = TopicElectionConfig::for_topic(view, topic).for_partition(partition);
    let mut change = PartitionChangeBuilder::new(partition, rules);
    edit(&mut change);
    let built = change.build(key, |node, dir| view.can_lead(node, dir), |node| view.default_dir(node));
    let unchanged =
        || PartitionChangeRecord { topic_id: key.0, partition_id: key.1.get(), ..Default::default() };
    PartitionChangeRecord {
        balancer_move: Some(state),
        cause: cause as i8,
        ..built.unwrap_or_else(unchanged)
    }
    .into()
}
