//! Selects the usable log directories at startup, determines how they were shut down, and monitors them.
//!
//! As in Kafka, a node runs without a failed log directory unless it holds the metadata log or is the last
//! one. Its partitions stay offline.
//!
//! A kill is not a power loss. A process that finds its predecessor's running marker with the current boot id
//! has lost nothing, because the page cache survived. It registers with the previous broker epoch and stays
//! in the ISR, whereas Kafka treats every unclean shutdown as data loss (KIP-966).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use data_plane::DataPlane;
use disk::Disk;
use locks::watch;
use log::dirs::{DirGuard, RunningMarker, clean_shutdown, headroom};
use model::{BrokerEpoch, DirectoryId};

use super::NodeStartup;
use crate::node::{NodeFailure, StartError};

/// The interval of the check that the directories are still mounted.
const GUARD_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between attempts to refill the headroom files.
const HEADROOM_INTERVAL: Duration = Duration::from_secs(10);

/// The result of the previous shutdown.
pub(super) struct ShutdownState {
    /// Whether every log was closed.
    pub clean: bool,
    /// Whether the markers also show that no backup has replaced the logs since. Those of earlier releases cannot.
    pub has_current_logs: bool,
    /// The previous broker epoch, if no data was lost.
    pub epoch: Option<BrokerEpoch>,
}

impl NodeStartup {
    /// Frees space on full disks for the writes of the startup, and takes it back once there is enough.
    pub(super) fn use_headroom(&self) {
        let (disk, blocking, stop) =
            (self.options.disk.clone(), self.options.blocking.clone(), self.stop.clone());
        let mut dirs: Vec<PathBuf> = self.identity.directories.iter().map(|(dir, _)| dir.clone()).collect();
        for dir in &dirs {
            match headroom::release_if_full(disk.as_ref(), dir) {
                Ok(0) => {}
                Ok(bytes) => {
                    tracing::warn!(dir = %dir.display(), bytes, "the disk is full; freed a part of {} to start", headroom::FILE_NAME)
                }
                Err(error) => {
                    tracing::warn!(dir = %dir.display(), %error, "cannot free space in {}", headroom::FILE_NAME)
                }
            }
        }
        self.tasks.spawn("the headroom writer", async move {
            loop {
                let disk = disk.clone();
                let refill = move || {
                    // The logs report a failing disk.
                    let is_short = |dir: &PathBuf| {
                        headroom::refill(disk.as_ref(), dir)
                            .map_or_else(|error| disk::is_temporary(&error), |is_whole| !is_whole)
                    };
                    dirs.into_iter().filter(is_short).collect::<Vec<_>>()
                };
                dirs = if blocking.has_threads() { blocking.run(refill).await } else { refill() };
                if dirs.is_empty()
                    || stop.run_until_cancelled(tokio::time::sleep(HEADROOM_INTERVAL)).await.is_none()
                {
                    return;
                }
            }
        });
    }

    /// Excludes failed directories, and reads and removes the clean shutdown markers of the others.
    pub(super) fn check_dirs(&mut self) -> Result<ShutdownState, StartError> {
        for (dir, error) in std::mem::take(&mut self.identity.offline) {
            self.exclude_dir(&dir, error.into())?;
        }
        let mut markers = ShutdownState { clean: true, has_current_logs: true, epoch: None };
        let mut epochs = Vec::new();
        for dir in self.config.log_dirs.clone() {
            match take_marker(self.options.disk.as_ref(), &dir) {
                Ok(found) => {
                    markers.clean &= found.is_some();
                    markers.has_current_logs &= found.is_some_and(|it| it.is_current == Some(true));
                    let (disk, boot) = (self.options.disk.clone(), self.options.boot.clone());
                    epochs.push(match found {
                        Some(marker) => marker.epoch,
                        None => RunningMarker::new(disk, vec![dir], boot).last_epoch(),
                    });
                }
                Err(source) => self.exclude_dir(&dir, StartError::Marker { dir: dir.clone(), source })?,
            }
        }
        let (disk, dirs) = (self.options.disk.clone(), self.config.log_dirs.clone());
        self.running = RunningMarker::new(disk, dirs, self.options.boot.clone());
        let (oldest, newest) = (epochs.iter().flatten().min(), epochs.iter().flatten().max());
        markers.epoch = if oldest < newest {
            // A directory missed a run, or is from a backup. Its epoch tells the controller so.
            oldest.copied()
        } else if markers.clean {
            epochs.iter().min().copied().flatten()
        } else {
            self.running.last_epoch()
        };
        Ok(markers)
    }

