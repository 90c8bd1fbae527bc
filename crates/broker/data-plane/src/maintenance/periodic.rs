//! Periodic jobs: ISR shrinking, checkpoints, retention and overdue syncs.
//!
//! One task serves all partitions, and sleeps until the next job is due. Jobs run one at a time, with disk
//! work on blocking threads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::uniform::RETENTION_CHECK_KEY;
use log::checkpoint::{HIGH_WATERMARK, LOG_START, PER_LOG_CHECKPOINTS, RECOVERY_POINT};
use log::deletion_hold::DeletionKind;
use log::{Log, LogError, RetentionLimits};
use model::{AgreedTime, MetadataStatus, Millis, Offset};
use replica::LeaderInput;

use crate::maintenance::cleaner::size_limit;
use crate::maintenance::remote::local;
use crate::maintenance::retention_schedule::{self, bounded};
use crate::maintenance::retention_wait::RetentionWaits;
use crate::partitions::faults::RetentionWait;
use crate::partitions::partition::{Partition, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::removal_plan::RetentionPlan;
use crate::partitions::{checkpoint, durability};
use crate::storage::checkpoints::PENDING_RETRY;
use crate::storage::disk_space::SpaceLevel;
use crate::storage::open::log_rebuilt_files;

/// Interval of the checks for overdue syncs (`flush.ms`), confirmed retention and due deletions.
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Files that are unused for this long are closed.
const IDLE: Duration = Duration::from_secs(60);
/// A `log.retention.check.interval.ms` from which the operator means to postpone retention, as after a quorum recovery.
/// Tiered topics, whose retention has its own schedule, then wait for the first check too.
const RETENTION_POSTPONED: Duration = Duration::from_secs(3_600);

/// A periodic job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PeriodicJob {
    ShrinkIsr,
    FlushAndDelete,
    HighWatermarks,
    RecoveryPoints,
    LogStarts,
    PendingCheckpoints,
    Retention,
    ExpireProducers,
    IdleFiles,
}

/// Runs until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let stop = plane.stop.clone();
    let working = async {
        pause_remote_retention(
            &plane,
            plane.options.config.log.retention_check_interval >= RETENTION_POSTPONED,
        );
        let now = plane.options.clock.now();
        let mut due: BTreeMap<PeriodicJob, Millis> =
            intervals(&plane).into_iter().map(|(job, interval)| (job, now.after(interval))).collect();
        let intervals: BTreeMap<PeriodicJob, Duration> = intervals(&plane).into_iter().collect();
        let mut retained_at = now;
        loop {
            let (job, at) =
                due.iter().min_by_key(|(_, at)| **at).map(|(job, at)| (*job, *at)).expect("never empty");
            tokio::time::sleep(at.since(plane.options.clock.now())).await;
            let is_full_check = job == PeriodicJob::Retention && retention_schedule::has_evidence(&plane);
            run_job(&plane, job).await;
            let now = plane.options.clock.now();
            due.insert(job, now.after(intervals[&job]));
            if is_full_check {
                retained_at = now;
            } else if job == PeriodicJob::FlushAndDelete
                && retention_schedule::is_overdue(
                    &plane,
                    RETENTION_CHECK_KEY,
                    intervals[&PeriodicJob::Retention],
                    now.since(retained_at),
                )
            {
                due.insert(PeriodicJob::Retention, now);
            }
        }
    };
    tokio::select! {
        () = working => {}
        () = stop.cancelled() => {}
    }
}

fn intervals(plane: &PlaneState) -> [(PeriodicJob, Duration); 9] {
    let (log, replication) = (&plane.options.config.log, &plane.options.config.replication);
    [
        (PeriodicJob::ShrinkIsr, bounded(replication.lag_time_max / 2)),
        (PeriodicJob::FlushAndDelete, FLUSH_CHECK_INTERVAL),
        (PeriodicJob::HighWatermarks, bounded(replication.high_watermark_checkpoint_interval)),
        (PeriodicJob::RecoveryPoints, bounded(log.recovery_point_checkpoint_interval)),
        (PeriodicJob::LogStarts, bounded(log.start_offset_checkpoint_interval)),
        (PeriodicJob::PendingCheckpoints, PENDING_RETRY),
        (PeriodicJob::Retention, bounded(log.retention_check_interval)),
        (PeriodicJob::ExpireProducers, bounded(log.producer_expiration_check_interval)),
        (PeriodicJob::IdleFiles, IDLE),
    ]
}

