//! Removes streams group members that leave or time out.

use std::collections::BTreeMap;
use std::sync::Arc;

use record_schemas::offsets::StreamsGroupMetadataValue;
use wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use crate::groups::consumer::member::LEAVE_STATIC_EPOCH;
use crate::groups::consumer::{MemberId, trigger_for_client};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::leave::MEMBER_LEFT;
use crate::groups::handlers::streams::member::resolve_member;
use crate::groups::handlers::streams::records;
use crate::groups::operation::Operation;
use crate::groups::streams::member::StreamsAssignment;
use crate::groups::streams::{LiveStreamsGroup, TaskRole, TasksByRole};

/// Handles a heartbeat that leaves the group, permanently or until the static member rejoins.
pub(crate) fn handle(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, GroupError> {
    let not_found = || GroupError::GroupIdNotFound { group: id.to_string() };
    let mut live = op.streams(id)?.ok_or_else(not_found)?;
    let member = resolve_member(&live.group, id, &request.member_id, request.instance_id.as_deref())?;
    if request.shutdown_application {
        live.shutdown_requested_by.get_or_insert(member.clone());
    }
    if request.instance_id.is_some() && request.member_epoch == LEAVE_STATIC_EPOCH {
        let previous = live.group.current(&member);
        // Reset the assignment epochs, so that any epoch that the member has after rejoining may commit these
        // tasks.
        let assignment_epochs: BTreeMap<_, _> =
            previous.assigned.get(TaskRole::Active).iter().map(|task| (task.clone(), 0)).collect();
        let current = StreamsAssignment {
            epoch: LEAVE_STATIC_EPOCH,
            revoking: TasksByRole::default(),
            active_since: assignment_epochs,
            ..StreamsAssignment::clone(&previous)
        };
        records::write_current(op, id, &member, &current);
        op.put_streams(id, live);
    } else {
        fence(op, id, live, &member, MEMBER_LEFT);
    }
    Ok(StreamsGroupHeartbeatResponse {
        member_id: request.member_id.clone(),
        member_epoch: request.member_epoch,
        status: Some(Vec::new()),
        ..Default::default()
    })
}

/// Removes a member, which releases its tasks, and bumps the group epoch. An empty group needs no assignment,
/// so its target epoch is advanced immediately.
pub(crate) fn fence(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    mut live: LiveStreamsGroup,
    member: &MemberId,
    reason: &'static str,
) {
    let Some(existing) = live.group.member(member).cloned() else { return };
    let trigger = trigger_for_client(member, (&existing.client_id, &existing.client_host), reason);
    let epoch = live.group.epoch();
    op.record_cause(id, &mut live.causes, epoch, &trigger);
    records::remove(op, id, member);
    let metadata = op.streams_group(id).metadata();
    let last_assignment_configs = Some(metadata.last_assignment_configs.clone().unwrap_or_default());
    let metadata = StreamsGroupMetadataValue { last_assignment_configs, ..metadata };
    if records::write_next_epoch(op, id, metadata).is_err() {
        // The group epoch is exhausted. No member can join any more, so a leave does not need a new epoch.
    }
    if op.streams_group(id).is_empty() {
        records::write_epoch(op, id, 0);
        live.shutdown_requested_by = None;
    }
    live.remove_member(member);
    op.put_streams(id, live);
}
