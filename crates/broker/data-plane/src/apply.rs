//! Applies metadata steps to partitions: creates and removes replicas, and makes them leaders or followers.
//!
//! Steps arrive one at a time, in log order. Role changes are cheap and happen first. Creating and renaming
//! log directories takes much longer, so it goes to a backlog that is processed in rounds between steps. A
//! large topic therefore delays neither requests nor leader changes of other topics.
//!
//! Invariant: after the first step, every log that was loaded at startup and is still assigned to this broker
//! is a hosted partition, because checkpoints are written from those.

mod backlog;
mod balancer;
mod mirror;
mod new_replica;
mod removal;
mod restore;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use cluster_link::{MetadataUpdate, VersionedImage};
use log::ClosedLog;
use metadata::{ConfigResource, Image, MetadataDelta, ResourceKind, Topic};
use model::{LeaderEpoch, Offset, PartitionIndex, TopicPartition, is_internal_topic};
use replica::{PartitionAssignment, RoleTransition};

use crate::apply::backlog::{CreationRound, LogDirBacklog};
use crate::apply::balancer::IncomingMoves;
use crate::apply::new_replica::{NewReplica, has_other_topic_id, open_partition};
use crate::apply::removal::{RemovalKind, RemovedLog};
use crate::apply::restore::RestoreSource;
use crate::maintenance::remote::deleted_topics;
use crate::partitions::partition::{Partition, PartitionActions, PartitionKey};
use crate::partitions::plane::PlaneState;
use crate::replication::fetchers::{FetcherChanges, ReplicaFetcherManager};
use crate::settings::SettingsResolver;
use crate::storage::open::LoadedLog;

/// Fewer items than this are processed on one thread.
const PARALLEL_ITEMS_MIN: usize = 64;
/// Threads for the disk work of one step.
const DISK_THREADS: usize = 2;

/// Applies metadata steps to the hosted partitions.
pub struct MetadataApplier {
    plane: Arc<PlaneState>,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
    settings: SettingsResolver,
    /// Logs loaded at startup that no partition has claimed yet.
    loaded: BTreeMap<TopicPartition, LoadedLog>,
    /// The destination directories of those that were being moved.
    moving: BTreeMap<TopicPartition, usize>,
    /// The logs that had records and were missing at startup, until the first step.
    vanished: BTreeSet<TopicPartition>,
    /// The number of partitions in each log directory.
    dir_counts: Vec<usize>,
    /// Whether steps are new changes, rather than the replay of metadata from before the startup.
    is_up_to_date: bool,
    /// The metadata of the last step.
    versioned: Arc<VersionedImage>,
    backlog: LogDirBacklog,
    /// The replicas that are offline because a restore in place failed.
    unrestored: BTreeSet<PartitionKey>,
    incoming: IncomingMoves,
}

impl MetadataApplier {
    /// Creates an applier that assigns the logs `loaded` at startup to partitions.
    pub fn new(
        plane: Arc<PlaneState>,
        fetchers: Arc<ReplicaFetcherManager>,
        loaded: BTreeMap<TopicPartition, LoadedLog>,
        vanished: BTreeSet<TopicPartition>,
    ) -> Self {
        let options = &plane.options;
        let settings = SettingsResolver::new(options.node, options.config.clone())
            .with_gate(plane.deletion_gate.clone());
        plane.dirs.cordon(&settings.cordoned(&Image::default()));
        apply_limits(&plane, &settings, &Image::default());
        let mut dir_counts = vec![0; plane.dirs.all.len()];
        for (partition, log) in &loaded {
            dir_counts[log.dir] += 1;
            if let Some(offsets) = log.retained_offsets {
                plane.dirs.checkpoints.retain(&plane.dirs.all[log.dir].0, partition, offsets);
            }
        }
        let moving = loaded.iter().filter_map(|(name, log)| Some((name.clone(), log.moving_to?))).collect();
        let (versioned, backlog, unrestored, incoming) = Default::default();
        Self {
            plane,
            fetchers,
            settings,
            loaded,
            moving,
            vanished,
            dir_counts,
            is_up_to_date: false,
            versioned,
            backlog,
            unrestored,
            incoming,
        }
    }

