//! The rebalance of a classic group, from its trigger to the new generation.
//!
//! Any change of the group starts one, and it completes when all members have rejoined or the rebalance
//! timeout expires. The request handlers do all validation before they call these functions.

use std::sync::Arc;
use std::time::Duration;

use model::ErrorCode;
use wire::messages::join_group_response::JoinGroupResponseMember;
use wire::messages::{JoinGroupRequest, JoinGroupResponse, StrBytes, SyncGroupResponse};

use crate::call::ShardRequest;
use crate::groups::classic::{
    ClassicGroup, ClassicMember, ClassicPhase, PendingRequest, RebalanceKind, member,
};
use crate::groups::operation::Operation;
use crate::groups::rebalance_cause::RebalanceTrigger;
use crate::groups::record::GroupRecord;
use crate::groups::timer::TimerKey;

/// The maximum time that a new member waits in its first JoinGroup. It cannot send heartbeats yet, so nothing
/// else would detect that its client is gone.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);

/// Restarts a member's session timer, after a request from it or a response to it.
pub(crate) fn reset_session_timer(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    member: &StrBytes,
) {
    let timeout = group.member(member).map(|member| member.session_timeout()).unwrap_or_default();
    set_session_timer(op, id, group, member, timeout);
}

fn set_session_timer(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    member: &StrBytes,
    timeout: Duration,
) {
    let due = op.now.clock.after(timeout);
    let key = || TimerKey::Session(id.clone(), member.clone());
    let timers = &mut op.state.timers;
    group.update_member(member, |member| member.timer.set(due, timers, key));
}

/// Adds a pending member ID, which is valid for one session timeout (KIP-394).
pub(crate) fn add_pending_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    member: StrBytes,
    timeout_ms: i32,
) {
    let due = op.now.clock.after(Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)));
    let mut timer = crate::groups::timer::Timer::default();
    timer.set(due, &mut op.state.timers, || TimerKey::Session(id.clone(), member.clone()));
    group.pending.insert(member, timer);
}

/// Adds a new member, whose JoinGroup waits for the rebalance.
pub(crate) fn add_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    call: &ShardRequest,
    request: &JoinGroupRequest,
    member: StrBytes,
) {
    if let ClassicPhase::PreparingRebalance(RebalanceKind::Initial { until }) = group.phase {
        // The members of one deployment start together, so half the delay without a join means that all have
        // joined.
        let quiet = op.now.clock.after(op.settings.initial_rebalance_delay / 2);
        let due = group.timer.due().map_or(quiet, |due| due.max(quiet));
        op.set_rebalance_timer(id, group, due.min(until));
    }
    if group.members.is_empty() {
        group.protocol_type = Some(member::copy_str(&request.protocol_type));
    }
    let timer = group.pending.get(&member).copied().unwrap_or_default();
    let mut joining = ClassicMember::joining(member.clone(), &call.client, request, call.caller);
    joining.timer = timer;
    group.insert(joining);
    set_session_timer(op, id, group, &member, NEW_MEMBER_JOIN_TIMEOUT);
    let trigger = group.trigger(&member, "a member joined").with_client_reason(request.reason.as_ref());
    prepare_or_complete(op, id, group, trigger);
}

/// Updates a rejoining member, whose JoinGroup waits for the rebalance.
pub(crate) fn update_member(
    group: &mut ClassicGroup,
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &JoinGroupRequest,
    member: &StrBytes,
) {
    let before = group.update_member(member, |member| {
        member.protocols = member::protocols(request);
        member.rebalance_timeout_ms = member::rebalance_timeout_ms(request);
        member.session_timeout_ms = request.session_timeout_ms;
        member.pending_request = PendingRequest::Join(call.caller);
    });
    // Complete the member's earlier request, whose connection is probably closed. Only one can be pending.
    fail_pending_request(op, before, member, ErrorCode::RebalanceInProgress);
}

/// Updates a rejoining member and starts a rebalance.
pub(crate) fn update_and_prepare(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    call: &ShardRequest,
    request: &JoinGroupRequest,
    member: &StrBytes,
    text: &'static str,
) {
    let trigger = group.trigger(member, text).with_client_reason(request.reason.as_ref());
    update_member(group, op, call, request, member);
    prepare(op, id, group, trigger);
}

