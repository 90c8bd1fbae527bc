//! The dependencies of the data plane, and its startup errors.

use std::path::PathBuf;
use std::sync::Arc;

use cluster_link::{BrokerConnections, BrokerState, ControllerLink, PublishedMetadata};
use config::NodeConfig;
use model::{ClusterId, NodeId};
use net::{Blocking, Clock, Faults, Network, NetworkThreads};
use remote_storage::RemoteStorage;

/// The dependencies and settings of the data plane.
pub struct DataPlaneOptions {
    /// This node.
    pub node: NodeId,
    /// The cluster ID, as stored in `partition.metadata` and `meta.properties`.
    pub cluster: ClusterId,
    /// The node's configuration.
    pub config: Arc<NodeConfig>,
    /// Connects to other brokers.
    pub network: Arc<dyn Network>,
    /// The remote storage, if tiered storage is enabled.
    pub store: Option<Arc<dyn RemoteStorage>>,
    /// The time source.
    pub clock: Arc<dyn Clock>,
    /// Runs blocking disk work.
    pub blocking: Blocking,
    /// The threads for replica fetchers and coordinators.
    pub threads: NetworkThreads,
    /// Receives panics of the node's tasks.
    pub faults: Faults,
    /// The latest published metadata. Steps arrive through [`crate::DataPlane::apply`].
    pub published: PublishedMetadata,
    /// Sends AlterPartition, AllocateProducerIds and AssignReplicasToDirs to the controller.
    pub controllers: ControllerLink,
    /// The broker epoch and whether this broker is fenced.
    pub broker: BrokerState,
    /// The seed for random choices.
    pub seed: u64,
    /// Whether the clean-shutdown marker was present.
    pub was_clean: bool,
    /// Whether the machine may have lost power since the last run.
    pub lost_power: bool,
}

impl DataPlaneOptions {
    /// Returns an empty pool of connections to the other brokers. Its client ID ends with `purpose`.
    pub(crate) fn broker_connections(&self, purpose: &str) -> BrokerConnections {
        let client_id = format!("kastle-{}-{purpose}", self.node);
        BrokerConnections::new(self.network.clone(), self.config.inter_broker_listener.clone(), client_id)
    }
}

/// An error in opening the data plane.
#[derive(Debug, thiserror::Error)]
pub enum DataPlaneError {
    /// A log directory failed.
    #[error("cannot open the logs in {}: {reason}", .dir.display())]
    LogDir {
        /// The directory.
        dir: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The process has too many open files. The log directories may be sound, so none is marked as failed.
    #[error("cannot open the logs in {}: too many open files; raise the limit (ulimit -n, LimitNOFILE) and start again", .0.display())]
    OutOfDescriptors(PathBuf),
    /// Partitions have logs in several directories. The text describes each of them.
    #[error(
        "cannot open the logs: these partitions are in two log directories, and either log may have records that exist \
         nowhere else:\n{0}\nChoose the log to serve, and add .old-stray to the name of the other, which keeps its files. \
         If the topic IDs are equal, normally serve a log that has records and the later leader epoch. Otherwise the topic was \
         created again: serve the log that was created last"
    )]
    DuplicateLogs(String),
}

impl DataPlaneError {
    /// The error for a failed operation in the log directory `dir`.
    pub(crate) fn for_dir(dir: &std::path::Path, error: &std::io::Error) -> Self {
        if disk::descriptors::is_exhausted(error) {
            return Self::OutOfDescriptors(dir.to_owned());
        }
        Self::LogDir { dir: dir.to_owned(), reason: error.to_string() }
    }
}
