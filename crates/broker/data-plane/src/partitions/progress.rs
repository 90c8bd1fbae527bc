//! The metadata that the partitions of this node reflect, which may lag behind the published metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::VersionedImage;
use metadata::ConfigResource;
use model::{NodeId, Offset};

use crate::partitions::partition::PartitionKey;

/// The state of the applier, as requests see it.
#[derive(Default)]
pub struct ApplyProgress {
    /// The metadata of the last step.
    pub applied: Arc<VersionedImage>,
    /// Replicas of that metadata that are still being created.
    pub creating: BTreeSet<PartitionKey>,
}

impl ApplyProgress {
    /// Whether the unapplied steps up to `target` change neither these partitions nor their configs.
    pub fn covers(&self, target: &VersionedImage, node: NodeId, keys: &[PartitionKey]) -> bool {
        if self.applied.end_offset >= target.end_offset {
            return true;
        }
        if self.applied.end_offset == Offset::ZERO {
            return false;
        }
        let (old, new) = (&self.applied.image, &target.image);
        let same_configs = |resource: ConfigResource| old.configs(&resource) == new.configs(&resource);
        let same_topic = |keys: &[PartitionKey]| {
            new.topic_by_id(keys[0].0)
                .is_none_or(|topic| same_configs(ConfigResource::topic(topic.name.as_str())))
                && keys
                    .iter()
                    .all(|&(topic, index)| old.partition(topic, index) == new.partition(topic, index))
        };
        same_configs(ConfigResource::all_brokers())
            && same_configs(ConfigResource::broker(node))
            && keys.chunk_by(|one, other| one.0 == other.0).all(same_topic)
    }
}
