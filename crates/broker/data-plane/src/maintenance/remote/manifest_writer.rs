//! Writes a partition's remote manifest, fenced by leader epoch.
//!
//! ```text
//!   begin                              commit
//!   1. announce the epoch              1. write the manifest
//!   2. list the folder                 2. list the folder: committed if there is no later leader
//!   3. read the newest manifest        3. delete obsolete objects
//!   4. compare it with the log
//!   5. commit a manifest
//! ```
//!
//! Two leaders that overlap see each other: either the later one reads what the earlier wrote, or the earlier one
//! finds the later one's announcement and does not commit ([`tiering::names`]). That relies on complete listings of the
//! right location, so every listing is checked ([`ManifestWriter::list`]).
//!
//! Invariant: nothing is deleted, locally or remotely, before a manifest that allows it is committed.

mod copy;
mod gap;
mod history;
mod ownerless;
mod restored;
mod unlisted;
mod verify;

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use log::LogError;
use model::{LeaderEpoch, Offset, Timestamp, is_planted};
use net::Chunk;
use removal::Proposal;
use tiering::names::{ManifestGeneration, ObjectName, SegmentId};
use tiering::{
    Gap, IncompleteListing, Listing, LogStart, Manifest, RECOVER, RecoveredSegment, RemoteSegment,
    RemoteSegmentIndex, SegmentIndexError,
};

use crate::maintenance::remote::location::{self, LocationError};
use crate::maintenance::remote::trash::TrashRules;
use crate::partitions::partition::{Partition, PartitionError};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{
    LoadedManifest, PartitionObjects, PendingManifest, RemoteLogManager, VerifiedUploads, tiering_disabled,
};
use crate::partitions::stalls::StallCause;

/// Failed uploads that cannot be deleted, at which a leader stops uploading.
const UNDELETED_UPLOADS_MAX: usize = 3;
/// Segments that a recovery inspects concurrently.
const INSPECTIONS_MAX: usize = 16;

/// An error of a tiering step.
#[derive(Debug, thiserror::Error)]
pub enum TieringError {
    /// A request to the remote storage failed.
    #[error(transparent)]
    Store(#[from] io::Error),
    /// The location is not the cluster's.
    #[error(transparent)]
    Location(#[from] LocationError),
    /// A listing cannot be trusted.
    #[error(transparent)]
    Listing(#[from] IncompleteListing),
    /// Records are missing between the manifest and the local log.
    #[error(
        "{gap}. If a broker has used another remote storage, copy the missing segments from there. \
         To rebuild the manifest from the segments, create the object {folder}/{RECOVER}; \
         if that fails, let each other replica lead, which may still have the records; only then, \
         to give up the older records, copy their segments elsewhere, and also delete records up to offset {}", .gap.end()
    )]
    Gap {
        /// The missing records.
        gap: Gap,
        /// The partition's folder.
        folder: String,
    },
    /// Records are missing before the local log, and this replica's trash has the last of them, or all.
    #[error(
        "{gap}; the records from offset {start} up to offset {} are in the trash. Run `kastle trash restore {topic}` \
         before they expire. If older records are missing too, copy their segments from any other remote storage that \
         a broker has used, and create the object {folder}/{RECOVER} to rebuild the manifest from the segments", .gap.end()
    )]
    GapInTrash {
        /// The missing records.
        gap: Gap,
        /// The offset from which the trash has all records up to the end of the gap.
        start: Offset,
        /// The topic's name.
        topic: String,
        /// The partition's folder.
        folder: String,
    },
    /// Another leader writes to the folder, and the metadata does not name it.
    #[error(
        "{folder}/{found} was written by another leader in epoch {}, and the cluster metadata has epoch {epoch}; \
         nothing was deleted. Stop any copy of this cluster that uses the same location. Then, or after a restore from \
         a backup, move the manifests of epoch {} out of the folder, and create the object {folder}/{RECOVER}",
        .found.epoch, .found.epoch
    )]
    Fenced {
        /// The other leader's last write.
        found: ManifestGeneration,
        /// This leader's epoch.
        epoch: LeaderEpoch,
        /// The partition's folder.
        folder: String,
    },
    /// The manifest names no partition, and a segment that it does not list contradicts it.
    #[error(
        "{folder}/{segment} has records that the newest manifest omits or contradicts; nothing was deleted. If \
         objects of another partition were copied into the folder, move them all out of it, including their manifests; \
         `kastle log dump` shows a segment's records. Otherwise move this segment to a backup"
    )]
    MixedLogs {
        /// The unlisted segment.
        segment: SegmentId,
        /// The partition's folder.
        folder: String,
    },
    /// The metadata that disables tiering may be older than the remote segments.
    #[error(
        "tiering is disabled, but {0} has segments that may be newer than that config, as after a quorum recovery or \
         a restore; nothing was deleted. Set remote.storage.enable=true to use them again"
    )]
    Disabled(String),
    /// A segment is due, but not all of its records are committed and decided.
    #[error(
        "the last stable offset stays at {0}; look for an open transaction, or for fewer replicas in the ISR than min.insync.replicas"
    )]
    Unstable(Offset),
    /// An upload would make this log replace one with other records.
    #[error("the replica on broker {0} has other records; `kastle doctor` shows how to choose one")]
    ReplicasDiffer(model::NodeId),
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Batches in the local log are corrupt.
    #[error("{0}; another replica may have an intact copy: move the partition's leadership there")]
    Records(#[from] SegmentIndexError),
    /// This broker is no longer the leader.
    #[error("another broker leads the partition")]
    NotLeader,
}