    /// Returns a log loaded at startup whose records are from a leader epoch that its offline partition has not reached.
    pub fn log_ahead_of(&self, image: &Image) -> Option<PathBuf> {
        self.loaded.iter().find_map(|(name, loaded)| {
            let log = loaded.log.as_ref().ok()?;
            let partition =
                image.partition(log.topic_id()?, name.partition).filter(|it| it.leader.is_none())?;
            (log.last_fetched_epoch()? > partition.leader_epoch).then(|| loaded.path.clone())
        })
    }

    /// Applies one step. Its disk work is complete on return if it fits one round.
    pub async fn apply(&mut self, step: &MetadataUpdate) {
        let (image, changes) = (&step.versioned.image, &step.changes);
        self.versioned = step.versioned.clone();
        self.count_moves();
        let (retention, min_free) = self.settings.trash(image);
        self.plane.trash.context.update(retention, image.purges().next_back().map_or(0, |it| it.time));
        let mut fetcher_changes = FetcherChanges::default();
        let mut removed_partitions = self.partitions_of_deleted_topics(changes);
        self.apply_configs(image, changes);
        let (retained, new_replicas, removed) = self.classify(image, changes);
        removed_partitions.extend(removed);
        for partition in &removed_partitions {
            fetcher_changes.stop(partition.key);
            self.remove_replica(partition);
        }
        self.remove_deleted_loaded(image);
        self.restore_in_place(&retained).await;
        mirror::truncate(&self.plane, image, &retained).await;
        self.assign(image, &retained, &mut fetcher_changes);
        self.fetchers.change(&self.plane, fetcher_changes, &changes.brokers);
        // The broker is unfenced after its first step, and coordinators look up their partitions after each
        // step.
        let is_first = !self.plane.has_applied_metadata();
        let is_internal = |key: &PartitionKey| {
            image.topic_by_id(key.0).is_some_and(|it| is_internal_topic(it.name.as_str()))
        };
        let (urgent, queued): (Vec<PartitionKey>, Vec<PartitionKey>) =
            new_replicas.into_iter().partition(|key| is_first || is_internal(key));
        self.create(CreationRound { completed: urgent.clone(), create: urgent }).await;
        self.incoming.apply(&self.plane, &self.settings, image, changes);
        self.vanished.clear();
        self.plane.dirs.space.set_trash_min_free(min_free);
        self.backlog.add(&queued);
        let mut completed = Vec::new();
        if !queued.is_empty() || !removed_partitions.is_empty() || self.has_removals() {
            completed = self.next_round().await;
        }
        self.plane.progress.send_modify(|progress| {
            progress.applied = step.versioned.clone();
            progress.creating.extend(queued);
            completed.iter().for_each(|key| _ = progress.creating.remove(key));
        });
        self.plane.applied.send_replace(step.versioned.end_offset);
    }

    /// Processes one round of the backlog. Returns whether more remain.
    pub async fn process_backlog(&mut self) -> bool {
        if self.backlog.is_empty() || self.plane.stop.is_cancelled() {
            return false;
        }
        let completed = self.next_round().await;
        if !completed.is_empty() {
            self.plane
                .progress
                .send_modify(|progress| completed.iter().for_each(|key| _ = progress.creating.remove(key)));
            self.plane.applied.send_modify(|_| {});
        }
        !self.backlog.is_empty()
    }

    /// Whether any log is out of service and not renamed yet.
    pub fn has_removals(&self) -> bool {
        !self.backlog.removed.is_empty()
    }

    /// Renames all removed logs. The next startup could treat them as stray logs, which never expire.
    pub async fn finish_removals(&mut self) {
        let removed = std::mem::take(&mut self.backlog.removed);
        self.rename_removed(removed.into_iter().collect()).await;
    }

