//! Derives the inputs of a replica's role change from the metadata. The `replica` crate makes the transition.

use metadata::PartitionRegistration;
use model::{LeaderEpoch, NodeId, Offset, PartitionEpoch};
use record_schemas::metadata::{MoveKind, PartitionRestore};
use replica::PartitionAssignment;

use crate::restore::copied_end;
use crate::view::{BrokerView, PartitionKey};

/// The values that the executor applies to a replica, all under one lock.
pub struct RolePlan<'a> {
    /// The replicas, the ISR and the leader.
    pub assignment: PartitionAssignment,
    /// The way in which the assignment applies.
    pub mode: AssignMode,
    /// The partition's last restore.
    pub restore: Option<&'a PartitionRestore>,
    /// The leader epoch of the last unclean election.
    pub unclean_epoch: LeaderEpoch,
    /// See [`PartitionRegistration::restart_epoch`].
    pub restart_epoch: LeaderEpoch,
    /// The leader epoch up to which the metadata may lack such restarts, or 0.
    pub untracked_epoch: LeaderEpoch,
    /// Whether the replica is in the ISR of a leader.
    pub is_in_isr: bool,
    /// Whether it is in the ISR or the ELR. It then has the leader's history, and must keep its log end offset.
    pub is_complete: bool,
    /// The first leader epoch of a restored partition that it leads. Producer sequences from before do not continue.
    pub forgets_sequences_before: Option<LeaderEpoch>,
    /// The offset that the log must reach, if the replica leads a copy of trash entries and may have been elected without them.
    pub unconfirmed_end: Option<Offset>,
    /// Whether the balancer is about to give the leadership to another broker.
    pub is_handing_over: bool,
    /// The ongoing reassignment.
    pub reassignment: Option<Reassignment>,
    /// The partition epoch, if that reassignment waits for the verification of this replica.
    pub awaited_in: Option<PartitionEpoch>,
}

/// The way in which an assignment applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssignMode {
    /// The replica takes its role.
    Quorum,
    /// It takes its role, and a leader takes the replica list even if the epochs are unchanged.
    ZooKeeper,
    /// It goes offline, because the controller of ZooKeeper mode has not started it.
    Paused,
}

/// A reassignment by a client or by the balancer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas that it adds.
    pub adding: Vec<NodeId>,
    /// The replicas that it removes.
    pub removing: Vec<NodeId>,
}

