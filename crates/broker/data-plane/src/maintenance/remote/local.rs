//! Local retention on the leader of a tiered topic. Followers adopt the leader's local log start offset.
//!
//! Records deleted by DeleteRecords are removed once the manifest reflects it. Otherwise two limits apply.
//! `local.retention.*` deletes only segments that a committed manifest lists, and whose remote copy this leader
//! has just verified. `retention.*` applies to the whole log from its oldest end, so it deletes local
//! segments, uploaded or not, only when all remote segments have expired. Those that go to the trash are
//! preferably uploaded first.

use std::ops::Range;

use log::{ClosedSegment, LogError, RetentionLimits};
use model::{LeaderEpoch, Offset, Timestamp, is_planted};
use removal::{Disposal, Proposal, decide};
use tiering::{InactiveSegment, Manifest, RemoteRetention, UploadBacklog};

use crate::maintenance::remote::presence::{self, Sharing};
use crate::maintenance::remote::trash::{TrashRules, local_reason};
use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::removal_facts;

/// Deletes expired segments of a leader's local log, and returns their number.
pub fn retain(
    plane: &PlaneState,
    partition: &Partition,
    state: &mut PartitionState,
) -> Result<usize, LogError> {
    let Some(loaded) = state.loaded_manifest().cloned() else { return Ok(0) };
    let (manifest, rules) = (&loaded.manifest, TrashRules::of(plane, partition, state));
    let expired = rules.start_after_retention(manifest, state);
    let TrashRules { mut retention, evidence, .. } = rules;
    let (local, unverified, wall) = (local_retention(state), first_unverified(state), evidence.time.presumed);
    let committed = state.replica.high_watermark();
    retention.uploads_promptly = uploads_promptly(plane, state);
    let purged_end = removal_facts::purged_end(state);
    // The followers would drop their copies too.
    let differs = crate::integrity::differing_peer(state).is_some();
    let Some(log) = &mut state.log else { return Ok(0) };
    let uploaded = match is_planted!(UncopiedDeleted) {
        true => committed,
        false => manifest.end().unwrap_or(Offset::ZERO).min(unverified.unwrap_or(committed)).min(committed),
    };
    let deleted = manifest.start().min(committed);
    match local_reason(manifest, log.start_offset()) {
        Some(reason) => log.advance_start_offset(deleted, &Disposal::Trash(reason))?,
        None => plane.follow_leader_start(partition, (log, &state.settings), deleted, purged_end)?,
    }
    // This destroys no record, so it applies under any cleanup policy and waits for no unconfirmed downtime.
    let end = log.start_after_retention(&local, plane.options.clock.agreed().presumed, uploaded)?;
    let mut count = 0;
    let sharing = presence::sharing(plane);
    let proposal =
        Proposal::Uploaded { end, verified_end: uploaded, is_shared: sharing == Sharing::Confirmed };
    if !differs
        && !matches!(sharing, Sharing::Pending | Sharing::Renewing)
        && let Ok(disposal) = decide(proposal, &evidence).disposal()
    {
        log.record_last_deleted_batch(end);
        count += log.delete_segments_below(end, &disposal)?;
    }
    if manifest.end().is_some_and(|end| expired < end) {
        return Ok(count);
    }
    retention.leaves_gap =
        leaves_gap(manifest, log.start_after_retention(&retention.limits, wall, committed)?);
    let steps = plane.retention_steps(
        (partition.key, state.dir),
        (log, &mut state.retention_plan),
        &retention,
        committed,
    )?;
    for (start, disposal) in steps {
        log.record_last_deleted_batch(start);
        let removed = log.delete_segments_below(start, &disposal);
        // The start may have advanced despite an error.
        let start = log.start_offset();
        if manifest.end().is_none_or(|end| end < start) && state.remote.start() < start {
            // Records were deleted before their upload. Advance the log start offset, so that no consumer
            // reads across the gap.
            state.remote.advance_start(start, disposal.reason().cloned());
        }
        count += removed?;
    }
    Ok(count)
}

