//! OffsetDelete: deletes a group's offsets for topics that it no longer subscribes to (KIP-496).

use std::sync::Arc;

use model::ErrorCode;
use wire::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use wire::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use crate::call::ShardRequest;
use crate::groups::error::GroupError;
use crate::groups::group::Group;
use crate::groups::offsets::OffsetKey;
use crate::groups::operation::Operation;
use crate::groups::record::GroupRecord;

/// Handles the request. The response waits until the tombstones are committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &OffsetDeleteRequest) {
    op.awaits_commit = true;
    let response = delete(op, request)
        .unwrap_or_else(|error| OffsetDeleteResponse::default().with_error_code(error.code().code()));
    op.reply(call.caller, response);
}

fn delete(op: &mut Operation<'_>, request: &OffsetDeleteRequest) -> Result<OffsetDeleteResponse, GroupError> {
    if request.group_id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let id: Arc<str> = request.group_id.as_str().into();
    let not_found = || GroupError::GroupIdNotFound { group: id.to_string() };
    let group = op.state.groups.get(id.as_ref()).ok_or_else(not_found)?.clone();
    if let Group::Share(_) = &group {
        return Err(GroupError::NotConsumer { group: id.to_string() });
    }
    if let Group::Classic(group) = &group
        && !group.is_empty()
        && !group.uses_consumer_protocol()
    {
        return Err(GroupError::NonEmptyGroup);
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let code = match group.is_subscribed_to(&topic.name) {
            true => GroupError::SubscribedToTopic.code(),
            false => ErrorCode::None,
        };
        let partitions = topic.partitions.iter().map(|partition| {
            let key = OffsetKey::new(&id, &topic.name, partition.partition_index);
            if !code.is_error() && op.state.hard.has_offset(&key) {
                op.write(GroupRecord::Offset(key, None));
            }
            OffsetDeleteResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code.code())
        });
        let partitions = partitions.collect();
        topics.push(
            OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions),
        );
    }
    Ok(OffsetDeleteResponse::default().with_topics(topics))
}