    /// Returns the replicas whose creation ended with this round.
    async fn next_round(&mut self) -> Vec<PartitionKey> {
        if let Some(round) = self.backlog.next_creations() {
            return self.create(round).await;
        }
        let removed = self.backlog.next_removals();
        self.rename_removed(removed).await;
        Vec::new()
    }

    /// Creates the logs that the metadata still assigns to this node, and puts the completed replicas into service.
    async fn create(&mut self, round: CreationRound) -> Vec<PartitionKey> {
        if round.create.is_empty() {
            return round.completed;
        }
        let (versioned, node_id) = (self.versioned.clone(), self.plane.options.node);
        let image = &versioned.image;
        let assigned = round.create.iter().filter_map(|key| Some((image.topic_by_id(key.0)?, key.1)));
        let assigned: Vec<_> = assigned
            .filter(|(topic, index)| topic.partition(*index).is_some_and(|it| it.replicas.contains(&node_id)))
            .collect();
        // A restored topic needs the log of a deleted one in the trash, which may have had any name.
        let needed = match assigned.iter().any(|(topic, _)| topic.origin.is_some()) {
            true => std::mem::take(&mut self.backlog.removed).into_iter().collect(),
            false => {
                let names = assigned
                    .iter()
                    .map(|&(topic, partition)| TopicPartition { topic: topic.name.clone(), partition });
                names.filter_map(|name| self.backlog.removed.remove_entry(&name)).collect()
            }
        };
        self.rename_removed(needed).await;
        let new_replicas: Vec<_> =
            assigned.into_iter().map(|(topic, index)| self.new_replica(image, topic, index)).collect();
        if self.plane.dirs.ignores_case {
            self.free_similar_names(image, &new_replicas).await;
        }
        let created = self.create_replicas(new_replicas).await;
        self.plane.insert(created.iter().cloned());
        self.resume_moves(&created);
        let completed: Vec<_> = round.completed.iter().filter_map(|&key| self.plane.partition(key)).collect();
        self.start_replicas(&completed).await;
        round.completed
    }

    /// Renames the logs of deleted topics whose names differ from those of `new_replicas` only in case.
    async fn free_similar_names(&mut self, image: &Image, new_replicas: &[NewReplica]) {
        let fold = |name: &TopicPartition| name.to_string().to_ascii_lowercase();
        let needed: BTreeSet<String> = new_replicas.iter().map(|new| fold(&new.name)).collect();
        let is_needed = |name: &TopicPartition| needed.contains(&fold(name));
        let removed = self.backlog.removed.extract_if(.., |name, _| is_needed(name)).collect();
        self.rename_removed(removed).await;
        let is_stray = |name: &TopicPartition| is_needed(name) && image.topic(name.topic.as_str()).is_none();
        let strays = self.loaded.extract_if(.., |name, _| is_stray(name)).collect();
        self.rename_as_strays(strays).await;
    }

    fn count_moves(&mut self) {
        for (from, to) in self.plane.moves.take_completed() {
            self.dir_counts[from] -= 1;
            self.dir_counts[to] += 1;
        }
    }

    /// Notes that the metadata has caught up, so that later steps are new changes.
    pub fn mark_up_to_date(&mut self) {
        self.is_up_to_date = true;
    }

    /// Renames the logs that no partition has claimed once the metadata has caught up.
    pub async fn rename_strays(&mut self) {
        self.mark_up_to_date();
        let strays = std::mem::take(&mut self.loaded);
        self.rename_as_strays(strays).await;
    }

    async fn rename_as_strays(&mut self, strays: BTreeMap<TopicPartition, LoadedLog>) {
        self.backlog.checkpointed.extend(strays.iter().map(|(name, loaded)| (loaded.dir, name.clone())));
        let removed = strays.into_iter().map(|(name, mut loaded)| {
            let kind = RemovalKind::of_unassigned(&self.versioned.image, &name, loaded.log.as_mut().ok());
            (name, RemovedLog::from_loaded(loaded, kind))
        });
        self.rename_removed(removed.collect()).await;
    }

