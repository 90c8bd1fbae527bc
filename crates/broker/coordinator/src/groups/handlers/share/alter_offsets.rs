//! AlterShareGroupOffsets: resets the start offsets of an empty share group.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{ErrorCode, Offset, TopicId};
use wire::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use wire::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, StrBytes, text, to_wire_uuid,
};

use crate::call::ShardRequest;
use crate::groups::cluster::TopicSummary;
use crate::groups::error::GroupError;
use crate::groups::handlers::share::delete_offsets::UNKNOWN_PARTITION;
use crate::groups::handlers::share::{heartbeat, initialize_state};
use crate::groups::operation::Operation;
use crate::groups::share::LiveShareGroup;
use crate::groups::share::state_op::{ShareStateAction, ShareStateOp, StateOpWaiter};
use crate::groups::share::state_partitions::{PartitionsByTopic, StatePartitionMetadata};

/// Handles the request. The response waits until the share coordinator has reset the states.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &AlterShareGroupOffsetsRequest) {
    op.awaits_commit = true;
    if let Err(error) = alter(op, call, request) {
        let response = AlterShareGroupOffsetsResponse::default()
            .with_error_code(error.code().code())
            .with_error_message(Some(text(&error.to_string())));
        op.reply(call.caller, response);
    }
}

fn alter(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<(), GroupError> {
    heartbeat::check_enabled(op)?;
    if request.group_id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let id: Arc<str> = request.group_id.as_str().into();
    let mut live = op.share(&id)?.unwrap_or_default();
    if !live.group.is_empty() {
        return Err(GroupError::NonEmptyGroup);
    }
    let mut offsets: BTreeMap<(TopicId, i32), Option<Offset>> = BTreeMap::new();
    let mut by_topic = PartitionsByTopic::new();
    let mut responses = Vec::with_capacity(request.topics.len());
    for requested in &request.topics {
        let existing = op.cluster.topic(&requested.topic_name);
        if let Some(topic) = existing {
            let valid =
                requested.partitions.iter().filter(|it| (0..topic.partitions).contains(&it.partition_index));
            let of_topic = by_topic.entry(topic.id).or_default();
            requested.topic_name.as_str().clone_into(&mut of_topic.name);
            for partition in valid {
                of_topic.partitions.insert(partition.partition_index);
                let offset = (partition.start_offset >= 0).then(|| Offset::new(partition.start_offset));
                offsets.insert((topic.id, partition.partition_index), offset);
            }
        }
        responses.push(topic_result(requested, existing));
    }
    let response = AlterShareGroupOffsetsResponse::default().with_responses(responses);
    by_topic.retain(|_, topic| !topic.partitions.is_empty());
    if by_topic.is_empty() {
        op.reply(call.caller, response);
        return Ok(());
    }
    reset_states(op, &id, &mut live, &by_topic, offsets, StateOpWaiter::AlterOffsets(call.caller, response));
    op.put_share(&id, live);
    Ok(())
}

fn reset_states(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveShareGroup,
    by_topic: &PartitionsByTopic,
    offsets: BTreeMap<(TopicId, i32), Option<Offset>>,
    waiter: StateOpWaiter,
) {
    let group = op.share_group(id);
    let mut next = StatePartitionMetadata::clone(&group.states());
    next.mark_initializing(by_topic);
    initialize_state::write(op, id, &next);
    let (topic_partitions, offsets): (Vec<_>, Vec<_>) = offsets.into_iter().unzip();
    live.mark_in_flight(&topic_partitions);
    // The group epoch was bumped when the members left, so leaders that still have the old state are fenced.
    let action = ShareStateAction::Initialize { state_epoch: group.epoch(), offsets };
    op.state_ops.push(ShareStateOp { group: id.clone(), action, topic_partitions, waiter });
}

/// Builds a topic's result on the assumption that the share coordinator succeeds.
fn topic_result(
    requested: &AlterShareGroupOffsetsRequestTopic,
    existing: Option<TopicSummary>,
) -> AlterShareGroupOffsetsResponseTopic {
    let partitions = requested.partitions.iter().map(|partition| {
        let index = partition.partition_index;
        let topic_result = AlterShareGroupOffsetsResponsePartition::default().with_partition_index(index);
        match existing.is_some_and(|topic| (0..topic.partitions).contains(&index)) {
            true => topic_result,
            false => topic_result
                .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
                .with_error_message(Some(StrBytes::from_static_str(UNKNOWN_PARTITION))),
        }
    });
    AlterShareGroupOffsetsResponseTopic::default()
        .with_topic_name(requested.topic_name.clone())
        .with_topic_id(existing.map(|topic| to_wire_uuid(topic.id)).unwrap_or_default())
        .with_partitions(partitions.collect())
}
