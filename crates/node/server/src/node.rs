//! A running node: assembles the components, and starts and stops them in order.
//!
//! ```text
//!   identity -> listeners -> quorum or observer -> controller loop -> data -> lifecycle
//! ```
//!
//! Startup goes from left to right, and shutdown from right to left. First the broker performs its controlled
//! shutdown, so that its partitions have other leaders before its connections close. Then the node resigns as
//! quorum leader, and closes its logs and marks them as clean. The node owns every task and waits for it to
//! finish.

mod connection_quotas;
mod listeners;
mod security;
mod setup;
mod start;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, PoisonError};

use auth::Authorizer;
use cluster_link::{LifecycleError, VersionedImage};
use config::NodeConfig;
use data_plane::DataPlaneError;
use disk::Disk;
use futures_util::future::BoxFuture;
use locks::{Mutex, watch};
use log::dirs::identity::IdentityError;
use log::dirs::{DirGuard, clean_shutdown};
use model::ClusterId;
use net::task::Tasks;
use net::{Blocking, Clock, Faults, Network, NetworkThreads};
use node_setup::resources::ResourceError;
use quorum::{Observer, OpenError, Quorum};
use remote_storage::RemoteStorage;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub(crate) use self::security::listener_configs;
use crate::broker_client::BrokerClient;
use crate::context::NodeContext;
use crate::server::SocketServer;

/// The inputs of a node, including everything that a simulation replaces.
pub struct NodeOptions {
    /// The node's configuration.
    pub config: NodeConfig,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The network for listeners and outgoing connections.
    pub network: Arc<dyn Network>,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The seed for ids and randomized timeouts. It must differ for each node and each run.
    pub seed: u64,
    /// The machine's boot id, which stays the same for as long as its page cache survives. `None` if unknown.
    pub boot: Option<String>,
    /// Whether disk IO and the quorum run on their own threads. If not, `start` must be called inside a
    /// `LocalSet`.
    pub blocking: Blocking,
    /// An authorizer that overrides the configured one.
    pub authorizer: Option<Arc<dyn Authorizer>>,
    /// A remote storage that overrides the configured one.
    pub store: Option<Arc<dyn RemoteStorage>>,
    /// The threads for connections and replica fetchers. All other tasks run on the runtime that calls
    /// `start`.
    pub threads: NetworkThreads,
}

