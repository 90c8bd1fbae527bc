//! The data plane: hosts this broker's partitions and handles the requests about records, like Kafka's
//! `ReplicaManager`.
//!
//! It learns leaders and configs only from metadata steps, which arrive in log order. It sends requests to
//! the controller through the link that it is given, and never accesses the quorum.
//!
//! ```text
//!   requests      request handlers, one file per API
//!   apply         applies metadata steps to partitions, as `apply-plan` decides
//!   maintenance   periodic tasks: flush, retention, compaction, tiering
//!   repair        repairs damaged logs from other replicas or the remote storage
//!   replication   replica fetchers, ISR changes, moves between log directories
//!   integrity     verification of logs, the scrub, comparison of replicas
//!   share         share partitions and share sessions
//!   partitions    the hosted partitions, and the state that the modules above share
//!   trash         the trash, and the recent settings that decide what goes there
//!   storage       log directories
//! ```

mod apply;
mod deletion_gate;
mod faults;
mod health_monitor;
mod inspect;
mod integrity;
mod load_report;
mod log_starts;
mod maintenance;
mod majority_access;
mod options;
mod partitions;
mod repair;
mod replication;
mod requests;
mod reserve;
mod settings;
mod share;
mod storage;
mod throttle;
mod trash;
mod trash_copy;
mod trash_listing;
mod trash_space;
mod trash_verification;

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use auth::RequestContext;
use cluster_link::MetadataUpdate;
use model::{ProducerId, TopicId, TopicName, TopicPartition};
use net::{Faults, HandlerResult, NetworkThreads, Reply};
use wire::inventory::{Inventory, ReportedLogEnd};
use wire::messages::{
    FetchRequest, InitProducerIdRequest, ProduceRequest, RequestKind, ResponseKind, WriteTxnMarkersRequest,
};

use crate::apply::MetadataApplier;
pub use crate::deletion_gate::DeletionGate;
pub use crate::faults::{FaultKind, OpenTransaction, ReplicaFault};
pub use crate::inspect::{LogInspection, PartitionInspection, PartitionRole};
pub use crate::majority_access::{AllowingBroker, check_majority_access};
pub use crate::options::{DataPlaneError, DataPlaneOptions};
pub use crate::partitions::batch_traces::{
    AppendTiming, BatchTrace, BatchTraceEvent, FetchRecipient, TraceStage,
};
pub use crate::partitions::integrity_state::IntegrityInspection;
pub use crate::partitions::isr_queue::IsrCounts;
pub use crate::partitions::leader_handle::{
    LeaderAppendInfo, LeaderHandle, LeaderHandleError, LogOffsets, MirrorWriteError, MirroredLog,
};
pub use crate::partitions::log_metrics::{CleanerBacklog, CleanerInspection, LogMetricsInspection};
use crate::partitions::plane::PlaneState;
pub use crate::partitions::remote::{RemoteInspection, RemoteLogTotals};
pub use crate::partitions::repair_status::RepairCounts;
pub use crate::partitions::schema_validator::{SchemaError, SchemaValidator, UnvalidatedBatch};
pub use crate::partitions::stalls::{Stall, StallCause};
pub use crate::partitions::traffic::{TrafficByTopic, TrafficCounter, TrafficCounts};
pub use crate::partitions::transactions::{
    MarkerAppended, MarkerWriter, TxnVerifier, VerificationRequest, VerificationResult,
};
pub use crate::partitions::txn_coordinator_client::{
    ADD_PARTITIONS_VERSION, TxnCoordinatorClient, add_partitions_request, parse_add_partitions_response,
};
pub use crate::partitions::verify::TxnParticipant;
pub use crate::partitions::waiters::Waiter;
pub use crate::repair::LossPlan;
use crate::replication::fetchers::ReplicaFetcherManager;
use crate::requests::fetch::FetchSessionCache;
pub use crate::requests::hints::add_leader_hints;
use crate::requests::producer_ids::ProducerIdManager;
pub use crate::reserve::reserve_bytes;
use crate::settings::SettingsResolver;
use crate::share::SharePartitionManager;
use crate::share::dlq::DlqWriter;
pub use crate::share::persister::{ShareKey, ShareState, StateBatch, StatePersister};
pub use crate::share::stats::{ShareCounter, ShareCounts, SharesInspection};
pub use crate::storage::dirs::DirOptions;
use crate::storage::open::{LoadOptions, LoadedLogs};
use crate::trash::BrokerTrash;
pub use crate::trash_copy::TrashCopyError;
pub use crate::trash_space::SpaceShortage;

