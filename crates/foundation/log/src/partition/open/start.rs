//! Finds the start offset of a log that is being opened, and the missing offsets before it.
//!
//! The checkpoint of the log directory, the epoch checkpoint and the manifest each record a start. One damaged file must
//! neither hide records nor make their loss pass for a deletion.

use model::Offset;

use super::RecoveryParams;
use crate::epochs::EpochCheckpointError;
use crate::error::LogError;
use crate::partition::Log;

impl Log {
    /// Finds the log start offset, and verifies the epochs, whose checkpoint begins at `stored_start`.
    pub(super) fn recover_start(
        &mut self,
        params: &RecoveryParams,
        stored_start: Option<Offset>,
        epochs_error: Option<&EpochCheckpointError>,
        rescanned: Offset,
    ) -> Result<(), LogError> {
        let checkpointed = self.checkpointed_start(params, stored_start);
        self.start_offset = checkpointed.clamp(self.segments[0].base_offset, self.end_offset);
        let mut first_epoch_start = stored_start;
        if matches!(epochs_error, Some(EpochCheckpointError::Missing))
            && params.recovery_point == Offset::ZERO
        {
            // The log was never synced, and a deletion would have written the file. Recovery has read its epochs.
            if params.was_killed {
                self.restore_announced_start();
            }
            first_epoch_start = self.epochs.starts().next();
        }
        let lacks_epochs = epochs_error.is_some();
        self.scan_around_damage(|log| log.verify_epochs(epochs_error, rescanned))?;
        let is_trusted = (params.clean_shutdown || params.verifies_start) && !self.epochs_verified;
        self.verify_start_offset(first_epoch_start.filter(|_| is_trusted), checkpointed);
        let first_base = self.segments[0].base_offset;
        if let Some(deleted_end) = self.manifest.contents.deleted_end {
            self.confirm_start_offset(deleted_end.min(self.start_offset));
            if deleted_end.max(checkpointed) < first_base {
                self.set_unexplained_start(deleted_end.max(checkpointed));
            }
            return Ok(());
        }
        let explained_end = checkpointed.max(stored_start.unwrap_or_default());
        // The loss of a manifest raises its generation.
        let is_inherited = params.synced_prefix.is_none() || self.manifest.contents.generation == 0;
        self.manifest.is_start_unrecorded =
            is_inherited && checkpointed < first_base && self.starts_without_epoch();
        if self.manifest.is_start_unrecorded && params.synced_prefix.is_none() {
            // Kafka records no start for such a log, so the other replicas must show it. After a return from Kafka, its
            // retention would pass for a loss, because the manifest is outdated.
            if !self.records_deletions() {
                self.set_unexplained_start(checkpointed);
            }
        } else if (lacks_epochs || self.epochs_verified)
            && explained_end < first_base
            && !self.lacks_oldest_segments()
        {
            self.set_unexplained_start(explained_end);
        }
        let is_first_start = params.synced_prefix.is_none() && !self.records_deletions();
        self.manifest.inherited_start = Some(self.start_offset)
            .filter(|it| is_first_start && *it > Offset::ZERO && !self.lacks_oldest_segments());
        Ok(())
    }

    /// Whether the log starts with messages of format 0 or 1.
    fn starts_without_epoch(&mut self) -> bool {
        let start = self.start_offset;
        self.epochs.starts().next().is_none_or(|it| start < it)
            && self.has_legacy_at(start).is_ok_and(|it| it)
    }

    /// Returns the start in the directory's checkpoint or, if that was lost, the one on which the other two files agree.
    fn checkpointed_start(&self, params: &RecoveryParams, stored_start: Option<Offset>) -> Offset {
        let agreed =
            self.manifest.contents.start.map(|(start, _)| start).filter(|it| Some(*it) == stored_start);
        // A crash may have interrupted a restore that lowered the start.
        agreed
            .filter(|_| {
                params.is_start_unknown || (params.clean_shutdown && params.start_offset == Offset::ZERO)
            })
            .unwrap_or(params.start_offset)
    }

    /// Stores a start that is unexplained, or that the epoch checkpoint does not show.
    pub(in crate::partition) fn store_start(&mut self) -> Result<(), LogError> {
        if self.manifest.contents.unexplained_start.is_some() || self.list_start() {
            self.store_manifest()?;
        }
        Ok(())
    }

    /// Adds the start to the manifest if no file shows it, as for messages of format 0 or 1. Returns whether it did.
    pub(in crate::partition) fn list_start(&mut self) -> bool {
        let first = self.segments[0].base_offset;
        let is_unrecorded = self.manifest.contents.deleted_end.is_none()
            && !self.manifest.contents.segments.contains_key(&first)
            && self.start_offset < self.epochs.starts().next().unwrap_or(self.end_offset);
        if is_unrecorded {
            self.manifest.contents.deleted_end = Some(self.recorded_start_offset().min(first));
            self.manifest.is_dirty = true;
        }
        is_unrecorded
    }
}