    /// Takes the logs out of service that were loaded at startup, and whose topics are known to be deleted.
    fn remove_deleted_loaded(&mut self, image: &Image) {
        let deleted_id =
            |it: &LoadedLog| it.log.as_ref().ok()?.topic_id().filter(|id| image.deleted_topic(*id).is_some());
        for (name, loaded) in self.loaded.extract_if(.., |_, it| deleted_id(it).is_some()) {
            let kind = RemovalKind::Deleted(deleted_id(&loaded).unwrap_or_default());
            self.dir_counts[loaded.dir] -= 1;
            self.backlog.checkpointed.push((loaded.dir, name.clone()));
            self.backlog.removed.insert(name, RemovedLog::from_loaded(loaded, kind));
        }
    }

    /// Repeats the restores in place that failed.
    pub async fn retry_restores(&mut self) {
        let keys = std::mem::take(&mut self.unrestored);
        let partitions: Vec<_> = keys.into_iter().filter_map(|key| self.plane.partition(key)).collect();
        if !partitions.is_empty() {
            self.start_replicas(&partitions).await;
        }
    }

    /// Puts replicas into service between two steps.
    async fn start_replicas(&mut self, partitions: &[Arc<Partition>]) {
        let mut fetcher_changes = FetcherChanges::default();
        self.restore_in_place(partitions).await;
        mirror::truncate(&self.plane, &self.versioned.image, partitions).await;
        self.assign(&self.versioned.image, partitions, &mut fetcher_changes);
        self.fetchers.change(&self.plane, fetcher_changes, &BTreeSet::new());
    }

    async fn restore_in_place(&mut self, partitions: &[Arc<Partition>]) {
        let (plane, versioned) = (self.plane.clone(), self.versioned.clone());
        partitions.iter().for_each(|it| _ = self.unrestored.remove(&it.key));
        let pending: Vec<_> =
            partitions.iter().filter(|it| restore::is_pending(&versioned.image, it)).cloned().collect();
        if !pending.is_empty() {
            let restore = move || restore::restore_in_place(&plane, &versioned.image, &pending);
            self.unrestored.extend(self.plane.options.blocking.run(restore).await);
        }
    }

    fn partitions_of_deleted_topics(&self, changes: &MetadataDelta) -> Vec<Arc<Partition>> {
        let mut deleted = Vec::new();
        for &topic in changes.topics_deleted.keys() {
            let partitions = self.plane.partitions_of(topic);
            if self.versioned.image.deleted_topic(topic).is_none() {
                deleted_topics::schedule(&self.plane, &partitions);
            }
            deleted.extend(partitions);
        }
        deleted
    }

    fn apply_configs(&mut self, image: &Image, changes: &MetadataDelta) {
        let topics: Vec<&Topic> = if changes.configs.iter().any(|it| self.settings.affects_all_topics(it)) {
            self.settings.invalidate();
            self.fetchers.resize(&self.plane, self.settings.fetchers(image));
            apply_limits(&self.plane, &self.settings, image);
            self.plane.dirs.space.set_reserve(self.settings.reserve_bytes(image));
            self.plane.dirs.cordon(&self.settings.cordoned(image));
            image.topics().collect()
        } else {
            let named = changes.configs.iter().filter(|it: &&ConfigResource| it.kind == ResourceKind::TOPIC);
            let created = changes.topics_created.keys().filter_map(|id| image.topic_by_id(*id));
            let mirrored = changes.mirrors.then(|| image.mirrors().topics()).into_iter().flatten();
            let mirrored = mirrored.filter_map(|it| image.topic_by_id(it.topic_id));
            named.filter_map(|it| image.topic(&it.name)).chain(created).chain(mirrored).collect()
        };
        for topic in topics {
            let (id, settings) = (topic.id, self.settings.for_topic(image, topic.name.as_str()));
            if let Some(origin) = topic.origin.as_ref().filter(|it| it.is_deleted_topic) {
                self.plane.trash.history.inherit(origin.topic_id, id);
            }
            // Even without a replica, since a reassignment may bring one.
            self.plane.trash.observe(id, &settings);
            for partition in self.plane.partitions_of(id) {
                let epoch = image.partition(id, partition.key.1).map(|it| it.leader_epoch);
                let mut state = partition.write();
                let previous = state.settings.leader;
                state.set_settings(settings.clone(), self.is_up_to_date);
                // A leader that this step deposes must not commit under a lower min ISR meanwhile: the ELR that the
                // controller kept would lack those records.
                if let Some(leader) = state.replica.leader_mut().filter(|it| Some(it.leader_epoch()) != epoch)
                {
                    leader.set_options(previous);
                }
            }
        }
    }

