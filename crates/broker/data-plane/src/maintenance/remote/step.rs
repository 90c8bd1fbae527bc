//! Decides and runs the next tiering step for one partition.
//!
//! Deletions reach the manifest before any object or local segment is removed, so the next leader finds
//! either all of the records or none. A segment is uploaded only below the last stable offset, so its index
//! lists all of its aborted transactions.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::{LeaderEpoch, Millis, Offset, Timestamp};
use tiering::{Manifest, RemoteEpochs, SegmentIndexError, UploadPolicy};

use crate::integrity::{confirm_difference, verify};
use crate::maintenance::remote::manifest_writer::{ManifestWriter, NewSegment, TieringError};
use crate::maintenance::remote::upload::{SegmentUpload, prepare_segment};
use crate::maintenance::remote::{follower, leader_epoch_of, local, location};
use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{LoadedManifest, PendingManifest, RemoteLogManager};

/// A last stable offset that holds up an upload for this long is reported: twice the default transaction timeout.
const UNSTABLE_MAX: Duration = Duration::from_secs(120);

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// There was nothing to do.
    Idle,
    /// The step completed the pending work.
    Done,
    /// There may be more work.
    More,
}

/// The action of a step.
enum TieringAction {
    Idle,
    /// Load the manifest of earlier leaders.
    LoadManifest,
    /// Retry a manifest whose write failed.
    Commit(PendingManifest),
    /// Verify the remote copy of these offsets.
    Verify(Range<Offset>),
    /// Advance the log start offset, and delete the remote segments that are due.
    Delete(Offset),
    /// Verify and upload a range that was located at this revision of the log.
    Upload(Box<SegmentUpload>, RemoteEpochs, u64),
}

/// Runs the next step of `partition`. `is_retry` tells whether the last one failed.
pub async fn run_step(
    plane: &Arc<PlaneState>,
    remote_logs: &RemoteLogManager,
    partition: &Arc<Partition>,
    is_retry: bool,
) -> Result<StepOutcome, TieringError> {
    if let Some(check) = remote_logs.take_check(partition.key) {
        Box::pin(follower::release_uploaded(plane, remote_logs, partition, check)).await;
    }
    let Some(epoch) = leader_epoch_of(partition) else { return Ok(StepOutcome::Idle) };
    let objects = partition.remote_objects(remote_logs);
    let writer = ManifestWriter { plane, remote_logs, partition, objects: &objects, epoch };
    let has_expired = writer.is_adoption_due() || writer.has_expired_entries().await;
    if !partition.peek().settings.topic.remote.is_enabled {
        return clear(&writer, has_expired).await;
    }
    if Box::pin(writer.prepare_restored()).await? {
        return Ok(StepOutcome::More);
    }
    let suspect = |error: &TieringError| {
        if let TieringError::Log(error) = error {
            plane.suspect_error(partition.key, error);
        }
    };
    let (shared, owner) = (plane.clone(), partition.clone());
    let next = plane
        .options
        .blocking
        .run(move || decide(&shared, &owner, epoch, has_expired))
        .await
        .inspect_err(suspect)?;
    if !matches!(next, TieringAction::Idle | TieringAction::LoadManifest) {
        if location::is_replaced(plane, remote_logs).await? {
            return Ok(StepOutcome::Idle);
        }
        location::require_sole_cluster(remote_logs)?;
        if is_retry {
            writer.resume().await?;
        }
    }
    let loaded = match next {
        TieringAction::Idle => return Ok(StepOutcome::Idle),
        TieringAction::LoadManifest => writer.begin().await?,
        TieringAction::Commit(pending) => writer.commit(pending).await?,
        TieringAction::Verify(due) => {
            writer.verify(current(partition, epoch)?, due).await.inspect_err(suspect)?
        }
        TieringAction::Delete(start) => delete(&writer, start).await?,
        TieringAction::Upload(segment_upload, epochs, revision) => {
            if let Some(peer) = confirm_difference(plane, partition).await {
                return Err(TieringError::ReplicasDiffer(peer));
            }
            let offsets = segment_upload.extract.base..segment_upload.end;
            // The checksums come first, so that the verification covers exactly the bytes that can be uploaded.
            let prepared = prepare_segment(&plane.options.blocking, *segment_upload).await;
            if !model::is_planted!(UploadUnverified) {
                verify(plane, partition, offsets.end.plus(-1)..offsets.end).await?;
            }
            if partition.revision() != Some(revision) {
                // The next step fails at new damage, or locates the repaired segment.
                return Ok(StepOutcome::More);
            }
            partition.check_gaps_decided(offsets)?;
            match upload(&writer, prepared?, &epochs).await? {
                Some(manifest) => writer.write(None, manifest).await?,
                None => return Ok(StepOutcome::More),
            }
        }
    };
    install(plane, partition, loaded)
}

