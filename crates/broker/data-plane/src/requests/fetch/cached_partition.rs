//! One partition of a fetch request or session, like Kafka's `CachedPartition`.

use std::sync::Arc;

use metadata::Image;
use model::{ErrorCode, Offset, TopicId};
use wire::messages::{StrBytes, WireUuid, from_wire_uuid};

use crate::partitions::partition::{Partition, ReadParams};
use crate::partitions::plane::PlaneState;
use crate::partitions::waiters::{Waiter, WakeOn};

/// Identifies a partition in a session. The request version determines whether the topic has an ID or a name.
pub(super) type CachedPartitionKey = (WireUuid, StrBytes, i32);

/// The offsets that were last sent to the reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SentOffsets {
    pub(super) high_watermark: Option<Offset>,
    pub(super) log_start: Option<Offset>,
}

/// A topic of a request.
pub(super) struct RequestedTopic {
    pub(super) name: StrBytes,
    pub(super) id: WireUuid,
}

/// A partition of a request.
pub(super) struct CachedPartition {
    pub(super) topic: Arc<RequestedTopic>,
    pub(super) index: i32,
    pub(super) partition: Result<Arc<Partition>, ErrorCode>,
    /// `None` if the fetch offset is negative.
    pub(super) params: Option<ReadParams>,
    /// The offsets last sent in this session.
    pub(super) sent: Option<SentOffsets>,
    /// The partition's version at which the reader had caught up.
    idle_at: Option<u64>,
    /// Whether the session's waiter is subscribed to the partition.
    is_subscribed: bool,
}

impl CachedPartition {
    /// Creates the entry for a requested partition.
    pub(super) fn new(
        topic: Arc<RequestedTopic>,
        index: i32,
        partition: Result<Arc<Partition>, ErrorCode>,
        params: Option<ReadParams>,
    ) -> Self {
        Self { topic, index, partition, params, sent: None, idle_at: None, is_subscribed: false }
    }

    /// Creates the entry for a partition that does not exist.
    #[cfg(test)]
    pub(super) fn missing(topic: Arc<RequestedTopic>, index: i32) -> Self {
        Self::new(topic, index, Err(ErrorCode::UnknownTopicOrPartition), None)
    }

    /// Returns its key in the session.
    pub(super) fn key(&self) -> CachedPartitionKey {
        (self.topic.id, self.topic.name.clone(), self.index)
    }

    /// Updates the position from a newer request.
    pub(super) fn update(&mut self, newer: Self) {
        self.params = newer.params;
        self.idle_at = None;
        self.set_partition(newer.partition);
    }

    /// Stores the result of a new lookup of the partition.
    pub(super) fn set_partition(&mut self, result: Result<Arc<Partition>, ErrorCode>) {
        let is_same = matches!((&self.partition, &result), (Ok(old), Ok(new)) if Arc::ptr_eq(old, new));
        self.is_subscribed &= is_same;
        self.partition = result;
    }

    /// Whether the partition is unchanged since the reader caught up.
    pub(super) fn is_idle(&self) -> bool {
        let version = self.partition.as_ref().ok().map(|partition| partition.version());
        self.idle_at.is_some() && self.idle_at == version
    }

    /// Records the partition's version at which the reader caught up.
    pub(super) fn set_idle(&mut self, version: Option<u64>) {
        self.idle_at = version;
    }

    /// Subscribes `waiter` to the partition, once. Returns whether the subscription is new.
    pub(super) fn subscribe(&mut self, waiter: &Arc<Waiter>, wake_on: WakeOn) -> bool {
        let Some(partition) = self.partition.as_ref().ok().filter(|_| !self.is_subscribed) else {
            return false;
        };
        partition.waiters.subscribe(waiter, wake_on);
        self.is_subscribed = true;
        true
    }
}

pub(super) fn find_topic(
    image: &Image,
    uses_ids: bool,
    topic: &RequestedTopic,
) -> Result<TopicId, ErrorCode> {
    if uses_ids {
        let result = image.topic_by_id(from_wire_uuid(topic.id)).ok_or(ErrorCode::UnknownTopicId);
        return result.map(|topic| topic.id);
    }
    let result = image.topic(topic.name.as_str()).ok_or(ErrorCode::UnknownTopicOrPartition);
    result.map(|topic| topic.id)
}

impl CachedPartition {
    /// Authorizes the read. This runs for every request, because ACLs can change during a session.
    pub(super) fn authorize(
        &mut self,
        plane: &PlaneState,
        image: &Image,
        is_authorized: impl Fn(&str) -> bool,
    ) {
        let by_id = image.topic_by_id(from_wire_uuid(self.topic.id)).map(|topic| topic.name.as_str());
        let name = if self.topic.id.is_nil() { Some(self.topic.name.as_str()) } else { by_id };
        let denied = Err(ErrorCode::TopicAuthorizationFailed);
        match name.is_none_or(is_authorized) {
            false => self.set_partition(denied),
            true if self.partition.as_ref().err() == Some(&ErrorCode::TopicAuthorizationFailed) => {
                self.resolve(plane, image);
            }
            true => {}
        }
    }

    /// Looks up the partition again after it was missing or offline.
    pub(super) fn resolve(&mut self, plane: &PlaneState, image: &Image) {
        let uses_ids = !self.topic.id.is_nil();
        let result = find_topic(image, uses_ids, &self.topic);
        self.set_partition(result.and_then(|id| plane.find(image, id, self.index)));
    }
}
