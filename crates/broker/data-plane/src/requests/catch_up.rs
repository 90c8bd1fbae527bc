//! Delays a request until its own partitions reflect the published metadata.
//!
//! A client may see metadata before the data plane has applied it, and an error would make it look for
//! another leader. Changes to other partitions never delay a request. The wait times out, and Produce then
//! checks the leader epoch of each partition.

use std::time::Duration;

use cluster_link::VersionedImage;
use metadata::Image;
use model::{PartitionIndex, TopicId};
use wire::messages::{
    AlterReplicaLogDirsRequest, DeleteRecordsRequest, DescribeProducersRequest, FetchRequest,
    ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, WireUuid, WriteTxnMarkersRequest, from_wire_uuid,
};

use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;
use crate::partitions::progress::ApplyProgress;

/// The longest wait; after it the request gets a retriable error for the partitions that are not ready.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

/// A request that names partitions.
pub trait NamesPartitions: Sync {
    /// Adds the partitions to `keys`.
    fn collect(&self, keys: &mut RequestPartitions<'_>);

    /// Whether the request also waits for the replicas of a large topic to be created.
    fn waits_for_creation(&self) -> bool {
        true
    }
}

/// The partitions of a request whose topics exist.
pub struct RequestPartitions<'a> {
    image: &'a Image,
    keys: Vec<PartitionKey>,
}

impl PlaneState {
    /// Waits until the partitions of `request` reflect `versioned`. Returns whether they do.
    pub async fn catch_up(&self, versioned: &VersionedImage, request: &impl NamesPartitions) -> bool {
        let is_current = {
            let progress = self.progress.borrow();
            progress.applied.end_offset >= versioned.end_offset && progress.creating.is_empty()
        };
        // Boxed: every request's future would otherwise have space for this rare wait.
        is_current || Box::pin(self.wait_for_partitions(versioned, request)).await
    }

    async fn wait_for_partitions(&self, versioned: &VersionedImage, request: &dyn NamesPartitions) -> bool {
        let mut keys = RequestPartitions { image: &versioned.image, keys: Vec::new() };
        request.collect(&mut keys);
        let is_ready = |progress: &ApplyProgress| {
            progress.covers(versioned, self.options.node, &keys.keys)
                && !(request.waits_for_creation()
                    && keys.keys.iter().any(|key| progress.creating.contains(key)))
        };
        let mut progress = self.progress.subscribe();
        tokio::time::timeout(CATCH_UP_MAX, progress.wait_for(is_ready)).await.is_ok()
    }
}

impl RequestPartitions<'_> {
    fn by_name(&mut self, name: &str, indexes: impl Iterator<Item = i32>) {
        if let Some(topic) = self.image.topic(name) {
            self.add(topic.id, indexes);
        }
    }

    fn by_id(&mut self, id: WireUuid, indexes: impl Iterator<Item = i32>) {
        if let Some(topic) = self.image.topic_by_id(from_wire_uuid(id)) {
            self.add(topic.id, indexes);
        }
    }

    /// For APIs whose newer versions have an id in place of the name.
    fn by_either(&mut self, name: &str, id: WireUuid, indexes: impl Iterator<Item = i32>) {
        if id.is_nil() { self.by_name(name, indexes) } else { self.by_id(id, indexes) }
    }

    fn add(&mut self, topic: TopicId, indexes: impl Iterator<Item = i32>) {
        self.keys.extend(indexes.map(|index| (topic, PartitionIndex::new(index))));
    }
}

impl NamesPartitions for ProduceRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topic_data {
            keys.by_either(&topic.name, topic.topic_id, topic.partition_data.iter().map(|it| it.index));
        }
    }
}

impl NamesPartitions for &[ProduceRequest] {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        self.iter().for_each(|request| request.collect(keys));
    }
}

impl NamesPartitions for FetchRequest {
    /// The other partitions of a fetch session were looked up before, and wake the fetch when they change.
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topics {
            keys.by_either(&topic.topic, topic.topic_id, topic.partitions.iter().map(|it| it.partition));
        }
    }

    /// A follower fetches all its topics in one request, so its wait would delay `acks=all` on the others.
    fn waits_for_creation(&self) -> bool {
        self.replica_id.0 < 0 && self.replica_state.replica_id.0 < 0
    }
}

impl NamesPartitions for ListOffsetsRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topics {
            keys.by_name(&topic.name, topic.partitions.iter().map(|it| it.partition_index));
        }
    }
}

impl NamesPartitions for OffsetForLeaderEpochRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topics {
            keys.by_name(&topic.topic, topic.partitions.iter().map(|it| it.partition));
        }
    }
}

impl NamesPartitions for DeleteRecordsRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topics {
            keys.by_name(&topic.name, topic.partitions.iter().map(|it| it.partition_index));
        }
    }
}

impl NamesPartitions for DescribeProducersRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topics {
            keys.by_name(&topic.name, topic.partition_indexes.iter().copied());
        }
    }
}

impl NamesPartitions for WriteTxnMarkersRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in self.markers.iter().flat_map(|marker| &marker.topics) {
            keys.by_name(&topic.name, topic.partition_indexes.iter().copied());
        }
    }
}

impl NamesPartitions for AlterReplicaLogDirsRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in self.dirs.iter().flat_map(|dir| &dir.topics) {
            keys.by_name(&topic.name, topic.partitions.iter().copied());
        }
    }
}

impl NamesPartitions for ShareFetchRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topics {
            keys.by_id(topic.topic_id, topic.partitions.iter().map(|it| it.partition_index));
        }
    }
}

impl NamesPartitions for ShareAcknowledgeRequest {
    fn collect(&self, keys: &mut RequestPartitions<'_>) {
        for topic in &self.topics {
            keys.by_id(topic.topic_id, topic.partitions.iter().map(|it| it.partition_index));
        }
    }
}
