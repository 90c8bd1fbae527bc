//! The metadata that every decision reads, as one broker sees it.

use imbl::OrdSet;
use metadata::{Image, PartitionRegistration};
use model::{NodeId, PartitionIndex, TopicId};

/// The topic ID and partition index.
pub type PartitionKey = (TopicId, PartitionIndex);

/// A broker, and the metadata that it applies.
#[derive(Clone, Copy)]
pub struct BrokerView<'a> {
    /// The broker.
    pub node: NodeId,
    /// The metadata after the step.
    pub image: &'a Image,
    /// Present while the metadata comes from ZooKeeper.
    pub zookeeper: Option<ZooKeeperMode<'a>>,
}

/// The state of ZooKeeper mode that concerns replicas.
#[derive(Clone, Copy)]
pub struct ZooKeeperMode<'a> {
    /// The replicas that the controller has not started.
    pub paused: &'a OrdSet<PartitionKey>,
    /// The topics whose znode was removed without a deletion.
    pub vanished: &'a OrdSet<TopicId>,
}

impl<'a> BrokerView<'a> {
    /// Looks up a partition.
    pub fn partition(&self, (topic, index): PartitionKey) -> Option<&'a PartitionRegistration> {
        self.image.partition(topic, index)
    }

    /// Looks up a partition that has a replica on this broker.
    pub(crate) fn assigned(&self, key: PartitionKey) -> Option<&'a PartitionRegistration> {
        self.partition(key).filter(|it| it.replicas.contains(&self.node))
    }
}
