//! The parts of the published metadata that exist only while a node runs on ZooKeeper, during a live migration.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdSet;
use model::{NodeId, PartitionIndex, TopicId};

/// The state of ZooKeeper mode that metadata records cannot express.
#[derive(Clone, Debug, Default)]
pub struct ZooKeeperView {
    /// The broker that is the controller.
    pub controller: Option<NodeId>,
    /// The controller epoch.
    pub controller_epoch: i32,
    /// The replicas of this node that must neither lead nor follow, because the controller has not started them.
    pub paused: OrdSet<(TopicId, PartitionIndex)>,
    /// The topics that are being deleted. They keep their logs until that is certain, but clients do not see them.
    pub deleting: BTreeSet<String>,
    /// The topics whose znode was removed without a deletion. As Kafka does, the node keeps their logs and offsets.
    pub vanished: OrdSet<TopicId>,
    /// The time for which a dead broker may still be registered.
    pub session_timeout: Duration,
}

/// Asks ZooKeeper whether it is certain that a topic has no partition with this index.
pub type DeletionCheck = Arc<dyn Fn(String, i32) -> Pin<Box<dyn Future<Output = bool> + Send>> + Send + Sync>;