/// Fails the pending request of a member that is removed or has sent another request.
pub(crate) fn fail_pending_request(
    op: &mut Operation<'_>,
    pending: PendingRequest,
    member: &StrBytes,
    code: ErrorCode,
) {
    match pending {
        PendingRequest::None => {}
        PendingRequest::Join(caller) => op.reject_join(caller, code, member),
        PendingRequest::Sync(caller) => op.reject_sync(caller, code),
    }
}

/// Removes a member. Its pending request fails with UNKNOWN_MEMBER_ID.
pub(crate) fn remove_member(op: &mut Operation<'_>, group: &mut ClassicGroup, member: &StrBytes) {
    if let Some(removed) = group.remove(member) {
        let unknown = StrBytes::default();
        fail_pending_request(op, removed.pending_request, &unknown, ErrorCode::UnknownMemberId);
    }
}

/// Starts or continues a rebalance after members were removed.
pub(crate) fn on_members_removed(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    trigger: RebalanceTrigger,
) {
    match group.phase {
        ClassicPhase::Empty => {}
        ClassicPhase::CompletingRebalance | ClassicPhase::Stable => prepare(op, id, group, trigger),
        ClassicPhase::PreparingRebalance(_) => complete_if_all_joined(op, id, group),
    }
}

/// Handles the session timeout of a member or a pending member ID.
pub(crate) fn on_session_timeout(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    member: &StrBytes,
) {
    if group.pending.remove(member).is_some() {
        complete_if_all_joined(op, id, group);
        return;
    }
    let Some(existing) = group.member(member) else { return };
    // A member with a pending request cannot send heartbeats, so it does not time out, except in its first
    // join.
    if existing.is_new || existing.pending_request == PendingRequest::None {
        let trigger = group.trigger(member, "a member's session timed out");
        remove_member(op, group, member);
        on_members_removed(op, id, group, trigger);
    }
}

/// Starts a rebalance, or completes the current one if all members have joined.
fn prepare_or_complete(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    trigger: RebalanceTrigger,
) {
    match group.phase {
        ClassicPhase::PreparingRebalance(_) => complete_if_all_joined(op, id, group),
        _ => prepare(op, id, group, trigger),
    }
}

/// Starts a rebalance.
pub(crate) fn prepare(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &mut ClassicGroup,
    trigger: RebalanceTrigger,
) {
    op.record_cause(id, &mut group.causes, group.generation, &trigger);
    if group.phase == ClassicPhase::CompletingRebalance {
        cancel_syncs(op, id, group);
    }
    group.timer.clear();
    if group.phase == ClassicPhase::Empty {
        let delay = op.settings.initial_rebalance_delay;
        let until = op.now.clock.after(group.rebalance_timeout().max(delay));
        group.set_phase(ClassicPhase::PreparingRebalance(RebalanceKind::Initial { until }), op.now.time);
        op.set_rebalance_timer(id, group, op.now.clock.after(delay));
        return;
    }
    group.set_phase(ClassicPhase::PreparingRebalance(RebalanceKind::Subsequent), op.now.time);
    if has_all_joined(group) {
        complete_join(op, id, group);
    } else {
        op.set_rebalance_timer(id, group, op.now.clock.after(group.rebalance_timeout()));
    }
}

/// Fails the pending SyncGroup requests of the current generation.
fn cancel_syncs(op: &mut Operation<'_>, id: &Arc<str>, group: &mut ClassicGroup) {
    group.assign(&Default::default());
    for member in waiting_for_sync(group) {
        let before = group.update_member(&member, |member| member.pending_request = PendingRequest::None);
        fail_pending_request(op, before, &member, ErrorCode::RebalanceInProgress);
        reset_session_timer(op, id, group, &member);
    }
}

