//! Heartbeat: extends a member's session and reports whether it must rejoin.

use std::sync::Arc;

use model::ErrorCode;
use wire::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::call::ShardRequest;
use crate::groups::classic::ClassicPhase;
use crate::groups::error::GroupError;
use crate::groups::handlers::{consumer, rebalance};
use crate::groups::operation::Operation;

/// Handles the request and responds immediately.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &HeartbeatRequest) {
    let code = heartbeat(op, request).map_or_else(|error| error.code(), |()| ErrorCode::None);
    op.reply(call.caller, HeartbeatResponse::default().with_error_code(code.code()));
}

fn heartbeat(op: &mut Operation<'_>, request: &HeartbeatRequest) -> Result<(), GroupError> {
    if request.group_id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let unknown = || GroupError::unknown_member(&request.member_id);
    let id: Arc<str> = request.group_id.as_str().into();
    if let Some(live) = op.consumer(&id) {
        return consumer::classic::heartbeat(op, request, &id, live);
    }
    let mut group = op.classic(&id).ok_or_else(unknown)?;
    group.validate_generation(
        &request.member_id,
        request.group_instance_id.as_ref(),
        request.generation_id,
    )?;
    let phase = group.phase();
    if phase == ClassicPhase::Empty {
        return Err(unknown());
    }
    let member = group.member(&request.member_id).ok_or_else(unknown)?.id.clone();
    rebalance::reset_session_timer(op, &id, &mut group, &member);
    op.put_classic(&id, group);
    match phase {
        ClassicPhase::PreparingRebalance(_) => Err(GroupError::RebalanceInProgress),
        _ => Ok(()),
    }
}