/// The data plane of one broker.
pub struct DataPlane {
    plane: Arc<PlaneState>,
    /// The fetch session cache.
    sessions: Arc<FetchSessionCache>,
    /// The current block of producer IDs.
    producer_ids: Arc<ProducerIdManager>,
    /// The share partitions and share sessions.
    shares: Arc<SharePartitionManager>,
    /// Steps arrive one at a time, so the lock is uncontended.
    applier: tokio::sync::Mutex<MetadataApplier>,
    /// The logs that lost records before this start.
    damaged_logs: Vec<TopicPartition>,
    /// The logs found at startup.
    inventory: Inventory,
}

/// Minimum number of threads that close logs. They mostly wait for syncs, which the disk can batch.
const CLOSE_THREADS_MIN: usize = 8;
const RESTORE_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the number of threads that open and close logs, according to the current metadata.
fn threads(options: &DataPlaneOptions, dirs: usize) -> usize {
    let settings = SettingsResolver::new(options.node, options.config.clone());
    settings.recovery_threads(&options.published.get().image) * dirs
}

/// Returns the end of each log that could be opened, without its suspect records.
fn log_ends(opened: &LoadedLogs) -> Vec<(&TopicName, ReportedLogEnd)> {
    let logs = opened.logs.iter().filter_map(|(name, loaded)| Some((name, loaded.log.as_ref().ok()?)));
    logs.map(|(name, log)| {
        let (topic_id, offset) = (log.topic_id(), log.trusted_end_offset());
        let epoch =
            log.epoch_at(offset.plus(-1)).or(log.latest_epoch().filter(|_| offset == log.end_offset()));
        (&name.topic, ReportedLogEnd { partition: name.partition, topic_id, epoch, offset })
    })
    .collect()
}