fn waiting_for_sync(group: &ClassicGroup) -> Vec<StrBytes> {
    let waits = |member: &&Arc<ClassicMember>| matches!(member.pending_request, PendingRequest::Sync(_));
    group.members.values().filter(waits).map(|member| member.id.clone()).collect()
}

fn has_all_joined(group: &ClassicGroup) -> bool {
    group.joining == group.members.len() && group.pending.is_empty()
}

/// Completes the join phase if all members have joined. The initial rebalance delay always runs to its end.
pub(crate) fn complete_if_all_joined(op: &mut Operation<'_>, id: &Arc<str>, group: &mut ClassicGroup) {
    if group.phase == ClassicPhase::PreparingRebalance(RebalanceKind::Subsequent) && has_all_joined(group) {
        complete_join(op, id, group);
    }
}

/// Handles the timeout of the join phase or the sync phase.
pub(crate) fn on_rebalance_timeout(op: &mut Operation<'_>, id: &Arc<str>, group: &mut ClassicGroup) {
    match group.phase {
        ClassicPhase::Empty => {}
        ClassicPhase::PreparingRebalance(_) => complete_join(op, id, group),
        ClassicPhase::CompletingRebalance | ClassicPhase::Stable => drop_unsynced(op, id, group),
    }
}

/// Removes the members that did not send SyncGroup in time, and starts a rebalance.
fn drop_unsynced(op: &mut Operation<'_>, id: &Arc<str>, group: &mut ClassicGroup) {
    let late: Vec<StrBytes> = group.unsynced.iter().cloned().collect();
    let Some(trigger) = trigger_for_members(group, &late, "did not send SyncGroup in time") else { return };
    for member in &late {
        remove_member(op, group, member);
    }
    prepare(op, id, group, trigger);
}

/// Returns a trigger that names the first of `members` and counts the others.
pub(crate) fn trigger_for_members(
    group: &ClassicGroup,
    members: &[StrBytes],
    reason: &str,
) -> Option<RebalanceTrigger> {
    let (first, more) = members.split_first()?;
    let text = match more.len() {
        0 => format!("a member {reason}"),
        more => format!("a member {reason}, and {more} more"),
    };
    Some(group.trigger(first, text))
}

/// Completes the join phase: removes the dynamic members that did not rejoin, and starts a new generation.
fn complete_join(op: &mut Operation<'_>, id: &Arc<str>, group: &mut ClassicGroup) {
    group.timer.clear();
    let absent: Vec<StrBytes> = group
        .members
        .values()
        // A static member stays until its session times out.
        .filter(|member| {
            !matches!(member.pending_request, PendingRequest::Join(_)) && member.instance.is_none()
        })
        .map(|member| member.id.clone())
        .collect();
    if let Some(trigger) = trigger_for_members(group, &absent, "did not join in time") {
        op.record_cause(id, &mut group.causes, group.generation, &trigger);
    }
    for member in &absent {
        group.remove(member);
    }
    if !elect_leader(group) && !group.members.is_empty() {
        // Only static members remain, and none has rejoined. Wait until they do or their sessions time out.
        op.set_rebalance_timer(id, group, op.now.clock.after(group.rebalance_timeout()));
        return;
    }
    start_generation(op, id, group);
}

/// Keeps the leader if it rejoined, and otherwise picks the first member that did. Returns whether any member
/// rejoined.
fn elect_leader(group: &mut ClassicGroup) -> bool {
    let is_joining = |member: &Arc<ClassicMember>| matches!(member.pending_request, PendingRequest::Join(_));
    let Some(leader) = group.leader.clone() else { return false };
    if group.member(&leader).is_some_and(is_joining) {
        return true;
    }
    let next = group.members.values().find(|member| is_joining(member)).map(|member| member.id.clone());
    let has_joined = next.is_some();
    group.leader = next.or(Some(leader));
    has_joined
}

