//! Removes share group members that leave or time out.

use std::sync::Arc;

use model::{ErrorCode, Millis};
use wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, text};

use crate::groups::consumer::{MemberId, trigger_for_client};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::leave::MEMBER_LEFT;
use crate::groups::handlers::share::target;
use crate::groups::operation::Operation;
use crate::groups::record::{GroupRecord, ShareGroupRecord};
use crate::groups::share::LiveShareGroup;
use crate::groups::timer::TimerKey;

/// Handles a heartbeat that leaves the group.
pub(crate) fn handle(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, GroupError> {
    let live = op.existing_share(id)?;
    let member: MemberId = request.member_id.as_str().into();
    if live.group.member(&member).is_none() {
        return Err(GroupError::NotAMember { member: member.to_string(), group: id.to_string() });
    }
    remove_member(op, id, live, &member, MEMBER_LEFT);
    Ok(ShareGroupHeartbeatResponse::default()
        .with_error_code(ErrorCode::None.code())
        .with_member_id(Some(request.member_id.clone()))
        .with_member_epoch(request.member_epoch))
}

/// Handles a timer queue entry, and removes the member if its session expired.
pub(crate) fn on_timeout(
    op: &mut Operation<'_>,
    at: Millis,
    id: &Arc<str>,
    mut live: LiveShareGroup,
    member: &MemberId,
) {
    let Some(mut session) = live.sessions.get(member).copied() else { return };
    let key = TimerKey::Session(id.clone(), text(member));
    let fired = session.fire(at, op.now.clock, &mut op.state.timers, key);
    live.sessions.insert(member.clone(), session);
    match fired && live.group.member(member).is_some() {
        true => remove_member(op, id, live, member, "a member's session timed out"),
        false => op.put_share(id, live),
    }
}

/// Writes a member's tombstones, in the order that Kafka's replay requires, and bumps the group epoch. An
/// empty group needs no assignment, so its target epoch is advanced immediately.
fn remove_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    mut live: LiveShareGroup,
    member: &MemberId,
    reason: &'static str,
) {
    let existing = live.group.member(member).expect("the caller checked that the member exists").clone();
    let trigger = trigger_for_client(member, (&existing.client_id, &existing.client_host), reason);
    let epoch = live.group.epoch();
    op.record_cause(id, &mut live.causes, epoch, &trigger);
    let entries = [
        ShareGroupRecord::Current(member.to_string(), None),
        ShareGroupRecord::TargetMember(member.to_string(), None),
        ShareGroupRecord::Member(member.to_string(), None),
    ];
    for entry in entries {
        op.write(GroupRecord::Share(id.clone(), entry));
    }
    let is_unchanged = target::check_topics_unchanged(op, id, &mut live, true);
    if target::bump_group_epoch(op, id, is_unchanged).is_err() {
        // The group epoch is exhausted. No member can join any more, so a leave does not need a new epoch.
    }
    if op.share_group(id).is_empty() {
        target::write_epoch(op, id, 0);
    }
    live.sessions.remove(member);
    op.put_share(id, live);
}
