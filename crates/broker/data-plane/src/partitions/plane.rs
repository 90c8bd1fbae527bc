//! The state that all parts of the data plane share: the hosted partitions, log directories and links to
//! other components.
//!
//! Partitions are keyed by topic ID and index; names are resolved through the metadata image. The map changes
//! only when replicas are added or removed, and requests hold its read lock only for a lookup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError};
use std::time::Duration;

use cluster_link::BrokerConnections;
use disk::LentFiles;
use locks::{Mutex, MutexGuard, RwLock, watch};
use metadata::Image;
use model::{ErrorCode, LeaderEpoch, MetadataStatus, NodeId, Offset, PartitionIndex, TopicId, is_planted};
use net::task::Tasks;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::deletion_gate::DeletionGate;
use crate::options::DataPlaneOptions;
use crate::partitions::batch_traces::BatchTracer;
use crate::partitions::health::BrokerHealth;
use crate::partitions::integrity_state::IntegrityState;
use crate::partitions::isr_queue::IsrQueue;
use crate::partitions::log_metrics::LogMetrics;
use crate::partitions::moves::DirMoves;
use crate::partitions::partition::{
    FetchingFollower, Partition, PartitionActions, PartitionKey, PartitionState,
};
use crate::partitions::progress::ApplyProgress;
use crate::partitions::remote::RemoteLogManager;
use crate::partitions::repair_status::RepairQueue;
use crate::partitions::schema_validator::SchemaValidator;
use crate::partitions::stalls::Stalls;
use crate::partitions::traffic::RemovedPartitionStats;
use crate::partitions::transactions::TxnHooks;
use crate::partitions::txn_coordinator_client::TxnCoordinatorClient;
use crate::partitions::waiters::{Waiter, WakeOn};
use crate::storage::dirs::{DirOptions, LogDirs};
use crate::storage::disk_space::LowDiskSpace;
use crate::throttle::Throttles;
use crate::trash::BrokerTrash;

/// The interval at which a wait for the metadata checks the broker's health and the controller's confirmations.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// The shared state of the data plane.
pub struct PlaneState {
    /// The dependencies and settings.
    pub options: DataPlaneOptions,
    /// The log directories.
    pub dirs: LogDirs,
    /// The trash.
    pub trash: BrokerTrash,
    /// The deletion hold of a migrated broker.
    pub deletion_gate: Option<Arc<DeletionGate>>,
    /// The replication throttles.
    pub throttles: Throttles,
    /// ISR changes to send to the controller.
    pub isr: IsrQueue,
    /// Pending moves between log directories.
    pub moves: DirMoves,
    /// The damaged replicas.
    pub repairs: RepairQueue,
    /// Traffic counters of removed partitions.
    pub removed_traffic: RemovedPartitionStats,
    /// Sync and compaction metrics.
    pub log_metrics: Arc<LogMetrics>,
    /// The shared tiered storage state, if it is enabled.
    pub remote_logs: Option<Arc<RemoteLogManager>>,
    /// Uploads to the remote storage that are stalled.
    pub stalls: Stalls,
    /// Traces of sampled batches.
    pub tracer: Arc<BatchTracer>,
    /// The interfaces to the transaction and group coordinators.
    pub txn_hooks: TxnHooks,
    /// The interface to the schema registry.
    pub schema_validator: OnceLock<Arc<dyn SchemaValidator>>,
    /// The end of the applied metadata. Also notifies when replicas were created or moved.
    pub applied: watch::Sender<Offset>,
    /// The applier's detailed progress, for requests that wait for their partitions.
    pub progress: watch::Sender<ApplyProgress>,
    /// The broker's health.
    pub health: BrokerHealth,
    /// The damage of logs, and their pending verifications.
    pub integrity: IntegrityState,
    /// The connections on which other replicas are queried about gaps. After a migration, each log may need a query.
    pub gap_connections: BrokerConnections,
    /// A permit for each sync that may hold files.
    pub sync_permits: Arc<Semaphore>,
    /// Segment files that fetch responses hold.
    pub lent_files: Arc<LentFiles>,
    /// Canceled at shutdown.
    pub stop: CancellationToken,
    /// The background tasks.
    pub tasks: Tasks,
    partitions: RwLock<BTreeMap<PartitionKey, Arc<Partition>>>,
    waiting_retention: Mutex<BTreeSet<PartitionKey>>,
}

/// The leader hint in a response (KIP-951).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentLeader {
    /// The leader.
    pub node: NodeId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
}