impl DataPlane {
    /// Opens the existing logs. Partitions are served from the first metadata step on.
    pub async fn open(options: DataPlaneOptions, dirs: DirOptions) -> Result<Arc<Self>, DataPlaneError> {
        let threads = threads(&options, dirs.all.len());
        let (disk, all, clock, seed) =
            (dirs.disk.clone(), dirs.all.clone(), options.clock.clone(), options.seed);
        let trash = options.blocking.run(move || BrokerTrash::open(disk, &all, clock, seed)).await;
        let plan = LoadOptions {
            trash: trash.dirs.clone(),
            remote_dir: options.config.remote.as_ref().and_then(config::RemoteConfig::directory),
            disk: dirs.disk.clone(),
            dirs: dirs.all.iter().map(|(dir, _)| dir.clone()).collect(),
            options: SettingsResolver::before_metadata(&options.config).log,
            was_clean: options.was_clean,
            lost_power: options.lost_power,
            threads: if options.blocking.has_threads() { threads.max(2) } else { 1 },
        };
        let opened = options.blocking.run(move || storage::open::open_all(&plan)).await?;
        let inventory = opened.inventory(dirs.absent.is_empty()).with_ends(&log_ends(&opened));
        let LoadedLogs { logs, failed, vanished, .. } = opened;
        let damaged = logs.iter().filter(|(_, found)| found.has_lost_records);
        let damaged_logs: Vec<_> = damaged.map(|(partition, _)| partition.clone()).collect();
        if !damaged_logs.is_empty() {
            // A full disk may have prevented the manifests from storing the loss.
            dirs.running.remove();
        }
        let node = options.node;
        let fetchers = Arc::new(ReplicaFetcherManager::new(options.config.replication.fetchers));
        let sessions = FetchSessionCache::new(options.config.network.fetch_sessions_max as usize, seed);
        let plane = PlaneState::new(options, dirs, trash);
        for (dir, error) in failed {
            tracing::error!(%node, %error, "a log directory cannot be used");
            plane.dirs.failed.report(dir);
        }
        // Must happen before the broker registers and reports its online directories.
        maintenance::failed_dirs::handle_failures(&plane, &fetchers);
        let applier =
            tokio::sync::Mutex::new(MetadataApplier::new(plane.clone(), fetchers.clone(), logs, vanished));
        let shares = Arc::<SharePartitionManager>::default();
        let data = Arc::new(Self {
            plane: plane.clone(),
            sessions: Arc::new(sessions),
            producer_ids: Arc::default(),
            shares: shares.clone(),
            applier,
            damaged_logs,
            inventory,
        });
        plane.tasks.spawn("the health monitor", health_monitor::run(plane.clone()));
        plane.tasks.spawn("the damage monitor", integrity::monitor::run(plane.clone()));
        plane.tasks.spawn("the scrub", integrity::scrub::run(plane.clone()));
        plane.tasks.spawn("the ISR manager", replication::isr::run(plane.clone()));
        plane.tasks.spawn("log maintenance", maintenance::periodic::run(plane.clone()));
        plane.tasks.spawn("the log cleaner", maintenance::cleaner::run(plane.clone()));
        plane.tasks.spawn("the disk space monitor", maintenance::disk_space::run(plane.clone()));
        plane.tasks.spawn("trash maintenance", maintenance::trash::run(plane.clone()));
        plane.tasks.spawn("the comparison of settings", maintenance::peer_compression::run(plane.clone()));
        plane.tasks.spawn("the log directory reporter", maintenance::dir_reports::run(plane.clone()));
        plane.tasks.spawn("the remote log manager", maintenance::remote::run(plane.clone()));
        plane.tasks.spawn(
            "the log directory failure handler",
            maintenance::failed_dirs::run(plane.clone(), fetchers),
        );
        plane.tasks.spawn("the verification for moves", integrity::moves::run(plane.clone()));
        plane.tasks.spawn("log repair", repair::run(plane.clone()));
        plane.tasks.spawn("the log directory mover", replication::moves::run(plane.clone()));
        plane.tasks.spawn("share partition maintenance", share::run(plane.clone(), shares));
        plane.tasks.spawn("the retry of restores", retry_restores(Arc::downgrade(&data), plane.clone()));
        plane.tasks.spawn("the first catch-up", complete_catch_up(Arc::downgrade(&data), plane.clone()));
        Ok(data)
    }

    /// Returns the deletion hold that the broker started with, if any.
    pub fn deletion_gate(&self) -> Option<Arc<DeletionGate>> {
        self.plane.deletion_gate.clone()
    }

    /// Returns the logs that lost records. They may lack acknowledged records, even after a clean shutdown.
    pub fn damaged_logs(&self) -> &[TopicPartition] {
        &self.damaged_logs
    }

    /// Returns the logs found at startup, which the broker reports when it registers. Missing logs are created
    /// only after that, so a crash in between cannot hide their loss from the controller.
    pub fn inventory(&self) -> &Inventory {
        &self.inventory
    }

    /// Takes `dir` offline because it disappeared or was replaced. Returns false if it is not a log
    /// directory.
    pub fn fail_dir(&self, dir: &Path, reason: &str) -> bool {
        let index = self.plane.dirs.all.iter().position(|(path, _)| path == dir);
        if let Some(index) = index {
            tracing::error!(node = %self.plane.options.node, dir = %dir.display(), reason, "a log directory vanished");
            self.plane.dirs.failed.report(index);
        }
        index.is_some()
    }

    /// Returns a log that shows `image` to be older than the partitions. Call before the first metadata step.
    pub async fn log_ahead_of(&self, image: &metadata::Image) -> Option<std::path::PathBuf> {
        let ahead = self.applier.lock().await.log_ahead_of(image);
        // A migration has checked the metadata, but not the leader epoch of each batch.
        ahead.filter(|_| !self.plane.trash.context.is_migrating())
    }

    /// Applies a metadata step. Call once per step, in log order, and await each call.
    pub async fn apply(&self, step: &MetadataUpdate) {
        self.applier.lock().await.apply(step).await;
    }

