//! Decides whether a log that is out of service is deleted or goes to the trash, and frees its name.

use std::time::Duration;

use log::ClosedLog;
use log::Log;
use log::trash::{Disposal, Reason};
use metadata::Image;
use model::recovery::is_leader_epoch_gap;
use model::{TopicId, TopicPartition, TrashCause, is_planted};

use crate::partitions::plane::PlaneState;
use crate::storage::open::LoadedLog;

/// A log that is out of service.
pub(super) struct RemovedLog {
    pub(super) log: ClosedLog,
    /// The index of its log directory.
    pub(super) dir: usize,
    pub(super) kind: RemovalKind,
    /// `file.delete.delay.ms`.
    pub(super) delete_delay: Duration,
}

/// The reason why a log is out of service.
#[derive(Clone, Copy)]
pub(super) enum RemovalKind {
    /// Its topic was deleted.
    Deleted(TopicId),
    /// The other replicas have its records.
    Reassigned,
    /// They probably have, but nothing has confirmed it, for the given reason.
    Replaced(&'static str),
    /// It may be the only copy, for the given reason.
    Stray(&'static str),
}

impl RemovedLog {
    /// Takes a log that was loaded at startup out of service.
    pub(super) fn from_loaded(loaded: LoadedLog, kind: RemovalKind) -> Self {
        let log = match loaded.log {
            Ok(log) => ClosedLog::Open(Box::new(log), loaded.high_watermark),
            Err(_) => ClosedLog::Dir(loaded.path),
        };
        Self { log, dir: loaded.dir, kind, delete_delay: Duration::ZERO }
    }

    /// Moves the log to the trash, or schedules its deletion. Blocks on the file system.
    pub(super) fn dispose(
        self,
        plane: &PlaneState,
        image: &Image,
        partition: &TopicPartition,
    ) -> std::io::Result<()> {
        let disposal = match self.kind {
            RemovalKind::Deleted(_) if is_planted!(DeletedTopicBypassesTrash) => Disposal::Routine,
            RemovalKind::Deleted(id) => match image.deleted_topic(id) {
                Some(_) if image.is_erased(id) => Disposal::Routine,
                topic => Disposal::Trash(Reason {
                    principal: topic.map(|it| it.principal.clone()).unwrap_or_default(),
                    ..Reason::new(TrashCause::TopicDeleted, "")
                }),
            },
            RemovalKind::Reassigned => Disposal::Routine,
            RemovalKind::Replaced(detail) => Disposal::Trash(Reason {
                may_precede_purges: true,
                ..Reason::new(TrashCause::Replaced, detail)
            }),
            RemovalKind::Stray(detail) => Disposal::Trash(Reason::new(TrashCause::Stray, detail)),
        };
        let retired = plane.trash.dirs[self.dir].dispose_log(partition, self.log, &disposal)?;
        plane.dirs.pending_deletes.schedule(plane.options.clock.now().after(self.delete_delay), retired);
        Ok(())
    }
}

impl RemovalKind {
    /// Classifies a log that was loaded at startup, and that the current metadata does not assign to this broker.
    pub(super) fn of_unassigned(image: &Image, partition: &TopicPartition, log: Option<&mut Log>) -> Self {
        let is_replaced = log.and_then(|log| {
            let current =
                image.partition(log.topic_id()?, partition.partition).filter(|it| it.leader.is_some())?;
            let epoch = log.latest_epoch().unwrap_or_default();
            // A later epoch shows that the metadata is older than the log, as after the restore of a backup.
            let is_continued =
                epoch < current.leader_epoch && !is_leader_epoch_gap(epoch, current.leader_epoch);
            Some(is_continued && !log.observe_election(current.unclean_epoch, false))
        });
        match is_replaced {
            Some(true) => Self::Replaced("the replica was reassigned while its broker was down"),
            _ => Self::Stray("the partition is not assigned to this broker"),
        }
    }
}
