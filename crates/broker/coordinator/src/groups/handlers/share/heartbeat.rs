//! ShareGroupHeartbeat: joins, updates or removes a member, and returns its assignment.
//!
//! Records are written in Kafka's order: the member, the group epoch, the target assignment, the member's
//! current assignment, and the partitions whose state is being initialized.

use std::sync::Arc;

use model::ErrorCode;
use wire::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, StrBytes, text, to_wire_uuid};

use crate::call::ShardRequest;
use crate::groups::consumer::member::LEAVE_EPOCH;
use crate::groups::consumer::{MemberId, PartitionSet, trigger_for_client};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::target::topic_ids;
use crate::groups::handlers::share::{initialize_state, leave, target};
use crate::groups::operation::Operation;
use crate::groups::record::{GroupRecord, ShareGroupRecord};
use crate::groups::share::{LiveShareGroup, ShareAssignment, ShareMember};

/// Maximum length of a member ID: that of a UUID string.
const ID_CHARS_MAX: usize = 36;

/// Handles the request. The response waits until all state that it reflects is committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &ShareGroupHeartbeatRequest) {
    op.awaits_commit = true;
    let savepoint = op.savepoint();
    let outcome = validate_request(op, request).and_then(|()| heartbeat(op, call, request));
    let response = outcome.unwrap_or_else(|error| {
        op.roll_back_to(savepoint);
        ShareGroupHeartbeatResponse::default()
            .with_error_code(error.code().code())
            .with_error_message(error_message(&error))
    });
    op.reply(call.caller, response);
}

/// Checks that share groups are enabled.
pub(crate) fn check_enabled(op: &Operation<'_>) -> Result<(), GroupError> {
    if op.cluster.has_share_groups() { Ok(()) } else { Err(GroupError::ShareGroupsDisabled) }
}

/// Returns the error message for a response, or `None` where Kafka sends none.
pub(crate) fn error_message(error: &GroupError) -> Option<StrBytes> {
    let has_no_message = matches!(error, GroupError::ShareGroupsDisabled | GroupError::InvalidMemberId);
    (!has_no_message).then(|| text(&error.to_string()))
}

fn validate_request(op: &Operation<'_>, request: &ShareGroupHeartbeatRequest) -> Result<(), GroupError> {
    check_enabled(op)?;
    let invalid = |message: &'static str| Err(GroupError::InvalidRequest(message.into()));
    let is_blank = |text: &str| text.trim().is_empty();
    let member = &request.member_id;
    if member.is_empty() || member.encode_utf16().count() > ID_CHARS_MAX {
        return Err(GroupError::InvalidMemberId);
    }
    if is_blank(member) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(|rack| is_blank(rack)) {
        return invalid("RackId can't be empty.");
    }
    match request.member_epoch {
        0 if request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) => {
            invalid("SubscribedTopicNames must be set in first request.")
        }
        epoch if epoch < LEAVE_EPOCH => invalid("MemberEpoch is invalid."),
        _ => Ok(()),
    }
}