impl TieringError {
    /// The kind of stall that it causes.
    pub fn cause(&self) -> Option<StallCause> {
        Some(match self {
            Self::Store(_) | Self::Location(_) | Self::Listing(_) | Self::MixedLogs { .. } => {
                StallCause::Storage
            }
            Self::Gap { gap, .. } | Self::GapInTrash { gap, .. } => StallCause::Gap(gap.end()),
            Self::Fenced { .. } => StallCause::Fenced,
            Self::Disabled(_) => StallCause::Disabled,
            Self::Unstable(_) => StallCause::Unstable,
            Self::Log(_) | Self::Records(_) | Self::ReplicasDiffer(_) => StallCause::LocalLog,
            Self::NotLeader => return None,
        })
    }
}

impl From<PartitionError> for TieringError {
    fn from(error: PartitionError) -> Self {
        match error {
            PartitionError::Log(error) => Self::Log(error),
            _ => Self::NotLeader,
        }
    }
}

/// A remote segment before its upload.
pub struct NewSegment {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// The largest record timestamp.
    pub max_timestamp: Timestamp,
    /// The records.
    pub batches: Chunk,
    /// Their index.
    pub content: RemoteSegmentIndex,
}

/// Writes the manifest for the leader of one partition in one epoch.
pub struct ManifestWriter<'a> {
    /// The broker.
    pub plane: &'a Arc<PlaneState>,
    /// Its remote storage.
    pub remote_logs: &'a RemoteLogManager,
    /// The partition.
    pub partition: &'a Partition,
    /// The partition's folder.
    pub objects: &'a PartitionObjects,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
}

