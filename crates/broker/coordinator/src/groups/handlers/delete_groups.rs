//! DeleteGroups: deletes empty groups and their offsets, including those in the trash.
//!
//! A share group is deleted only after the share coordinator has deleted its state. Otherwise a new group
//! with the same ID would resume from it.

use std::sync::Arc;

use model::ErrorCode;
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use crate::call::ShardRequest;
use crate::groups::error::GroupError;
use crate::groups::handlers::share::delete_offsets;
use crate::groups::handlers::share::initialize_state;
use crate::groups::operation::Operation;
use crate::groups::record::GroupRecord;
use crate::groups::share::state_op::{PendingDeleteGroups, ShareStateAction, ShareStateOp, StateOpWaiter};
use crate::groups::share::state_partitions::StatePartitionMetadata;

/// Handles the request. The response waits until the deletions are committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &DeleteGroupsRequest) {
    op.awaits_commit = true;
    let remaining = request.groups_names.iter().rev().cloned().collect();
    resume(op, PendingDeleteGroups { caller: call.caller, results: Vec::new(), remaining }, None);
}

/// Deletes the remaining groups until one must wait for the share coordinator. `state_result` is that
/// coordinator's result for the next group.
pub(crate) fn resume(
    op: &mut Operation<'_>,
    mut deletion: PendingDeleteGroups,
    mut state_result: Option<ErrorCode>,
) {
    while let Some(id) = deletion.remaining.last().cloned() {
        let group: Arc<str> = id.as_str().into();
        if state_result.is_none() {
            let topic_partitions = start_state_deletion(op, &group);
            if !topic_partitions.is_empty() {
                let waiter = StateOpWaiter::DeleteGroups(deletion);
                op.state_ops.push(ShareStateOp {
                    group,
                    action: ShareStateAction::Delete,
                    topic_partitions,
                    waiter,
                });
                return;
            }
        }
        let code = match state_result.take().filter(|code| code.is_error()) {
            Some(code) => code,
            None => delete(op, &group).map_or_else(|error| error.code(), |()| ErrorCode::None),
        };
        deletion.remaining.pop();
        let result = DeletableGroupResult::default().with_group_id(id).with_error_code(code.code());
        deletion.results.push(result);
    }
    op.reply(deletion.caller, DeleteGroupsResponse::default().with_results(deletion.results));
}

/// Marks a share group's states as being deleted, and returns their partitions.
fn start_state_deletion(op: &mut Operation<'_>, id: &Arc<str>) -> Vec<(model::TopicId, i32)> {
    let Ok(Some(mut live)) = op.share(id) else { return Vec::new() };
    if !live.group.is_empty() {
        return Vec::new();
    }
    let mut states = StatePartitionMetadata::clone(&live.group.states());
    let mut topic_partitions = Vec::new();
    for topic in states.topics() {
        // The state of a deleted topic is deleted with that topic.
        let Some(name) = op.cluster.topic_name(topic) else { continue };
        let partitions = op.cluster.topic(name).map_or(0, |topic| topic.partitions);
        topic_partitions.extend(delete_offsets::mark_deleting(&mut states, topic, name, partitions));
    }
    if !topic_partitions.is_empty() {
        initialize_state::write(op, id, &states);
        live.mark_in_flight(&topic_partitions);
        op.put_share(id, live);
    }
    topic_partitions
}

fn delete(op: &mut Operation<'_>, id: &Arc<str>) -> Result<(), GroupError> {
    let group = op.state.groups.get(id.as_ref());
    let group = group.ok_or_else(|| GroupError::GroupIdNotFound { group: id.to_string() })?;
    if !group.is_empty() {
        return Err(GroupError::NonEmptyGroup);
    }
    for key in op.state.hard.offset_keys(id) {
        op.write(GroupRecord::Offset(key, None));
    }
    for key in op.state.hard.clone().trashed_of(id) {
        op.write(GroupRecord::Trashed(key.clone(), None));
    }
    op.delete(id);
    Ok(())
}
