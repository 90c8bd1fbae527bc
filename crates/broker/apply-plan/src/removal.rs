//! Determines why a whole log is removed, and proposes that removal.
//!
//! The reason is fixed when the log goes out of service. The disposal is decided when it is renamed, which may be several steps
//! later, so a purge in between applies to it.

use metadata::Image;
use model::recovery::is_leader_epoch_gap;
use model::{LeaderEpoch, TopicId, TrashCause};
use removal::{Disposal, Proposal, Reason};

use crate::view::{BrokerView, PartitionKey};

/// The reason why a log is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalKind {
    /// Its topic was deleted.
    TopicDeleted(TopicId),
    /// Its topic's znode was removed without a deletion.
    TopicVanished,
    /// It was reassigned, and a cleanly elected leader continues it.
    Reassigned { is_empty: bool, is_compacted: bool, is_under_replicated: bool },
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
            Some(it) => Self::Reassigned {
                is_empty: log.is_empty,
                is_compacted,
                is_under_replicated: it.isr.len() < it.replicas.len(),
            },
            None => Self::TopicDeleted(key.0),
        }
    }

    /// Classifies a log that was loaded at startup and never claimed. `log` is `None` if it is unreadable, has no topic ID,
    /// or may have been renamed or copied.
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
    pub fn disposal(self, image: &Image) -> Disposal {
        let trash = |cause, detail: &str, may_precede_purges| {
            Disposal::Trash(Reason { may_precede_purges, ..Reason::new(cause, detail) })
        };
        let stray = |detail| trash(TrashCause::Stray, detail, false);
        match self {
            Self::TopicDeleted(id) => {
                let principal = image.deleted_topic(id).map_or("", |it| &it.principal);
                Proposal::DeletedTopic { is_purged: image.is_erased(id), principal }.disposal()
            }
            Self::Reassigned { is_empty, is_compacted, is_under_replicated } => {
                Proposal::Moved { is_empty, is_compacted, is_under_replicated }.disposal()
            }
            Self::ReassignedWhileDown => {
                trash(TrashCause::Replaced, "the replica was reassigned while its broker was down", true)
            }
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

#[cfg(test)]
mod tests {
    use imbl::OrdSet;
    use model::recovery::PARTITION_EPOCH_GAP;
    use record_schemas::metadata::{PartitionRecord, deleted_state};

    use super::RemovalKind::*;
    use super::*;
    use crate::testing::*;
    use crate::view::ZooKeeperMode;

    fn reassigned(is_empty: bool, is_compacted: bool, is_under_replicated: bool) -> RemovalKind {
        Reassigned { is_empty, is_compacted, is_under_replicated }
    }

    #[test]
    fn a_reassigned_log_is_redundant_only_if_a_clean_leader_has_its_records() {
        for (leader, is_overlooked, is_empty, expected) in [
            (2, false, false, reassigned(false, false, false)),
            (2, true, false, Overlooked),
            (-1, false, false, Overlooked),
            (-1, false, true, reassigned(true, false, false)),
        ] {
            let image = image_with(PartitionRecord { leader, ..partition(&[2]) });
            let log = UnassignedLog { is_overlooked, is_empty, ..Default::default() };
            assert_eq!(RemovalKind::of_hosted(view(&image), KEY, log, false), expected, "{leader} {log:?}");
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
    fn only_empty_logs_and_those_of_erased_topics_bypass_the_trash() {
        let image = image_of(&[
            deleted_topic(TOPIC, deleted_state::RESTORABLE).into(),
            deleted_topic(OLD_TOPIC, deleted_state::ERASED).into(),
        ]);
        let (stray, replaced) =
            (Some((TrashCause::Stray, "", false)), Some((TrashCause::Replaced, "", true)));
        for (kind, expected) in [
            (reassigned(true, false, false), None),
            (reassigned(false, false, false), Some((TrashCause::Reassigned, "", false))),
            (TopicDeleted(OLD_TOPIC), None),
            (TopicDeleted(TOPIC), Some((TrashCause::TopicDeleted, "User:ann", false))),
            (TopicDeleted(TopicId::from_u128(999)), Some((TrashCause::TopicDeleted, "", false))),
            (reassigned(false, true, false), Some((TrashCause::Replaced, "", false))),
            (reassigned(false, false, true), Some((TrashCause::Replaced, "", false))),
            (ReassignedWhileDown, replaced),
            (TopicVanished, stray),
            (Overlooked, stray),
            (Unassigned, stray),
            (EarlierTopic, stray),
            (PathConflict, stray),
            (CopiedAgain { may_be_overlooked: false }, Some((TrashCause::Replaced, "", false))),
            (CopiedAgain { may_be_overlooked: true }, Some((TrashCause::Truncated, "", false))),
        ] {
            let disposal = kind.disposal(&image);
            let entry = disposal.reason().map(|it| (it.cause, it.principal.as_str(), it.may_precede_purges));
            assert_eq!(entry, expected, "{kind:?}");
        }
    }
}
