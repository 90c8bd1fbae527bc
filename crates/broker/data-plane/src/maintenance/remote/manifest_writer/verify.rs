//! Verifies a remote segment just before retention deletes its local copy.
//!
//! The leader downloads the segment, because an object can change after the store has validated its upload. If it is
//! missing, damaged or of another history, the remote log is truncated there, and the records are uploaded again.

use std::io;
use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use model::{Offset, is_planted};
use tiering::{Manifest, RemoteSegment, RemoteSegmentIndex};

use super::{ManifestWriter, TieringError};
use crate::partitions::remote::{LoadedManifest, VERIFY_REQUESTS_MAX};

const CHUNKS_PER_REQUEST: usize = 4;
/// The number of times that a leader replaces the same records. A store that damages every upload must not fill up.
const REPLACEMENTS_MAX: u32 = 3;

impl ManifestWriter<'_> {
    /// Verifies the remote segment that has offset `from`, and commits a new manifest if it cannot replace the log.
    pub async fn verify(&self, loaded: LoadedManifest, from: Offset) -> Result<LoadedManifest, TieringError> {
        let segment = *loaded.manifest.find(from).expect("only uploaded offsets are verified");
        let inherited = from..self.partition.peek().remote.inherited_end;
        let download = Box::pin(self.download(&segment, from)).await;
        let invalid_from = match self.unless_lost(download).await? {
            None => Some(from.max(segment.base())),
            Some(()) if inherited.is_empty() => None,
            Some(()) => self.first_difference(&segment, inherited).await?,
        };
        let Some(at) = invalid_from else {
            self.partition.peek().remote.verified_end = segment.end;
            return Ok(loaded);
        };
        Box::pin(self.require_local_copy(segment.end..loaded.manifest.end().unwrap_or(segment.end))).await?;
        if self.partition.peek().remote.writes.count_replacement(self.epoch, at) > REPLACEMENTS_MAX {
            let reason = format!(
                "the remote segment {} is missing or damaged, like the earlier uploads of its records; repair the \
                 remote storage, and then move the partition's leadership or restart this broker",
                segment.id
            );
            return Err(io::Error::other(reason).into());
        }
        let mut manifest = Manifest::clone(&loaded.manifest);
        self.diverge(&mut manifest, at);
        self.write(None, manifest).await
    }

    /// Validates the checksums of the index, and of the chunks from offset `from` on.
    async fn download(&self, segment: &RemoteSegment, from: Offset) -> io::Result<()> {
        let content = self.objects.segment_index(segment).await?;
        let Some(first) = content.chunk_of(from).filter(|_| !is_planted!(UploadsAssumedIntact)) else {
            return Ok(());
        };
        let end = content.chunk_of(segment.end.plus(-1)).map_or(content.chunks().len(), |last| last + 1);
        stream::iter((first..end).step_by(CHUNKS_PER_REQUEST))
            .map(|start| self.download_chunks(segment, &content, start..end.min(start + CHUNKS_PER_REQUEST)))
            .buffered(VERIFY_REQUESTS_MAX / 2)
            .try_collect()
            .await
    }

    async fn download_chunks(
        &self,
        segment: &RemoteSegment,
        content: &RemoteSegmentIndex,
        indexes: Range<usize>,
    ) -> io::Result<()> {
        let _permit = self.remote_logs.verify_requests.acquire().await;
        self.objects.chunks(segment, content, indexes).await?.into_iter().try_for_each(|it| it.map(drop))
    }

    /// Fails while the log is damaged in `offsets`, because its repair may need the remote segments.
    async fn require_local_copy(&self, offsets: Range<Offset>) -> Result<(), TieringError> {
        let partition = self.plane.partition(self.partition.key).ok_or(TieringError::NotLeader)?;
        crate::integrity::verify(self.plane, &partition, offsets.clone()).await?;
        Ok(partition.peek().as_leader_in(Some(self.epoch))?.0.check_undamaged(offsets)?)
    }
}
