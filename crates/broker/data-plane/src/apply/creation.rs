//! Places new replicas, opens their logs on blocking threads, and adds them to the hosted partitions.

use std::sync::Arc;
use std::time::Duration;

use apply_plan::placement::{
    self, DirLoad, DirProblem, FoldedNames, LocalDirs, LogOrigin, ReplicaPlacement, StartupLog,
};
use apply_plan::removal::RemovalKind;
use model::{TopicPartition, is_planted};

use crate::apply::new_replica::{NewReplica, open_partition};
use crate::apply::restore::{self, RestoreSource};
use crate::apply::{MetadataApplier, broker_view};
use crate::partitions::partition::{Partition, PartitionKey};
use crate::storage::open::LoadedLog;

/// The delay before a failed creation or restore of a log is repeated. Each attempt may read or copy a segment.
const REOPEN_DELAY: Duration = Duration::from_secs(10);

impl MetadataApplier {
    pub(super) async fn open_replicas(&mut self, keys: &[PartitionKey]) {
        self.free_reused_names(keys).await;
        let new_replicas: Vec<_> = keys.iter().map(|key| self.place(*key)).collect();
        if self.plane.dirs.ignores_case {
            self.free_similar_names(&new_replicas).await;
        }
        let created = self.create_replicas(new_replicas).await;
        created.iter().for_each(|it| self.hold_gaps(it));
        self.plane.insert(created.iter().cloned());
        for partition in &created {
            self.plane.observe_damage(partition, &mut partition.peek());
            self.plane.examine_opened(partition);
            // An operator may have restored the files while the broker was stopped.
            let damage = partition.peek().log.as_ref().map(log::Log::damage).unwrap_or_default();
            for range in damage {
                self.plane.suspect(partition.key, range.segment);
            }
        }
        self.resume_moves(&created);
        let due = self.plane.options.clock.now().after(REOPEN_DELAY);
        let failed = created.iter().filter(|it| it.peek().faults.awaits_retry);
        self.unopened.extend(failed.map(|it| (it.key, due)));
    }

    /// Opens the replicas whose logs could not be created or restored, once their retry is due. Returns them.
    pub(super) async fn reopen_replicas(&mut self) -> Vec<PartitionKey> {
        let now = self.plane.options.clock.now();
        let keys = Vec::from_iter(self.unopened.extract_if(.., |_, due| *due <= now).map(|(key, _)| key));
        if keys.is_empty() {
            return keys;
        }
        // They stay hosted until they are replaced, so that they are reported as offline meanwhile.
        let hosted = |key: &PartitionKey| self.plane.partition(*key).expect("a removal cancels the retry");
        let offline = Vec::from_iter(keys.iter().map(hosted));
        for partition in &offline {
            self.dir_counts[partition.peek().dir] -= 1;
        }
        // A removed log may have the last records of an entry.
        self.finish_removals().await;
        self.open_replicas(&keys).await;
        for partition in offline {
            partition.waiters.wake();
        }
        keys
    }

    /// Stops the reads of a log at unexplained gaps. A sole replica can decide only those that compaction cannot have left.
    fn hold_gaps(&self, partition: &Partition) {
        let assigned = self.versioned.image.partition(partition.key.0, partition.key.1);
        let has_peers = assigned.is_some_and(|it| it.replicas.len() > 1);
        let mut state = partition.peek();
        let is_compacted = state.settings.topic.cleanup.compact;
        let is_tiered = state.settings.topic.remote.is_enabled;
        let Some(log) = &mut state.log else { return };
        // The local logs of a tiered partition start at different offsets.
        if !has_peers || is_tiered {
            log.confirm_inherited_start();
        }
        if has_peers || !is_compacted {
            log.hold_gaps();
        }
        if has_peers && !is_planted!(InnerGapAccepted) {
            log.hold_inner_gaps();
        }
        if !has_peers && !log.is_start_lost() {
            log.release_start();
        }
    }

    /// Renames the loaded logs that earlier topics left under the names of new replicas.
    async fn free_reused_names(&mut self, keys: &[PartitionKey]) {
        let reused = keys.iter().filter_map(|&(id, partition)| {
            let name =
                TopicPartition { topic: self.versioned.image.topic_by_id(id)?.name.clone(), partition };
            let log = self.loaded.get(&name)?.log.as_ref().ok()?;
            (log.topic_id()? != id).then_some(name)
        });
        let reused: Vec<_> = reused.collect();
        if reused.is_empty() {
            return;
        }
        for name in &reused {
            self.remove_unclaimed(name.clone(), RemovalKind::EarlierTopic);
        }
        self.rename_logs(&reused).await;
    }

    fn place(&mut self, key: PartitionKey) -> NewReplica {
        let versioned = self.versioned.clone();
        let view = broker_view(&self.plane, &versioned);
        let topic = view.image.topic_by_id(key.0).expect("the topic of a new replica exists");
        let registration = topic.partition(key.1).expect("the partition of a new replica exists");
        let name = TopicPartition { topic: topic.name.clone(), partition: key.1 };
        let is_loaded = |name: &TopicPartition| self.loaded.contains_key(name);
        let source = if is_loaded(&name) {
            None
        } else {
            RestoreSource::find(&self.plane, view, key, &name, is_loaded)
        };
        let (found, trash_dir) = (self.startup_log(&name), source.as_ref().map(|it| it.dir));
        let placement = placement::plan(registration, view.node, &self.local_dirs(), found, trash_dir);
        self.record_placement(key, &name, placement);
        let path = self.plane.dirs.all[placement.dir].0.join(name.to_string());
        let settings = self.settings.for_topic(view.image, topic.name.as_str());
        NewReplica { key, name, placement, path, settings, source }
    }

