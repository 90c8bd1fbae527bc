//! Decides which remote segments go to the trash, and when they leave it.

use log::RetentionLimits;
use log::trash::{Disposal, Reason};
use model::{LeaderEpoch, Offset, TrashCause};
use tiering::{Manifest, RemoteRetention, Removal, TrashExpiry, TrashNote};

use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;

/// The rules of the trash for one tiered partition, at one time.
pub struct TrashRules {
    /// The limits of its entries.
    pub expiry: TrashExpiry,
    /// The limits under which retention is routine.
    pub routine: RemoteRetention,
    /// The reason for what only the current limits remove, if they have just changed.
    pub change: Option<Reason>,
    purge_stamp: i64,
    epoch: LeaderEpoch,
}

impl TrashRules {
    /// Returns the current rules.
    pub fn of(plane: &PlaneState, partition: &Partition, state: &PartitionState) -> Self {
        let (metadata, retention) = (plane.options.published.get(), plane.trash.retention());
        let change = plane.trash.observe(partition.key.0, &state.settings).retention;
        let (limits, change) = change.filter(|_| !retention.is_zero()).unzip();
        let limits = limits.or(state.settings.retention()).filter(|_| !state.remote.is_retention_paused());
        let RetentionLimits { age, bytes } = limits.unwrap_or_default();
        let routine = RemoteRetention { age, bytes };
        let expiry = TrashExpiry {
            now: plane.options.clock.wall(),
            retention,
            purge: metadata.image.last_purge(partition.name.topic.as_str(), partition.key.0).unwrap_or(0),
            diverged: state.settings.topic.remote.is_enabled.then_some(routine),
        };
        let purge_stamp = plane.trash.context.purge_stamp().max(expiry.purge);
        Self { expiry, routine, change, purge_stamp, epoch: state.replica.leader_epoch().unwrap_or_default() }
    }

    /// Advances the start of `manifest`. Segments go to the trash unless routine retention or a routine request
    /// removes them.
    pub fn advance_start(&self, manifest: &mut Manifest, start: Offset, state: &PartitionState) {
        let not_uploaded =
            state.log.as_ref().map_or(0, |log| log.bytes_from(manifest.end().unwrap_or_default()));
        let expired = manifest.start_after_retention(&self.routine, self.expiry.now, not_uploaded);
        manifest.advance_start(expired.min(start), &Removal::Routine);
        if let Some(disposal) = state.remote.start_disposal() {
            manifest.advance_start(state.remote.start().min(start), &self.removal(disposal.reason()));
        }
        let unexplained = manifest.segments().first().filter(|first| first.end <= start).map(|_| {
            Reason::new(
                TrashCause::FollowedLeader,
                "an earlier leader deleted later records before their upload",
            )
        });
        manifest.advance_start(start, &self.removal(self.change.as_ref().or(unexplained.as_ref())));
    }

    /// Returns the removal for `reason`. It is routine without one, and if the trash is off.
    pub fn removal(&self, reason: Option<&Reason>) -> Removal {
        reason.filter(|_| !self.expiry.retention.is_zero()).map_or(Removal::Routine, |reason| {
            Removal::Trash(TrashNote {
                cause: reason.cause,
                detail: reason.detail.clone(),
                principal: reason.principal.clone(),
                time: self.expiry.now,
                purge_stamp: self.purge_stamp,
                epoch: self.epoch,
            })
        })
    }

    /// Brings the entries of a manifest up to date before it is written.
    pub fn settle(&self, manifest: &mut Manifest) {
        manifest.note_diverged(self.expiry.now, self.purge_stamp, self.epoch);
        manifest.expire(&self.expiry);
    }
}

/// Returns the disposal of the local records from `local` on that `manifest` has deleted.
pub fn local_disposal(manifest: &Manifest, local: Offset) -> Disposal {
    let entry = manifest.trash().iter().rfind(|it| !it.is_diverged() && it.offsets.end > local);
    entry.map_or(Disposal::Routine, |entry| {
        let TrashNote { cause, detail, principal, .. } = entry.note.clone();
        Disposal::Trash(Reason { principal, ..Reason::new(cause, detail) })
    })
}
