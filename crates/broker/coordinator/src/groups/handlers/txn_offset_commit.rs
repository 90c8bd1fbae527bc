//! TxnOffsetCommit: stores offsets that take effect when the producer's transaction commits (KIP-98,
//! KIP-447).
//!
//! The records are appended as a batch of that producer ([`producer_of`]). The runtime verifies that the
//! partition is part of the transaction, as for any transactional batch. A successful response only means
//! that the offsets are pending.

use std::sync::Arc;

use model::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, TopicId};
use wire::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use wire::messages::{RequestKind, TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use crate::call::ShardRequest;
use crate::groups::classic;
use crate::groups::error::GroupError;
use crate::groups::group::Group;
use crate::groups::offsets::{self, CommittedOffset, OffsetKey};
use crate::groups::operation::Operation;

/// The OffsetCommit version to validate as. Every TxnOffsetCommit version may carry a member epoch.
const AS_OFFSET_COMMIT: i16 = 9;

/// Returns the producer in whose transaction a request's records are appended, or `None` if it is not
/// transactional.
pub fn producer_of(request: &RequestKind) -> Option<(ProducerId, ProducerEpoch)> {
    match request {
        RequestKind::TxnOffsetCommit(request) => {
            Some((ProducerId::new(request.producer_id.0), ProducerEpoch::new(request.producer_epoch)))
        }
        _ => None,
    }
}

/// Handles the request. The response waits until the records are committed in the log.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &TxnOffsetCommitRequest) {
    op.awaits_commit = true;
    let id: Arc<str> = request.group_id.as_str().into();
    let producer = ProducerId::new(request.producer_id.0);
    let allowed = validate_sender(op, &id, request);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let topic_id = op.topic_id(TopicId::ZERO, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let allowed = allowed.clone().and_then(|()| topic_id.clone());
            let outcome = allowed.and_then(|topic_id| committed(op, topic_id, partition));
            let code = match outcome {
                Ok(committed) => {
                    let key = OffsetKey::new(&id, &topic.name, partition.partition_index);
                    op.write_pending(producer, key, committed);
                    ErrorCode::None
                }
                Err(error) => error.code(),
            };
            let response =
                TxnOffsetCommitResponsePartition::default().with_partition_index(partition.partition_index);
            partitions.push(response.with_error_code(code.code()));
        }
        let response = TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id);
        topics.push(response.with_partitions(partitions));
    }
    op.reply(call.caller, TxnOffsetCommitResponse::default().with_topics(topics));
}

/// Validates the sender of a commit. A request without a member is accepted, because older clients do not
/// send one.
fn validate_sender(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    request: &TxnOffsetCommitRequest,
) -> Result<(), GroupError> {
    if id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let (member, generation) = (&request.member_id, request.generation_id_or_member_epoch);
    let instance = request.group_instance_id.as_ref();
    let has_no_member = member.is_empty() && generation < 0 && instance.is_none();
    match op.state.groups.get(id.as_ref()) {
        None if generation < 0 => {
            op.put_classic(id, classic::ClassicGroup::new(op.now.time));
            Ok(())
        }
        None => Err(GroupError::IllegalGeneration { had: -1, got: generation }),
        Some(Group::Share(_)) => Err(GroupError::NotConsumer { group: id.to_string() }),
        Some(_) if has_no_member => Ok(()),
        Some(Group::Classic(group)) if generation < 0 && group.is_empty() => Ok(()),
        Some(Group::Classic(group)) => group.validate_generation(member, instance, generation),
        Some(Group::Consumer(live)) => {
            let group = live.group();
            match group.validate_commit(member, generation, AS_OFFSET_COMMIT) {
                Ok(None) => Ok(()),
                Ok(Some(_)) | Err(GroupError::StaleMemberEpoch { .. }) => {
                    Err(GroupError::IllegalGeneration { had: -1, got: generation })
                }
                Err(error) => Err(error),
            }
        }
        Some(Group::Streams(live)) => {
            let stale = live.group().validate_commit(member, generation, AS_OFFSET_COMMIT);
            let topic_partitions = request.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.partition_index))
            });
            let result =
                stale.and_then(|stale| stale.map_or(Ok(()), |stale| stale.validate(topic_partitions)));
            result.map_err(|error| match error {
                GroupError::StaleMemberEpoch { had, got } => GroupError::IllegalGeneration { had, got },
                error => error,
            })
        }
    }
}

fn committed(
    op: &Operation<'_>,
    topic_id: TopicId,
    partition: &TxnOffsetCommitRequestPartition,
) -> Result<CommittedOffset, GroupError> {
    Ok(CommittedOffset {
        offset: partition.committed_offset,
        leader_epoch: LeaderEpoch::from_wire(partition.committed_leader_epoch),
        metadata: offsets::intern_metadata(op.validate_metadata(&partition.committed_metadata)?),
        committed_at: op.now.time,
        expires_at: None,
        topic_id: op.topic_id_to_store(topic_id),
    })
}

#[cfg(test)]
mod tests;
