//! Removes consumer group members that leave or time out.

use std::sync::Arc;

use model::{ErrorCode, Timestamp};
use wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, StrBytes};

use crate::groups::consumer::member::{CurrentAssignment, LEAVE_STATIC_EPOCH, OwnedPartitions};
use crate::groups::consumer::{self, ConsumerGroup, MemberId};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::{downgrade, target};
use crate::groups::operation::Operation;
use crate::groups::record::{ConsumerGroupRecord, GroupRecord};

/// The rebalance reason for a member that leaves voluntarily.
pub(crate) const MEMBER_LEFT: &str = "a member left";

/// Handles a heartbeat that leaves the group, permanently or until the static member rejoins.
pub(crate) fn handle(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
    let live = op.existing_consumer(id)?;
    let member = find(&live.group, &request.member_id, request.instance_id.as_deref())?;
    if request.instance_id.is_some() && request.member_epoch == LEAVE_STATIC_EPOCH {
        let current = CurrentAssignment {
            epoch: LEAVE_STATIC_EPOCH,
            revoking: OwnedPartitions::new(),
            ..CurrentAssignment::clone(&live.group.current(&member))
        };
        write_current(op, id, &member, &current);
        op.put_consumer(id, live);
    } else {
        fence(op, id, &[member], MEMBER_LEFT, None);
    }
    let response = ConsumerGroupHeartbeatResponse::default().with_error_code(ErrorCode::None.code());
    Ok(response.with_member_id(Some(request.member_id.clone())).with_member_epoch(request.member_epoch))
}

/// Resolves the member of a request. A static member must currently hold its instance ID.
pub(crate) fn find(
    group: &ConsumerGroup,
    member: &str,
    instance: Option<&str>,
) -> Result<MemberId, GroupError> {
    let Some(instance) = instance else {
        let existing = group.members.get_key_value(member).map(|(id, _)| id.clone());
        return existing.ok_or_else(|| GroupError::unknown_member(member));
    };
    let holder = group.member_of_instance(instance).ok_or_else(|| GroupError::unknown_member(member))?;
    if **holder == *member {
        return Ok(holder.clone());
    }
    let (instance, holder, got) = (instance.to_owned(), holder.to_string(), member.to_owned());
    Err(GroupError::FencedInstance { instance, had: holder, got })
}

/// Removes members, which releases their partitions, and bumps the group epoch. `client_reason` is that of
/// the first member. An empty group needs no assignment, so its target epoch is advanced immediately.
pub(crate) fn fence(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    members: &[MemberId],
    reason: &str,
    client_reason: Option<&StrBytes>,
) {
    let Some(mut live) = op.consumer(id) else { return };
    let Some(first) = members.first() else { return };
    let existing = live.group.member(first).cloned();
    let trigger = |text: String| {
        consumer::trigger_for(first, existing.as_deref(), text).with_client_reason(client_reason)
    };
    if downgrade::applies(op, &live.group, members) && downgrade::convert(op, id, members) {
        let full_reason =
            format!("{reason}; no consumer protocol member remains, so the group was downgraded to classic");
        downgrade::rebalance(op, id, trigger(full_reason));
        return;
    }
    let more = members.len() - 1;
    let full_reason = if more == 0 { reason.to_owned() } else { format!("{reason}, and {more} more") };
    let epoch = live.group.epoch();
    op.record_cause(id, &mut live.causes, epoch, &trigger(full_reason));
    for member in members {
        remove(op, id, member);
        live.timers.remove(member);
    }
    delete_unused_regexes(op, id);
    let is_metadata_current =
        live.metadata_version.replace(op.cluster.version()) == Some(op.cluster.version());
    if target::bump_group_epoch(op, id, &live.group, is_metadata_current).is_err() {
        // The group epoch is exhausted. No member can join any more, so a leave does not need a new epoch.
    }
    if op.consumer_group(id).members.is_empty() {
        target::write_epoch(op, id, Timestamp::default());
    }
    op.put_consumer(id, live);
}

/// Deletes the resolved regular expressions that no member uses.
pub(crate) fn delete_unused_regexes(op: &mut Operation<'_>, id: &Arc<str>) {
    let group = op.consumer_group(id);
    for (text, _) in group.resolved_regexes().filter(|(text, _)| !group.uses_pattern(text)) {
        op.write(GroupRecord::Consumer(id.clone(), ConsumerGroupRecord::Regex(text.clone(), None)));
    }
}

/// Writes the tombstones of a member, in the order that Kafka's replay requires.
pub(crate) fn remove(op: &mut Operation<'_>, id: &Arc<str>, member: &str) {
    let entries = [
        ConsumerGroupRecord::Current(member.to_owned(), None),
        ConsumerGroupRecord::TargetMember(member.to_owned(), None),
        ConsumerGroupRecord::Member(member.to_owned(), None),
    ];
    for entry in entries {
        op.write(GroupRecord::Consumer(id.clone(), entry));
    }
}

/// Writes a member's current assignment.
pub(crate) fn write_current(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    member: &str,
    current: &CurrentAssignment,
) {
    let entry = ConsumerGroupRecord::Current(member.to_owned(), Some(current.to_value()));
    op.write(GroupRecord::Consumer(id.clone(), entry));
}
