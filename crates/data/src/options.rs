//! What the data plane is opened with, and why it cannot be.

use std::path::PathBuf;
use std::sync::Arc;

use config::NodeConfig;
use membership::{BrokerState, ControllerLink, Published};
use model::{ClusterId, NodeId, TopicPartition};
use net::{Blocking, Clock, Faults, Network, Threads};
use store::Store;

/// What the data plane is opened with.
pub struct DataOptions {
    /// This node.
    pub node: NodeId,
    /// Its cluster: `partition.metadata` and `meta.properties` carry it.
    pub cluster: ClusterId,
    /// Its configuration.
    pub config: Arc<NodeConfig>,
    /// How leaders are reached.
    pub network: Arc<dyn Network>,
    /// Where tiered topics have their older records, if this node is to have any.
    pub store: Option<Arc<dyn Store>>,
    /// What time it is.
    pub clock: Arc<dyn Clock>,
    /// Runs work that waits for a disk.
    pub blocking: Blocking,
    /// Where leaders are followed and coordinators run.
    pub threads: Threads,
    /// Learns which part of the node died.
    pub faults: Faults,
    /// The metadata as published; steps come through [`crate::Data::apply`].
    pub published: Published,
    /// The way to the controller: AlterPartition, AllocateProducerIds, AssignReplicasToDirs.
    pub controllers: ControllerLink,
    /// The broker epoch and whether this broker is fenced.
    pub broker: BrokerState,
    /// For whatever is drawn at random.
    pub seed: u64,
    /// Whether the directories were closed in order the last time (the clean-shutdown marker).
    pub was_clean: bool,
    /// Whether the machine may have lost power since.
    pub lost_power: bool,
}

/// Why the data plane cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// A log directory failed.
    #[error("cannot open the logs in {}: {reason}", .dir.display())]
    LogDir {
        /// The directory.
        dir: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The process has too many open files. The log directories may be sound, so none is marked as failed.
    #[error("cannot open the logs in {}: too many open files; raise the limit (ulimit -n, LimitNOFILE) and start again", .0.display())]
    OutOfDescriptors(PathBuf),
    /// Two directories have a replica of the same partition.
    #[error("{partition} is both in {} and in {}; remove the one that is older", .dirs[0].display(), .dirs[1].display())]
    Twice {
        /// The partition.
        partition: TopicPartition,
        /// Where it lies.
        dirs: [PathBuf; 2],
    },
}

impl DataError {
    /// The error for a failed operation in the log directory `dir`.
    pub(crate) fn of_dir(dir: &std::path::Path, error: &std::io::Error) -> Self {
        if log::descriptors::is_exhausted(error) {
            return Self::OutOfDescriptors(dir.to_owned());
        }
        Self::LogDir { dir: dir.to_owned(), reason: error.to_string() }
    }
}