async fn delete(writer: &ManifestWriter<'_>, start: Offset) -> Result<LoadedManifest, TieringError> {
    let ManifestWriter { plane, remote_logs, partition, epoch, .. } = *writer;
    // A retry has waited for the remote storage since it chose `start`. A limit or the clock may be corrected by now.
    if !plane.wait_for_metadata(Some(partition.key.0)).await {
        return Err(TieringError::NotLeader);
    }
    let before = current(partition, epoch)?.manifest;
    let start = start.min(local::start_after_retention(plane, partition, &partition.peek(), &before));
    let mut manifest = Manifest::clone(&before);
    writer.advance_start(&mut manifest, start);
    let loaded = writer.write(None, manifest).await?;
    let deleted = before.ids().difference(&loaded.manifest.ids()).count();
    remote_logs.metrics.deletions.add(deleted as u64);
    let segments = before.segments().len() - loaded.manifest.segments().len();
    tracing::info!(partition = %partition.name, segments, deleted, %start, "remote retention");
    Ok(loaded)
}

/// Uploads a segment and returns the manifest that names it, unless its records were deleted meanwhile.
async fn upload(
    writer: &ManifestWriter<'_>,
    prepared: NewSegment,
    epochs: &RemoteEpochs,
) -> Result<Option<Manifest>, TieringError> {
    let ManifestWriter { remote_logs, partition, epoch, .. } = *writer;
    let mut manifest = Manifest::clone(&current(partition, epoch)?.manifest);
    let segment = writer.upload(prepared).await?;
    if manifest.end().is_none() {
        // The log may start within a batch.
        let start = partition.peek().log_start_offset().max(segment.base());
        if segment.end <= start {
            return Ok(None);
        }
        writer.advance_start(&mut manifest, start);
    }
    partition.peek().remote.writes.finish_upload(segment.id);
    manifest.add(segment, epochs);
    remote_logs.metrics.uploads.add(1);
    remote_logs.metrics.uploaded_bytes.add(u64::from(segment.bytes));
    Ok(Some(manifest))
}

/// Installs a committed manifest, which reads and local retention use from now on.
fn install(
    plane: &PlaneState,
    partition: &Partition,
    loaded: LoadedManifest,
) -> Result<StepOutcome, TieringError> {
    let mut state = partition.write();
    state.as_leader_in(Some(loaded.epoch))?;
    if !state.settings.topic.remote.is_enabled {
        // Tiering was disabled in the meantime.
        return Ok(StepOutcome::More);
    }
    state.remote.set_manifest(loaded);
    local::retain(plane, partition, &mut state)?;
    plane.schedule_deletes(&mut state);
    drop(state);
    partition.waiters.wake();
    Ok(StepOutcome::More)
}

fn current(partition: &Partition, epoch: LeaderEpoch) -> Result<LoadedManifest, TieringError> {
    partition.peek().remote.loaded_manifest(epoch).cloned().ok_or(TieringError::NotLeader)
}

fn decide(
    plane: &PlaneState,
    partition: &Partition,
    epoch: LeaderEpoch,
    has_expired: bool,
) -> Result<TieringAction, TieringError> {
    let wall = plane.options.clock.agreed().presumed;
    let mut state = partition.peek();
    state.as_leader_in(Some(epoch))?;
    roll_expired(&mut state, wall)?;
    if let Some(pending) = state.remote.writes.pending(epoch) {
        return Ok(TieringAction::Commit(pending));
    }
    let Some(loaded) = state.remote.loaded_manifest(epoch).cloned() else {
        let needs_manifest = local::may_have_manifest(&state) || local::backlog(&mut state).segments > 0;
        return Ok(if needs_manifest { TieringAction::LoadManifest } else { TieringAction::Idle });
    };
    let manifest = &loaded.manifest;
    let start = local::start_after_retention(plane, partition, &state, manifest);
    if let Some(due) = local::next_verification(&mut state, manifest, start, wall)? {
        // DeleteRecords must not wait for a backlog of verifications.
        let deleted = Some(state.remote.start()).filter(|it| *it > manifest.start());
        return Ok(deleted.map_or(TieringAction::Verify(due), TieringAction::Delete));
    }
    let is_needed = manifest.segments().first().is_none_or(|first| first.end > start);
    if !is_needed || has_expired || state.remote.start() > manifest.start() {
        return Ok(TieringAction::Delete(start));
    }
    let Some((range, max_timestamp)) = next_upload(&mut state, manifest, wall, plane.options.clock.now())?
    else {
        return Ok(TieringAction::Idle);
    };
    // The remote copy may become the only one, so it must not expire by the time of one broker's file.
    let max_timestamp = max_timestamp.unwrap_or(plane.options.clock.agreed().stamp);
    if !location::may_upload(plane)? {
        return Ok(TieringAction::Idle);
    }
    let (log, _) = state.as_leader_in(Some(epoch))?;
    if manifest.end().is_none() && manifest.start() < log.start_offset() {
        // The first upload sets the start of the partition.
        log.check_start_decided()?;
    }
    let extract = log.segment_data(range.clone())?;
    if let Some(end) = manifest.end().filter(|&end| extract.base < end) {
        // The remote log ends at a batch boundary, so this base offset is corrupt. No checksum covers it.
        plane.suspect(partition.key, range.start);
        return Err(SegmentIndexError::Order { position: 0, actual: extract.base, end }.into());
    }
    let epochs = RemoteEpochs::new(extract.epochs.iter().copied());
    Ok(TieringAction::Upload(
        Box::new(SegmentUpload { end: range.end, max_timestamp, extract }),
        epochs,
        log.revision(),
    ))
}

