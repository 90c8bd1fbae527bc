//! JoinGroup: adds a member to a classic group, or rejoins one.
//!
//! A dynamic member first requests its member ID (KIP-394), which a static member (KIP-345) skips. The join
//! then starts a rebalance and waits for it. A follower that rejoins with unchanged metadata gets the current
//! generation without a rebalance.

use std::sync::Arc;
use std::time::Duration;

use model::ErrorCode;
use wire::messages::{JoinGroupRequest, StrBytes, text};

use crate::call::ShardRequest;
use crate::groups::classic::{
    ClassicGroup, ClassicPhase, PENDING_MEMBERS_MAX, PendingRequest, RebalanceKind, member,
};
use crate::groups::error::GroupError;
use crate::groups::group;
use crate::groups::handlers::{consumer, rebalance};
use crate::groups::operation::{Operation, join_error};
use crate::groups::record::GroupRecord;
use crate::groups::settings::GroupSettings;

/// The first version in which a new member must request its ID first.
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// The first version in which a replaced static leader can be told to skip the assignment.
const SKIP_ASSIGNMENT_FROM: i16 = 9;

/// Handles the request. The response is either immediate or delayed until the rebalance completes.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &JoinGroupRequest) {
    if let Err((error, member)) = join(op, call, request) {
        let response = join_error(call.caller.version, error.code(), member);
        op.reply(call.caller, response);
    }
}

/// An error includes the member ID for the response.
type JoinResult = Result<(), (GroupError, StrBytes)>;

fn join(op: &mut Operation<'_>, call: &ShardRequest, request: &JoinGroupRequest) -> JoinResult {
    let member = &request.member_id;
    let reject = |error| (error, member.clone());
    check_request(op.settings, request).map_err(reject)?;
    let id: Arc<str> = request.group_id.as_str().into();
    let mut group = match op.state.groups.get(id.as_ref()) {
        Some(group::Group::Classic(group)) => ClassicGroup::clone(group),
        Some(group::Group::Consumer(live)) if !live.group().is_empty() => {
            return consumer::classic::join(op, call, request, &id);
        }
        Some(group::Group::Share(_)) => {
            return Err((GroupError::InconsistentProtocol, StrBytes::default()));
        }
        None if !member.is_empty() => return Err(reject(GroupError::unknown_member(member))),
        None => ClassicGroup::new(op.now.time),
        // An empty consumer group is replaced if the join succeeds.
        Some(group::Group::Consumer(live)) => {
            ClassicGroup { causes: live.causes.clone(), ..ClassicGroup::new(op.now.time) }
        }
        Some(group::Group::Streams(live)) if live.group().is_empty() => {
            ClassicGroup { causes: live.causes.clone(), ..ClassicGroup::new(op.now.time) }
        }
        Some(group::Group::Streams(_)) => {
            return Err((GroupError::InconsistentProtocol, StrBytes::default()));
        }
    };
    if !has_capacity(&group, op.settings.members_max, member) {
        let trigger = group.trigger(member, "the group is full");
        rebalance::remove_member(op, &mut group, member);
        rebalance::on_members_removed(op, &id, &mut group, trigger);
        op.put_classic(&id, group);
        return Err((GroupError::GroupFull { max: op.settings.members_max }, StrBytes::default()));
    }
    if !group.supports_protocols(&request.protocol_type, &member::protocols(request)) {
        return Err(reject(GroupError::InconsistentProtocol));
    }
    let savepoint = op.savepoint();
    delete_other_type(op, &id);
    let outcome = match member.is_empty() {
        true => join_new_member(op, &id, &mut group, call, request),
        false => join_existing_member(op, &id, &mut group, call, request),
    };
    if let Err(error) = outcome {
        // The join failed, so restore the empty group that it would have replaced.
        op.roll_back_to(savepoint);
        return Err(reject(error));
    }
    if op.state.hard.group(&id).is_none() {
        // Persist an empty group, so that the next coordinator knows that it exists.
        op.write(GroupRecord::Classic(id.clone(), Some(ClassicGroup::new(op.now.time).to_value())));
    }
    op.put_classic(&id, group);
    Ok(())
}

fn check_request(settings: &GroupSettings, request: &JoinGroupRequest) -> Result<(), GroupError> {
    if request.group_id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let timeout = u64::try_from(request.session_timeout_ms).ok().map(Duration::from_millis);
    let allowed = settings.session_timeout_min..=settings.session_timeout_max;
    if timeout.is_none_or(|timeout| !allowed.contains(&timeout)) {
        return Err(GroupError::InvalidSessionTimeout);
    }
    Ok(())
}

/// Whether the group has capacity for the member. During PreparingRebalance only members that have rejoined
/// count, so a group above a lowered limit loses the members that rejoin last.
fn has_capacity(group: &ClassicGroup, max: usize, member: &StrBytes) -> bool {
    match group.phase {
        ClassicPhase::Empty => true,
        ClassicPhase::PreparingRebalance(_) => {
            let joined = |member: &Arc<crate::groups::classic::ClassicMember>| {
                matches!(member.pending_request, PendingRequest::Join(_))
            };
            group.member(member).is_some_and(joined) || group.joining() < max
        }
        ClassicPhase::CompletingRebalance | ClassicPhase::Stable => {
            group.member(member).is_some() || group.members.len() < max
        }
    }
}

