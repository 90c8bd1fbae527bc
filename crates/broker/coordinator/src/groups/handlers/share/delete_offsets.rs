//! DeleteShareGroupOffsets: deletes an empty share group's state for some topics.

use std::sync::Arc;

use model::{ErrorCode, TopicId};
use wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use wire::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, TopicName, text};

use crate::call::ShardRequest;
use crate::groups::error::GroupError;
use crate::groups::handlers::share::{heartbeat, initialize_state};
use crate::groups::operation::Operation;
use crate::groups::share::state_op::{ShareStateAction, ShareStateOp, StateOpWaiter};
use crate::groups::share::state_partitions::StatePartitionMetadata;

/// Kafka's message for an unknown topic or partition.
pub(crate) const UNKNOWN_PARTITION: &str = "This server does not host this topic-partition.";
/// Kafka's message for a topic without state.
const NO_OFFSETS: &str = "There is no offset information to delete.";

/// Handles the request. The response waits until the share coordinator has deleted the states.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &DeleteShareGroupOffsetsRequest) {
    op.awaits_commit = true;
    if let Err(error) = delete(op, call, request) {
        let response = DeleteShareGroupOffsetsResponse::default()
            .with_error_code(error.code().code())
            .with_error_message(Some(text(&error.to_string())));
        op.reply(call.caller, response);
    }
}

fn delete(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &DeleteShareGroupOffsetsRequest,
) -> Result<(), GroupError> {
    heartbeat::check_enabled(op)?;
    if request.group_id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let id: Arc<str> = request.group_id.as_str().into();
    let mut live = op.existing_share(&id)?;
    if !live.group.is_empty() {
        return Err(GroupError::NonEmptyGroup);
    }
    let mut states = StatePartitionMetadata::clone(&live.group.states());
    let (mut topic_partitions, mut rejected) = (Vec::new(), Vec::new());
    for requested in &request.topics {
        let name = &requested.topic_name;
        match op.cluster.topic(name) {
            None => rejected.push(error_result(name, UNKNOWN_PARTITION)),
            Some(topic) => match mark_deleting(&mut states, topic.id, name, topic.partitions) {
                deleting if deleting.is_empty() => rejected.push(error_result(name, NO_OFFSETS)),
                deleting => topic_partitions.extend(deleting),
            },
        }
    }
    if topic_partitions.is_empty() {
        op.reply(call.caller, DeleteShareGroupOffsetsResponse::default().with_responses(rejected));
        return Ok(());
    }
    initialize_state::write(op, &id, &states);
    live.mark_in_flight(&topic_partitions);
    let waiter = StateOpWaiter::DeleteOffsets(call.caller, rejected);
    op.state_ops.push(ShareStateOp {
        group: id.clone(),
        action: ShareStateAction::Delete,
        topic_partitions,
        waiter,
    });
    op.put_share(&id, live);
    Ok(())
}

/// Marks a topic's states as being deleted, and returns their partitions. After a failed attempt the original
/// partitions are no longer recorded, so this returns all partitions of the topic.
pub(crate) fn mark_deleting(
    states: &mut StatePartitionMetadata,
    id: TopicId,
    name: &str,
    partitions: i32,
) -> Vec<(TopicId, i32)> {
    let existing = states.initializing.get(&id).into_iter().chain(states.initialized.get(&id));
    let mut topic_partitions: Vec<(TopicId, i32)> =
        existing.flat_map(|topic| topic.partitions.iter().map(|&partition| (id, partition))).collect();
    if states.deleting.contains_key(&id) {
        topic_partitions = (0..partitions).map(|partition| (id, partition)).collect();
    }
    topic_partitions.sort_unstable();
    topic_partitions.dedup();
    if !topic_partitions.is_empty() {
        states.mark_deleting(id, name);
    }
    topic_partitions
}

fn error_result(name: &TopicName, message: &str) -> DeleteShareGroupOffsetsResponseTopic {
    DeleteShareGroupOffsetsResponseTopic::default()
        .with_topic_name(name.clone())
        .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
        .with_error_message(Some(text(message)))
}
