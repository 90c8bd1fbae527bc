//! Starts the broker role: the data plane, the coordinators and the registration.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::{
    BrokerConnections, BrokerDescription, BrokerLifecycle, BrokerState, ControllerLink, LifecycleError,
    LifecycleTimeouts, MetadataSubscription, PublishedMetadata,
};
use coordinator_runtime::groups::GroupCoordinator;
use coordinator_runtime::internal_topics::InternalTopics;
use coordinator_runtime::shares::{ShareCoordinator, SharePersister};
use coordinator_runtime::transactions::TransactionCoordinator;
use data_plane::{DataPlane, DataPlaneOptions, DirOptions};
use futures_util::FutureExt;
use locks::watch;
use log::dirs::DirGuard;
use model::recovery::is_metadata_gap;
use model::{BrokerEpoch, DirectoryId, IncarnationId, Offset};
use node_setup::resources::ResourceError;
use registry_runtime::{RegistryOptions, SchemaRegistry};
use remote_storage::RemoteStorage;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::clock_exchange::CLOCKS_FEATURE;
use crate::context::{BrokerComponents, NodeContext};
use crate::node::start::NodeStartup;
use crate::node::start::dirs::ShutdownState;
use crate::node::start::founding::UnconfirmedTopics;
use crate::node::start::zookeeper::PendingZooKeeper;
use crate::node::{NodeFailure, StartError, setup};

/// Publishes a set of this node's log directories.
type DirsSender = watch::Sender<BTreeSet<DirectoryId>>;

/// The longest wait of a controlled shutdown for the controller to move this broker's leaderships.
const CONTROLLED_SHUTDOWN_MAX: Duration = Duration::from_secs(30);
/// The minimum heartbeat interval.
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(10);

const RECOVERED_WHILE_RUNNING: &str = "the metadata quorum was recovered while this broker was running; its \
                                       partitions are unchanged. Start it again to join the recovered quorum";

const REPLACED: &str = "another process has registered with this node.id, and has taken over its partitions. Do not start \
                        this one again while that broker exists. Keep its log directories, which may have records that \
                        the other replicas lack";

const LOG_AHEAD: &str = "has records of a later leader epoch than the cluster metadata, as after a restore of only the \
                         metadata, or one over existing files. Producer IDs would be issued twice, and records dropped \
                         as duplicates. Stop every node, and run `kastle quorum recover`";

/// A broker that has not registered yet.
pub(super) struct UnregisteredBroker {
    pub(super) lifecycle: BrokerLifecycle,
    incarnation: IncarnationId,
    /// Publishes the offset up to which the metadata is applied.
    applied: watch::Sender<Offset>,
    /// The offline log directories.
    offline_dirs: watch::Receiver<BTreeSet<DirectoryId>>,
    /// Starts the controlled shutdown.
    shutdown: CancellationToken,
}