fn start_generation(op: &mut Operation<'_>, id: &Arc<str>, group: &mut ClassicGroup) {
    group.generation = group.generation.checked_add(1).unwrap_or(1);
    group.unsynced.clear();
    if group.members.is_empty() {
        group.protocol = None;
        group.set_phase(ClassicPhase::Empty, op.now.time);
        op.write(GroupRecord::Classic(id.clone(), Some(group.to_value())));
        return;
    }
    group.protocol = group.select_protocol();
    group.set_phase(ClassicPhase::CompletingRebalance, op.now.time);
    let members: Vec<StrBytes> = group.members.keys().cloned().collect();
    for member in &members {
        let pending = group.update_member(member, |member| {
            member.pending_request = PendingRequest::None;
            member.is_new = false;
        });
        if let PendingRequest::Join(caller) = pending {
            let response = join_response(group, member, caller.version);
            op.reply(caller, response);
        }
        reset_session_timer(op, id, group, member);
        group.unsynced.insert(member.clone());
    }
    op.set_rebalance_timer(id, group, op.now.clock.after(group.rebalance_timeout()));
}

/// Builds the JoinGroup response for the current generation. The leader's includes all members.
pub(crate) fn join_response(group: &ClassicGroup, member: &StrBytes, version: i16) -> JoinGroupResponse {
    let is_leader = group.leader.as_ref() == Some(member);
    let response = JoinGroupResponse::default()
        .with_generation_id(group.generation)
        .with_protocol_type(group.protocol_type.clone())
        .with_protocol_name(group.protocol.clone().or((version < 7).then(StrBytes::default)))
        .with_leader(group.leader.clone().unwrap_or_default())
        .with_member_id(member.clone());
    if is_leader { response.with_members(member_list(group)) } else { response }
}

fn member_list(group: &ClassicGroup) -> Vec<JoinGroupResponseMember> {
    let protocol = group.protocol.clone().unwrap_or_default();
    let list = |member: &Arc<ClassicMember>| {
        JoinGroupResponseMember::default()
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance.clone())
            .with_metadata(member.metadata(&protocol).clone())
    };
    group.members.values().map(list).collect()
}

/// Records a member's SyncGroup, and cancels the sync timer after the last one.
pub(crate) fn mark_synced(group: &mut ClassicGroup, member: &StrBytes) {
    group.unsynced.remove(member);
    if group.unsynced.is_empty() {
        group.timer.clear();
    }
}

/// Makes the group stable after the leader's assignment. Pending SyncGroup requests complete once its record
/// is committed.
pub(crate) fn complete_sync(op: &mut Operation<'_>, id: &Arc<str>, group: &mut ClassicGroup) {
    group.set_phase(ClassicPhase::Stable, op.now.time);
    for member in waiting_for_sync(group) {
        if let PendingRequest::Sync(caller) =
            group.update_member(&member, |member| member.pending_request = PendingRequest::None)
        {
            let response = sync_response(group, &member);
            op.reply(caller, response);
        }
        reset_session_timer(op, id, group, &member);
    }
    op.write(GroupRecord::Classic(id.clone(), Some(group.to_value())));
}

/// Builds the SyncGroup response for a member of a stable group.
pub(crate) fn sync_response(group: &ClassicGroup, member: &StrBytes) -> SyncGroupResponse {
    let bytes = group.member(member).map(|member| member.assignment.clone()).unwrap_or_default();
    SyncGroupResponse::default()
        .with_protocol_type(group.protocol_type.clone())
        .with_protocol_name(group.protocol.clone())
        .with_assignment(bytes)
}

/// Gives a static member a new member ID, and fences the old one (KIP-345).
pub(crate) fn replace_static_member(
    group: &mut ClassicGroup,
    op: &mut Operation<'_>,
    old: &StrBytes,
    new: &StrBytes,
) {
    let was_leader = group.leader.as_ref() == Some(old);
    let unsynced = group.unsynced.contains(old);
    let removed = group.remove(old).expect("the caller checked that the member exists");
    fail_pending_request(op, removed.pending_request, old, ErrorCode::FencedInstanceId);
    let mut member = ClassicMember::clone(&removed);
    member.id = new.clone();
    member.pending_request = PendingRequest::None;
    member.timer = Default::default();
    group.insert(member);
    if was_leader {
        group.leader = Some(new.clone());
    }
    if unsynced {
        group.unsynced.insert(new.clone());
    }
}
