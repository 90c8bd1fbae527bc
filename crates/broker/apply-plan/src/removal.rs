//! Decides why a whole log is removed, and whether it is erased or goes to the trash.
//!
//! The reason is fixed when the log goes out of service. The disposal is decided when it is renamed, which may be several steps
//! later, so a purge in between applies to it.

use metadata::{Image, PartitionRegistration};
use model::recovery::is_leader_epoch_gap;
use model::{LeaderEpoch, NodeId, TopicId, TrashCause, is_planted};
use record_schemas::metadata::BalancerMove;

use crate::view::{BrokerView, PartitionKey};

/// The reason why a log is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalKind {
    /// Its topic was deleted.
    TopicDeleted(TopicId),
    /// Its topic's znode was removed without a deletion.
    TopicVanished,
    /// It was reassigned, and the other replicas have its records.
    Reassigned,
    /// The balancer moved it without a check for gaps.
    ReplacedUnchecked,
    /// It was reassigned while the broker was down.
    ReassignedWhileDown,
    /// It was reassigned, but the other replicas may lack its records.
    Overlooked,
    /// It was found at startup, and may be the only copy.
    Unassigned,
    /// It belongs to an earlier topic with the name of a new replica.
    EarlierTopic,
    /// It appeared after the startup, at the path of a new replica.
    PathConflict,
    /// It lacks restored records, so the replica copies the leader's log again.
    CopiedAgain { may_be_overlooked: bool },
}

/// A log that the metadata does not assign to this broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnassignedLog {
    /// Whether it may have committed records that an uncleanly elected leader lacks.
    pub is_overlooked: bool,
    /// Whether its segments are empty.
    pub is_empty: bool,
    /// Its latest leader epoch, or 0.
    pub epoch: LeaderEpoch,
}

/// The treatment of a removed log.
#[derive(Debug, PartialEq, Eq)]
pub enum LogDisposal<'a> {
    /// It is deleted for good.
    Erase,
    /// It goes to the trash, with these fields in its entry.
    Trash { cause: TrashCause, detail: &'static str, principal: &'a str, may_precede_purges: bool },
}

impl RemovalKind {
    /// Classifies the log of a hosted replica that a step removes.
    pub fn of_hosted(
        view: BrokerView<'_>,
        key: PartitionKey,
        log: UnassignedLog,
        is_compacted: bool,
    ) -> Self {
        match view.partition(key) {
            // The remaining replicas may lack records that this one has, after an unclean election or if none can lead.
            Some(it) if log.is_overlooked || it.leader.is_none() && !log.is_empty => Self::Overlooked,
            _ if view.zookeeper.is_some_and(|it| it.vanished.contains(&key.0)) => Self::TopicVanished,
            Some(it) if is_replaced_unchecked(it, view.node, is_compacted) => Self::ReplacedUnchecked,
            Some(_) => Self::Reassigned,
            None => Self::TopicDeleted(key.0),
        }
    }

    /// Classifies a log that was loaded at startup and never claimed. `log` is `None` if it is unreadable or has no topic ID.
    pub fn of_unclaimed(view: BrokerView<'_>, log: Option<(PartitionKey, UnassignedLog)>) -> Self {
        let Some((key, log)) = log else { return Self::Unassigned };
        // A later epoch shows that the metadata is older than the log, as after the restore of a backup.
        let is_continued = view.partition(key).is_some_and(|it| {
            it.leader.is_some()
                && log.epoch < it.leader_epoch
                && !is_leader_epoch_gap(log.epoch, it.leader_epoch)
        });
        if is_continued && !log.is_overlooked { Self::ReassignedWhileDown } else { Self::Unassigned }
    }

    /// Decides whether the log is erased or goes to the trash.
    pub fn disposal(self, image: &Image) -> LogDisposal<'_> {
        let trash = |cause, detail, may_precede_purges| LogDisposal::Trash {
            cause,
            detail,
            principal: "",
            may_precede_purges,
        };
        let replaced = |detail| trash(TrashCause::Replaced, detail, true);
        let stray = |detail| trash(TrashCause::Stray, detail, false);
        match self {
            Self::TopicDeleted(_) if is_planted!(DeletedTopicBypassesTrash) => LogDisposal::Erase,
            Self::TopicDeleted(id) if image.is_erased(id) => LogDisposal::Erase,
            Self::TopicDeleted(id) => LogDisposal::Trash {
                cause: TrashCause::TopicDeleted,
                detail: "",
                principal: image.deleted_topic(id).map_or("", |it| &it.principal),
                may_precede_purges: false,
            },
            Self::Reassigned => LogDisposal::Erase,
            Self::ReplacedUnchecked => replaced("the balancer moved the replica without a check for gaps"),
            Self::ReassignedWhileDown => replaced("the replica was reassigned while its broker was down"),
            Self::TopicVanished => stray("its topic's znode was removed without a deletion"),
            Self::Overlooked => stray("the other replicas may lack its records"),
            Self::Unassigned => stray("the partition is not assigned to this broker"),
            Self::EarlierTopic => stray("it belongs to an earlier topic with the same name"),
            Self::PathConflict => stray("it is in the place of a new replica"),
            Self::CopiedAgain { may_be_overlooked } => {
                let cause = if may_be_overlooked { TrashCause::Truncated } else { TrashCause::Replaced };
                trash(cause, "the replica copies the log again, with restored records", false)
            }
        }
    }
}