impl NodeStartup {
    /// Opens the partitions and prepares the registration, which reports the logs that were found. Canceling
    /// `controlled_shutdown` starts the controlled shutdown.
    pub(super) async fn open_broker(
        &mut self,
        published: &PublishedMetadata,
        links: &ControllerLink,
        markers: &ShutdownState,
        guard: &Arc<DirGuard>,
        controlled_shutdown: CancellationToken,
    ) -> Result<(BrokerComponents, UnregisteredBroker), StartError> {
        let (applied, applied_receiver) = watch::channel(Offset::ZERO);
        let (offline, offline_dirs) = watch::channel(BTreeSet::new());
        let (cordoned, cordoned_receiver) = watch::channel(BTreeSet::new());
        let (description, timeouts) = (self.self_description(markers.epoch), self.lifecycle_timeouts());
        let incarnation = description.incarnation;
        let (mut lifecycle, registration) = BrokerLifecycle::new(
            description,
            links.with_own_connection(),
            applied_receiver,
            offline_dirs.clone(),
            cordoned_receiver,
            timeouts,
            controlled_shutdown.clone(),
        );
        let dirs = (offline, cordoned);
        let data = self.open_data(published, links, &registration, dirs, markers, guard).await?;
        let (mut inventory, damaged) = (data.inventory().clone(), data.damaged_logs());
        if !damaged.is_empty() {
            lifecycle.clear_previous_epoch();
            inventory = inventory.with_damage(markers.epoch, &damaged.iter().collect::<Vec<_>>());
        }
        lifecycle.set_inventory(inventory.with_unclean_stop(!markers.has_current_logs));
        lifecycle.stay_fenced_until(self.node_clock.may_stamp().clone());
        let seed = self.rng.u64(..);
        let peers = self.peers("coordinates-groups");
        let groups =
            GroupCoordinator::new(data.clone(), &self.config, published.clone(), peers, links.clone(), seed);
        let groups = Arc::new(groups);
        groups.register_marker_writer(&data);
        let transactions = Arc::new(self.open_transaction_coordinator(&data, published));
        transactions.register_verifier(&data, self.config.node_id);
        let internal_topics =
            Arc::new(InternalTopics::new(links.clone(), published.clone(), self.config.clone()));
        let shares = Arc::new(ShareCoordinator::new(data.clone(), &self.config, published.clone()));
        let states = Arc::new(self.open_share_link(&shares, &internal_topics, published));
        data.set_share_persister(states.clone());
        groups.set_share_state_client(states);
        let query_connections = self.peers("queries");
        let broker = BrokerComponents {
            registry: self.open_registry(&data, &groups, published, links),
            mirrors: std::sync::OnceLock::new(),
            data,
            groups,
            transactions,
            shares,
            internal_topics,
            registration,
            query_connections,
        };
        Ok((
            broker,
            UnregisteredBroker {
                lifecycle,
                incarnation,
                applied,
                offline_dirs,
                shutdown: controlled_shutdown,
            },
        ))
    }

    /// Registers the broker and applies metadata changes. The returned task ends when the broker has left the
    /// cluster.
    pub(super) fn join(
        mut self,
        context: &Arc<NodeContext>,
        pending_broker: UnregisteredBroker,
        zookeeper: Option<Box<PendingZooKeeper>>,
        failed: watch::Sender<Option<NodeFailure>>,
    ) -> JoinHandle<Result<(), LifecycleError>> {
        let UnregisteredBroker { lifecycle, incarnation, applied, offline_dirs, shutdown } = pending_broker;
        let (updates, stop) = (context.published.subscribe(), self.stop.clone());
        let applier = apply_metadata(
            updates,
            context.clone(),
            incarnation,
            self.unconfirmed.take(),
            applied,
            failed.clone(),
        );
        self.tasks.spawn("the metadata applier", async move {
            tokio::select! {
                () = applier => {}
                () = stop.cancelled() => {}
            }
        });
        self.watch_dirs(offline_dirs, failed.clone());
        if let Some(broker) = &context.broker {
            self.write_running_markers(broker.registration.clone());
        }
        let (node, tasks) = (context.node, self.tasks.clone());
        let running = match zookeeper {
            Some(pending) => self.run_on_zookeeper(context.clone(), pending, lifecycle, shutdown).boxed(),
            None => lifecycle.run().boxed(),
        };
        tasks.spawn("the broker lifecycle", async move {
            let outcome = running.await;
            if let Err(error) = &outcome {
                tracing::error!(%node, %error, "this broker cannot join or remain in the cluster");
                failed.send_replace(Some(NodeFailure(error.to_string())));
            }
            outcome
        })
    }

    pub(super) fn lifecycle_timeouts(&self) -> LifecycleTimeouts {
        let session = &self.config.session;
        LifecycleTimeouts {
            heartbeat_interval: session.heartbeat_interval.max(HEARTBEAT_INTERVAL_MIN),
            registration_timeout: session.registration_timeout,
            shutdown_timeout: session.controlled_shutdown.then_some(CONTROLLED_SHUTDOWN_MAX),
            dir_failure_timeout: self.config.log.dir_failure_timeout,
        }
    }