async fn run_job(plane: &Arc<PlaneState>, job: PeriodicJob) {
    match job {
        PeriodicJob::ShrinkIsr => check_follower_lag(plane),
        PeriodicJob::FlushAndDelete => {
            sync_overdue(plane).await;
            resume_retention(plane).await;
            delete_due(plane).await;
            check_confirmation(plane).await;
        }
        PeriodicJob::HighWatermarks => checkpoint::write(plane, HIGH_WATERMARK).await,
        PeriodicJob::RecoveryPoints => {
            sync_rolled(plane).await;
            checkpoint::write(plane, RECOVERY_POINT).await;
        }
        PeriodicJob::LogStarts => checkpoint::write(plane, LOG_START).await,
        PeriodicJob::PendingCheckpoints => checkpoint::retry_pending(plane).await,
        PeriodicJob::Retention => apply_retention(plane).await,
        PeriodicJob::ExpireProducers => expire_producers(plane),
        PeriodicJob::IdleFiles => release_idle(plane),
    }
}

fn check_follower_lag(plane: &PlaneState) {
    let now = plane.options.clock.now();
    for partition in plane.partitions() {
        let actions = partition.write().step(now, LeaderInput::Ticked);
        plane.run_actions(&partition, actions);
    }
}

async fn sync_overdue(plane: &PlaneState) {
    let now = plane.options.clock.now();
    let overdue = |state: &PartitionState| {
        // No request may be waiting for this sync: the producer used `acks=0`, or this leader inherited the
        // records.
        if state.settings.flush_records().is_some_and(|limit| state.unsynced_records() >= limit) {
            return true;
        }
        if state.settings.topic.cleanup.compact && has_unsynced_roll(state) {
            // Only synced segments are compacted.
            return true;
        }
        let (Some(since), Some(limit)) = (state.dirty_since, state.settings.flush_interval()) else {
            return false;
        };
        now.since(since) >= limit
    };
    sync_where(plane, overdue).await;
}

/// Syncs rolled segments in the background, so that they need no recovery after a crash.
async fn sync_rolled(plane: &PlaneState) {
    sync_where(plane, has_unsynced_roll).await;
}

fn has_unsynced_roll(state: &PartitionState) -> bool {
    state.log.as_ref().is_some_and(Log::has_unsynced_roll)
}

async fn sync_where(plane: &PlaneState, needs_sync: impl Fn(&PartitionState) -> bool) {
    for partition in plane.partitions() {
        let end = {
            let state = partition.write();
            if !needs_sync(&state) {
                continue;
            }
            state.log.as_ref().map_or(Offset::ZERO, Log::end_offset)
        };
        if let Err(error) = durability::sync_to(plane, &partition, end).await {
            tracing::error!(partition = %partition.name, %error, "cannot sync a log");
        }
    }
}

async fn delete_due(plane: &Arc<PlaneState>) {
    let (now, shared) = (plane.options.clock.now(), plane.clone());
    if plane.dirs.pending_deletes.is_any_due(now) {
        plane.options.blocking.run(move || shared.dirs.delete_due(now)).await;
    }
}

async fn check_confirmation(plane: &PlaneState) {
    if let Some(gate) = plane.deletion_gate.clone().filter(|gate| gate.is_closed()) {
        let disk = plane.dirs.disk.clone();
        plane.options.blocking.run(move || gate.check_confirmation(disk.as_ref())).await;
    }
}

/// Applies retention to all logs.
pub async fn apply_retention(plane: &Arc<PlaneState>) {
    pause_remote_retention(plane, false);
    apply_retention_to_each(plane, plane.partitions()).await;
}

/// Applies retention to the logs whose plan has waited, ahead of the next check.
async fn resume_retention(plane: &Arc<PlaneState>) {
    let waiting = std::mem::take(&mut *plane.waiting_retention());
    let mut partitions: Vec<_> = waiting.into_iter().filter_map(|key| plane.partition(key)).collect();
    partitions.retain(|partition| partition.peek().retention_plan.is_some());
    plane.waiting_retention().extend(partitions.iter().map(|partition| partition.key));
    partitions.retain(|partition| ready_plan(plane, partition.key, &partition.peek()).is_some());
    if !partitions.is_empty() {
        apply_retention_to_each(plane, partitions).await;
    }
}

