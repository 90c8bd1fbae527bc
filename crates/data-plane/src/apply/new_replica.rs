//! Builds the partition of a new replica, from a log that was loaded at startup or from a new one.

use std::path::PathBuf;
use std::sync::Arc;

use log::{Log, LogError};
use model::{Offset, TopicId, TopicPartition};

use crate::partitions::partition::{Partition, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::RemoteLog;
use crate::settings::TopicSettings;
use crate::storage::open::LoadedLog;
use crate::storage::pending_deletes::{self, STRAY_SUFFIX};

/// A replica that has no log yet.
pub(super) struct NewReplica {
    pub(super) key: PartitionKey,
    pub(super) name: TopicPartition,
    pub(super) dir: usize,
    pub(super) path: PathBuf,
    pub(super) settings: Arc<TopicSettings>,
    /// Whether its log is in an offline or missing log directory.
    pub(super) is_dir_offline: bool,
    /// Whether it is the only replica, and the log that it last served is missing.
    pub(super) is_superseded: bool,
}

/// Returns the partition, which is offline if its log cannot be used. Blocks on the file system.
pub(super) fn open_partition(
    plane: &PlaneState,
    new_replica: NewReplica,
    loaded: Option<LoadedLog>,
) -> Arc<Partition> {
    let NewReplica { key, name, dir, path, settings, is_dir_offline, is_superseded } = new_replica;
    let (dir_and_failed, remote) =
        ((dir, plane.dirs.failed.clone()), RemoteLog::new(key, plane.remote_logs.clone()));
    if is_dir_offline {
        let state =
            PartitionState::new(plane.options.node, None, Offset::ZERO, settings, remote, dir_and_failed);
        return Partition::new(key, name, state);
    }
    let create = || {
        plane.dirs.check(dir)?;
        let _names = plane.dirs.lock_names();
        Log::create(plane.dirs.disk.clone(), path.clone(), settings.log.clone(), Some(key.0))
    };
    let replace = |reason: &str| {
        let stray_name = plane.dirs.pending_deletes.name(&name, STRAY_SUFFIX);
        tracing::warn!(partition = %name, aside = stray_name, "renamed a stray log: {reason}");
        let renamed = pending_deletes::rename(plane.dirs.disk.as_ref(), &path, &stray_name);
        renamed.map_err(|source| LogError::Io { action: "rename", path: path.clone(), source })?;
        create()
    };
    // Recovery may lack the space to set records aside. The other logs must stay online, so that retention frees it.
    let lacks_space = loaded.as_ref().is_some_and(|it| it.log.as_ref().is_err_and(LogError::is_full));
    let (log, high_watermark) = match loaded {
        Some(loaded) if has_other_topic_id(&loaded, key.0) => {
            drop(loaded.log);
            (replace("it belongs to an earlier topic with the same name"), Offset::ZERO)
        }
        Some(loaded) => (loaded.log.map(|log| with_topic_id(log, key.0)), loaded.high_watermark),
        None => match create() {
            // At startup the files may be this replica's own, on a disk that was mounted too late.
            Err(LogError::Exists(_)) if plane.has_applied_metadata() => {
                (replace("it is in the place of a new replica"), Offset::ZERO)
            }
            created => (created, Offset::ZERO),
        },
    };
    let unopened = match &log {
        Err(LogError::Corrupt { path: file, reason }) => {
            Some((path, format!("{}: {reason}", file.display())))
        }
        _ => None,
    };
    let log = match log {
        Ok(mut log) => {
            log.set_config(settings.log.clone());
            Some(log)
        }
        Err(error) => {
            let code = error.code();
            tracing::error!(partition = %name, %error, code = code.code(), "a partition is offline");
            if matches!(error, LogError::Io { .. }) && !error.is_exhausted() && !lacks_space {
                plane.dirs.failed.report(dir);
            }
            None
        }
    };
    let mut state =
        PartitionState::new(plane.options.node, log, high_watermark, settings, remote, dir_and_failed);
    (state.faults.is_superseded, state.faults.unopened) = (is_superseded, unopened);
    Partition::new(key, name, state)
}

/// Assigns `topic` to a log that has no topic ID.
fn with_topic_id(mut log: Log, topic: TopicId) -> Log {
    if log.topic_id().is_none() {
        log.assign_topic_id(topic);
    }
    log
}

/// Whether a log was written for another topic of the same name.
pub(super) fn has_other_topic_id(loaded: &LoadedLog, topic: TopicId) -> bool {
    loaded.log.as_ref().is_ok_and(|log| log.topic_id().is_some_and(|id| id != topic))
}