fn heartbeat(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, GroupError> {
    let id: Arc<str> = request.group_id.as_str().into();
    if request.member_epoch == LEAVE_EPOCH {
        return leave::handle(op, &id, request);
    }
    let joins = request.member_epoch == 0;
    let mut live = match op.share(&id)? {
        Some(live) => live,
        None if joins => LiveShareGroup::default(),
        None => return Err(GroupError::ShareGroupNotFound { group: id.to_string() }),
    };
    let member: MemberId = request.member_id.as_str().into();
    validate_member(op, &id, &live, request)?;
    let before = live.group.current(&member);
    let updated = updated(call, request, &live);
    let missing = write_member(op, &id, &mut live, &member, &updated)?;
    target::maybe_update_target(op, &id, &mut live);
    let current = reconcile(op, &id, &member, request.subscribed_topic_names.is_some());
    initialize_state::initialize(op, &id, &mut live, missing);
    target::reset_session_timer(op, &id, &mut live, &member);
    let interval = target::heartbeat_interval_ms(op, &id, &live, &current);
    op.put_share(&id, live);
    // A member that missed a response sends its previous epoch, and gets the assignment again.
    let sends_assignment = joins
        || request.subscribed_topic_names.is_some()
        || before.assigned != current.assigned
        || request.member_epoch < before.epoch;
    Ok(ShareGroupHeartbeatResponse::default()
        .with_error_code(ErrorCode::None.code())
        .with_member_id(Some(request.member_id.clone()))
        .with_member_epoch(current.epoch)
        .with_heartbeat_interval_ms(interval)
        .with_assignment(sends_assignment.then(|| assignment(&current.assigned))))
}

/// Checks that the group has capacity for a new member, and that an existing one sends its current or
/// previous epoch.
fn validate_member(
    op: &Operation<'_>,
    id: &str,
    live: &LiveShareGroup,
    request: &ShareGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    let (group, got) = (&live.group, request.member_epoch);
    if group.member(&request.member_id).is_none() {
        let max = op.settings.share.members_max;
        return match got {
            _ if group.members().len() >= max => Err(GroupError::ShareGroupFull { max }),
            0 => Ok(()),
            _ => Err(GroupError::NotAMember { member: request.member_id.to_string(), group: id.to_owned() }),
        };
    }
    let current = group.current(&request.member_id);
    let (had, previous) = (current.epoch, current.previous_epoch);
    match got {
        0 => Ok(()),
        _ if got > had => Err(GroupError::ShareEpochAhead { had, got }),
        _ if got < had && got != previous => Err(GroupError::ShareEpochBehind { had, previous, got }),
        _ => Ok(()),
    }
}

/// Applies a request to the member's metadata. Omitted fields keep their values.
fn updated(call: &ShardRequest, request: &ShareGroupHeartbeatRequest, live: &LiveShareGroup) -> ShareMember {
    let existing = live.group.member(&request.member_id).map(|existing| ShareMember::clone(existing));
    let mut member = existing.unwrap_or(ShareMember { rack_id: None, ..ShareMember::default() });
    if let Some(rack) = &request.rack_id {
        member.rack_id = Some(rack.to_string());
    }
    if let Some(names) = &request.subscribed_topic_names {
        member.subscribed_topic_names = names.iter().map(|name| name.to_string()).collect();
        member.subscribed_topic_names.sort_unstable();
        member.subscribed_topic_names.dedup();
    }
    member.client_id = call.client.id.to_string();
    member.client_host = call.client.host.to_string();
    member
}

/// Writes the member's metadata if it changed, and bumps the group epoch if the assignment is affected.
/// Returns the partitions whose state must be initialized.
fn write_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveShareGroup,
    member: &MemberId,
    updated: &ShareMember,
) -> Result<initialize_state::Uninitialized, GroupError> {
    let existing = live.group.member(member).cloned();
    let old_names = existing.as_ref().map_or(&[][..], |existing| &existing.subscribed_topic_names);
    let names_changed = old_names != updated.subscribed_topic_names;
    if existing.as_deref() != Some(updated) {
        op.write(GroupRecord::Share(
            id.clone(),
            ShareGroupRecord::Member(member.to_string(), Some(updated.clone())),
        ));
    }
    let is_unchanged = target::check_topics_unchanged(op, id, live, names_changed);
    let missing = initialize_state::missing(op, id, live);
    let reason = if existing.is_none() {
        "a member joined"
    } else if names_changed {
        "a member's subscription changed"
    } else if missing.is_retry {
        "share state initialization is being retried"
    } else if !is_unchanged && target::have_topics_changed(op, &op.share_group(id)) {
        "topics or their partitions changed"
    } else if target::has_unassigned_partitions(op, id, live) {
        "partitions became assignable"
    } else {
        return Ok(missing);
    };
    let trigger = trigger_for_client(member, (&updated.client_id, &updated.client_host), reason);
    let epoch = live.group.epoch();
    op.record_cause(id, &mut live.causes, epoch, &trigger);
    target::bump_group_epoch(op, id, is_unchanged)?;
    Ok(missing)
}

/// Moves a member directly to its target assignment. Share groups need no revocation.
fn reconcile(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    member: &MemberId,
    may_have_changed: bool,
) -> ShareAssignment {
    let group = op.share_group(id);
    let current = group.current(member);
    let epoch = group.target_epoch();
    if !may_have_changed && current.epoch == epoch {
        return ShareAssignment::clone(&current);
    }
    let existing = group.member(member).expect("the member was written");
    let topics = topic_ids(op.cluster, existing.subscribed_topic_names.iter().map(String::as_str));
    let target = group.target_of(member).cloned().unwrap_or_default();
    let assigned: PartitionSet = target
        .iter()
        .filter(|(id, _)| topics.contains(id))
        .map(|(id, partitions)| (*id, partitions.clone()))
        .collect();
    let previous = if current.epoch == epoch { current.previous_epoch } else { current.epoch };
    let next = ShareAssignment { epoch, previous_epoch: previous, assigned };
    if next != *current {
        let entry = ShareGroupRecord::Current(member.to_string(), Some(next.to_value()));
        op.write(GroupRecord::Share(id.clone(), entry));
    }
    next
}

fn assignment(parts: &PartitionSet) -> Assignment {
    let topics = parts.iter().map(|(&topic, partitions)| {
        TopicPartitions::default()
            .with_topic_id(to_wire_uuid(topic))
            .with_partitions(partitions.iter().copied().collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