/// The reason why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directories do not belong to this node.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A directory's clean shutdown marker cannot be read or removed.
    #[error("cannot use the log directory {}: {source}", .dir.display())]
    Marker {
        /// The directory.
        dir: PathBuf,
        /// The IO error.
        source: io::Error,
    },
    /// The metadata log is not in the configured directory.
    #[error(
        "the metadata log is in {found}, but the configured metadata location is {configured}, \
         which has none; set metadata.log.dir={found}. Without that key, the location is the first entry of log.dirs",
        found = .found.display(), configured = .configured.display()
    )]
    MetadataElsewhere {
        /// The directory with the metadata log.
        found: PathBuf,
        /// `metadata.log.dir`.
        configured: PathBuf,
    },
    /// A voter would start an empty metadata log, in which its partitions do not exist.
    #[error(
        "cannot start a new metadata quorum: {} is a partition of an existing cluster, but {} has no metadata log; {advice}. \
         Otherwise point metadata.log.dir at the directory that has __cluster_metadata-0, or rebuild the quorum from a \
         broker's copy or a backup with `kastle quorum recover`. To start an empty cluster instead, use other log.dirs",
        .partition.display(), .dir.display()
    )]
    PartitionsWithoutMetadata {
        /// One of the partitions.
        partition: PathBuf,
        /// `metadata.log.dir`.
        dir: PathBuf,
        /// The way to join the other controllers.
        advice: &'static str,
    },
    /// The metadata log is older than the partitions, and no other controller has a newer one.
    #[error(
        "the metadata log in {} is older than this node's partitions, as after it was restored from a backup, and no other \
         controller reported a newer one; if one has it, start that controller first. Otherwise restore the current \
         metadata log, or stop all nodes and run `kastle quorum recover`, which keeps the later topics and records",
        .0.display()
    )]
    MetadataOutdated(PathBuf),
    /// An address, a key store, a keytab or the remote storage is unusable.
    #[error(transparent)]
    Resource(#[from] ResourceError),
    /// The metadata log cannot be opened.
    #[error(transparent)]
    Quorum(#[from] OpenError),
    /// The node cannot run on ZooKeeper.
    #[error(transparent)]
    ZooKeeper(#[from] zk_mode_runtime::ZooKeeperModeError),
    /// The bootstrap metadata cannot be read.
    #[error(transparent)]
    Bootstrap(#[from] quorum::format::FormatError),
    /// The partitions cannot be opened.
    #[error(transparent)]
    Data(#[from] DataPlaneError),
    /// A component failed during startup.
    #[error("{0}")]
    Fault(String),
}

/// The reason why a running node had to stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NodeFailure(pub String);

/// A running node.
pub struct Node {
    context: Arc<NodeContext>,
    /// Replicates the metadata log, if the node is not a controller.
    observer: Arc<OnceLock<Observer>>,
    server: SocketServer,
    addresses: Vec<(String, SocketAddr)>,
    disk: Arc<dyn Disk>,
    /// Starts the broker's controlled shutdown.
    controlled_shutdown: CancellationToken,
    lifecycle: Mutex<Option<JoinHandle<Result<(), LifecycleError>>>>,
    /// The tasks that run until `stop` is canceled.
    tasks: Tasks,
    stop: CancellationToken,
    /// Receives the failures of components.
    faults: Faults,
    failure: watch::Receiver<Option<NodeFailure>>,
    serving: watch::Receiver<bool>,
    /// Holds the directory locks, and is dropped last.
    _guard: Arc<DirGuard>,
}

impl Node {
    /// Returns a client for the brokers of the cluster. Its requests fail unless this node is a broker.
    pub fn broker_client(&self) -> BrokerClient {
        BrokerClient::new(self.shared_context())
    }

    /// Starts a node. Returns once it has bound its listeners and joined the quorum; use [`Node::ready`] to
    /// wait until it serves clients.
    ///
    /// The future is boxed, so that it is compiled here rather than in each crate that starts a node.
    pub fn start(options: NodeOptions) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_cancelable(options, CancellationToken::new())
    }

    /// Like [`Node::start`], but fails if `cancel` is canceled while the node waits for ZooKeeper.
    pub fn start_cancelable(
        options: NodeOptions,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(start::start(options, cancel))
    }

    /// Returns the node's configuration.
    pub fn config(&self) -> &NodeConfig {
        &self.context.config
    }

    /// Returns the cluster id.
    pub fn cluster(&self) -> &ClusterId {
        &self.context.cluster
    }

    pub(crate) fn context(&self) -> &NodeContext {
        &self.context
    }

    pub(crate) fn shared_context(&self) -> Arc<NodeContext> {
        self.context.clone()
    }

    /// Runs `work` until it ends or the node stops, even if the caller no longer waits for it.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        component: &'static str,
        work: BoxFuture<'static, T>,
    ) -> JoinHandle<Option<T>> {
        self.tasks.spawn(component, self.stop.clone().run_until_cancelled_owned(work))
    }

    pub(crate) fn server(&self) -> &SocketServer {
        &self.server
    }

    pub(crate) fn observer(&self) -> Option<&Observer> {
        self.observer.get()
    }

    /// Returns the name and bound address of each listener.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Waits until the node serves clients: a broker must be unfenced, and a controller must know its leader.
    /// Returns an error if the node fails first.
    pub async fn ready(&self) -> Result<(), NodeFailure> {
        let mut serving = self.serving.clone();
        tokio::select! {
            ready = serving.wait_for(|serving| *serving) => match ready {
                Ok(_) => Ok(()),
                Err(_) => Err(NodeFailure("the node stopped before it was ready".to_owned())),
            },
            failure = self.failed() => Err(failure),
        }
    }

    /// Whether the node serves clients.
    pub fn is_serving(&self) -> bool {
        *self.serving.borrow()
    }

    /// Returns the metadata that this node has replayed.
    pub fn metadata(&self) -> Arc<VersionedImage> {
        self.context.published.get()
    }

    /// Waits until the node cannot continue: a component panicked, the metadata log failed, or the controller
    /// rejected it.
    pub async fn failed(&self) -> NodeFailure {
        let mut failure = self.failure.clone();
        tokio::select! {
            biased;
            fault = self.faults.wait() => NodeFailure(fault),
            Ok(found) = failure.wait_for(Option::is_some) => found.clone().expect("the wait ends only with a failure"),
        }
    }

    /// Returns the receiver of component failures, for components that the caller runs.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Shuts down gracefully, preserving all acknowledged writes. Call it once. The directory locks are
    /// released when the node is dropped.
    ///
    /// If a component has panicked or does so meanwhile, this returns at once and the process must exit. The
    /// component's partial changes are only in memory. A graceful shutdown would write them, replicate them
    /// to the next leaders and mark the logs as clean, so that the next start would not check them; it could
    /// also wait forever for the failed component. Exiting as if killed loses nothing, because the page cache
    /// survives, and the next start recovers the logs.
    pub async fn stop(&self) {
        self.shut_down(true).await;
    }

    /// Like [`Node::stop`], while all other nodes stop too. Waits neither for a new quorum leader nor for pending
    /// responses, which may depend on those nodes.
    pub async fn stop_with_cluster(&self) {
        self.shut_down(false).await;
    }

    async fn shut_down(&self, peers_remain: bool) {
        tokio::select! {
            biased;
            fault = self.faults.wait() => {
                tracing::error!(node = %self.context.node, fault, "skipping the graceful shutdown because a component failed");
            }
            () = self.stop_gracefully(peers_remain) => {}
        }
    }

    async fn stop_gracefully(&self, peers_remain: bool) {
        self.controlled_shutdown.cancel();
        let lifecycle = self.lifecycle.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(lifecycle) = lifecycle
            && let Err(error) = lifecycle.await
        {
            tracing::error!(node = %self.context.node, %error, "the broker's lifecycle task failed");
        }
        if let Some(controller) = self.context.controller.get().filter(|_| peers_remain) {
            resign_leadership(&controller.quorum).await;
        }
        if let Some(mirrors) = self.context.mirrors() {
            mirrors.stop().await;
        }
        if let Some(broker) = &self.context.broker {
            // Stop the coordinators first: connections close only after their responses, and group requests
            // can wait for long.
            broker.registry.stop().await;
            broker.groups.stop().await;
            broker.transactions.stop().await;
            broker.shares.stop().await;
        }
        match peers_remain {
            true => self.server.stop().await,
            false => self.server.abort().await,
        }
        self.close_logs().await;
        self.stop.cancel();
        self.tasks.join_all().await;
        if let Some(controller) = self.context.controller.get() {
            controller.quorum.shutdown().await;
        }
        if let Some(observer) = self.observer.get() {
            observer.shutdown().await;
        }
        tracing::info!(node = %self.context.node, "stopped");
    }

    /// Closes the partitions, and then writes the clean shutdown markers.
    async fn close_logs(&self) {
        let Some(broker) = &self.context.broker else { return };
        if !broker.data.stop().await || self.faults.first().is_some() {
            return;
        }
        let epoch = broker.registration.get().epoch;
        for dir in &self.context.config.log_dirs {
            if let Err(error) = clean_shutdown::write(self.disk.as_ref(), dir, epoch) {
                let dir = dir.display();
                tracing::warn!(node = %self.context.node, %dir, %error, "cannot write the clean shutdown marker; the logs will be recovered at the next start");
            }
        }
    }
}

/// Resigns as quorum leader, unless this node is the only voter.
async fn resign_leadership(quorum: &Quorum) {
    let is_only_voter = quorum.describe().await.is_ok_and(|description| description.voters.len() <= 1);
    if !is_only_voter {
        quorum.resign().await;
    }
}
