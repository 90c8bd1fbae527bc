//! Adopts into the trash the segments that no manifest lists, as after a lost manifest or a crash.
//!
//! Invariant: a leader erases such a segment only if it has removed the segment from the manifest itself, if it is the
//! leader's own failed upload, or if listed segments have all of its batches. An unreadable one stays.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use model::is_planted;
use records::batch::Batches;
use tiering::names::SegmentId;
use tiering::{Listing, Manifest, RemoteSegment};

use super::{INSPECTIONS_MAX, ManifestWriter, TieringError};
use crate::partitions::remote::PendingManifest;

const BACKOFF_MIN: Duration = Duration::from_millis(250);
/// Each attempt costs a manifest write, and a damaged segment fails all of them.
const BACKOFF_MAX: Duration = Duration::from_secs(3_600);

impl ManifestWriter<'_> {
    /// Whether this leader itself has given up `id`, provided that its committed manifest does not list it.
    pub(super) fn is_released(&self, id: SegmentId) -> bool {
        let writes = &mut self.partition.peek().remote.writes;
        writes.has_failed(id)
            || writes.known(self.epoch).contains(&id)
            || (id.epoch > self.epoch && is_planted!(DeposedManifestCounts))
    }

    /// Whether it is time to retry the segments that could not be read.
    pub fn is_adoption_due(&self) -> bool {
        let now = self.plane.options.clock.now();
        self.partition.peek().remote.writes.adoption_retry.is_some_and(|(due, _)| due <= now)
    }

    /// Commits another manifest if some of `unlisted` must stay. Returns the last manifest, the listing after it, and the
    /// segments that may be erased.
    pub(super) async fn adopt_unlisted(
        &self,
        committed: PendingManifest,
        listing: Listing,
        unlisted: Vec<SegmentId>,
    ) -> Result<(PendingManifest, Listing, Vec<SegmentId>), TieringError> {
        let (mut obsolete, unknown): (Vec<_>, Vec<_>) =
            unlisted.into_iter().partition(|id| self.is_released(*id));
        let retry = self.partition.peek().remote.writes.adoption_retry;
        if retry.is_some() && !self.is_adoption_due() {
            return Ok((committed, listing, obsolete));
        }
        let reads =
            stream::iter(unknown.clone()).map(|id| self.unless_repeated(id, &committed.manifest, &listing));
        let results: Vec<_> = reads.buffered(INSPECTIONS_MAX).collect().await;
        let (mut found, mut next_retry) = (Vec::new(), None);
        for (id, result) in unknown.into_iter().zip(results) {
            match result {
                Ok(Some(segment)) => found.push(segment),
                Ok(None) => obsolete.push(id),
                Err(error) => {
                    tracing::warn!(partition = %self.partition.name, segment = %id, %error, "cannot check a remote segment that no manifest lists; will retry");
                    let backoff = retry.map_or(BACKOFF_MIN, |(_, last)| (last * 2).min(BACKOFF_MAX));
                    next_retry = Some((self.plane.options.clock.now().after(backoff), backoff));
                }
            }
        }
        self.partition.peek().remote.writes.adoption_retry = next_retry;
        if found.is_empty() {
            return Ok((committed, listing, obsolete));
        }
        tracing::warn!(partition = %self.partition.name, segments = found.len(), "moving remote segments that no manifest lists to the trash");
        let manifest = self.with_adopted(&committed.manifest, found);
        let pending = self.partition.peek().remote.writes.prepare(self.epoch, None, manifest);
        let listing = self.put(&pending).await?;
        Ok((pending, listing, obsolete))
    }

    /// A segment is diverged if nothing has deleted its records: the remote log has others at its offsets, or it was
    /// missing at a restore.
    fn with_adopted(&self, committed: &Manifest, found: Vec<RemoteSegment>) -> Manifest {
        let restore = self.last_restore().filter(|it| it.accepts_gap);
        let (diverged, others): (Vec<_>, Vec<_>) = found.into_iter().partition(|it| {
            (committed.start() <= it.base() && Some(it.end) <= committed.end())
                || restore.as_ref().is_some_and(|restore| it.id.epoch.get() < restore.first_leader_epoch)
        });
        let mut manifest = committed.clone();
        manifest.add_diverged(diverged);
        self.trash_rules().adopt(&mut manifest, others);
        manifest
    }

    /// Returns the manifest entry for `id`. The retention of records without timestamps starts now.
    pub(super) async fn inspect_unlisted(&self, id: SegmentId) -> io::Result<RemoteSegment> {
        let mut segment = self.objects.inspect(id).await?.segment;
        if segment.max_timestamp.get() < 0 {
            segment.max_timestamp = self.plane.options.clock.agreed().stamp;
        }
        Ok(segment)
    }

    /// Returns the manifest entry for `id`, or `None` if listed segments have all of its batches.
    async fn unless_repeated(
        &self,
        id: SegmentId,
        manifest: &Manifest,
        listing: &Listing,
    ) -> io::Result<Option<RemoteSegment>> {
        let segment = self.inspect_unlisted(id).await?;
        let mut listed: Vec<RemoteSegment> =
            manifest.segments().iter().chain(manifest.apart()).copied().collect();
        listed
            .retain(|it| it.base() < segment.end && id.base < it.end && listing.segments().contains(&it.id));
        Ok((!self.is_repeated(&segment, listed).await?).then_some(segment))
    }

    /// Downloads the `listed` segments too, because they may be damaged.
    async fn is_repeated(&self, segment: &RemoteSegment, listed: Vec<RemoteSegment>) -> io::Result<bool> {
        let mut others = Vec::new();
        for other in listed {
            let content = self.objects.segment_index(&other).await?;
            others.push((other, content));
        }
        let (content, mut next) = (self.objects.segment_index(segment).await?, segment.base());
        for (index, entry) in content.chunks().iter().enumerate() {
            let base = std::mem::replace(&mut next, entry.end);
            let chunk = self.objects.chunk(segment, &content, index).await?;
            let mut missing: BTreeSet<Vec<u8>> =
                Batches::new(&chunk).flatten().map(|it| it.bytes().to_vec()).collect();
            for (other, content) in &others {
                let mut from = base.max(other.base());
                while from < entry.end.min(other.end) {
                    let Some(index) = content.chunk_of(from) else { break };
                    let chunk = self.objects.chunk(other, content, index).await?;
                    for batch in
                        Batches::new(&chunk).flatten().filter(|it| it.header.next_offset() <= other.end)
                    {
                        missing.remove(batch.bytes());
                    }
                    from = content.chunks()[index].end;
                }
            }
            if !missing.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