impl PlaneState {
    /// Creates the state without partitions.
    pub fn new(options: DataPlaneOptions, dirs: DirOptions, trash: BrokerTrash) -> Arc<Self> {
        let remote_logs = options.config.remote.clone().zip(options.store.clone());
        let remote_logs = remote_logs
            .map(|(config, store)| Arc::new(RemoteLogManager::new(store, options.cluster.clone(), config)));
        let sampling_ratio =
            options.config.telemetry.as_ref().map_or(0.0, |telemetry| telemetry.sampling_ratio);
        let syncs_max =
            dirs.disk.open_files().map_or(Semaphore::MAX_PERMITS, |_| disk::descriptors::syncs_max());
        Arc::new(Self {
            sync_permits: Arc::new(Semaphore::new(syncs_max)),
            tracer: Arc::new(BatchTracer::new(sampling_ratio)),
            txn_hooks: TxnHooks::new(Arc::new(TxnCoordinatorClient::new(&options))),
            schema_validator: OnceLock::new(),
            gap_connections: options.broker_connections("gaps"),
            deletion_gate: DeletionGate::open(
                dirs.disk.as_ref(),
                dirs.all.iter().map(|(dir, _)| dir.clone()),
            ),
            dirs: LogDirs::new(dirs, options.node, options.config.log.reserve_bytes),
            trash,
            tasks: Tasks::new(options.faults.clone()),
            options,
            throttles: Throttles::new(),
            isr: IsrQueue::default(),
            moves: DirMoves::default(),
            repairs: RepairQueue::default(),
            removed_traffic: RemovedPartitionStats::default(),
            log_metrics: Arc::default(),
            remote_logs,
            stalls: Stalls::default(),
            applied: watch::Sender::new(Offset::ZERO),
            progress: watch::Sender::default(),
            health: BrokerHealth::default(),
            integrity: IntegrityState::default(),
            lent_files: LentFiles::new(disk::descriptors::lent_files_max()),
            stop: CancellationToken::new(),
            partitions: RwLock::default(),
            waiting_retention: Mutex::default(),
        })
    }

