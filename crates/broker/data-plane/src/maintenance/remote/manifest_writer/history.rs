//! Establishes which remote records belong to the history of the leader's log.
//!
//! After an unclean election, a restore or a quorum recovery, the remote storage can be ahead of the log and of the
//! metadata, or have other records under the same offsets and epochs. The log wins, because clients have seen it last.
//! The other records stay in the manifest as diverged.
//!
//! A new leader compares only the last chunk that overlaps its log, so that a failover stays cheap. It compares the
//! rest [just before retention deletes it](super::verify). Followers delete only what their leader has deleted.

use std::io;
use std::ops::Range;

use log::{Log, LogError};
use metadata::ConfigResource;
use model::recovery::is_leader_epoch_gap;
use model::{LeaderEpoch, Offset, TrashCause, is_planted};
use records::batch::Batches;
use tiering::{Listing, LocalLog, Manifest, RecoveredSegment, RemoteEpochs, RemoteRestore, RemoteSegment};

use super::{ManifestWriter, TieringError};
use crate::partitions::partition::Partition;
use crate::partitions::remote::is_lost;

impl ManifestWriter<'_> {
    /// Keeps the start of the log if the leader of `written_in` may have belonged to another history. That can have deleted the
    /// same records, or have other records before them.
    pub(super) async fn keep_own_start(
        &self,
        manifest: &mut Manifest,
        written_in: LeaderEpoch,
    ) -> Result<(), TieringError> {
        let (start, deleted_below) = (self.local_range()?.start, self.partition.peek().remote.start());
        if manifest.start() < start && self.precede_another_log(manifest.segments(), written_in).await? {
            self.diverge(manifest, manifest.start());
        }
        if self.may_be_other_history(written_in) {
            manifest.limit_start(start.max(deleted_below));
        }
        Ok(())
    }

    /// Whether `segments`, as of the epoch `written_in`, have records before a log that did not start as a tiered one, and
    /// that does not continue them. It may do so after a quorum recovery has lost the config.
    pub(super) async fn precede_another_log(
        &self,
        segments: &[RemoteSegment],
        written_in: LeaderEpoch,
    ) -> Result<bool, TieringError> {
        let Range { start, end } = self.local_range()?;
        let (deleted_below, may_have_started_untiered) = {
            let state = self.partition.peek();
            let is_untiered = state.log.as_ref().is_some_and(Log::has_untiered_start);
            (state.remote.start(), is_untiered || state.remote.was_enabled_after(written_in))
        };
        if !may_have_started_untiered
            || start <= deleted_below
            || segments.iter().all(|it| start <= it.base())
        {
            return Ok(false);
        }
        let (last_deleted, cause) =
            self.read_log(|log| (log.last_deleted_batch(), log.start_reason())).await?;
        // Only a tiered log records the batch before its start. A new replica has only its first batch to compare.
        if last_deleted.is_some() {
            return Ok(false);
        }
        let (is_in_doubt, mut differs) = (self.may_be_other_history(written_in), false);
        for segment in segments.iter().filter(|it| start < end && (it.base()..it.end).contains(&start)) {
            if self.first_difference(segment, start..start.next()).await?.is_none() {
                // The same history may still have the records that this log has deleted.
                return Ok(is_in_doubt && cause == Some(TrashCause::RecordsDeleted));
            }
            differs = true;
        }
        Ok(differs || is_in_doubt)
    }

    /// Whether tiering was enabled or the cluster was restored after the epoch `written_in`.
    fn may_be_other_history(&self, written_in: LeaderEpoch) -> bool {
        let was_enabled = self.partition.peek().remote.was_enabled_after(written_in);
        was_enabled || self.is_restored_since(written_in)
    }

    /// Whether the leader epochs show a restore or a quorum recovery since a manifest of `written_in`.
    fn is_restored_since(&self, written_in: LeaderEpoch) -> bool {
        let reuses_epoch =
            written_in >= self.epoch && self.partition.peek().remote.writes.committed().is_none();
        reuses_epoch || is_leader_epoch_gap(written_in, self.epoch)
    }

    /// Applies the partition's last restore in place to the manifest of the leader of `written_in`.
    pub(super) async fn restore(
        &self,
        manifest: &mut Manifest,
        written_in: LeaderEpoch,
    ) -> Result<(), TieringError> {
        let Some(restore) = self.partition.peek().remote.restore() else { return Ok(()) };
        let before = manifest.clone();
        self.apply_restore(&restore, manifest, written_in)?;
        let listed = manifest.ids();
        let is_released = |it: &&RemoteSegment| !listed.contains(&it.id);
        let served = before.segments().iter().filter(is_released);
        if let Some(offsets) =
            served.clone().map(|it| it.base()..it.end).reduce(|first, last| first.start..last.end)
        {
            Box::pin(self.require_local_copy(offsets)).await?;
        }
        let released: Vec<RemoteSegment> =
            served.chain(before.apart().filter(is_released)).copied().collect();
        if !released.is_empty() {
            self.trash_rules().adopt(manifest, released);
        }
        Ok(())
    }

    fn apply_restore(
        &self,
        restore: &RemoteRestore,
        manifest: &mut Manifest,
        written_in: LeaderEpoch,
    ) -> Result<(), TieringError> {
        let mut state = self.partition.peek();
        let (log, _) = state.as_leader_in(Some(self.epoch))?;
        let (local, epochs) = (log.start_offset(), RemoteEpochs::new(log.leader_epochs()));
        // A restore releases segments whose records the local log has, so that must be of the same history.
        if manifest.diverges_at(&LocalLog { range: (local, log.end_offset()), epochs: &epochs }).is_some() {
            return Ok(());
        }
        let partition = &self.partition.name;
        match manifest.restore(restore, local) {
            Ok(true) => {
                tracing::info!(%partition, start = %manifest.start(), "restored remote segments from the trash")
            }
            Ok(false) => {}
            Err(offset) => {
                tracing::error!(%partition, %offset, "cannot restore remote segments, because this leader lacks the records after them; they stay in the trash")
            }
        }
        if written_in < restore.epoch {
            manifest.lower_start(local);
        }
        Ok(())
    }

    /// Removes from the manifest of an earlier leader what contradicts the log.
    pub(super) async fn reconcile(&self, manifest: &mut Manifest) -> Result<(), TieringError> {
        let (deleted_below, epoch_start) = {
            let mut state = self.partition.peek();
            let known_start = state.remote.start();
            let (log, leader) = state.as_leader_in(Some(self.epoch))?;
            (known_start.max(log.start_offset()), leader.epoch_start())
        };
        // After lost disks or an unclean election, this leader reuses offsets that an earlier one deleted.
        manifest.limit_start(epoch_start.max(deleted_below));
        // After a restore, earlier leaders of this log may have done so too. Another history may have deleted them alone.
        let divergence = self.divergence(manifest).await?;
        let is_foreign = manifest.start() > deleted_below
            && (divergence.is_some() || !self.shares_first_chunk(manifest).await?);
        if let Some(at) = divergence {
            self.diverge(manifest, at);
        }
        if is_foreign {
            manifest.limit_start(deleted_below);
        }
        Ok(())
    }

    /// Whether the records before the local log are listed as diverged, because another history has replaced them.
    pub(super) async fn is_displaced(&self, manifest: &Manifest) -> Result<bool, TieringError> {
        let start = self.local_range()?.start;
        let Some(current) = manifest.find(start.plus(-1)).filter(|it| it.base() < start) else {
            return Ok(false);
        };
        let segments = manifest.diverged().iter().chain([current]).copied().collect();
        Ok(self.of_other_histories(segments, start).await?.contains(current))
    }

    /// Whether a diverged segment has this log's batch before `start`, as after a leader with an older copy of the log.
    pub(super) async fn continues_diverged(
        &self,
        manifest: Option<&Manifest>,
        start: Offset,
    ) -> Result<bool, TieringError> {
        let Some(manifest) = manifest else { return Ok(false) };
        Ok(!self.of_this_history(manifest.diverged(), start).await?.is_empty())
    }

    /// Divides segments into the candidates for the records below `start`, and those that must be listed as diverged.
    /// Mere copies of the local log are neither.
    pub(super) async fn sort_out(
        &self,
        inspected: Vec<RecoveredSegment>,
        start: Offset,
    ) -> Result<(Vec<RecoveredSegment>, Vec<RemoteSegment>), TieringError> {
        let mut others =
            self.of_other_histories(inspected.iter().map(|it| it.segment).collect(), start).await?;
        let (mut candidates, later): (Vec<_>, Vec<_>) =
            inspected.into_iter().partition(|it| it.segment.base() < start);
        candidates.retain(|it| !others.contains(&it.segment));
        for RecoveredSegment { segment, .. } in later {
            let is_local = segment.end <= self.local_range()?.end;
            if !is_local || self.first_difference(&segment, segment.base()..segment.end).await?.is_some() {
                others.push(segment);
            }
        }
        Ok((candidates, others))
    }

    /// Whether the decision to disable tiering covers the remote segments. A config that merely is in the metadata
    /// may have been changed in a part of it that was lost.
    pub(super) async fn may_clear(&self, listing: &Listing) -> Result<bool, TieringError> {
        let (saw_deletion, is_disabled) = {
            let remote = &self.partition.peek().remote;
            (remote.saw_deletion(), remote.is_disabled())
        };
        if saw_deletion || listing.segments().is_empty() || is_planted!(RecoveredTieringPurged) {
            return Ok(true);
        }
        let Some((manifest, newest)) = self.read_newest(listing).await?.zip(listing.newest()) else {
            return Ok(false);
        };
        if manifest.segments().is_empty() && manifest.other_histories().is_empty() {
            return Ok(true);
        }
        let topic = ConfigResource::topic(self.partition.name.topic.as_str());
        let metadata = self.plane.options.published.get();
        let is_set =
            metadata.image.configs(&topic).is_some_and(|it| it.contains_key("remote.storage.enable"));
        let is_restored = self.is_restored_since(newest.epoch);
        Ok((is_set || is_disabled) && !is_restored && self.divergence(&manifest).await?.is_none())
    }

    pub(super) fn diverge(&self, manifest: &mut Manifest, at: Offset) {
        tracing::error!(
            partition = %self.partition.name, epoch = %self.epoch, offset = %at, stored = %manifest.end().unwrap_or(at),
            "the remote storage has records that are damaged or diverge from this leader's log; they are kept, but not served"
        );
        manifest.diverge_at(at);
    }

    /// Returns the offset from which the remote log differs from the local one, or extends past it.
    async fn divergence(&self, manifest: &Manifest) -> Result<Option<Offset>, TieringError> {
        let (start, by_epoch) = {
            let mut state = self.partition.peek();
            let (log, _) = state.as_leader_in(Some(self.epoch))?;
            let (range, epochs) =
                ((log.start_offset(), log.end_offset()), RemoteEpochs::new(log.leader_epochs()));
            (range.0, manifest.diverges_at(&LocalLog { range, epochs: &epochs }))
        };
        let end = by_epoch.or(manifest.end()).unwrap_or(start);
        let overlapping = manifest.segments_from(start);
        let overlapping = &overlapping[..overlapping.partition_point(|it| it.base().max(start) < end)];
        let Some(last) = overlapping.last() else { return Ok(by_epoch) };
        let end = end.min(last.end);
        if self.first_difference(last, end.plus(-1)..end).await?.is_some() {
            for segment in overlapping {
                if let Some(at) = self.first_difference(segment, start..end).await? {
                    return Ok(Some(at));
                }
            }
        }
        Ok(by_epoch)
    }

    /// Whether the log has the first remote records, which shows that the deletion before them concerns this log.
    async fn shares_first_chunk(&self, manifest: &Manifest) -> Result<bool, TieringError> {
        let Some(first) = manifest.segments().first() else {
            return Ok(is_planted!(RemoteContentAssumed));
        };
        let from = manifest.start().max(first.base());
        Ok(from < self.local_range()?.end && self.first_difference(first, from..from.next()).await?.is_none())
    }

    /// Returns the segments that have another batch before `start` than this log had, provided that one has the same.
    async fn of_other_histories(
        &self,
        mut segments: Vec<RemoteSegment>,
        start: Offset,
    ) -> Result<Vec<RemoteSegment>, TieringError> {
        segments.retain(|it| it.base() < start && start <= it.end);
        if segments.len() < 2 || is_planted!(RemoteContentAssumed) {
            return Ok(Vec::new());
        }
        let own = self.of_this_history(&segments, start).await?;
        segments.retain(|it| !own.is_empty() && !own.contains(it));
        Ok(segments)
    }

    /// Returns the segments that are known to have the same batch before `start` as this log had.
    async fn of_this_history(
        &self,
        segments: &[RemoteSegment],
        start: Offset,
    ) -> Result<Vec<RemoteSegment>, TieringError> {
        let Some(crc) = self.read_log(Log::last_deleted_batch).await? else { return Ok(Vec::new()) };
        let mut own = Vec::new();
        for segment in segments {
            if start <= segment.base() || segment.end < start {
                continue;
            }
            let batch = self.unless_lost(self.objects.batch_at(segment, start.plus(-1)).await).await?;
            if Batches::new(&batch.unwrap_or_default())
                .flatten()
                .any(|it| it.header.next_offset() == start && it.header.crc == crc)
            {
                own.push(*segment);
            }
        }
        Ok(own)
    }

    /// Compares the chunks of `segment` that have some of `offsets` with the log, and returns the first offset that
    /// the segment has no equal copy of. A chunk is downloaded only if its checksum is not that of the local batches.
    pub(super) async fn first_difference(
        &self,
        segment: &RemoteSegment,
        offsets: Range<Offset>,
    ) -> Result<Option<Offset>, TieringError> {
        if is_planted!(RemoteContentAssumed) {
            return Ok(None);
        }
        let mut base = segment.base();
        let Some(content) = self.unless_lost(self.objects.segment_index(segment).await).await? else {
            return Ok(Some(base.max(self.local_range()?.start)));
        };
        let (partition, epoch) =
            (self.plane.partition(self.partition.key).ok_or(TieringError::NotLeader)?, self.epoch);
        for (index, entry) in content.chunks().iter().enumerate() {
            let chunk = std::mem::replace(&mut base, entry.end)..entry.end.min(segment.end).min(offsets.end);
            if chunk.is_empty() || chunk.end <= offsets.start {
                continue;
            }
            let (positions, end) = (content.range(index), entry.end.min(segment.end));
            let revision = partition.revision();
            let (owner, len) = (partition.clone(), (positions.end - positions.start) as usize);
            let read = move || read_local(&owner, epoch, chunk.start..end, len);
            let (from, local) = self.plane.options.blocking.run(read).await?;
            if local.is_empty() || content.is_intact(index, &local) {
                continue;
            }
            let difference =
                match self.unless_lost(self.objects.chunk(segment, &content, index).await).await? {
                    Some(remote) => tiering::first_difference(&remote, &local, from..end),
                    None => Some(from),
                };
            if let Some(at) = difference {
                // Local damage must not make an intact remote segment pass for another history.
                Box::pin(crate::integrity::verify(self.plane, &partition, from..end)).await?;
                if partition.revision() != revision {
                    let source = io::Error::other("the log has changed or is damaged");
                    return Err(LogError::Io {
                        action: "compare",
                        path: partition.name.to_string().into(),
                        source,
                    }
                    .into());
                }
                return Ok(Some(at.min(offsets.end)));
            }
        }
        Ok(None)
    }

    /// Returns `None` if the object is missing or damaged.
    pub(super) async fn unless_lost<T>(&self, read: io::Result<T>) -> Result<Option<T>, TieringError> {
        match read {
            Err(error) if is_lost(&error) => {
                // A wrong location lacks the object too, and a later leader may have deleted it.
                self.list(None).await?;
                tracing::warn!(partition = %self.partition.name, %error, "a remote segment is missing or damaged");
                Ok(None)
            }
            read => Ok(Some(read?)),
        }
    }

    /// Runs a `read` that blocks on the file system.
    async fn read_log<T: Send + 'static>(&self, read: fn(&Log) -> T) -> Result<T, TieringError> {
        let (partition, epoch) =
            (self.plane.partition(self.partition.key).ok_or(TieringError::NotLeader)?, self.epoch);
        let read = move || partition.peek().as_leader_in(Some(epoch)).map(|(log, _)| read(log));
        Ok(self.plane.options.blocking.run(read).await?)
    }

    fn local_range(&self) -> Result<Range<Offset>, TieringError> {
        let mut state = self.partition.peek();
        let (log, _) = state.as_leader_in(Some(self.epoch))?;
        Ok(log.start_offset()..log.end_offset())
    }
}

/// Reads the batches that the log has of `offsets`, until there are `len` bytes or one is damaged. Also returns the
/// first offset.
fn read_local(
    partition: &Partition,
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
    len: usize,
) -> Result<(Offset, Vec<u8>), TieringError> {
    let from = offsets.start.max(partition.peek().as_leader_in(Some(epoch))?.0.start_offset());
    let (mut bytes, mut next) = (Vec::new(), from);
    while bytes.len() < len && next < offsets.end {
        let mut state = partition.peek();
        let (log, _) = state.as_leader_in(Some(epoch))?;
        let end = log.end_offset();
        let slice = match log.read(next.min(end), len - bytes.len(), end, true) {
            Ok(Some(slice)) => slice,
            Ok(None) | Err(LogError::Corrupt { .. }) => break,
            Err(error) => return Err(error.into()),
        };
        let path = log.dir().to_owned();
        drop(state);
        let batches = slice.read().map_err(|source| LogError::Io { action: "read", path, source })?;
        let last = Batches::new(&batches).flatten().last().map(|batch| batch.header.next_offset());
        next = last.filter(|&last| last > next).unwrap_or(offsets.end);
        bytes.extend(batches);
    }
    Ok((from, bytes))
}