    /// Classifies the changed partitions as retained, newly assigned and no longer assigned to this broker.
    fn classify(
        &self,
        image: &Image,
        changes: &MetadataDelta,
    ) -> (Vec<Arc<Partition>>, Vec<PartitionKey>, Vec<Arc<Partition>>) {
        let (mut retained, mut new_replicas, mut removed) = (Vec::new(), Vec::new(), Vec::new());
        let (node_id, dirs) = (self.plane.options.node, &self.plane.dirs);
        for &key in &changes.partitions {
            let Some(topic) = image.topic_by_id(key.0) else { continue };
            let registration =
                topic.partition(key.1).filter(|partition| partition.replicas.contains(&node_id));
            let has_dir =
                || registration.and_then(|it| it.directory(node_id)).is_some_and(|it| dirs.contains(it));
            match (self.plane.partition(key), registration.is_some()) {
                (Some(without_log), true) if dirs.missing.contains(key) && has_dir() => {
                    removed.push(without_log);
                    new_replicas.push(key);
                }
                (Some(partition), true) => retained.push(partition),
                (Some(partition), false) => removed.push(partition),
                (None, true) if !self.backlog.will_create(key) => new_replicas.push(key),
                (None, _) => {}
            }
        }
        (retained, new_replicas, removed)
    }

