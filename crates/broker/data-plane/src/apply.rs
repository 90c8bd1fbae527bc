//! Applies metadata steps to partitions: observes the local state, and executes the actions that `apply-plan` returns.
//!
//! Steps arrive one at a time, in log order, and the backlog is processed in rounds between them. The submodules have the
//! locking, the disk IO and its error handling for each kind of action.
//!
//! Invariant: only the applier adds and removes hosted partitions, so a plan stays valid while it runs.

mod balancer;
mod configs;
mod creation;
mod mirror;
mod new_replica;
mod removal;
pub(crate) mod restore;
mod roles;
mod stored_basis;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::path::PathBuf;
use std::sync::Arc;

use apply_plan::backlog::LogDirBacklog;
use apply_plan::balancer::IncomingMoves;
use apply_plan::step::{self, Action, LocalState, ReplicaPresence, StepPlan};
use apply_plan::{BrokerView, ZooKeeperMode, placement};
use cluster_link::{MetadataUpdate, VersionedImage};
use log::Log;
use metadata::{Image, MetadataDelta};
use model::TopicPartition;

use crate::apply::configs::apply_limits;
use crate::apply::removal::RemovedLog;
use crate::maintenance::remote::deleted_topics;
use crate::partitions::partition::PartitionKey;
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
    /// The number of partitions in each log directory. It is negative if a moved replica is removed before its move is counted.
    dir_counts: Vec<isize>,
    /// The metadata of the last step.
    versioned: Arc<VersionedImage>,
    backlog: LogDirBacklog<RemovedLog>,
    /// The replicas that are offline because a restore in place failed.
    unrestored: BTreeSet<PartitionKey>,
    /// The replicas of restored topics that have no log yet, each with the time of its next attempt.
    unopened: BTreeMap<PartitionKey, model::Millis>,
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
        let (versioned, backlog, unrestored, unopened, incoming) = Default::default();
        Self {
            plane,
            fetchers,
            settings,
            loaded,
            moving,
            vanished,
            dir_counts,
            versioned,
            backlog,
            unrestored,
            unopened,
            incoming,
        }
    }

    /// Returns a log loaded at startup whose records are from a leader epoch that its offline partition has not reached.
    ///
    /// If no log confirms such an epoch, their batches are recorded as damage instead.
    pub fn log_ahead_of(&mut self, image: &Image) -> Option<PathBuf> {
        let is_ahead = |key, log: &Log| {
            log.last_fetched_epoch().is_some_and(|it| placement::is_ahead_of(image, key, it))
        };
        let logs = self.loaded.iter_mut().filter_map(|(name, loaded)| {
            let log = loaded.log.as_mut().ok()?;
            Some(((log.topic_id()?, name.partition), log))
        });
        let mut ahead: Vec<_> = logs.filter(|(key, log)| is_ahead(*key, log)).collect();
        for (_, log) in &mut ahead {
            if log.confirms_latest_epoch().unwrap_or(true) {
                return Some(log.dir().to_owned());
            }
        }
        for (_, log) in &mut ahead {
            if let Err(error) = log.reject_latest_epoch() {
                tracing::error!(dir = %log.dir().display(), %error, "cannot record a corrupt leader epoch as damage");
            }
        }
        ahead.into_iter().find(|(key, log)| is_ahead(*key, log)).map(|(_, log)| log.dir().to_owned())
    }

    /// Applies one step. Its disk work is complete on return if it fits one round.
    pub async fn apply(&mut self, step: &MetadataUpdate) {
        let (image, changes) = (&step.versioned.image, &step.changes);
        self.versioned = step.versioned.clone();
        self.count_moves();
        let (retention, min_free) = self.settings.trash(image);
        self.plane.trash.context.update(retention, image.purges().next_back().map_or(0, |it| it.time));
        let StepPlan { actions, queued, starts_round } =
            step::plan(self.view(), changes, &self.observe(changes));
        self.execute(actions).await;
        self.vanished.clear();
        self.plane.dirs.space.set_trash_min_free(min_free, self.settings.majority_reserve(image));
        self.backlog.add(&queued);
        let mut completed = Vec::new();
        if starts_round || self.has_removals() {
            completed = self.next_round().await;
        }
        self.plane.progress.send_modify(|progress| {
            progress.applied = step.versioned.clone();
            progress.creating.extend(queued);
            completed.iter().for_each(|key| _ = progress.creating.remove(key));
        });
        self.plane.applied.send_replace(step.versioned.end_offset);
        self.plane.health.applier.set();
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

    /// Renames the logs that no partition has claimed once the metadata has caught up.
    pub async fn rename_strays(&mut self) {
        let strays = take(&mut self.loaded);
        self.rename_as_strays(strays).await;
    }

    /// Repeats the restores that failed.
    pub async fn retry_restores(&mut self) {
        let mut failed = take(&mut self.unrestored);
        failed.extend(self.reopen_replicas().await);
        let hosted: Vec<_> = failed.into_iter().filter(|key| self.plane.partition(*key).is_some()).collect();
        if !hosted.is_empty() {
            self.execute(step::plan_roles(self.view(), hosted, BTreeSet::new())).await;
        }
    }

    /// Renames all removed logs. The next startup could treat them as stray logs, which never expire.
    pub async fn finish_removals(&mut self) {
        let removed = take(&mut self.backlog.removed);
        self.rename_removed(removed.into_iter().collect()).await;
    }

    /// Returns the replicas whose creation ended with this round.
    async fn next_round(&mut self) -> Vec<PartitionKey> {
        if let Some(round) = self.backlog.next_creations() {
            self.execute(step::plan_creation(self.view(), &round)).await;
            return round.completed;
        }
        let removed = self.backlog.next_removals();
        self.rename_removed(removed).await;
        Vec::new()
    }

    /// Collects the local state that concerns `changes`.
    fn observe(&self, changes: &MetadataDelta) -> LocalState<'_> {
        let plane = &self.plane;
        let presence = |key| match plane.partition(key) {
            Some(_) if plane.dirs.missing.contains(key) => Some(ReplicaPresence::DirMissing),
            Some(_) => Some(ReplicaPresence::Hosted),
            None => self.backlog.will_create(key).then_some(ReplicaPresence::Queued),
        };
        let deleted = changes.topics_deleted.keys().flat_map(|topic| plane.partitions_of(*topic));
        let keys = deleted.map(|it| it.key).chain(changes.partitions.iter().copied());
        let unclaimed =
            self.loaded.iter().filter_map(|(name, it)| Some((name, it.log.as_ref().ok()?.topic_id()?)));
        LocalState {
            is_first_step: !plane.has_applied_metadata(),
            replicas: keys.filter_map(|key| Some((key, presence(key)?))).collect(),
            unclaimed: unclaimed.collect(),
            dirs: plane.dirs.all.iter().map(|(_, id)| *id).collect(),
            incoming: &self.incoming,
        }
    }

    async fn execute(&mut self, actions: Vec<Action>) {
        let mut fetcher_changes = FetcherChanges::default();
        let mut failed_restores = BTreeSet::new();
        for action in actions {
            match action {
                Action::DeleteRemoteFolder(topic) => {
                    deleted_topics::schedule(&self.plane, &self.plane.partitions_of(topic));
                }
                Action::ConfigureBroker => self.configure_broker(),
                Action::InheritSettings { from, to } => self.plane.trash.history.inherit(from, to),
                Action::ConfigureTopic(topic) => self.configure_topic(topic).await,
                Action::RemoveReplica(key) => {
                    fetcher_changes.stop(key);
                    self.remove_replica(key);
                }
                Action::RemoveUnclaimed(name, kind) => self.remove_unclaimed(name, kind),
                Action::RenameLogs(names) => self.rename_logs(&names).await,
                Action::RenameAllLogs => self.finish_removals().await,
                Action::OpenReplicas(keys) => self.open_replicas(&keys).await,
                Action::RestoreInPlace(restores) => {
                    failed_restores = restore::in_place(&self.plane, &self.versioned, &restores).await;
                }
                Action::TruncateMirrored(truncations) => mirror::truncate(&self.plane, &truncations).await,
                Action::AssignRoles(keys) if keys.is_empty() => failed_restores.clear(),
                Action::AssignRoles(keys) => {
                    let failed = take(&mut failed_restores);
                    // A new follower may truncate its log.
                    locks::may_block(|| self.assign_roles(&keys, &failed, &mut fetcher_changes));
                }
                Action::UpdateFetchers(brokers) => {
                    self.fetchers.change(&self.plane, take(&mut fetcher_changes), &brokers);
                }
                Action::Balancer(action) => self.follow_move(action),
            }
            self.plane.health.applier.set();
        }
    }

    fn count_moves(&mut self) {
        for (from, to) in self.plane.moves.take_completed() {
            self.dir_counts[from] -= 1;
            self.dir_counts[to] += 1;
        }
    }

    /// Runs blocking `work` on every item, on several threads if there are many. Preserves the order.
    async fn run_parallel<T: Send + 'static, R: Send + 'static>(
        &self,
        mut items: Vec<T>,
        work: impl Fn(T) -> R + Clone + Send + 'static,
    ) -> Vec<R> {
        let (blocking, plane) = (&self.plane.options.blocking, self.plane.clone());
        let work = move |item: T| {
            let result = work(item);
            plane.health.applier.set();
            result
        };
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

    fn view(&self) -> BrokerView<'_> {
        broker_view(&self.plane, &self.versioned)
    }
}

fn broker_view<'a>(plane: &PlaneState, versioned: &'a VersionedImage) -> BrokerView<'a> {
    let zookeeper =
        versioned.zookeeper.as_ref().map(|it| ZooKeeperMode { paused: &it.paused, vanished: &it.vanished });
    BrokerView { node: plane.options.node, image: &versioned.image, zookeeper }
}
