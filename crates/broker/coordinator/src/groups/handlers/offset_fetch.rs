//! OffsetFetch: returns a group's committed offsets.
//!
//! Normally it reads the offsets as of the high watermark. A request for stable offsets reads all appended
//! offsets and waits until they are committed. So does every request while a new coordinator's high watermark
//! is below the end of the log that it loaded: the previous coordinator may have returned those offsets, and
//! they must not go back. The same holds while offsets from the trash are not committed. An unknown group has no
//! offsets, which is not an error.

use std::sync::Arc;

use model::ErrorCode;
use wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use wire::messages::offset_fetch_response::*;
use wire::messages::{
    OffsetFetchRequest, OffsetFetchResponse, StrBytes, TopicName, WireUuid, from_wire_uuid, to_wire_uuid,
    topic,
};

use crate::call::ShardRequest;
use crate::groups::cluster::ClusterView;
use crate::groups::error::GroupError;
use crate::groups::group::Group;
use crate::groups::offsets::{CommittedOffset, CommittedOffsets, OffsetKey};
use crate::groups::operation::Operation;
use crate::groups::pending_offsets::PendingOffsets;

/// The first version with a list of groups.
const BATCHED_FROM: i16 = 8;
/// The offset of a partition without a commit.
const NO_OFFSET: i64 = -1;

/// Handles the request.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &OffsetFetchRequest) {
    let hard = &op.state.hard;
    let committed = op.committed.filter(|_| !request.require_stable);
    op.awaits_commit = committed.is_none();
    let offsets = committed.unwrap_or(hard.offsets());
    let unstable = request.require_stable.then_some(hard.pending_offsets());
    let reader = OffsetReader { offsets, unstable, cluster: op.cluster };
    let response = if call.caller.version >= BATCHED_FROM {
        let groups = request.groups.iter().map(|group| {
            if let Err(error) = validate_member(op, group) {
                return OffsetFetchResponseGroup::default()
                    .with_group_id(group.group_id.clone())
                    .with_error_code(error.code().code());
            }
            let id: Arc<str> = group.group_id.as_str().into();
            let find = |topic: &OffsetFetchRequestTopics| {
                let results = reader.find(&id, topic.topic_id, &topic.name, &topic.partition_indexes);
                // Return the topic IDs of the request.
                results.with_topic_id(topic.topic_id)
            };
            let results = match &group.topics {
                Some(topics) => topics.iter().map(find).collect(),
                None => reader.all(&id),
            };
            OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone()).with_topics(results)
        });
        OffsetFetchResponse::default().with_groups(groups.collect())
    } else {
        let id: Arc<str> = request.group_id.as_str().into();
        let find = |topic: &OffsetFetchRequestTopic| {
            reader.find(&id, WireUuid::nil(), &topic.name, &topic.partition_indexes)
        };
        let results = match &request.topics {
            Some(topics) => topics.iter().map(find).collect(),
            None => reader.all(&id),
        };
        OffsetFetchResponse::default().with_topics(results.into_iter().map(to_legacy_format).collect())
    };
    op.reply(call.caller, response);
}

/// Validates the member ID and epoch for a consumer group or a streams group.
fn validate_member(op: &Operation<'_>, requested: &OffsetFetchRequestGroup) -> Result<(), GroupError> {
    match op.state.groups.get(requested.group_id.as_str()) {
        Some(Group::Consumer(live)) => {
            live.group().validate_fetch(requested.member_id.as_deref(), requested.member_epoch)
        }
        Some(Group::Streams(live)) => {
            live.group().validate_fetch(requested.member_id.as_deref(), requested.member_epoch)
        }
        // Share group members do not commit offsets. Other callers get an empty result.
        Some(Group::Share(_)) if requested.member_id.is_some() || requested.member_epoch >= 0 => {
            Err(GroupError::NotConsumer { group: requested.group_id.to_string() })
        }
        _ => Ok(()),
    }
}

/// The offsets that one request reads.
struct OffsetReader<'a> {
    offsets: &'a CommittedOffsets,
    /// Pending transactional offsets, if the request requires stable offsets.
    unstable: Option<&'a PendingOffsets>,
    /// Resolves topic names, to hide the offsets of earlier topics with the same name.
    cluster: &'a dyn ClusterView,
}

impl OffsetReader<'_> {
    /// Returns the offsets of some partitions. The topic is identified by `id`, or by `name` if `id` is nil.
    fn find(
        &self,
        group: &Arc<str>,
        id: WireUuid,
        name: &TopicName,
        partitions: &[i32],
    ) -> OffsetFetchResponseTopics {
        let id = Some(from_wire_uuid(id)).filter(|id| !id.is_zero()).or_else(|| self.cluster.topic_id(name));
        let mut key = OffsetKey::new(group, name, 0);
        let partitions = partitions.iter().map(|&partition| {
            key.partition = partition;
            self.partition_result(&key, self.offsets.get(&key).filter(|committed| committed.is_for(id)))
        });
        OffsetFetchResponseTopics::default().with_name(name.clone()).with_partitions(partitions.collect())
    }

    /// Returns all offsets of a group.
    fn all(&self, group: &Arc<str>) -> Vec<OffsetFetchResponseTopics> {
        let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
        let mut id = None;
        for (key, committed) in self.offsets.of_group(group) {
            if topics.last().is_none_or(|last| last.name.as_str() != key.topic.as_ref()) {
                id = self.cluster.topic_id(&key.topic);
                let next = OffsetFetchResponseTopics::default().with_name(topic(&key.topic));
                topics.push(next.with_topic_id(to_wire_uuid(id.unwrap_or(committed.topic_id))));
            }
            if committed.is_for(id) {
                let last = topics.last_mut().expect("a topic was added above");
                last.partitions.push(self.partition_result(&key, Some(committed)));
            }
        }
        topics.retain(|topic| !topic.partitions.is_empty());
        topics
    }

    fn partition_result(
        &self,
        key: &OffsetKey,
        committed: Option<&CommittedOffset>,
    ) -> OffsetFetchResponsePartitions {
        let response = OffsetFetchResponsePartitions::default().with_partition_index(key.partition);
        if self.unstable.is_some_and(|unstable| unstable.contains(key)) {
            let code = ErrorCode::UnstableOffsetCommit.code();
            return response.with_committed_offset(NO_OFFSET).with_error_code(code);
        }
        match committed {
            None => response.with_committed_offset(NO_OFFSET),
            // The records up to this offset were removed, and the group has not read those that replace them.
            Some(committed)
                if let Some(end) = self.cluster.truncation(
                    &key.topic,
                    key.partition,
                    committed.committed_at,
                    committed.is_synced(),
                ) && committed.offset > end =>
            {
                response.with_committed_offset(end)
            }
            Some(committed) => response
                .with_committed_offset(committed.offset)
                .with_committed_leader_epoch(committed.leader_epoch.map_or(-1, |epoch| epoch.get()))
                .with_metadata(Some(StrBytes::from_string(committed.metadata.to_string()))),
        }
    }
}

/// Converts a topic to the response format before version 8.
fn to_legacy_format(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    });
    OffsetFetchResponseTopic::default().with_name(topic.name).with_partitions(partitions.collect())
}