    fn exclude_dir(&mut self, dir: &Path, error: StartError) -> Result<(), StartError> {
        let config = Arc::make_mut(&mut self.config);
        config.log_dirs.retain(|other| other != dir);
        let is_last = config.roles.is_broker() && config.log_dirs.is_empty();
        // ZooKeeper does not know which replicas the directory held, so they would be created again, empty.
        if is_last || self.is_on_zookeeper || dir == config.metadata_log_dir {
            return Err(error);
        }
        tracing::error!(
            node = %config.node_id, dir = %dir.display(), %error,
            "cannot use a log directory; starting without it, and its replicas stay offline until it is \
             repaired and the node is restarted"
        );
        self.identity.directories.retain(|(other, _)| other != dir);
        self.absent_dirs.push(dir.to_owned());
        Ok(())
    }

    /// Returns the log directories in use, with their ids.
    pub(super) fn log_dirs(&self) -> Vec<(PathBuf, DirectoryId)> {
        let mut log_dirs = self.identity.directories.clone();
        log_dirs.retain(|(dir, _)| self.config.log_dirs.contains(dir));
        log_dirs
    }

    /// Takes a directory offline if it disappears while the node runs.
    pub(super) fn guard_dirs(
        &self,
        guard: Weak<DirGuard>,
        data: Option<Arc<DataPlane>>,
        failed: watch::Sender<Option<NodeFailure>>,
    ) {
        let (blocking, stop) = (self.options.blocking.clone(), self.stop.clone());
        let checks = async move {
            let mut reported = BTreeSet::new();
            loop {
                tokio::time::sleep(GUARD_INTERVAL).await;
                let Some(guard) = guard.upgrade() else { return };
                // Use a blocking thread, because the file system may hang. In a simulation the check is
                // instant.
                let vanished = match blocking.has_threads() {
                    true => blocking.run(move || guard.missing_dirs()).await,
                    false => guard.missing_dirs(),
                };
                for (dir, reason) in vanished.into_iter().filter(|(dir, _)| reported.insert(dir.clone())) {
                    if data.as_ref().is_some_and(|data| data.fail_dir(&dir, &reason)) {
                        continue;
                    }
                    let reason =
                        format!("the metadata log directory {} is unavailable: {reason}", dir.display());
                    failed.send_replace(Some(NodeFailure(reason)));
                }
            }
        };
        self.tasks.spawn("the log directory guard", async move {
            tokio::select! {
                () = checks => {}
                () = stop.cancelled() => {}
            }
        });
    }

    /// Fails the node when the metadata directory or all log directories are offline.
    pub(super) fn watch_dirs(
        &self,
        mut offline: watch::Receiver<BTreeSet<DirectoryId>>,
        failed: watch::Sender<Option<NodeFailure>>,
    ) {
        let (metadata, log_dirs) = (self.metadata_directory(), self.log_dirs());
        let stop = self.stop.clone();
        self.tasks.spawn("the offline directory monitor", async move {
            let is_fatal = |offline: &BTreeSet<DirectoryId>| {
                offline.contains(&metadata) || log_dirs.iter().all(|(_, id)| offline.contains(id))
            };
            let has_failed = tokio::select! {
                has_failed = offline.wait_for(is_fatal) => has_failed.is_ok(),
                () = stop.cancelled() => false,
            };
            if has_failed {
                let offline = offline.borrow();
                let names = log_dirs.iter().filter(|(_, id)| offline.contains(id));
                let names: Vec<String> = names.map(|(dir, _)| dir.display().to_string()).collect();
                let reason = format!(
                    "the log directories {} failed, and the node cannot run without them; repair \
                     their disks and restart the node",
                    names.join(", ")
                );
                failed.send_replace(Some(NodeFailure(reason)));
            }
        });
    }
}

/// Reads and permanently removes the clean shutdown marker in `dir`.
fn take_marker(disk: &dyn Disk, dir: &Path) -> std::io::Result<Option<clean_shutdown::Marker>> {
    let mut found = clean_shutdown::read(disk, dir)?;
    if found.is_some_and(|it| it.is_current == Some(false)) {
        tracing::warn!(dir = %dir.display(), "the recovery points have changed since the shutdown, as after a restore from a backup; treating it as unclean");
        found = None;
    }
    clean_shutdown::remove(disk, dir)?;
    Ok(found)
}