    fn self_description(&mut self, previous_epoch: Option<BrokerEpoch>) -> BrokerDescription {
        let config = &self.config;
        let log_dirs = self.log_dirs();
        let settings = config::uniform::registered_values(&config.file);
        let mut features = setup::features();
        features.insert(CLOCKS_FEATURE.to_owned(), (0, 0));
        BrokerDescription {
            node: config.node_id,
            cluster: self.identity.cluster.clone(),
            incarnation: setup::generate_id(&mut self.rng),
            listeners: setup::advertised(&config.advertised, &self.addresses),
            features,
            rack: config.rack.clone(),
            log_dirs: log_dirs.into_iter().map(|(_, id)| id).collect(),
            previous_epoch,
            settings,
        }
    }

    async fn open_data(
        &mut self,
        published: &PublishedMetadata,
        links: &ControllerLink,
        registration: &BrokerState,
        (offline, cordoned): (DirsSender, DirsSender),
        markers: &ShutdownState,
        guard: &Arc<DirGuard>,
    ) -> Result<Arc<DataPlane>, StartError> {
        let options = DataPlaneOptions {
            node: self.config.node_id,
            cluster: self.identity.cluster.clone(),
            config: self.config.clone(),
            network: self.to_brokers.clone(),
            store: self.open_store()?,
            clock: self.options.clock.clone(),
            blocking: self.options.blocking.clone(),
            threads: self.options.threads.clone(),
            faults: self.faults.clone(),
            published: published.clone(),
            controllers: links.with_own_connection(),
            broker: registration.clone(),
            seed: self.rng.u64(..),
            was_clean: markers.clean,
            lost_power: !markers.clean && markers.epoch.is_none(),
        };
        let dirs = DirOptions {
            all: self.log_dirs(),
            absent: self.absent_dirs.clone(),
            guard: Arc::downgrade(guard),
            disk: self.options.disk.clone(),
            running: self.running.clone(),
            offline,
            cordoned,
        };
        Ok(DataPlane::open(options, dirs).await?)
    }

    /// Opens the remote storage for tiered topics, if it is configured.
    fn open_store(&self) -> Result<Option<Arc<dyn RemoteStorage>>, StartError> {
        let Some(remote) = &self.config.remote else { return Ok(None) };
        let options = &self.options;
        if options.store.is_some() {
            return Ok(options.store.clone());
        }
        let opened = remote_storage::open(&remote.location, options.disk.clone(), options.blocking.clone());
        opened.map(Some).map_err(|source| ResourceError::RemoteStorage { source }.into())
    }

    /// Creates the transaction coordinator, with its connections to other brokers.
    fn open_transaction_coordinator(
        &self,
        data: &Arc<DataPlane>,
        published: &PublishedMetadata,
    ) -> TransactionCoordinator {
        let peers = self.peers("ends-transactions");
        let query_peers = self.peers("restores-transactions");
        TransactionCoordinator::new(data.clone(), &self.config, published.clone(), peers, query_peers)
    }

    /// Creates the client for the share coordinators.
    fn open_share_link(
        &self,
        local: &Arc<ShareCoordinator>,
        topics: &Arc<InternalTopics>,
        published: &PublishedMetadata,
    ) -> SharePersister {
        let peers = self.peers("keeps-share-groups");
        SharePersister::new(self.config.node_id, local, topics.clone(), published.clone(), peers)
    }

    fn open_registry(
        &self,
        data: &Arc<DataPlane>,
        groups: &Arc<GroupCoordinator>,
        published: &PublishedMetadata,
        links: &ControllerLink,
    ) -> Arc<SchemaRegistry> {
        let options = RegistryOptions {
            config: self.config.clone(),
            cluster: self.identity.cluster.clone(),
            release: crate::handlers::operations::release(),
            published: published.clone(),
            controllers: links.clone(),
            data: data.clone(),
            groups: groups.clone(),
            blocking: self.options.blocking.clone(),
            clock: self.options.clock.clone(),
        };
        let registry = SchemaRegistry::new(options, |purpose| self.peers(purpose));
        registry.start();
        registry
    }

