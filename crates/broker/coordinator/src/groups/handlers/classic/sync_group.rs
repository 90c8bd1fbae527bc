//! SyncGroup: the leader submits the assignment, and each member fetches its part.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ErrorCode;
use wire::messages::{Bytes, StrBytes, SyncGroupRequest};

use crate::call::ShardRequest;
use crate::groups::classic::{ClassicGroup, ClassicPhase, PendingRequest, member};
use crate::groups::error::GroupError;
use crate::groups::handlers::{consumer, rebalance};
use crate::groups::operation::Operation;

/// The first version that requires the protocol type and name (KIP-559).
const PROTOCOL_REQUIRED_FROM: i16 = 5;

/// Handles the request. The response is either immediate or delayed until the leader's assignment arrives.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &SyncGroupRequest) {
    // Only return committed assignments, so that the next coordinator has them.
    op.awaits_commit = true;
    if let Err(error) = sync(op, call, request) {
        op.reject_sync(call.caller, error.code());
    }
}

fn sync(op: &mut Operation<'_>, call: &ShardRequest, request: &SyncGroupRequest) -> Result<(), GroupError> {
    let has_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.caller.version >= PROTOCOL_REQUIRED_FROM && !has_protocol {
        return Err(GroupError::InconsistentProtocol);
    }
    if request.group_id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let unknown = || GroupError::unknown_member(&request.member_id);
    let id: Arc<str> = request.group_id.as_str().into();
    if let Some(live) = op.consumer(&id) {
        return consumer::classic::sync(op, call, request, &id, live);
    }
    let mut group = op.classic(&id).ok_or_else(unknown)?;
    let member = member::copy_str(&request.member_id);
    group.validate_generation(&member, request.group_instance_id.as_ref(), request.generation_id)?;
    let differs = |requested: &Option<StrBytes>, current: &Option<StrBytes>| {
        requested.is_some() && current.is_some() && requested != current
    };
    if differs(&request.protocol_type, &group.protocol_type)
        || differs(&request.protocol_name, &group.protocol)
    {
        return Err(GroupError::InconsistentProtocol);
    }
    match group.phase {
        ClassicPhase::Empty => return Err(unknown()),
        ClassicPhase::PreparingRebalance(_) => return Err(GroupError::RebalanceInProgress),
        ClassicPhase::CompletingRebalance => await_assignment(op, &id, &mut group, call, request, &member),
        ClassicPhase::Stable => {
            rebalance::mark_synced(&mut group, &member);
            rebalance::reset_session_timer(op, &id, &mut group, &member);
            let response = rebalance::sync_response(&group, &member);
            op.reply(call.caller, response);
        }
    }
    op.put_classic(&id, group);
    Ok(())
}

fn await_assignment(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    call: &ShardRequest,
    request: &SyncGroupRequest,
    member: &StrBytes,
) {
    let before =
        group.update_member(member, |member| member.pending_request = PendingRequest::Sync(call.caller));
    rebalance::fail_pending_request(op, before, member, ErrorCode::RebalanceInProgress);
    rebalance::mark_synced(group, member);
    if group.leader() == Some(member) {
        let assignments: BTreeMap<&StrBytes, &Bytes> = request
            .assignments
            .iter()
            .map(|assignment| (&assignment.member_id, &assignment.assignment))
            .collect();
        group.assign(&assignments);
        rebalance::complete_sync(op, id, group);
    }
}
