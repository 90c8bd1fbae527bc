//! Builds the partition of a new replica, from a log that was loaded at startup, from the trash or from a new log.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use apply_plan::placement::ReplicaPlacement;
use apply_plan::removal::RemovalKind;
use apply_plan::{BrokerView, restore};
use log::ClosedLog;
use log::trash::NewLog;
use log::{Log, LogError};
use model::{Offset, TopicId, TopicPartition, is_planted};

use crate::apply::removal::RemovedLog;
use crate::apply::restore::{RestoreSource, persist_remote_folder};
use crate::partitions::partition::{Partition, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::RemoteLog;
use crate::settings::TopicSettings;
use crate::storage::open::LoadedLog;

/// A replica that has no log yet.
pub(super) struct NewReplica {
    pub(super) key: PartitionKey,
    pub(super) name: TopicPartition,
    pub(super) placement: ReplicaPlacement,
    pub(super) path: PathBuf,
    pub(super) settings: Arc<TopicSettings>,
    /// The trash entry that it starts from.
    pub(super) source: Option<RestoreSource>,
}

/// Returns the partition, which is offline if its log cannot be used. Blocks on the file system.
pub(super) fn open_partition(
    plane: &PlaneState,
    view: BrokerView<'_>,
    new_replica: NewReplica,
    loaded: Option<LoadedLog>,
) -> Arc<Partition> {
    let is_new = loaded.is_none();
    let lacks_entry = is_new
        && new_replica.source.is_none()
        && restore::NewTopicRestore::of(view, new_replica.key).is_some_and(|it| it.needs_entry);
    let opened = new_replica.placement.offline.is_none().then(|| open_log(plane, view, &new_replica, loaded));
    let NewReplica { key, name, placement, path, settings, source } = new_replica;
    let ReplicaPlacement { dir, is_superseded, .. } = placement;
    let topic = view.image.topic_by_id(key.0).expect("the topic of a new replica exists");
    let (dir_and_failed, remote) = (
        (dir, plane.dirs.failed.clone()),
        RemoteLog::new(key, plane.remote_logs.clone(), topic.remote_folder()),
    );
    let Some(opened) = opened else {
        let state =
            PartitionState::new(plane.options.node, None, Offset::ZERO, settings, remote, dir_and_failed);
        return Partition::new(key, name, state);
    };
    let high_watermark = opened.as_ref().map_or(Offset::ZERO, |(_, it)| *it);
    let log = opened.map(|(log, _)| log);
    // The disk may lack the space for a directory or a trash entry, and a restore its entry. The other logs must stay online.
    let is_full = log.as_ref().is_err_and(LogError::is_full);
    let is_dir_intact = source.is_some() || is_full;
    let awaits_retry = (is_new && is_full) || (source.is_some() && matches!(log, Err(LogError::Io { .. })));
    if is_new && source.is_none() {
        // The controller then lets another replica lead.
        plane.options.broker.report_damage(key, is_full);
    }
    let is_incomplete =
        source.zip(log.as_ref().ok()).is_some_and(|(it, log)| it.is_incomplete_copy(plane, log));
    let unopened = match &log {
        Err(LogError::Corrupt { path: file, reason }) => {
            Some((path, format!("{}: {reason}", file.display())))
        }
        _ => None,
    };
    let log = match log {
        Ok(mut log) => {
            log.set_config(settings.log.clone());
            persist_remote_folder(plane, topic, key.1, &log, settings.topic.remote.is_enabled);
            Some(log)
        }
        Err(error) => {
            let code = error.code();
            tracing::error!(partition = %name, %error, code = code.code(), "a partition is offline");
            if matches!(error, LogError::Io { .. }) && !error.is_exhausted() && !is_dir_intact {
                plane.dirs.failed.report(dir);
            }
            None
        }
    };
    let mut state =
        PartitionState::new(plane.options.node, log, high_watermark, settings, remote, dir_and_failed);
    (state.faults.is_superseded, state.faults.unopened) = (is_superseded, unopened);
    state.faults.lacks_restored_records = lacks_entry || is_incomplete;
    state.faults.is_trash_copy = restore::copied_end(view, key).is_some();
    state.faults.awaits_retry = awaits_retry;
    Partition::new(key, name, state)
}

/// Returns the replica's log with its high watermark. Another log at its path goes to the trash.
fn open_log(
    plane: &PlaneState,
    view: BrokerView<'_>,
    new_replica: &NewReplica,
    loaded: Option<LoadedLog>,
) -> Result<(Log, Offset), LogError> {
    let NewReplica { key, name, placement, path, .. } = new_replica;
    let replace = |stray: RemovedLog| {
        let disposed = stray.dispose(plane, view.image, name);
        disposed.map_err(|source| LogError::Io { action: "rename", path: path.clone(), source })?;
        create_log(plane, new_replica)
    };
    let opened = match loaded {
        Some(loaded) => loaded.log.map(|log| (with_topic_id(log, key.0), loaded.high_watermark)),
        None => match create_log(plane, new_replica) {
            // At startup the files may be this replica's own, on a disk that was mounted too late.
            Err(LogError::Exists(_)) if plane.has_applied_metadata() => replace(RemovedLog {
                log: ClosedLog::Dir(path.clone()),
                dir: placement.dir,
                kind: RemovalKind::PathConflict,
                delete_delay: Duration::ZERO,
            }),
            created => created,
        },
    };
    let (mut log, high_watermark) = opened?;
    // The broker applies metadata only after its registration, which reports the loss.
    log.store_unreported_loss(false)?;
    start_after_remote((log, high_watermark), restore::remote_end(view, *key))
}

/// Creates a log, from the replica's trash entry if it has one. Returns it with its high watermark.
fn create_log(plane: &PlaneState, new_replica: &NewReplica) -> Result<(Log, Offset), LogError> {
    let NewReplica { key, name, placement, path, settings, source } = new_replica;
    let dir = placement.dir;
    plane.dirs.check(dir)?;
    let trash = &plane.trash.dirs[dir];
    let is_damaged = |entry| {
        trash.is_damaged(entry)
            || (!is_planted!(RestoreSkipsVerification)
                && trash.is_corrupt(entry, None, || plane.health.applier.set()))
    };
    // A replica would lead or join the ISR without fetching the records that its copy has lost.
    let source = source.as_ref().filter(|it| !(it.has_other_source && is_damaged(&it.entry)));
    let _names = plane.dirs.lock_names();
    if let Some(source) = source {
        if source.awaits_live {
            let error = std::io::Error::other("the log with its last records is not open yet");
            return Err(LogError::Io { action: "restore", path: source.entry.path.clone(), source: error });
        }
        let new = NewLog {
            free_bytes: &|| plane.bytes_until_eviction(dir),
            partition: name,
            topic_id: key.0,
            config: settings.log.clone(),
            continues_topic: source.continues_topic,
            start: source.start,
            leader_epoch: source.leader_epoch,
        };
        match trash.restore(&source.entry, source.live.as_deref(), &new) {
            Err(error) if source.leader_epoch.is_none() && !error.is_temporary() => {
                tracing::warn!(partition = %name, %error, "cannot restore a follower's log; copying it from the leader");
            }
            restored => return restored,
        }
    }
    let mut log = Log::create(plane.dirs.disk.clone(), path.clone(), settings.log.clone(), Some(key.0))?;
    log.set_trash(plane.trash.for_log(dir, name));
    Ok((log, Offset::ZERO))
}

/// Makes a log that never had records start at `remote_end`. Takes and returns it with its high watermark.
fn start_after_remote(
    (mut log, high_watermark): (Log, Offset),
    remote_end: Option<Offset>,
) -> Result<(Log, Offset), LogError> {
    let Some(end) = remote_end.filter(|_| log.end_offset() == Offset::ZERO) else {
        return Ok((log, high_watermark));
    };
    log.truncate_fully_and_start_at(end)?;
    log.flush()?;
    Ok((log, end))
}

/// Assigns `topic` to a log that has no topic ID.
fn with_topic_id(mut log: Log, topic: TopicId) -> Log {
    if log.topic_id().is_none() {
        log.assign_topic_id(topic);
    }
    log
}