/// Returns a log's plan if it is confirmed, or if the broker has lost its controller and so uses the trash.
fn ready_plan(plane: &PlaneState, key: PartitionKey, state: &PartitionState) -> Option<RetentionPlan> {
    state.retention_plan.filter(|(plan, _)| {
        plane.is_confirmed(plan) || plane.metadata_status(Some(key.0)) == MetadataStatus::Unconfirmed
    })
}

async fn apply_retention_to_each(plane: &Arc<PlaneState>, partitions: Vec<Arc<Partition>>) {
    let plane = plane.clone();
    let blocking = plane.options.blocking.clone();
    let work = move || {
        let time = plane.options.clock.agreed();
        // Every removal would wait, and the cause may be a disk that hangs.
        let is_current = |it: &Arc<Partition>| plane.metadata_status(Some(it.key.0)) != MetadataStatus::Stale;
        let waits = RetentionWaits::measure(&plane, plane.partitions().into_iter().filter(is_current));
        for partition in partitions.into_iter().filter(is_current) {
            apply_retention_to(&plane, &partition, time, &waits);
        }
    };
    blocking.run(work).await;
}

fn pause_remote_retention(plane: &PlaneState, is_paused: bool) {
    if let Some(remote_logs) = &plane.remote_logs {
        remote_logs.is_retention_paused.store(is_paused, Ordering::Relaxed);
    }
}

fn apply_retention_to(plane: &PlaneState, partition: &Partition, time: AgreedTime, waits: &RetentionWaits) {
    let metadata = plane.options.published.get();
    let mut state = partition.write();
    report_held_retention(&mut state, time.presumed);
    if let Some(log) = state.log.as_ref().filter(|_| plane.is_in_isr(partition)) {
        plane.trash.history.note_log_end(partition.key, log.end_offset());
    }
    let ready = ready_plan(plane, partition.key, &state);
    state.faults.retention_wait = None;
    let retained = if state.settings.topic.remote.is_enabled {
        local::retain(plane, partition, &mut state)
    } else if state.check_tiering_config(&metadata.image, &partition.name) {
        tracing::warn!(partition = %partition.name, "retention is paused, because the topic has lost remote.storage.enable; run `kastle doctor`");
        Ok(0)
    } else {
        apply_untiered_retention(plane, partition, &mut state, waits)
    };
    // The plan is left over if retention no longer applies, as after a leader change.
    state.retention_plan.take_if(|plan| Some(*plan) == ready);
    let Some(log) = &mut state.log else { return };
    let deleted = retained.and_then(|segments| Ok(segments + log.delete_segments_below_start()?));
    match deleted.and_then(|segments| log.release_stale_preallocation(time.stamp).map(|()| segments)) {
        Ok(0) => {}
        Ok(segments) => {
            tracing::info!(partition = %partition.name, segments, start = %log.start_offset(), "retention")
        }
        Err(error) => {
            tracing::error!(partition = %partition.name, %error, "retention failed");
            if error.is_full() {
                // The next check can then roll the active segment, and delete it.
                _ = log::dirs::headroom::release_if_full(
                    plane.dirs.disk.as_ref(),
                    &plane.dirs.all[state.dir].0,
                );
            }
            state.fail_if_poisoned();
        }
    }
    plane.schedule_deletes(&mut state);
}

/// Records the limits that would delete records now, if they were not held.
fn report_held_retention(state: &mut PartitionState, wall: model::Timestamp) {
    let (settings, committed) = (&state.settings, state.replica.high_watermark());
    let Some(log) = &mut state.log else { return };
    for (kind, limits) in [
        (DeletionKind::Age, RetentionLimits { age: settings.topic.retention, bytes: None }),
        (DeletionKind::Size, RetentionLimits { age: None, bytes: settings.topic.retention_bytes }),
    ] {
        if settings.holds(kind)
            && log
                .start_after_retention(&limits, wall, committed)
                .is_ok_and(|start| start > log.start_offset())
        {
            settings.blocks(kind);
        }
    }
}