/// Plans the role of this broker's replica, if the partition exists.
pub fn plan(view: BrokerView<'_>, key: PartitionKey) -> Option<RolePlan<'_>> {
    let (partition, node) = (view.partition(key)?, view.node);
    let first_epoch = partition.restore().map_or(0, |it| it.first_leader_epoch);
    // ZooKeeper, and the snapshots of Kafka and of earlier releases, lack both the restart epochs and the agreed settings.
    let tracks_restarts = !view.image.settings().agreed().is_empty();
    Some(RolePlan {
        assignment: PartitionAssignment {
            replicas: partition.replicas.to_vec(),
            isr: partition.isr.to_vec(),
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
        },
        mode: match view.zookeeper {
            None => AssignMode::Quorum,
            Some(zookeeper) if zookeeper.paused.contains(&key) => AssignMode::Paused,
            Some(_) => AssignMode::ZooKeeper,
        },
        restore: partition.restore(),
        unclean_epoch: partition.unclean_epoch(),
        restart_epoch: partition.restart_epoch,
        untracked_epoch: if tracks_restarts { LeaderEpoch::default() } else { partition.leader_epoch },
        is_in_isr: partition.leader.is_some() && partition.isr.contains(&node),
        is_complete: partition.isr.contains(&node) || partition.elr.contains(&node),
        forgets_sequences_before: (first_epoch > 0 && partition.leader == Some(node))
            .then(|| LeaderEpoch::new(first_epoch)),
        unconfirmed_end: unconfirmed_end(view, key),
        is_handing_over: is_handing_over(partition, node),
        reassignment: partition.is_reassigning().then(|| Reassignment {
            adding: partition.adding.to_vec(),
            removing: partition.removing.to_vec(),
        }),
        awaited_in: partition.awaits_verification(node).then_some(partition.partition_epoch),
    })
}

fn unconfirmed_end(view: BrokerView<'_>, key: PartitionKey) -> Option<Offset> {
    let partition = view.partition(key).filter(|it| it.leader == Some(view.node))?;
    // A restore starts in an unclean epoch, which may have no leader.
    let is_first_leader = partition.leader_epoch <= partition.unclean_epoch().next();
    copied_end(view, key).filter(|_| is_first_leader)
}

/// Whether the leader of `epoch` keeps its options although its topic's configs change. A leader that this step deposes must
/// not commit under a lower min ISR meanwhile: the ELR that the controller kept would lack those records.
pub fn keeps_leader_options(view: BrokerView<'_>, key: PartitionKey, epoch: LeaderEpoch) -> bool {
    view.partition(key).is_none_or(|it| it.leader_epoch != epoch)
}

fn is_handing_over(partition: &PartitionRegistration, node: NodeId) -> bool {
    partition.running_move().is_some_and(|it| match it.kind() {
        Some(MoveKind::Leader) => it.to != node.get(),
        Some(MoveKind::Replica) => it.from == node.get(),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use imbl::OrdSet;
    use record_schemas::metadata::PartitionRecord;

    use super::*;
    use crate::testing::*;
    use crate::view::ZooKeeperMode;

    fn planned<T>(partition: PartitionRecord, select: impl Fn(RolePlan<'_>) -> T) -> T {
        select(plan(view(&image_with(partition)), KEY).expect("the partition exists"))
    }

    #[test]
    fn the_isr_needs_a_leader_and_the_elr_is_complete_too() {
        for (leader, isr, elr, expected) in [
            (2, vec![2, 1], vec![], (true, true)),
            (-1, vec![1], vec![], (false, true)),
            (2, vec![2], vec![1], (false, true)),
            (2, vec![2], vec![], (false, false)),
        ] {
            let record =
                PartitionRecord { leader, isr, eligible_leader_replicas: Some(elr), ..partition(&[2, 1]) };
            assert_eq!(planned(record, |it| (it.is_in_isr, it.is_complete)), expected);
        }
    }

    #[test]
    fn only_the_leader_of_a_restored_partition_forgets_sequences() {
        for (replicas, first_leader_epoch, expected) in
            [([1, 2], 3, Some(3)), ([2, 1], 3, None), ([1, 2], 0, None)]
        {
            let restore = Some(PartitionRestore { first_leader_epoch, ..restore_on(1) });
            let record = PartitionRecord { restore, ..partition(&replicas) };
            assert_eq!(planned(record, |it| it.forgets_sequences_before), expected.map(LeaderEpoch::new));
        }
    }

    #[test]
    fn the_source_of_a_move_hands_over() {
        use MoveKind::{Directory, Leader, Replica};
        for (running, expected) in [
            (running(Leader, 1, 2), true),
            (running(Leader, 2, 1), false),
            (running(Replica, 1, 3), true),
            (running(Replica, 2, 1), false),
            (running(Directory, 2, 2), false),
        ] {
            let actual = planned(moving(&[2, 1, 3], running.clone()), |it| it.is_handing_over);
            assert_eq!(actual, expected, "{running:?}");
        }
    }

    #[test]
    fn zookeeper_mode_pauses_the_replicas_that_the_controller_has_not_started() {
        let (image, vanished) = (image_with(partition(&[1])), OrdSet::new());
        for (paused, expected) in [
            (None, AssignMode::Quorum),
            (Some(OrdSet::new()), AssignMode::ZooKeeper),
            (Some(OrdSet::unit(KEY)), AssignMode::Paused),
        ] {
            let zookeeper = paused.as_ref().map(|paused| ZooKeeperMode { paused, vanished: &vanished });
            assert_eq!(plan(BrokerView { zookeeper, ..view(&image) }, KEY).map(|it| it.mode), Some(expected));
        }
    }

    #[test]
    fn a_deposed_leader_keeps_its_options() {
        let image = image_with(partition(&[1]));
        assert_eq!(
            [4, 5].map(|it| keeps_leader_options(view(&image), KEY, LeaderEpoch::new(it))),
            [true, false]
        );
    }

    #[test]
    fn the_first_leader_of_a_local_or_remote_copy_checks_its_end() {
        for (is_deleted_topic, entry_id, leader_epoch, expected) in
            [(false, "e", 5, true), (false, "", 6, true), (false, "e", 7, false), (true, "e", 5, false)]
        {
            let restore =
                Some(PartitionRestore { entry_id: entry_id.to_owned(), end_offset: 20, ..restore_on(2) });
            let record = PartitionRecord { restore, leader_epoch, unclean_epoch: 5, ..partition(&[1, 2]) };
            let image = image_of(&[restored_topic(is_deleted_topic), record.into()]);
            assert_eq!(unconfirmed_end(view(&image), KEY), expected.then(|| Offset::new(20)));
        }
    }
}