/// Rolls the active segment once its records exceed local retention, because only inactive segments are
/// uploaded.
fn roll_expired(state: &mut PartitionState, wall: Timestamp) -> Result<(), TieringError> {
    let topic = &state.settings.topic.remote;
    let age = topic.local_retention.into_iter().chain(local::remote_retention(state).age).min();
    let age = age.filter(|_| !topic.is_copy_disabled);
    match (age, &mut state.log) {
        (Some(age), Some(log)) => Ok(log.roll_if_older_than(age, wall)?),
        _ => Ok(()),
    }
}

/// The offsets of an upload, and their largest timestamp unless only a file time stands for it.
type UploadRange = (Range<Offset>, Option<Timestamp>);

fn next_upload(
    state: &mut PartitionState,
    manifest: &Manifest,
    wall: Timestamp,
    now: Millis,
) -> Result<Option<UploadRange>, TieringError> {
    let topic = state.settings.topic.remote.clone();
    if topic.is_copy_disabled {
        return Ok(None);
    }
    let committed = state.replica.high_watermark();
    let log = state.log.as_mut().ok_or(TieringError::NotLeader)?;
    let segments = log.closed_segments(manifest.end().unwrap_or(Offset::ZERO))?;
    let closed: Vec<_> = segments.iter().copied().map(local::to_inactive_segment).collect();
    let policy = UploadPolicy {
        last_stable: log.last_stable_offset(committed),
        now: wall,
        age: Some(topic.copy_lag),
        lag_bytes: Some(topic.copy_lag_bytes),
        active_bytes: log.active_segment_bytes(),
    };
    let (next, log_start) = (manifest.next_upload(&closed, &policy), log.start_offset());
    let is_held_up = next.is_none()
        && manifest.next_upload(&closed, &UploadPolicy { last_stable: log.end_offset(), ..policy }).is_some();
    if state.remote.record_unstable(is_held_up.then_some(policy.last_stable), now) > UNSTABLE_MAX {
        return Err(TieringError::Unstable(policy.last_stable));
    }
    let Some(mut range) = next else { return Ok(None) };
    assert!(range.end <= committed, "an upload includes records above the high watermark");
    // Records below the log start offset are deleted, and are not uploaded.
    range.start = range.start.max(log_start).max(manifest.start());
    let segment = segments.iter().find(|it| it.end == range.end && !it.is_undated);
    let max_timestamp = segment.map(|it| it.max_timestamp);
    Ok((range.start < range.end).then_some((range, max_timestamp)))
}

/// Removes the remote segments of a topic that is no longer tiered. A second pass deletes uploads that were in
/// flight during the first, and later ones erase its trash entries.
async fn clear(writer: &ManifestWriter<'_>, has_expired: bool) -> Result<StepOutcome, TieringError> {
    let ManifestWriter { plane, partition, epoch, .. } = *writer;
    let now = plane.options.clock.now();
    let again = {
        let state = partition.peek();
        match state.remote.clears_at(epoch) {
            Some((at, is_first)) if state.uses_remote_storage() && at <= now => {
                is_first.then(|| now.after(state.settings.topic.file_delete_delay))
            }
            later if has_expired => later.map(|(at, _)| at),
            _ => return Ok(StepOutcome::Idle),
        }
    };
    let manifest = writer.end().await?;
    partition.write().remote.mark_cleared(epoch, again, manifest);
    partition.waiters.wake();
    Ok(StepOutcome::Done)
}