impl ManifestWriter<'_> {
    /// Takes over the manifest of earlier leaders.
    pub async fn begin(&self) -> Result<LoadedManifest, TieringError> {
        let listing = self.announce().await?;
        let mut found = self.read_newest(&listing).await?;
        if let Some((manifest, generation)) = found.as_mut().zip(listing.newest()) {
            self.restore(manifest, generation.epoch).await?;
            self.keep_own_start(manifest, generation.epoch).await?;
            self.reconcile(manifest).await?;
            if self.is_displaced(manifest).await? {
                manifest.diverge_at(manifest.start());
                *manifest = self.recover(manifest.clone(), &listing, &self.log_start()?).await?;
            }
        }
        let start = self.log_start()?;
        let mut manifest = match self.check_gap(&start, found.as_ref(), &listing) {
            Ok(()) => found.unwrap_or_default(),
            Err(_) if is_planted!(MissingManifestTrusted) => found.unwrap_or_default(),
            Err(_)
                if listing.requests_recovery()
                    || self.continues_diverged(found.as_ref(), start.local).await? =>
            {
                self.recover(found.unwrap_or_default(), &listing, &start).await?
            }
            Err(gap) => return Err(self.gap(gap)),
        };
        if manifest.end().is_none_or(|end| end < start.local) {
            self.advance_start(&mut manifest, start.local);
        }
        self.partition.peek().remote.verified = VerifiedUploads::new(start.local);
        self.write(listing.newest(), manifest).await
    }

    /// Commits `manifest` as the successor of the newest that was `found`.
    pub async fn write(
        &self,
        found: Option<ManifestGeneration>,
        mut manifest: Manifest,
    ) -> Result<LoadedManifest, TieringError> {
        let rules = self.expiry_rules(&manifest).await;
        rules.settle(&mut manifest);
        let pending = self.partition.peek().remote.writes.prepare(self.epoch, found, manifest);
        self.commit(pending).await
    }

    /// Advances the start of `manifest`. See [`TrashRules::advance_start`].
    pub fn advance_start(&self, manifest: &mut Manifest, start: Offset) {
        let copies = self.copies();
        let state = self.partition.peek();
        TrashRules::of(self.plane, self.partition, &state)
            .with_copies(&copies, manifest)
            .advance_start(manifest, start, &state);
    }

    /// Writes a manifest, possibly again, and deletes the objects that it makes obsolete.
    pub async fn commit(&self, pending: PendingManifest) -> Result<LoadedManifest, TieringError> {
        let listing = self.put(&pending).await?;
        let unlisted = listing.obsolete_segments(&pending.manifest, |id| self.is_released(id));
        let (pending, listing, obsolete) = Box::pin(self.adopt_unlisted(pending, listing, unlisted)).await?;
        // On failure, the next commit deletes them.
        if let Err(error) = self.delete(&listing, &pending, obsolete).await {
            self.plane.stalls.errors.add(1);
            tracing::warn!(partition = %self.partition.name, %error, "cannot delete obsolete objects in the remote storage");
        }
        Ok(LoadedManifest { epoch: self.epoch, manifest: pending.manifest })
    }

    /// Moves all segments of a topic that is no longer tiered to the trash, and deletes those that are due. The
    /// manifest stays, so that a delayed write cannot become the newest.
    pub async fn end(&self) -> Result<Arc<Manifest>, TieringError> {
        if self.was_never_tiered().await? {
            return Ok(Arc::default());
        }
        location::require_sole_cluster(self.remote_logs)?;
        let listing = self.announce().await?;
        if !self.may_clear(&listing).await? {
            return Err(TieringError::Disabled(self.objects.folder().to_owned()));
        }
        let start = self.partition.peek().as_leader_in(Some(self.epoch))?.0.start_offset();
        if is_planted!(RemovedWhileNamed) {
            for id in listing.segments() {
                self.erase(*id, &BTreeSet::new()).await?;
            }
            return Ok(Arc::default());
        }
        let mut manifest = self.read_newest(&listing).await?.unwrap_or_default();
        Box::pin(self.require_local_copy(start..manifest.end().unwrap_or(start))).await?;
        let copies = self.copies();
        let removal = self.trash_rules().with_copies(&copies, &manifest).removal(&tiering_disabled());
        let restored: Vec<Timestamp> = copies.iter().filter_map(|it| it.diverged_at).collect();
        manifest.remove_all(start, &removal, &restored);
        let rules = self.expiry_rules(&manifest).await;
        rules.settle(&mut manifest);
        let pending = {
            let writes = &mut self.partition.peek().remote.writes;
            let retried = writes.pending(self.epoch).filter(|pending| pending.manifest.segments().is_empty());
            retried.unwrap_or_else(|| writes.prepare(self.epoch, listing.newest(), manifest))
        };
        let listing = self.put(&pending).await?;
        let segments = listing.segments().difference(&pending.manifest.ids()).copied().collect();
        let (pending, listing, obsolete) = Box::pin(self.adopt_unlisted(pending, listing, segments)).await?;
        self.delete(&listing, &pending, obsolete).await?;
        Ok(pending.manifest)
    }

    /// Checks the location after a failure, and restores the sentinel, which a lifecycle rule may have expired.
    pub async fn resume(&self) -> Result<(), TieringError> {
        location::require(self.plane, self.remote_logs, self.partition).await?;
        if !self.objects.has_sentinel().await? {
            self.objects.put_sentinel().await?;
        }
        Ok(())
    }

    /// Uploads a segment, and returns its manifest entry. It counts as failed until the caller finishes the upload.
    pub async fn upload(&self, new: NewSegment) -> Result<RemoteSegment, TieringError> {
        let NewSegment { offsets, max_timestamp, batches, content } = new;
        self.discard_failed_uploads().await?;
        let (clock, index) = (&self.plane.options.clock, content.encode());
        let id = SegmentId::new(offsets.start, self.epoch, clock.agreed().stamp, self.objects.owner, &index);
        let index_bytes = u32::try_from(index.len()).map_err(io::Error::other)?;
        self.partition.peek().remote.writes.start_upload(id);
        self.objects.put_segment(id, batches, index).await?;
        self.plane.throttles.uploads.record(clock.now(), content.bytes() as usize);
        // The next leader trusts even an uncommitted manifest, so it must not name an upload that was lost or misplaced.
        self.list(Some(ObjectName::Segment(id))).await?;
        Ok(RemoteSegment { id, end: offsets.end, bytes: content.bytes(), index_bytes, max_timestamp })
    }

    /// Deletes failed uploads before the next attempt, so that they do not pile up.
    async fn discard_failed_uploads(&self) -> Result<(), TieringError> {
        let mut failed = self.partition.peek().remote.writes.unfinished().to_vec();
        if failed.is_empty() {
            return Ok(());
        }
        let listing = self.list(None).await?;
        let is_late =
            |id: &&SegmentId| self.partition.peek().remote.writes.has_failed(**id) && !failed.contains(id);
        let late: Vec<SegmentId> = listing.segments().iter().filter(is_late).copied().collect();
        failed.extend(late);
        let named = self.partition.peek().loaded_manifest().map(|it| it.manifest.ids()).unwrap_or_default();
        let mut errors = Vec::new();
        for id in failed {
            match self.erase(id, &named).await {
                Ok(()) => self.partition.peek().remote.writes.discard(id),
                Err(error) => errors.push(error),
            }
        }
        errors.into_iter().nth(UNDELETED_UPLOADS_MAX - 1).map_or(Ok(()), |error| Err(error.into()))
    }

    /// Lists the folder, and checks that the listing is complete, of the cluster's location, and shows no other leader.
    pub async fn list(&self, written: Option<ObjectName>) -> Result<Listing, TieringError> {
        let (verified, listing) =
            tokio::join!(location::verify(self.plane, self.remote_logs), self.objects.listing());
        verified?;
        let listing = listing?;
        if !is_planted!(IncompleteListingTrusted) {
            listing.check(written)?;
        }
        location::require_own_folder(self.plane, self.objects, &listing)?;
        let own = self.partition.peek().remote.writes.last().filter(|last| last.epoch == self.epoch);
        // A copy of this cluster can lead in the same epoch.
        let is_foreign =
            |found: &ManifestGeneration| found.epoch > self.epoch || own.is_some_and(|own| *found > own);
        match listing.last_write().filter(is_foreign) {
            Some(found) if !is_planted!(DeposedManifestCounts) => Err(TieringError::Fenced {
                found,
                epoch: self.epoch,
                folder: self.objects.folder().to_owned(),
            }),
            _ => Ok(listing),
        }
    }

    async fn announce(&self) -> Result<Listing, TieringError> {
        location::require(self.plane, self.remote_logs, self.partition).await?;
        location::bind_partition(self.plane, self.remote_logs, self.partition).await?;
        let announcement = ManifestGeneration::announcement(self.epoch);
        tokio::try_join!(self.objects.put_manifest(announcement, None), self.objects.put_sentinel())?;
        self.list(Some(ObjectName::Manifest(announcement))).await
    }

    async fn put(&self, pending: &PendingManifest) -> Result<Listing, TieringError> {
        self.objects.put_manifest(pending.generation, Some(&pending.manifest)).await?;
        let listing = self.list(Some(ObjectName::Manifest(pending.generation))).await?;
        let writes = &mut self.partition.peek().remote.writes;
        writes.commit(pending.generation);
        let known = writes.known(self.epoch);
        known.append(&mut pending.manifest.ids());
        known.retain(|id| listing.segments().contains(id));
        Ok(listing)
    }

    /// Manifests go first, so that none remains that names a deleted segment.
    async fn delete(
        &self,
        listing: &Listing,
        committed: &PendingManifest,
        segments: Vec<SegmentId>,
    ) -> io::Result<()> {
        let (current, named) = (committed.generation, committed.manifest.ids());
        assert!(
            segments.iter().all(|id| !named.contains(id)),
            "a segment of the committed manifest is deleted"
        );
        let manifests: Vec<_> = listing.obsolete_manifests(current).collect();
        for generation in manifests {
            self.objects.remove_manifest(generation).await?;
        }
        for generation in listing.trash_notes_before(current) {
            self.objects.remove_trash_notes(generation).await?;
        }
        for id in segments {
            self.erase(id, &named).await?;
        }
        if listing.requests_recovery() {
            self.objects.remove_recovery_request().await?;
        }
        Ok(())
    }

    /// Deletes a segment, unless it is among those that the committed manifest has `named`.
    async fn erase(&self, id: SegmentId, named: &BTreeSet<SegmentId>) -> io::Result<()> {
        let proposal = Proposal::RemoteObjects { is_referenced: named.contains(&id) };
        let Some(permit) = proposal.permit() else { return Ok(()) };
        self.objects.remove_segment(id, permit).await
    }

    /// Topics can have `remote.storage.enable=false` from the start. Nothing is written for them.
    async fn was_never_tiered(&self) -> Result<bool, TieringError> {
        let verified = location::verify(self.plane, self.remote_logs);
        let (verified, listing, has_sentinel) =
            tokio::join!(verified, self.objects.listing(), self.objects.has_sentinel());
        verified?;
        Ok(listing? == Listing::default() && !has_sentinel?)
    }

    async fn read_newest(&self, listing: &Listing) -> Result<Option<Manifest>, TieringError> {
        // The manifest that listed them may be lost.
        self.partition.peek().remote.writes.known(self.epoch).clear();
        for successor in listing.successors(self.epoch) {
            if self.objects.has_manifest(successor).await? {
                return Err(IncompleteListing(successor.to_string()).into());
            }
        }
        let Some(newest) = listing.newest() else { return Ok(None) };
        let committed = self.partition.peek().remote.writes.committed();
        if let Some(committed) = committed.filter(|it| it.epoch == self.epoch && *it > newest) {
            return Err(IncompleteListing(committed.to_string()).into());
        }
        let (mut manifest, has_owner) = self.objects.manifest_with_owner(newest).await?;
        self.objects.attach_trash(&mut manifest, newest, listing).await?;
        if !has_owner {
            Box::pin(self.check_ownerless(&mut manifest, listing)).await?;
        }
        // A missing segment may return after a recovery has dropped it.
        let listed = manifest.ids().intersection(listing.segments()).copied().collect();
        *self.partition.peek().remote.writes.known(self.epoch) = listed;
        Ok(Some(manifest))
    }

    fn trash_rules(&self) -> TrashRules {
        TrashRules::of(self.plane, self.partition, &self.partition.peek())
    }

    fn log_start(&self) -> Result<LogStart, TieringError> {
        let mut state = self.partition.peek();
        let (deleted_below, when_enabled) = (state.remote.start(), state.untiered_start());
        let was_disabled = state.remote.saw_deletion();
        let (log, _) = state.as_leader_in(Some(self.epoch))?;
        let local = log.start_offset();
        let local_bytes =
            log.closed_segments(local)?.iter().map(|it| it.bytes).sum::<u64>() + log.active_segment_bytes();
        // A corrupt first batch is reported when it is uploaded.
        let first = log.find_timestamp(Timestamp::new(0)).ok().flatten();
        Ok(LogStart {
            local,
            deleted_below,
            when_enabled,
            was_disabled,
            local_bytes,
            first_timestamp: first.map(|it| it.timestamp).or_else(|| log.active_segment_timestamp().ok()),
            last_deleted_timestamp: log.last_deleted_timestamp(),
        })
    }

    /// Rebuilds the manifest from the segments.
    async fn recover(
        &self,
        mut old: Manifest,
        listing: &Listing,
        start: &LogStart,
    ) -> Result<Manifest, TieringError> {
        self.advance_start(&mut old, start.deleted_below);
        let inspections = stream::iter(listing.segments().clone()).map(|id| self.objects.inspect(id));
        let inspected: Vec<RecoveredSegment> = inspections.buffered(INSPECTIONS_MAX).try_collect().await?;
        let segments: Vec<RemoteSegment> = inspected.iter().map(|it| it.segment).collect();
        let written_in = segments.iter().map(|it| it.id.epoch).max().unwrap_or(self.epoch);
        let is_foreign = self.precede_another_log(&segments, written_in).await?;
        let (mut candidates, mut others) = self.sort_out(inspected, start.local).await?;
        if is_foreign {
            others.extend(candidates.drain(..).map(|it| it.segment));
            old.diverge_at(old.start());
            self.advance_start(&mut old, start.local);
        }
        let local_epoch = self.partition.peek().as_leader_in(Some(self.epoch))?.0.epoch_at(start.local);
        let rebuilt = old.rebuild(
            candidates,
            others,
            start.local,
            local_epoch,
            self.plane.options.clock.agreed().stamp,
        );
        let mut manifest = rebuilt.map_err(|gap| self.gap(gap))?;
        self.reconcile(&mut manifest).await?;
        tracing::warn!(
            partition = %self.partition.name, segments = manifest.segments().len(), start = %manifest.start(),
            "rebuilt the manifest from the segments in the remote storage"
        );
        Ok(manifest)
    }
}