    /// Locks the set of the partitions that may have a retention plan. Take no partition lock while holding it.
    pub fn waiting_retention(&self) -> MutexGuard<'_, BTreeSet<PartitionKey>> {
        self.waiting_retention.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the partition, if this broker hosts it.
    pub fn partition(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).get(&key).cloned()
    }

    /// Returns all partitions, sorted by key.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Visits all partitions in key order, under the map's lock.
    pub fn for_each(&self, visit: impl FnMut(&Arc<Partition>)) {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).values().for_each(visit);
    }

    /// Returns the hosted partitions of one topic.
    pub fn partitions_of(&self, topic: TopicId) -> Vec<Arc<Partition>> {
        let all = (topic, PartitionIndex::new(i32::MIN))..=(topic, PartitionIndex::new(i32::MAX));
        let partitions = self.partitions.read().unwrap_or_else(PoisonError::into_inner);
        partitions.range(all).map(|(_, partition)| partition.clone()).collect()
    }

    /// Adds partitions.
    pub fn insert(&self, new: impl IntoIterator<Item = Arc<Partition>>) {
        let mut partitions = self.partitions.write().unwrap_or_else(PoisonError::into_inner);
        partitions.extend(new.into_iter().map(|partition| (partition.key, partition)));
    }

    /// Removes a partition.
    pub fn remove(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        let removed = self.partitions.write().unwrap_or_else(PoisonError::into_inner).remove(&key);
        self.set_damaged(key, false);
        self.options.broker.report_verified(key, None);
        self.integrity.reported().remove(&key);
        removed.inspect(|partition| self.removed_traffic.add(&partition.name.topic, &partition.traffic))
    }

    /// Sets whether a replica is reported as damaged, and repaired. It does no IO, and may run under the partition's lock.
    pub fn set_damaged(&self, key: PartitionKey, is_damaged: bool) {
        self.options.broker.report_damage(key, is_damaged);
        self.repairs.set_damaged(key, is_damaged);
    }

    /// Whether another replica of a partition could have been elected.
    pub fn has_successor(&self, image: &Image, (topic, index): PartitionKey) -> bool {
        let is_other = |node: &NodeId| *node != self.options.node;
        // A stalled image does not show that an ELR member has returned.
        let is_available = |node: &NodeId| {
            image.broker(*node).is_some_and(|it| !it.fenced)
                || self.health.is_degraded(|it| it.is_image_stalled)
        };
        image
            .partition(topic, index)
            .is_some_and(|it| it.isr.iter().any(is_other) || it.elr.iter().any(is_available))
    }

    /// Looks up the partition of a request, or returns the error code for the client.
    pub fn find(&self, image: &Image, topic: TopicId, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let index = PartitionIndex::new(index);
        match self.partition((topic, index)) {
            Some(_) if self.health.is_replaced() && self.has_successor(image, (topic, index)) => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(partition) => Ok(partition),
            None if image.partition(topic, index).is_some() => Err(ErrorCode::NotLeaderOrFollower),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Returns the partition's leader according to `image`.
    pub fn current_leader(image: &Image, topic: TopicId, index: i32) -> Option<CurrentLeader> {
        let partition = image.partition(topic, PartitionIndex::new(index))?;
        Some(CurrentLeader { node: partition.leader?, epoch: partition.leader_epoch })
    }

    /// Checks that a producer may append in log directory `dir`. Must not be called under a partition lock.
    pub fn check_disk_space(&self, dir: usize, now: model::Millis) -> Result<(), LowDiskSpace> {
        self.dirs.check_append(dir, &self.trash, self, now)
    }

    /// Returns the bytes that log directory `dir` can take before trash entries are evicted, or `u64::MAX` if that is
    /// unknown. Blocks on the file system, and must not be called under a partition lock.
    pub fn bytes_until_eviction(&self, dir: usize) -> u64 {
        self.dirs.bytes_until_eviction(dir, &self.trash)
    }

    /// Whether the balancer is moving the partition, or its leadership.
    pub fn is_moved_by_balancer(&self, (topic, index): PartitionKey) -> bool {
        self.options
            .published
            .get()
            .image
            .partition(topic, index)
            .is_some_and(|it| it.running_move().is_some())
    }

    /// Whether the first metadata step has assigned the loaded logs to partitions. Until then, neither
    /// checkpoints nor the clean-shutdown marker may be written.
    pub fn has_applied_metadata(&self) -> bool {
        *self.applied.borrow() > Offset::ZERO
    }

    /// Returns whether this broker may act on the configs that it has applied for `topic`, or on its own for `None`. A user
    /// may have changed them to stop a removal. Call it under the partition lock, because the wait for that can be long.
    pub fn metadata_status(&self, topic: Option<TopicId>) -> MetadataStatus {
        if is_planted!(StaleMetadataDeletes) {
            return MetadataStatus::Current;
        }
        let published = self.options.published.get();
        let has_configs = self.progress.borrow().has_configs(&published, self.options.node, topic);
        if !has_configs || self.health.is_stalled() {
            return MetadataStatus::Stale;
        }
        self.options.broker.metadata_status(published.end_offset)
    }

    /// Waits until the status is not `Stale`. Returns `false` if the topic is deleted or the node stops.
    pub async fn wait_for_metadata(&self, topic: Option<TopicId>) -> bool {
        let mut progress = self.progress.subscribe();
        loop {
            if topic.is_some_and(|topic| self.options.published.get().image.topic_by_id(topic).is_none()) {
                return false;
            }
            if self.metadata_status(topic) != MetadataStatus::Stale {
                return true;
            }
            let changed = tokio::time::timeout(STATUS_INTERVAL, progress.changed());
            if self.stop.run_until_cancelled(changed).await.is_none() {
                return false;
            }
        }
    }

    /// Makes a degraded follower ineligible for an ISR to which the controller would not admit it.
    pub fn restrict_degraded(
        &self,
        mut follower: FetchingFollower,
        (topic, index): PartitionKey,
        state: &PartitionState,
    ) -> FetchingFollower {
        if follower.is_degraded && !self.options.broker.controller_ignores_health() {
            let (published, node) = (self.options.published.get(), follower.node);
            let (image, min_isr) = (&published.image, state.settings.leader.min_isr);
            follower.eligible &= image
                .partition(topic, index)
                .is_none_or(|it| it.isr.contains(&node) || !image.excludes_from_isr(it, node, min_isr));
        }
        follower
    }

    /// Runs the actions of a replication step. Must not be called under the partition lock.
    pub fn run_actions(&self, partition: &Arc<Partition>, actions: PartitionActions) {
        self.run_actions_for(partition, actions, None);
    }

    /// Like `run_actions`, but does not wake `subscriber`, which caused the step.
    pub fn run_actions_for(
        &self,
        partition: &Arc<Partition>,
        actions: PartitionActions,
        subscriber: Option<&Arc<Waiter>>,
    ) {
        if let Some(proposal) = actions.proposal {
            self.isr.propose(partition.clone(), proposal);
        }
        let (has_grown, has_committed) =
            (actions.has_grown || actions.wake, actions.has_committed || actions.wake);
        let skipped = match (has_grown, has_committed) {
            (false, false) => return,
            (true, false) => Some(WakeOn::Commits),
            (false, true) => Some(WakeOn::Appends),
            (true, true) => None,
        };
        if has_committed {
            partition.trace_commits(&self.tracer);
        }
        partition.waiters.wake_except(skipped, subscriber);
    }

    /// Schedules the deletion of a log's retired segment files, after a delay for reads in progress.
    pub fn schedule_deletes(&self, state: &mut PartitionState) {
        let due = self.options.clock.now().after(state.settings.topic.file_delete_delay);
        self.dirs.pending_deletes.schedule(due, state.log.iter_mut().flat_map(log::Log::take_deleted_files));
    }

    /// Waits until the metadata comes from the quorum instead of ZooKeeper. Returns `false` if the node stops first.
    pub async fn wait_for_quorum(&self) -> bool {
        let mut published = self.options.published.clone();
        let switched = published.wait_for(|versioned| versioned.zookeeper.is_none());
        self.stop.run_until_cancelled(switched).await.flatten().is_some()
    }
}
