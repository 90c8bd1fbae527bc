//! LeaveGroup: removes members, by member ID or by instance ID (KIP-345).

use std::sync::Arc;

use model::ErrorCode;
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::leave_group_response::MemberResponse;
use wire::messages::{LeaveGroupRequest, LeaveGroupResponse, StrBytes};

use crate::call::ShardRequest;
use crate::groups::classic::{ClassicGroup, member};
use crate::groups::error::GroupError;
use crate::groups::handlers::{consumer, rebalance};
use crate::groups::operation::Operation;
use crate::groups::rebalance_cause::RebalanceTrigger;

/// The first version with a list of members. In earlier versions, the top-level error code is that of the one
/// member.
const BATCHED_FROM: i16 = 3;

/// Handles the request and responds immediately.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &LeaveGroupRequest) {
    if request.group_id.is_empty() {
        let code = GroupError::InvalidGroupId.code().code();
        op.reply(call.caller, LeaveGroupResponse::default().with_error_code(code));
        return;
    }
    let single = [MemberIdentity::default().with_member_id(request.member_id.clone())];
    let is_batched = call.caller.version >= BATCHED_FROM;
    let members = if is_batched { &request.members[..] } else { &single };
    let codes = leave(op, request, members);
    let response = if is_batched {
        let responses = members.iter().zip(codes).map(|(member, code)| {
            MemberResponse::default()
                .with_member_id(member.member_id.clone())
                .with_group_instance_id(member.group_instance_id.clone())
                .with_error_code(code.code())
        });
        LeaveGroupResponse::default().with_members(responses.collect())
    } else {
        LeaveGroupResponse::default().with_error_code(codes[0].code())
    };
    op.reply(call.caller, response);
}

/// Removes the members and returns an error code for each.
fn leave(op: &mut Operation<'_>, request: &LeaveGroupRequest, members: &[MemberIdentity]) -> Vec<ErrorCode> {
    let id: Arc<str> = request.group_id.as_str().into();
    if let Some(live) = op.consumer(&id) {
        return consumer::classic::leave(op, &id, &live, members);
    }
    let Some(mut group) = op.classic(&id) else {
        return vec![ErrorCode::UnknownMemberId; members.len()];
    };
    let mut last: Option<RebalanceTrigger> = None;
    let mut removed = 0;
    let mut codes = Vec::with_capacity(members.len());
    for member in members {
        codes.push(match find(&group, member) {
            Ok(existing) => {
                removed += 1;
                let text =
                    if removed == 1 { "a member left".into() } else { format!("{removed} members left") };
                last = Some(group.trigger(&existing, text).with_client_reason(member.reason.as_ref()));
                rebalance::remove_member(op, &mut group, &existing);
                ErrorCode::None
            }
            Err(error) => error.code(),
        });
    }
    if let Some(trigger) = last {
        rebalance::on_members_removed(op, &id, &mut group, trigger);
        op.put_classic(&id, group);
    }
    codes
}

/// Resolves an identity to the ID of a member or to a pending member ID.
fn find(group: &ClassicGroup, member: &MemberIdentity) -> Result<StrBytes, GroupError> {
    let id = &member.member_id;
    let instance = member.group_instance_id.as_ref();
    if id.is_empty() {
        let existing = instance.and_then(|instance| group.member_of_instance(instance));
        return existing.cloned().ok_or_else(|| GroupError::unknown_member(id));
    }
    if !group.is_pending(id) {
        group.validate(id, instance)?;
    }
    Ok(member::copy_str(id))
}