/// Deletes the empty consumer group or streams group with this ID, if there is one.
fn delete_other_type(op: &mut Operation<'_>, id: &Arc<str>) {
    if let Some(group::Group::Consumer(_) | group::Group::Streams(_)) = op.state.groups.get(id.as_ref()) {
        op.delete(id);
    }
}

/// Handles a join without a member ID.
fn join_new_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    call: &ShardRequest,
    request: &JoinGroupRequest,
) -> Result<(), GroupError> {
    let prefix = request.group_instance_id.as_ref().unwrap_or(&call.client.id);
    let member = text(&format!("{}-{}", prefix.as_str(), hyphenated(call.random_id)));
    let existing = request.group_instance_id.as_ref().and_then(|instance| group.member_of_instance(instance));
    match existing.cloned() {
        Some(old) => replace_static_member(op, id, group, call, request, &old, &member),
        None if request.group_instance_id.is_none() && call.caller.version >= MEMBER_ID_REQUIRED_FROM => {
            if group.pending_count() >= PENDING_MEMBERS_MAX {
                return Err(GroupError::TooManyPendingMembers { max: PENDING_MEMBERS_MAX });
            }
            rebalance::add_pending_member(op, id, group, member.clone(), request.session_timeout_ms);
            op.reject_join(call.caller, ErrorCode::MemberIdRequired, &member);
        }
        None => rebalance::add_member(op, id, group, call, request, member),
    }
    Ok(())
}

/// Formats a UUID as Java's `UUID.toString()` does.
fn hyphenated(id: model::Uuid) -> String {
    let hex = model::hex(id.as_bytes());
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

/// Replaces a static member with its new process. If the group is stable and its protocol is unchanged, there
/// is no rebalance.
fn replace_static_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    call: &ShardRequest,
    request: &JoinGroupRequest,
    old: &StrBytes,
    new: &StrBytes,
) {
    let leader_before = group.leader().cloned().unwrap_or_default();
    rebalance::replace_static_member(group, op, old, new);
    let is_stable = group.phase == ClassicPhase::Stable;
    if is_stable {
        group.update_member(new, |member| {
            member.protocols = member::protocols(request);
            member.rebalance_timeout_ms = member::rebalance_timeout_ms(request);
            member.session_timeout_ms = request.session_timeout_ms;
        });
    }
    rebalance::reset_session_timer(op, id, group, new);
    if is_stable && group.select_protocol() == group.protocol {
        let version = call.caller.version;
        let mut response = rebalance::join_response(group, new, version);
        if version >= SKIP_ASSIGNMENT_FROM {
            response.skip_assignment = group.leader() == Some(new);
        } else {
            // Return the old leader ID, so that this member does not compute an assignment that would be
            // ignored.
            response.leader = leader_before;
            response.members.clear();
        }
        op.reply(call.caller, response);
        op.write(GroupRecord::Classic(id.clone(), Some(group.to_value())));
        return;
    }
    if is_stable || group.phase == ClassicPhase::CompletingRebalance {
        let reason = "a static member rejoined with a new member ID";
        rebalance::update_and_prepare(op, id, group, call, request, new, reason);
    } else {
        rebalance::update_member(group, op, call, request, new);
        rebalance::complete_if_all_joined(op, id, group);
    }
}

/// Handles a join with a member ID.
fn join_existing_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    call: &ShardRequest,
    request: &JoinGroupRequest,
) -> Result<(), GroupError> {
    let member = member::copy_str(&request.member_id);
    if group.is_pending(&member) && request.group_instance_id.is_none() {
        rebalance::add_member(op, id, group, call, request, member);
        return Ok(());
    }
    group.validate(&member, request.group_instance_id.as_ref())?;
    let is_unchanged = group.member(&member).is_some_and(|member| member.matches(request));
    let is_leader = group.leader() == Some(&member);
    let skips_rebalance = match group.phase {
        ClassicPhase::Empty => return Err(GroupError::unknown_member(&member)),
        ClassicPhase::PreparingRebalance(_) => false,
        // The member probably missed the response.
        ClassicPhase::CompletingRebalance => is_unchanged,
        // A leader may rejoin because of changes that its metadata does not show, such as new partitions.
        ClassicPhase::Stable => is_unchanged && !is_leader,
    };
    if skips_rebalance {
        let response = rebalance::join_response(group, &member, call.caller.version);
        op.reply(call.caller, response);
        return Ok(());
    }
    match group.phase {
        ClassicPhase::PreparingRebalance(preparing) => {
            rebalance::update_member(group, op, call, request, &member);
            if preparing == RebalanceKind::Subsequent {
                rebalance::complete_if_all_joined(op, id, group);
            }
        }
        _ => {
            let reason = rejoin_reason(group, &member, request);
            rebalance::update_and_prepare(op, id, group, call, request, &member, reason);
        }
    }
    Ok(())
}

/// Returns the rebalance reason for a member that rejoins.
fn rejoin_reason(group: &ClassicGroup, member: &StrBytes, request: &JoinGroupRequest) -> &'static str {
    let existing = group.member(member);
    if existing.is_some_and(|existing| existing.matches(request)) {
        return if group.leader() == Some(member) { "the leader rejoined" } else { "a member rejoined" };
    }
    let old_names =
        existing.iter().flat_map(|existing| existing.protocols.iter()).map(|protocol| &protocol.name);
    if old_names.eq(request.protocols.iter().map(|protocol| &protocol.name)) {
        "a member rejoined with a different subscription"
    } else {
        "a member rejoined with different assignors"
    }
}