/// Returns the offsets whose remote copy must be verified before retention can continue, and move the start to `start`.
pub fn next_verification(
    state: &mut PartitionState,
    manifest: &Manifest,
    start: Offset,
    wall: Timestamp,
) -> Result<Option<Range<Offset>>, LogError> {
    let Some((from, end)) = first_unverified(state).zip(manifest.end()) else { return Ok(None) };
    let local = local_retention(state);
    let Some(log) = state.log.as_mut().filter(|_| from < end) else { return Ok(None) };
    // The timestamps and sizes of another history must not expire local records either.
    let expired = start.min(end).max(log.start_after_retention(&local, wall, end)?);
    Ok((from < expired).then_some(from..expired))
}

/// Returns the start offset of the whole log after retention.
pub fn start_after_retention(
    plane: &PlaneState,
    partition: &Partition,
    state: &PartitionState,
    manifest: &Manifest,
) -> Offset {
    let Some(log) = &state.log else { return manifest.start() };
    let mut rules = TrashRules::of(plane, partition, state);
    rules.evidence.time.presumed = plane.time_of_confirmation(rules.evidence.time.presumed);
    let start = rules.start_after_retention(manifest, state);
    let start =
        if manifest.end().is_some_and(|end| start >= end) { start.max(log.start_offset()) } else { start };
    start.max(state.remote.start())
}

/// Whether a leader must load its manifest even without an upload. An earlier leader may have uploaded records that its log lacks.
pub fn may_have_manifest(state: &PartitionState) -> bool {
    state.replica.leader_epoch() > Some(LeaderEpoch::default())
        || state.log_start_offset() > Offset::ZERO
        || state.remote.start() > Offset::ZERO
}

/// Returns the segments that are not uploaded yet.
pub fn backlog(state: &mut PartitionState) -> UploadBacklog {
    let topic = &state.settings.topic.remote;
    if !topic.is_enabled || topic.is_copy_disabled {
        return UploadBacklog::default();
    }
    let loaded = state.loaded_manifest().cloned();
    let none = Manifest::default();
    let manifest = loaded.as_ref().map_or(&none, |loaded| &loaded.manifest);
    let Some(log) = &mut state.log else { return UploadBacklog::default() };
    // An unreadable log is reported elsewhere.
    let closed = log.closed_segments(manifest.end().unwrap_or(Offset::ZERO)).unwrap_or_default();
    manifest.backlog(&closed.into_iter().map(to_inactive_segment).collect::<Vec<_>>())
}

/// Converts a log segment for upload planning.
pub fn to_inactive_segment(segment: ClosedSegment) -> InactiveSegment {
    let ClosedSegment { base, end, bytes, max_timestamp: newest, .. } = segment;
    InactiveSegment { base, end, bytes, max_timestamp: newest }
}

/// Returns the retention limits of the whole log.
pub fn remote_retention(state: &PartitionState) -> RemoteRetention {
    let retention =
        state.settings.retention().filter(|_| !state.remote.is_retention_paused()).unwrap_or_default();
    RemoteRetention { age: retention.age, bytes: retention.bytes }
}

/// Whether erasing the local records below `start` would separate the log from remote segments that can still return.
fn leaves_gap(manifest: &Manifest, start: Offset) -> bool {
    match manifest.end() {
        Some(end) => end < start,
        None => manifest.trash().iter().any(|it| !it.is_diverged() && !it.segments.is_empty()),
    }
}

/// Whether inactive segments are uploaded at once, and the disk has the space to wait for that.
fn uploads_promptly(plane: &PlaneState, state: &PartitionState) -> bool {
    let topic = &state.settings.topic.remote;
    !topic.is_copy_disabled
        && topic.copy_lag.is_zero()
        && !state.remote.is_failing()
        && !plane.dirs.space.is_nearly_full(state.dir)
}

fn local_retention(state: &PartitionState) -> RetentionLimits {
    let topic = &state.settings.topic.remote;
    RetentionLimits { age: topic.local_retention, bytes: topic.local_retention_bytes }
}

/// Returns the first local offset whose remote copy is not known to be equal.
fn first_unverified(state: &PartitionState) -> Option<Offset> {
    Some(state.remote.verified.end().max(state.log.as_ref()?.start_offset()))
}