/// Applies retention on a leader. Followers learn the new log start offset from their next fetch. One whose disk
/// is short of space does not wait for its leader.
fn apply_untiered_retention(
    plane: &PlaneState,
    partition: &Partition,
    state: &mut PartitionState,
    waits: &RetentionWaits,
) -> Result<usize, LogError> {
    let (key, space) = (partition.key, &plane.dirs.space);
    let needs_space = space.is_short(state.dir) || space.level(state.dir) == SpaceLevel::Critical;
    let applies = (state.as_leader().is_ok() || needs_space) && !state.settings.follows_source_start();
    // A leader also checks each produced batch.
    if plane.trash.history.awaits_codec(key.0)
        && let Some(codec) = state.log.as_mut().and_then(Log::newest_batch).and_then(|it| it.codec())
    {
        plane.trash.history.observe_codec(key.0, codec);
    }
    let mut retention = plane.retention(key, &state.settings);
    if !applies || retention.limits == RetentionLimits::default() {
        return Ok(0);
    }
    waits.apply(plane, partition, state, &mut retention);
    let now = plane.options.clock.agreed().presumed;
    retention.uncounted_bytes = size_limit::uncounted_bytes(state, now)?;
    let committed = state.replica.high_watermark();
    let Some(log) = &mut state.log else { return Ok(0) };
    let steps =
        plane.retention_steps((key, state.dir), (log, &mut state.retention_plan), &retention, committed)?;
    let deleted = steps.iter().map(|(start, disposal)| log.delete_segments_below(*start, disposal)).sum();
    let wait = match retention.file_wait {
        Some(_) => Some((RetentionWait::ConfigFile, retention.limits)),
        None => retention
            .clock_wait
            .map(|_| (RetentionWait::Clock, RetentionLimits { bytes: None, ..retention.limits })),
    };
    if let Some((wait, limits)) = wait.filter(|_| state.retention_plan.is_none()) {
        let now = plane.retention_evidence(key.0, state.dir, &retention).time.presumed;
        let is_due = log.start_after_retention(&limits, now, committed)? > log.start_offset();
        state.faults.retention_wait = is_due.then_some(wait);
    }
    deleted
}

fn expire_producers(plane: &PlaneState) {
    if plane.metadata_status(None) == MetadataStatus::Stale {
        return;
    }
    for partition in plane.partitions() {
        let mut state = partition.write();
        let time = plane.options.clock.agreed_for(state.settings.log.producer_expiration);
        if let Some(log) = &mut state.log {
            log.expire_producers(time);
        }
    }
}

fn release_idle(plane: &PlaneState) {
    let now = plane.options.clock.now();
    for partition in plane.partitions() {
        let mut state = partition.write();
        let is_idle = state.used_at.is_some_and(|used| now.since(used) >= IDLE);
        if is_idle {
            state.used_at = None;
        }
        let Some(log) = &mut state.log else { continue };
        log_rebuilt_files(&partition.name, log);
        if is_idle {
            log.release();
        }
    }
}

/// Closes every log, and returns whether all closed cleanly.
pub async fn close_all(plane: &Arc<PlaneState>, threads: usize) -> bool {
    if !plane.has_applied_metadata() {
        return false;
    }
    let partitions = plane.partitions();
    let chunk = partitions.len().div_ceil(threads.max(1)).max(1);
    let chunks: Vec<Vec<Arc<Partition>>> = partitions.chunks(chunk).map(<[_]>::to_vec).collect();
    let closing = chunks.into_iter().map(|chunk| {
        plane.options.blocking.run(move || chunk.iter().filter(|partition| !close(partition)).count())
    });
    let failed: usize = futures_util::future::join_all(closing).await.into_iter().sum();
    for name in PER_LOG_CHECKPOINTS {
        checkpoint::rewrite_invalid(plane, name).await;
    }
    // After a clean shutdown, recovery points count as the ends of the logs.
    let is_outdated =
        |dir| !plane.dirs.failed.contains(dir) && checkpoint::is_pending(plane, dir, RECOVERY_POINT);
    failed == 0 && !(0..plane.dirs.all.len()).any(is_outdated)
}

fn close(partition: &Partition) -> bool {
    let mut state = partition.write();
    state.replica.go_offline();
    // The log stays in the state, because the checkpoints are written from it.
    let Some(log) = &mut state.log else { return false };
    match log.close() {
        Ok(()) => log.trusted_end_offset() == log.end_offset(),
        Err(error) => {
            tracing::error!(partition = %partition.name, %error, "cannot close a log cleanly");
            false
        }
    }
}

#[cfg(test)]
mod tests;