    fn startup_log(&self, name: &TopicPartition) -> StartupLog {
        match self.loaded.get(name) {
            Some(loaded) => StartupLog::Loaded {
                dir: loaded.dir,
                epoch: loaded.log.as_ref().ok().map(|log| log.latest_epoch().unwrap_or_default()),
                is_emptied: loaded.is_emptied,
            },
            None if self.vanished.contains(name) => StartupLog::Vanished,
            None => StartupLog::Absent,
        }
    }

    fn local_dirs(&self) -> LocalDirs {
        let dirs = &self.plane.dirs;
        let load = |dir| {
            (!dirs.failed.contains(dir)).then(|| DirLoad {
                is_cordoned: dirs.space.is_cordoned(dir)
                    || self
                        .plane
                        .health
                        .is_degraded(|it| it.dirs.contains(&dir) && it.dirs.len() < dirs.all.len()),
                shortage: dirs.space.level(dir) as u8,
                replicas: usize::try_from(self.dir_counts[dir]).unwrap_or(0),
            })
        };
        let all = dirs.all.iter().enumerate().map(|(dir, (_, id))| (*id, load(dir))).collect();
        LocalDirs { all, has_absent: !dirs.absent.is_empty() }
    }

    /// Counts a replica in its log directory, and records and logs its problems.
    fn record_placement(
        &mut self,
        key: PartitionKey,
        partition: &TopicPartition,
        placement: ReplicaPlacement,
    ) {
        match placement.offline {
            Some(DirProblem::Missing(directory)) => {
                self.plane.dirs.missing.insert(key);
                tracing::warn!(
                    %partition, %directory,
                    "a replica is offline until another one leads: its log directory is not in log.dirs, or was formatted \
                     again. If it has the only copy, mount its disk or correct log.dirs, and restart the broker. If the \
                     disk is lost, unclean.leader.election.enable=true on the topic gives up its records"
                );
            }
            Some(DirProblem::Unusable) => {
                tracing::error!(%partition, "a partition is offline: its log directory cannot be used");
            }
            None => {}
        }
        match placement.origin {
            LogOrigin::Created | LogOrigin::Restored => self.dir_counts[placement.dir] += 1,
            LogOrigin::Recreated => {
                tracing::warn!(%partition, "a log that had records is missing; other replicas are preferred as leader, and without one it starts empty");
                self.dir_counts[placement.dir] += 1;
            }
            LogOrigin::Loaded => {}
            LogOrigin::Misplaced { may_be_old_copy } => {
                let log = self.loaded.get_mut(partition).and_then(|it| it.log.as_mut().ok());
                let log = log.expect("a misplaced log is open");
                log.mark_overlooked();
                if may_be_old_copy {
                    tracing::warn!(
                        %partition, log = %log.dir().display(),
                        "the log directory that last held this replica is missing, and another one has a log of it; \
                         unless you moved that log, it is an old copy: check the mounts and log.dirs"
                    );
                }
            }
        }
    }

    /// Renames the logs of deleted topics whose names differ from those of `new_replicas` only in case.
    async fn free_similar_names(&mut self, new_replicas: &[NewReplica]) {
        let needed = FoldedNames::new(new_replicas.iter().map(|it| &it.name));
        let removed = self.backlog.removed.extract_if(.., |name, _| needed.contains(name)).collect();
        self.rename_removed(removed).await;
        let strays =
            self.loaded.extract_if(.., |name, _| needed.displaces(&self.versioned.image, name)).collect();
        self.rename_as_strays(strays).await;
    }

    /// Builds the partitions of new replicas, from a log loaded at startup or from a new one.
    async fn create_replicas(&mut self, new_replicas: Vec<NewReplica>) -> Vec<Arc<Partition>> {
        if new_replicas.is_empty() {
            return Vec::new();
        }
        let jobs: Vec<(NewReplica, Option<LoadedLog>)> = new_replicas
            .into_iter()
            .map(|new_replica| {
                let loaded = self.loaded.remove(&new_replica.name);
                (new_replica, loaded)
            })
            .collect();
        let (plane, versioned) = (self.plane.clone(), self.versioned.clone());
        let restores = jobs.iter().any(|(new_replica, _)| new_replica.source.is_some());
        let open = move |(new_replica, loaded)| {
            open_partition(&plane, broker_view(&plane, &versioned), new_replica, loaded)
        };
        let created = self.run_parallel(jobs, open).await;
        if restores {
            let (plane, created) = (self.plane.clone(), created.clone());
            self.plane.options.blocking.run(move || restore::persist_restored(&plane, &created)).await;
        }
        created
    }

    /// Restarts the moves between log directories that the last shutdown interrupted.
    fn resume_moves(&mut self, created: &[Arc<Partition>]) {
        if self.moving.is_empty() {
            return;
        }
        for partition in created {
            if let Some(to) = self.moving.remove(&partition.name) {
                self.plane.moves.request(partition.key, partition.name.clone(), to);
            }
        }
    }
}