    /// Creates or renames some of the logs that earlier steps queued. Call between steps. Returns whether
    /// more remain.
    pub async fn process_backlog(&self) -> bool {
        self.applier.lock().await.process_backlog().await
    }

    /// Returns the node's worker threads.
    pub fn threads(&self) -> &NetworkThreads {
        &self.plane.options.threads
    }

    /// Returns the handle to which panics of the node's tasks are reported.
    pub fn faults(&self) -> &Faults {
        &self.plane.options.faults
    }

    /// Returns handles to the partitions of `topic` that this broker leads, for its coordinators.
    pub fn leaders(&self, topic: TopicId) -> Vec<LeaderHandle> {
        LeaderHandle::for_topic(&self.plane, topic)
    }

    /// Waits until this broker leads restored partitions with unresolved transactions, and returns them.
    pub async fn wait_for_unresolved_transactions(&self) -> Vec<LeaderHandle> {
        LeaderHandle::wait_for_unresolved(&self.plane).await
    }

    /// Handles a request about records. Appends happen before this returns, so that pipelined batches keep
    /// their order. Waiting for replication is the second stage of the response.
    pub async fn handle(&self, ctx: RequestContext, request: Box<RequestKind>) -> HandlerResult {
        use RequestKind as K;
        let plane = &self.plane;
        // Rare or large requests are boxed, because this future is as large as its largest branch.
        match *request {
            K::Produce(request) => requests::produce::handle(plane, &ctx, request).await,
            K::Fetch(request) => requests::fetch::handle(plane, &self.sessions, &ctx, request).await,
            K::ShareFetch(request) => {
                Box::pin(requests::share::fetch(plane, &self.shares, ctx, request)).await
            }
            K::ShareAcknowledge(request) => {
                Box::pin(requests::share::acknowledge(plane, &self.shares, ctx, request)).await
            }
            K::ListOffsets(request) => {
                respond_later(requests::list_offsets::handle(plane.clone(), ctx, request))
            }
            K::DeleteRecords(request) => {
                respond_later(requests::delete_records::handle(plane.clone(), ctx, request))
            }
            K::DescribeLogDirs(request) => {
                respond_later(requests::log_dirs::handle(plane.clone(), ctx, request))
            }
            K::AlterReplicaLogDirs(request) => {
                respond_later(requests::alter_replica_log_dirs::handle(plane.clone(), ctx, request))
            }
            K::OffsetForLeaderEpoch(request) => {
                respond_later(requests::leader_epoch::handle(plane.clone(), ctx, request))
            }
            K::WriteTxnMarkers(request) => Box::pin(self.write_txn_markers(&ctx, request)).await,
            K::DescribeProducers(request) => {
                respond_later(requests::describe_producers::handle(plane.clone(), ctx, request))
            }
            wire::other_requests!(Records) => unreachable!("the API table routes only record requests here"),
        }
    }

    /// Handles consecutive Produce requests of one connection with one write per partition. It takes at least one of
    /// `requests`, and returns the results of those that it took.
    pub async fn handle_pipelined(
        &self,
        contexts: &[RequestContext],
        requests: &mut std::vec::IntoIter<ProduceRequest>,
    ) -> Vec<HandlerResult> {
        requests::produce::handle_pipelined(&self.plane, contexts, requests).await
    }

    /// Handles the fetch of a throttled consumer: returns no records, but keeps its fetch session valid.
    pub async fn handle_throttled_fetch(&self, ctx: &RequestContext, request: FetchRequest) -> HandlerResult {
        requests::fetch::handle_throttled(&self.plane, &self.sessions, ctx, request).await
    }

    /// Handles WriteTxnMarkers from a local or remote transaction coordinator.
    pub async fn write_txn_markers(
        &self,
        ctx: &RequestContext,
        request: WriteTxnMarkersRequest,
    ) -> HandlerResult {
        requests::write_txn_markers::handle(&self.plane, ctx, request).await
    }

    /// Handles InitProducerId without a transactional ID.
    pub fn init_producer_id(&self, ctx: RequestContext, request: InitProducerIdRequest) -> HandlerResult {
        let (ids, plane) = (self.producer_ids.clone(), self.plane.clone());
        respond_later(requests::producer_ids::handle(ids, plane, ctx, request))
    }