/// Whether the balancer took the replica from `node` although the source of the copy may have had a gap. A repair must not wait for
/// that, and a compacted topic has gaps by design. A full disk needs the space.
fn is_replaced_unchecked(partition: &PartitionRegistration, node: NodeId, is_compacted: bool) -> bool {
    let is_unchecked =
        |goal| goal == BalancerMove::REPAIR_GOAL || is_compacted && goal != BalancerMove::DISK_GOAL;
    partition.balancer_move().is_some_and(|it| it.from == node.get() && is_unchecked(it.goal))
}

#[cfg(test)]
mod tests {
    use imbl::OrdSet;
    use model::recovery::PARTITION_EPOCH_GAP;
    use record_schemas::metadata::{MoveKind, PartitionRecord, deleted_state};

    use super::RemovalKind::*;
    use super::*;
    use crate::testing::*;
    use crate::view::ZooKeeperMode;

    #[test]
    fn a_reassigned_log_is_redundant_only_if_a_clean_leader_has_its_records() {
        for (leader, is_overlooked, is_empty, expected) in [
            (2, false, false, Reassigned),
            (2, true, false, Overlooked),
            (-1, false, false, Overlooked),
            (-1, false, true, Reassigned),
        ] {
            let image = image_with(PartitionRecord { leader, ..partition(&[2]) });
            let log = UnassignedLog { is_overlooked, is_empty, ..Default::default() };
            assert_eq!(RemovalKind::of_hosted(view(&image), KEY, log, false), expected, "{leader} {log:?}");
        }
    }

    #[test]
    fn repairs_and_moves_of_compacted_logs_are_unchecked_unless_the_disk_is_full() {
        const OTHER_GOAL: i8 = 4;
        for (from, goal, is_compacted, expected) in [
            (1, BalancerMove::REPAIR_GOAL, false, ReplacedUnchecked),
            (3, BalancerMove::REPAIR_GOAL, false, Reassigned),
            (1, OTHER_GOAL, false, Reassigned),
            (1, OTHER_GOAL, true, ReplacedUnchecked),
            (1, BalancerMove::DISK_GOAL, true, Reassigned),
        ] {
            let ended = BalancerMove { goal, is_running: false, ..running(MoveKind::Replica, from, 2) };
            let image = image_with(moving(&[2], ended));
            let kind = RemovalKind::of_hosted(view(&image), KEY, UnassignedLog::default(), is_compacted);
            assert_eq!(kind, expected, "from {from}, goal {goal}");
        }
    }

    #[test]
    fn a_topic_that_vanished_from_zookeeper_is_not_deleted() {
        let (image, paused) = (Image::default(), OrdSet::new());
        for (vanished, expected) in
            [(OrdSet::new(), TopicDeleted(TOPIC)), (OrdSet::unit(TOPIC), TopicVanished)]
        {
            let zookeeper = Some(ZooKeeperMode { paused: &paused, vanished: &vanished });
            let view = BrokerView { zookeeper, ..view(&image) };
            assert_eq!(RemovalKind::of_hosted(view, KEY, UnassignedLog::default(), false), expected);
        }
    }

    #[test]
    fn an_unclaimed_log_was_replaced_only_if_a_leader_continues_it() {
        let log = UnassignedLog { epoch: LeaderEpoch::new(4), ..Default::default() };
        for (leader, leader_epoch, log, expected) in [
            (2, 5, Some((KEY, log)), ReassignedWhileDown),
            (-1, 5, Some((KEY, log)), Unassigned),
            (2, 4, Some((KEY, log)), Unassigned),
            (2, PARTITION_EPOCH_GAP, Some((KEY, log)), Unassigned),
            (2, 5, Some((KEY, UnassignedLog { is_overlooked: true, ..log })), Unassigned),
            (2, 5, Some(((OLD_TOPIC, KEY.1), log)), Unassigned),
            (2, 5, None, Unassigned),
        ] {
            let image = image_with(PartitionRecord { leader, leader_epoch, ..partition(&[2]) });
            assert_eq!(
                RemovalKind::of_unclaimed(view(&image), log),
                expected,
                "{leader} {leader_epoch} {log:?}"
            );
        }
    }

    #[test]
    fn only_redundant_logs_and_those_of_erased_topics_bypass_the_trash() {
        let image = image_of(&[
            deleted_topic(TOPIC, deleted_state::RESTORABLE).into(),
            deleted_topic(OLD_TOPIC, deleted_state::ERASED).into(),
        ]);
        let (stray, replaced) =
            (Some((TrashCause::Stray, "", false)), Some((TrashCause::Replaced, "", true)));
        for (kind, expected) in [
            (Reassigned, None),
            (TopicDeleted(OLD_TOPIC), None),
            (TopicDeleted(TOPIC), Some((TrashCause::TopicDeleted, "User:ann", false))),
            (TopicDeleted(TopicId::from_u128(999)), Some((TrashCause::TopicDeleted, "", false))),
            (ReplacedUnchecked, replaced),
            (ReassignedWhileDown, replaced),
            (TopicVanished, stray),
            (Overlooked, stray),
            (Unassigned, stray),
            (EarlierTopic, stray),
            (PathConflict, stray),
            (CopiedAgain { may_be_overlooked: false }, Some((TrashCause::Replaced, "", false))),
            (CopiedAgain { may_be_overlooked: true }, Some((TrashCause::Truncated, "", false))),
        ] {
            let entry = match kind.disposal(&image) {
                LogDisposal::Erase => None,
                LogDisposal::Trash { cause, principal, may_precede_purges, .. } => {
                    Some((cause, principal, may_precede_purges))
                }
            };
            assert_eq!(entry, expected, "{kind:?}");
        }
    }
}