    fn new_replica(&mut self, image: &Image, topic: &Topic, index: PartitionIndex) -> NewReplica {
        let (key, name) = ((topic.id, index), TopicPartition { topic: topic.name.clone(), partition: index });
        let has_log = self.loaded.get(&name).is_some_and(|loaded| !has_other_topic_id(loaded, topic.id));
        let source = if has_log { None } else { RestoreSource::find(&self.plane, image, topic, index) };
        let (registration, mut is_superseded) = (image.partition(key.0, key.1), false);
        let assigned_dir = registration.and_then(|it| it.directory(self.plane.options.node));
        let is_dir_offline = !self.loaded.contains_key(&name)
            && assigned_dir.is_some_and(|dir| self.plane.dirs.keeps_offline(dir, key, &name));
        let dir = match self.loaded.get_mut(&name) {
            _ if let Some(source) = &source => {
                self.dir_counts[source.dir] += 1;
                source.dir
            }
            Some(loaded) => {
                let own_dir = self.plane.dirs.all[loaded.dir].1;
                let is_elsewhere = assigned_dir.is_some_and(|dir| !dir.is_reserved() && dir != own_dir);
                if let Some(log) = loaded.log.as_mut().ok().filter(|_| is_elsewhere) {
                    log.mark_overlooked();
                    if assigned_dir.is_some_and(|dir| !self.plane.dirs.contains(dir)) {
                        is_superseded = registration.is_some_and(|it| {
                            it.replicas.len() == 1
                                && it.unclean_epoch > log.latest_epoch().unwrap_or_default()
                        });
                        tracing::warn!(
                            partition = %name, log = %log.dir().display(),
                            "the log directory that last held this replica is missing, and another one has a log of it; \
                             unless you moved that log, it is an old copy: check the mounts and log.dirs"
                        );
                    }
                }
                is_superseded |= loaded.is_emptied && registration.is_some_and(|it| it.replicas.len() == 1);
                loaded.dir
            }
            None => {
                if self.vanished.contains(&name) {
                    tracing::warn!(partition = %name, "a log that had records is missing; other replicas are preferred as leader, and without one it starts empty");
                    is_superseded = registration.is_some_and(|it| it.replicas.len() == 1);
                }
                let is_online = |dir: &usize| !self.plane.dirs.failed.contains(*dir);
                let online_dirs = (0..self.dir_counts.len()).filter(is_online);
                let disks = &self.plane.dirs.space;
                // All directories may be cordoned before the controller learns of it.
                let load = |&dir: &usize| (disks.is_cordoned(dir), disks.level(dir), self.dir_counts[dir]);
                let planned = registration.and_then(|it| balancer::target_dir(&self.plane, it));
                let dir = planned.or_else(|| online_dirs.min_by_key(load)).unwrap_or(0);
                self.dir_counts[dir] += 1;
                dir
            }
        };
        let path = self.plane.dirs.all[dir].0.join(name.to_string());
        let settings = self.settings.for_topic(image, topic.name.as_str());
        NewReplica { key, name, dir, path, settings, is_dir_offline, is_superseded, source }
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
        let strays = jobs.iter().filter_map(|(new_replica, loaded)| {
            let loaded = loaded.as_ref().filter(|loaded| has_other_topic_id(loaded, new_replica.key.0))?;
            Some((loaded.dir, new_replica.name.clone()))
        });
        self.remove_from_checkpoints(strays.collect()).await;
        let (plane, versioned) = (self.plane.clone(), self.versioned.clone());
        let restores = jobs.iter().any(|(new_replica, _)| new_replica.source.is_some());
        let open = move |(new_replica, loaded)| open_partition(&plane, &versioned.image, new_replica, loaded);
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

    /// Runs blocking `work` on every item, on several threads if there are many. Preserves the order.
    async fn run_parallel<T: Send + 'static, R: Send + 'static>(
        &self,
        mut items: Vec<T>,
        work: impl Fn(T) -> R + Clone + Send + 'static,
    ) -> Vec<R> {
        let blocking = &self.plane.options.blocking;
        let chunk_len =
            if items.len() < PARALLEL_ITEMS_MIN { items.len() } else { items.len().div_ceil(DISK_THREADS) };
        let mut running = Vec::new();
        while !items.is_empty() {
            let rest = items.split_off(chunk_len.min(items.len()));
            let (part, work) = (std::mem::replace(&mut items, rest), work.clone());
            running.push(blocking.run(move || part.into_iter().map(work).collect::<Vec<R>>()));
        }
        futures_util::future::join_all(running).await.into_iter().flatten().collect()
    }

    fn assign(&self, image: &Image, partitions: &[Arc<Partition>], fetcher_changes: &mut FetcherChanges) {
        let now = self.plane.options.clock.now();
        for partition in partitions {
            let (topic, index) = partition.key;
            let Some(registration) = image.partition(topic, index) else { continue };
            if self.unrestored.contains(&partition.key) {
                fetcher_changes.stop(partition.key);
                partition.waiters.wake();
                continue;
            }
            let assignment = PartitionAssignment {
                replicas: registration.replicas.to_vec(),
                isr: registration.isr.to_vec(),
                leader: registration.leader,
                leader_epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
            };
            let mut state = partition.write();
            let (node, is_tiered) = (&self.plane.options.node, state.settings.topic.remote.is_enabled);
            balancer::observe(&mut state, registration, *node);
            state.remote.observe_restore(registration.restore(), is_tiered);
            if let Some(log) = &mut state.log {
                let is_in_isr = registration.leader.is_some() && registration.isr.contains(node);
                log.observe_election(registration.unclean_epoch, is_in_isr);
                let first_epoch = registration.restore().map_or(0, |it| it.first_leader_epoch);
                if first_epoch > 0 && registration.leader == Some(*node) {
                    log.forget_inherited_sequences(LeaderEpoch::new(first_epoch));
                }
            }
            let (transition, outcome) = match &self.versioned.zookeeper {
                None => state.assign(now, &assignment),
                Some(view) if view.paused.contains(&partition.key) => {
                    (state.replica.go_offline(), PartitionActions::default())
                }
                Some(_) => {
                    let assigned = state.assign(now, &assignment);
                    if let Some(leader) = state.replica.leader_mut() {
                        leader.set_replicas(&assignment.replicas);
                    }
                    assigned
                }
            };
            // The members of the ISR and the ELR have the leader's history, and must keep their log end offset.
            let is_complete = registration.isr.contains(node) || registration.elr.contains(node);
            if matches!(transition, RoleTransition::BecomeFollower { .. }) {
                let mut log = state.log.as_mut().filter(|_| !is_complete);
                log.iter_mut().for_each(|log| log.claim_first_epoch_if_emptied());
                state.is_unverified = log.is_some_and(|log| log.start_offset() < log.end_offset());
            }
            drop(state);
            match transition {
                RoleTransition::BecomeFollower { leader, epoch } => {
                    fetcher_changes.follow(leader, epoch, partition.clone())
                }
                RoleTransition::BecomeLeader { .. } | RoleTransition::Stop => {
                    fetcher_changes.stop(partition.key)
                }
                RoleTransition::None | RoleTransition::RemainLeader => {}
            }
            let wake = outcome.wake || transition != RoleTransition::None;
            self.plane.run_actions(partition, PartitionActions { wake, ..outcome });
        }
    }

    /// Takes a replica out of service, and queues its log for renaming.
    fn remove_replica(&mut self, partition: &Partition) {
        self.plane.remove(partition.key);
        self.plane.dirs.missing.remove(partition.key);
        let mut state = partition.write();
        let reassigned = self.versioned.image.partition(partition.key.0, partition.key.1);
        let is_unchecked =
            reassigned.is_some_and(|it| balancer::is_replaced_unchecked(&state, it, self.plane.options.node));
        state.replica.go_offline();
        self.dir_counts[state.dir] -= 1;
        // A log that never held a record has no checkpoint entries.
        if state.log.as_ref().is_none_or(|log| log.end_offset() > Offset::ZERO) {
            self.backlog.checkpointed.push((state.dir, partition.name.clone()));
        }
        if let Some(mut log) = state.log.take() {
            // The remaining replicas may lack records that this one has, after an unclean election or if none can lead.
            let is_overlooked = reassigned.is_some_and(|it| {
                log.observe_election(it.unclean_epoch, false) || it.leader.is_none() && log.size_bytes() > 0
            });
            let kind = match reassigned {
                _ if is_overlooked => RemovalKind::Stray("the other replicas may lack its records"),
                _ if self.versioned.has_vanished(partition.key.0) => {
                    RemovalKind::Stray("its topic's znode was removed without a deletion")
                }
                Some(_) if is_unchecked => {
                    RemovalKind::Replaced("the balancer moved the replica without a check for gaps")
                }
                Some(_) => RemovalKind::Reassigned,
                None => RemovalKind::Deleted(partition.key.0),
            };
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

    /// Renames these logs into the trash or for deletion, once no checkpoint has a line for any removed log.
    async fn rename_removed(&mut self, removed: Vec<(TopicPartition, RemovedLog)>) {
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
    async fn remove_from_checkpoints(&self, removed: Vec<(usize, TopicPartition)>) {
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

/// Applies the replication throttle rates and the tiered storage thread counts.
fn apply_limits(plane: &PlaneState, settings: &SettingsResolver, image: &Image) {
    settings.set_rates(image, plane.options.clock.now(), &plane.throttles);
    if let Some(remotes) = &plane.remote_logs {
        remotes.set_threads(settings.remote_threads(image));
    }
}