    /// Creates a pool of connections to other brokers. `purpose` becomes part of the client id.
    fn peers(&self, purpose: &str) -> BrokerConnections {
        let (network, listener) = (self.to_brokers.clone(), self.config.inter_broker_listener.clone());
        BrokerConnections::new(network, listener, format!("kastle-{}-{purpose}", self.config.node_id))
    }

    /// Writes the running marker to the log directories for each new broker epoch.
    fn write_running_markers(&self, mut registration: BrokerState) {
        let (running, blocking) = (self.running.clone(), self.options.blocking.clone());
        let stop = self.stop.clone();
        self.tasks.spawn("the running marker writer", async move {
            let mut marked = None;
            loop {
                let next = tokio::select! {
                    next = registration.registered_after(marked) => next,
                    () = stop.cancelled() => return,
                };
                let Some(epoch) = next else { return };
                marked = next;
                let running = running.clone();
                blocking.run(move || running.write_all(epoch)).await;
            }
        });
    }
}

/// Applies metadata updates to the data plane and the coordinators, starting at this broker's registration.
///
/// Earlier metadata refers to a previous process, and may name this node as the leader of a partition whose
/// data it has since lost. The registration ends those leaderships, so the first update covers everything up
/// to and including it. Likewise, metadata from the registration of a later process on is not meant for this one.
async fn apply_metadata(
    updates: MetadataSubscription,
    context: Arc<NodeContext>,
    incarnation: IncarnationId,
    unconfirmed: Option<UnconfirmedTopics>,
    applied: watch::Sender<Offset>,
    failed: watch::Sender<Option<NodeFailure>>,
) {
    let Some(BrokerComponents { data, groups, transactions, shares, registration, .. }) = &context.broker
    else {
        return;
    };
    let (mut registration, published) = (registration.clone(), &context.published);
    let Some(epoch) = registration.registered().await else { return };
    updates.wait_for_offset(Offset::new(epoch.get())).await;
    context.node_clock.observe_registration(published.get().timestamp);
    // ZooKeeper mode has no fencing, so a broker may lead as soon as it applies its registration.
    if context.zookeeper.is_some() {
        context.node_clock.may_stamp().cancelled().await;
    }
    if let Some(Err(failure)) = unconfirmed.map(|topics| topics.confirm(&published.get().image)) {
        failed.send_replace(Some(failure));
        return;
    }
    if context.zookeeper.is_none()
        && let Some(log) = data.log_ahead_of(&published.get().image).await
    {
        failed.send_replace(Some(NodeFailure(format!(
            "cannot join the cluster: {} {LOG_AHEAD}",
            log.display()
        ))));
        return;
    }
    // Positions in ZooKeeper mode are not offsets of the metadata log.
    let mut last_offset = context.zookeeper.is_none().then(|| Offset::new(epoch.get() + 1));
    let (mut has_backlog, mut own_epoch) = (false, context.zookeeper.is_none().then_some(epoch));
    loop {
        let update = if has_backlog { updates.next().now_or_never() } else { Some(updates.next().await) };
        if let Some(update) = update {
            let end = update.versioned.end_offset;
            // The update would delete the replicas that the recovered metadata does not know. A start keeps them.
            if last_offset.is_some_and(|last| is_metadata_gap(last, end)) {
                failed.send_replace(Some(NodeFailure(RECOVERED_WHILE_RUNNING.to_owned())));
                return;
            }
            last_offset = update.versioned.zookeeper.is_none().then_some(end);
            if let Some(registered) = last_offset.and(update.versioned.image.broker(context.node)) {
                if registered.incarnation == incarnation {
                    own_epoch = Some(registered.epoch);
                } else if own_epoch.is_some_and(|own| own < registered.epoch) {
                    failed.send_replace(Some(NodeFailure(REPLACED.to_owned())));
                    return;
                }
            }
            data.apply(&update).await;
            groups.apply(&update);
            transactions.apply(&update);
            shares.apply(&update);
            applied.send_replace(update.versioned.end_offset);
        }
        has_backlog = data.process_backlog().await;
        if has_backlog {
            // A round may complete without awaiting anything, and requests share this thread.
            tokio::task::yield_now().await;
        }
    }
}
