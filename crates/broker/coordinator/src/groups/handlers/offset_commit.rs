//! OffsetCommit: stores the offsets of a group member or a standalone consumer.

use std::sync::Arc;
use std::time::Duration;

use model::{ErrorCode, LeaderEpoch, TopicId};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::messages::{OffsetCommitRequest, OffsetCommitResponse, from_wire_uuid};

use crate::call::ShardRequest;
use crate::groups::classic::{self, ClassicPhase};
use crate::groups::cluster::MIRROR_MEMBER_ID;
use crate::groups::consumer;
use crate::groups::error::GroupError;
use crate::groups::group::Group;
use crate::groups::handlers::rebalance;
use crate::groups::offsets::{self, CommittedOffset};
use crate::groups::operation::Operation;
use crate::groups::record::GroupRecord;
use crate::groups::streams;

/// The first version that returns GROUP_ID_NOT_FOUND for an unknown group.
const GROUP_NOT_FOUND_FROM: i16 = 9;

/// Handles the request. The response waits until the records are committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &OffsetCommitRequest) {
    op.awaits_commit = true;
    let id: Arc<str> = request.group_id.as_str().into();
    let allowed = validate_sender(op, call.caller.version, &id, request).and_then(|check| match check {
        EpochCheck::None => Ok(()),
        EpochCheck::Consumer(check) => {
            check.validate(request.topics.iter().flat_map(|topic| storable(op, topic)))
        }
        EpochCheck::Streams(check) => check.validate(request.topics.iter().flat_map(|topic| {
            let storable = storable(op, topic).into_iter();
            storable.map(|(_, partition)| (topic.name.as_str(), partition))
        })),
    });
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let topic_id = op.topic_id(from_wire_uuid(topic.topic_id), &topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let allowed = allowed.clone().and_then(|()| topic_id.clone());
            let allowed = allowed.and_then(|topic_id| match request.member_id.as_str() {
                MIRROR_MEMBER_ID => check_sync(op, (&id, topic, partition.partition_index), topic_id),
                _ => Ok(topic_id),
            });
            let outcome = allowed.and_then(|topic_id| committed(op, request, topic_id, partition));
            let code = match outcome {
                Ok(committed) => {
                    let offsets = op.state.hard.offsets();
                    let key = offsets.key(&id, &topic.name, partition.partition_index);
                    op.write(GroupRecord::Offset(key, Some(committed)));
                    ErrorCode::None
                }
                Err(error) => error.code(),
            };
            partitions.push(
                OffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code.code()),
            );
        }
        let response = OffsetCommitResponseTopic::default();
        topics.push(
            response.with_name(topic.name.clone()).with_topic_id(topic.topic_id).with_partitions(partitions),
        );
    }
    op.reply(call.caller, OffsetCommitResponse::default().with_topics(topics));
}

/// Keeps a mirror from replacing an offset that the group has committed in this cluster.
fn check_sync(
    op: &Operation<'_>,
    (group, topic, partition): (&Arc<str>, &OffsetCommitRequestTopic, i32),
    topic_id: TopicId,
) -> Result<TopicId, GroupError> {
    let offsets = op.state.hard.offsets();
    let key = offsets.key(group, &topic.name, partition);
    let own = offsets.get(&key).filter(|it| it.is_for(Some(topic_id)) && !it.is_synced());
    match op.cluster.offset_sync(topic_id) {
        Some(sync) if own.is_none_or(|it| it.committed_at < sync.since) => Ok(topic_id),
        _ => Err(GroupError::unknown_member(MIRROR_MEMBER_ID)),
    }
}

/// The extra validation for a commit in an older member epoch, which may only cover partitions that the
/// member has owned since then.
enum EpochCheck {
    None,
    Consumer(consumer::StaleEpochCommit),
    Streams(streams::StaleEpochTaskCommit),
}

/// Validates the sender of a commit. A commit without a generation creates a group that only stores offsets.
fn validate_sender(
    op: &mut Operation<'_>,
    version: i16,
    id: &Arc<str>,
    request: &OffsetCommitRequest,
) -> Result<EpochCheck, GroupError> {
    let generation = request.generation_id_or_member_epoch;
    let group = match op.state.groups.get(id.as_ref()) {
        // A group may move one topic at a time. `check_sync` protects the offsets of its members.
        Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_))
            if request.member_id.as_str() == MIRROR_MEMBER_ID =>
        {
            return Ok(EpochCheck::None);
        }
        Some(Group::Classic(group)) => group.clone(),
        Some(Group::Consumer(live)) => {
            let check = live.group().validate_commit(&request.member_id, generation, version)?;
            return Ok(check.map_or(EpochCheck::None, EpochCheck::Consumer));
        }
        Some(Group::Streams(live)) => {
            let check = live.group().validate_commit(&request.member_id, generation, version)?;
            return Ok(check.map_or(EpochCheck::None, EpochCheck::Streams));
        }
        Some(Group::Share(_)) => return Err(GroupError::NotConsumer { group: id.to_string() }),
        None if generation < 0 => {
            op.put_classic(id, classic::ClassicGroup::new(op.now.time));
            return Ok(EpochCheck::None);
        }
        None if version >= GROUP_NOT_FOUND_FROM => {
            return Err(GroupError::GroupIdNotFound { group: id.to_string() });
        }
        None => return Err(GroupError::IllegalGeneration { had: -1, got: generation }),
    };
    let instance = request.group_instance_id.as_ref();
    if generation < 0 && group.is_empty() {
        // An admin client or a standalone consumer.
    } else if generation >= 0 || !request.member_id.is_empty() || instance.is_some() {
        group.validate_generation(&request.member_id, instance, generation)?;
    } else {
        return Err(GroupError::unknown_member(&request.member_id));
    }
    match group.phase() {
        ClassicPhase::CompletingRebalance => return Err(GroupError::RebalanceInProgress),
        ClassicPhase::Stable | ClassicPhase::PreparingRebalance(_) => {
            if let Some(member) = group.member(&request.member_id) {
                let mut updated = classic::ClassicGroup::clone(&group);
                rebalance::reset_session_timer(op, id, &mut updated, &member.id);
                op.put_classic(id, updated);
            }
        }
        ClassicPhase::Empty => {}
    }
    Ok(EpochCheck::None)
}

/// Returns the partitions of a request's topic whose offsets are valid to store.
fn storable(op: &Operation<'_>, topic: &OffsetCommitRequestTopic) -> Vec<(TopicId, i32)> {
    let Ok(id) = op.topic_id(from_wire_uuid(topic.topic_id), &topic.name) else { return Vec::new() };
    let storable = topic.partitions.iter().filter(|it| op.validate_metadata(&it.committed_metadata).is_ok());
    storable.map(|it| (id, it.partition_index)).collect()
}

fn committed(
    op: &Operation<'_>,
    request: &OffsetCommitRequest,
    topic_id: TopicId,
    partition: &OffsetCommitRequestPartition,
) -> Result<CommittedOffset, GroupError> {
    let retention = u64::try_from(request.retention_time_ms).ok().map(Duration::from_millis);
    Ok(CommittedOffset {
        offset: partition.committed_offset,
        leader_epoch: LeaderEpoch::from_wire(partition.committed_leader_epoch),
        metadata: offsets::intern_metadata(op.validate_metadata(&partition.committed_metadata)?),
        committed_at: op.now.time,
        expires_at: retention.map(|retention| op.now.time.after(retention)),
        // A record version has either an expiration time or a topic ID, never both.
        topic_id: if retention.is_some() { TopicId::ZERO } else { op.topic_id_to_store(topic_id) },
    })
}