    /// Returns a client for remote transaction coordinators.
    pub fn txn_coordinator_client(&self) -> TxnCoordinatorClient {
        TxnCoordinatorClient::new(&self.plane.options)
    }

    /// Replaces the transaction verifier, which by default contacts the coordinator over the network.
    pub fn set_txn_verifier(&self, verifier: Arc<dyn TxnVerifier>) {
        self.plane.txn_hooks.set_verifier(verifier);
    }

    /// Sets the writer of transaction markers for `__consumer_offsets`.
    pub fn set_marker_writer(&self, writer: Arc<dyn MarkerWriter>) {
        self.plane.txn_hooks.set_writer(writer);
    }

    /// Sets the validator for topics with schema validation. Only the first call has an effect.
    pub fn set_schema_validator(&self, validator: Arc<dyn SchemaValidator>) {
        self.plane.schema_validator.get_or_init(|| validator);
    }

    /// Sets the persister of share partition state.
    pub fn set_share_persister(&self, persister: Arc<dyn StatePersister>) {
        self.shares.set_services(persister, Arc::new(DlqWriter::new(&self.plane.options)));
    }

    /// Returns the share group metrics of this broker.
    pub fn inspect_shares(&self) -> SharesInspection {
        self.shares.inspect()
    }

    /// Allocates a new producer ID. Returns `None` if the controller provides no block.
    pub async fn allocate_producer_id(&self) -> Option<ProducerId> {
        self.producer_ids.allocate(&self.plane).await
    }

    /// Stops the fetchers, then flushes and closes every log. Returns whether all closed cleanly, so that the
    /// clean-shutdown marker may be written.
    pub async fn stop(&self) -> bool {
        self.plane.stop.cancel();
        self.plane.tasks.join_all().await;
        self.applier.lock().await.finish_removals().await;
        let plane = self.plane.clone();
        self.plane.options.blocking.run(move || maintenance::trash::write_history(&plane)).await;
        let threads = threads(&self.plane.options, self.plane.dirs.all.len());
        maintenance::periodic::close_all(&self.plane, threads.max(CLOSE_THREADS_MIN)).await
            && !self.plane.dirs.failed.is_any()
    }
}

fn respond_later<R: Into<ResponseKind>>(handling: impl Future<Output = R> + Send + 'static) -> HandlerResult {
    HandlerResult::Later(Box::pin(async move { Reply::message(handling.await) }))
}

/// Notes that the metadata has caught up, and renames the logs that are still unclaimed then.
async fn complete_catch_up(data: Weak<DataPlane>, plane: Arc<PlaneState>) {
    if !wait_until_unfenced(&plane).await {
        return;
    }
    plane.progress.send_modify(|progress| progress.has_caught_up = true);
    // Kafka leaves such logs alone in ZooKeeper mode, and its older releases cannot start next to a renamed one.
    let is_complete = plane.options.published.get().zookeeper.is_none()
        || (plane.wait_for_quorum().await && wait_until_unfenced(&plane).await);
    let Some(data) = data.upgrade().filter(|_| is_complete) else { return };
    data.applier.lock().await.rename_strays().await;
}

/// Waits until the controller has unfenced this broker, and the metadata up to then is applied. Returns `false` if the
/// node stops first.
async fn wait_until_unfenced(plane: &PlaneState) -> bool {
    let mut broker = plane.options.broker.clone();
    let completed = async {
        broker.unfenced().await?;
        let end = plane.options.published.get().end_offset;
        plane.applied.subscribe().wait_for(|applied| *applied >= end).await.ok().map(drop)
    };
    plane.stop.run_until_cancelled(completed).await.flatten().is_some()
}

/// Repeats failed restores until the node stops.
async fn retry_restores(data: Weak<DataPlane>, plane: Arc<PlaneState>) {
    while plane.stop.run_until_cancelled(tokio::time::sleep(RESTORE_RETRY_INTERVAL)).await.is_some() {
        let Some(data) = data.upgrade() else { return };
        data.applier.lock().await.retry_restores().await;
    }
}

#[cfg(test)]
mod tests;
