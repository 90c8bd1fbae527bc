//! Takes logs out of service, and renames them into the trash or for deletion, which frees their names.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use apply_plan::BrokerView;
use apply_plan::removal::{RemovalKind, UnassignedLog};
use log::{ClosedLog, Log};
use metadata::Image;
use model::{Offset, TopicPartition};

use crate::apply::MetadataApplier;
use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;
use crate::storage::open::LoadedLog;

/// A log that is out of service.
pub(super) struct RemovedLog {
    pub(super) log: ClosedLog,
    /// The index of its log directory.
    pub(super) dir: usize,
    pub(super) kind: RemovalKind,
    /// `file.delete.delay.ms`.
    pub(super) delete_delay: Duration,
}

impl MetadataApplier {
    /// Takes a replica out of service, and queues its log for renaming.
    pub(super) fn remove_replica(&mut self, key: PartitionKey) {
        let Some(partition) = self.plane.remove(key) else { return };
        self.plane.dirs.missing.remove(key);
        self.unopened.remove(&key);
        let mut state = partition.write();
        state.replica.go_offline();
        self.dir_counts[state.dir] -= 1;
        // A log that never held a record has no checkpoint entries.
        if state.log.as_ref().is_none_or(|log| log.end_offset() > Offset::ZERO) {
            self.backlog.checkpointed.push((state.dir, partition.name.clone()));
        }
        if let Some(mut log) = state.log.take() {
            let observed = observe(self.view(), key, &mut log);
            let kind =
                RemovalKind::of_hosted(self.view(), key, observed, state.settings.topic.cleanup.compact);
            let log = ClosedLog::Open(Box::new(log), state.replica.high_watermark());
            let removed = RemovedLog {
                log,
                dir: state.dir,
                kind,
                delete_delay: state.settings.topic.file_delete_delay,
            };
            let other = self.backlog.removed.insert(partition.name.clone(), removed);
            assert!(other.is_none(), "a log is renamed before its name is used again");
        }
        drop(state);
        partition.waiters.wake();
    }

    /// Queues a log that was loaded at startup for renaming.
    pub(super) fn remove_unclaimed(&mut self, name: TopicPartition, kind: RemovalKind) {
        let loaded = self.loaded.remove(&name).expect("the plan removes only unclaimed logs");
        self.dir_counts[loaded.dir] -= 1;
        self.backlog.checkpointed.push((loaded.dir, name.clone()));
        self.backlog.removed.insert(name, RemovedLog::from_loaded(loaded, kind));
    }

    /// Renames logs that were loaded at startup, and that no partition will claim.
    pub(super) async fn rename_as_strays(&mut self, strays: BTreeMap<TopicPartition, LoadedLog>) {
        for (name, loaded) in &strays {
            self.dir_counts[loaded.dir] -= 1;
            self.backlog.checkpointed.push((loaded.dir, name.clone()));
        }
        let removed = strays.into_iter().map(|(name, mut loaded)| {
            let observed = loaded.log.as_mut().ok().and_then(|log| {
                let key = (log.topic_id()?, name.partition);
                let observed = observe(self.view(), key, log);
                let has_own_name = self.view().image.topic_by_id(key.0)?.name == name.topic
                    && (!loaded.may_be_renamed || observed.is_empty);
                has_own_name.then_some((key, observed))
            });
            let kind = RemovalKind::of_unclaimed(self.view(), observed);
            (name, RemovedLog::from_loaded(loaded, kind))
        });
        self.rename_removed(removed.collect()).await;
    }

    /// Renames the queued logs with these names.
    pub(super) async fn rename_logs(&mut self, names: &[TopicPartition]) {
        let removed = names.iter().filter_map(|name| self.backlog.removed.remove_entry(name)).collect();
        self.rename_removed(removed).await;
    }

    /// Renames these logs into the trash or for deletion, once no checkpoint has a line for any removed log.
    pub(super) async fn rename_removed(&mut self, removed: Vec<(TopicPartition, RemovedLog)>) {
        let checkpointed = std::mem::take(&mut self.backlog.checkpointed);
        self.remove_from_checkpoints(checkpointed).await;
        let dirs: BTreeSet<usize> = removed.iter().map(|(_, it)| it.dir).collect();
        let (plane, versioned) = (self.plane.clone(), self.versioned.clone());
        let dispose = move |(partition, removed): (TopicPartition, RemovedLog)| {
            if let Err(error) = removed.dispose(&plane, &versioned.image, &partition) {
                tracing::error!(%partition, %error, "cannot rename the directory of a log that is out of service");
            }
        };
        self.run_parallel(removed, dispose).await;
        let plane = self.plane.clone();
        // A disk that fails is reported when a log uses it.
        self.run_parallel(dirs.into_iter().collect(), move |dir| drop(plane.trash.dirs[dir].sync())).await;
    }

    /// Removes logs from the checkpoints before they are renamed. After a crash in between, startup only
    /// recovers more of them.
    pub(super) async fn remove_from_checkpoints(&self, removed: Vec<(usize, TopicPartition)>) {
        let mut by_dir: BTreeMap<usize, BTreeSet<TopicPartition>> = BTreeMap::new();
        for (dir, partition) in removed {
            by_dir.entry(dir).or_default().insert(partition);
        }
        by_dir.retain(|dir, _| !self.plane.dirs.failed.contains(*dir));
        if by_dir.is_empty() {
            return;
        }
        let plane = self.plane.clone();
        let work = move || {
            for (dir, removed) in by_dir {
                plane.dirs.checkpoints.remove_entries(
                    plane.dirs.disk.as_ref(),
                    &plane.dirs.all[dir].0,
                    &removed,
                );
            }
        };
        self.plane.options.blocking.run(work).await;
    }
}

impl RemovedLog {
    /// Takes a log that was loaded at startup out of service.
    pub(super) fn from_loaded(loaded: LoadedLog, kind: RemovalKind) -> Self {
        let log = match loaded.log {
            Ok(log) => ClosedLog::Open(Box::new(log), loaded.high_watermark),
            Err(_) => ClosedLog::Dir(loaded.path),
        };
        Self { log, dir: loaded.dir, kind, delete_delay: Duration::ZERO }
    }

    /// Moves the log to the trash, or schedules its deletion. Blocks on the file system.
    pub(super) fn dispose(
        self,
        plane: &PlaneState,
        image: &Image,
        partition: &TopicPartition,
    ) -> std::io::Result<()> {
        let disposal = self.kind.disposal(image);
        let retired = plane.trash.dirs[self.dir].dispose_log(partition, self.log, &disposal)?;
        plane.dirs.pending_deletes.schedule(plane.options.clock.now().after(self.delete_delay), retired);
        Ok(())
    }
}

fn observe(view: BrokerView<'_>, key: PartitionKey, log: &mut Log) -> UnassignedLog {
    UnassignedLog {
        is_overlooked: view.partition(key).is_some_and(|it| {
            log.observe_election(it.unclean_epoch(), false)
                || log
                    .latest_epoch()
                    .is_some_and(|epoch| it.is_ahead_of_restarted_leader(epoch, log.end_offset()))
        }),
        is_empty: log.size_bytes() == 0,
        epoch: log.latest_epoch().unwrap_or_default(),
    }
}
