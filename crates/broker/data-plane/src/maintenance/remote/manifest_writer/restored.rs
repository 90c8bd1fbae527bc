//! Prepares the folder of a partition that was restored from the trash, before its leader loads the manifest.
//!
//! The manifests that it writes are not installed, so readers wait until the folder is ready. They also record the
//! progress, which the next leader continues.

use std::io;

use record_schemas::metadata::PartitionRestore;
use tiering::names::SegmentId;
use tiering::{Listing, Manifest, RecoveredSegment};

use super::{ManifestWriter, TieringError};

impl ManifestWriter<'_> {
    /// Takes the next step of the partition's restore. Returns `false` if none is left.
    pub async fn prepare_restored(&self) -> Result<bool, TieringError> {
        if self.partition.peek().remote.loaded_manifest(self.epoch).is_some() {
            return Ok(false);
        }
        let Some(restore) = self.last_restore().filter(|it| it.accepts_gap || !it.source_folder.is_empty())
        else {
            return Ok(false);
        };
        let listing = self.announce().await?;
        let pending = self.partition.peek().remote.writes.pending(self.epoch);
        if let Some(pending) = pending {
            return self.commit(pending).await.map(|_| true);
        }
        let next = match restore.accepts_gap {
            true => self.salvage(&restore, &listing).await?,
            false => self.copy_next(&restore, &listing).await?,
        };
        let Some(manifest) = next else { return Ok(false) };
        self.write(listing.newest(), manifest).await.map(|_| true)
    }

    pub(super) fn last_restore(&self) -> Option<PartitionRestore> {
        let (metadata, (topic, index)) = (self.plane.options.published.get(), self.partition.key);
        metadata.image.partition(topic, index)?.restore().cloned()
    }

    /// Returns a manifest of the segments that remain, if the deleted topic's does not lead up to the local log.
    async fn salvage(
        &self,
        restore: &PartitionRestore,
        listing: &Listing,
    ) -> Result<Option<Manifest>, TieringError> {
        // The operator has not accepted the loss of anything that the restored topic has uploaded.
        let is_own = |epoch: model::LeaderEpoch| epoch.get() >= restore.first_leader_epoch;
        if listing.newest().is_some_and(|it| is_own(it.epoch))
            || listing.segments().iter().any(|it| is_own(it.epoch))
        {
            return Ok(None);
        }
        let found = match self.read_newest(listing).await {
            Err(TieringError::Store(error)) if error.kind() == io::ErrorKind::InvalidData => None,
            read => read?,
        };
        let lacks_objects = listing.lacks_objects(found.as_ref());
        let (old, local) = (found.unwrap_or_default(), self.log_start()?.local);
        let has_advanced = (0..local.get()).contains(&restore.end_offset);
        if has_advanced || !lacks_objects && local <= old.end().unwrap_or(old.start()) {
            return Ok(None);
        }
        let remaining = self.remaining_segments(&old, listing).await?;
        let (candidates, others) = self.sort_out(remaining, local).await?;
        let local_epoch = self.partition.peek().as_leader_in(Some(self.epoch))?.0.epoch_at(local);
        let manifest =
            old.salvage(&candidates, others, local, local_epoch, self.plane.options.clock.agreed().stamp);
        tracing::warn!(
            partition = %self.partition.name, start = %manifest.start(),
            "a restored partition starts after the records that are missing from the remote storage"
        );
        Ok(Some(manifest))
    }

    /// Returns the segments of `old` that still exist, and the readable ones that it does not name.
    async fn remaining_segments(
        &self,
        old: &Manifest,
        listing: &Listing,
    ) -> io::Result<Vec<RecoveredSegment>> {
        let mut remaining = Vec::new();
        for &segment in old.segments() {
            if listing.segments().contains(&segment.id) {
                remaining.push(RecoveredSegment { segment, epochs: old.epochs().clone() });
            }
        }
        let unnamed: Vec<SegmentId> = listing.segments().difference(&old.ids()).copied().collect();
        for id in unnamed {
            match self.objects.inspect(id).await {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    tracing::warn!(partition = %self.partition.name, %error, "skipping a damaged remote segment");
                }
                inspected => remaining.push(inspected?),
            }
        }
        Ok(remaining)
    }
}
