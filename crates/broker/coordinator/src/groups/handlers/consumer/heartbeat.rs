//! ConsumerGroupHeartbeat: joins, updates or removes a member, and reconciles it with its target assignment.
//!
//! Records are written in Kafka's order: the member, its regular expressions, the group epoch, the target
//! assignment, and the member's current assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::ErrorCode;
use wire::messages::consumer_group_heartbeat_request::TopicPartitions as ClaimedTopic;
use wire::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use wire::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, from_wire_uuid, text, to_wire_uuid,
};

use crate::call::ShardRequest;
use crate::groups::consumer::member::{CurrentAssignment, LEAVE_EPOCH, LEAVE_STATIC_EPOCH, OwnedPartitions};
use crate::groups::consumer::reconcile::{Reconciliation, ReportedPartitions};
use crate::groups::consumer::{self, ConsumerGroup, ConsumerMember, LiveConsumerGroup, MemberId, assignor};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::{leave, regex_subscription, target, timers};
use crate::groups::operation::Operation;
use crate::groups::record::{ConsumerGroupRecord, GroupRecord};

/// The first version in which the client generates its member ID (KIP-1082).
const CLIENT_MEMBER_ID_FROM: i16 = 1;

/// Handles the request. The response waits until all state that it reflects is committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &ConsumerGroupHeartbeatRequest) {
    // librdkafka sends null instead of no partitions if it rejoins right after it has left.
    let is_null_join = request.member_epoch == 0 && request.topic_partitions.is_none();
    let completed = is_null_join.then(|| request.clone().with_topic_partitions(Some(Vec::new())));
    let request = completed.as_ref().unwrap_or(request);
    op.awaits_commit = true;
    let savepoint = op.savepoint();
    let outcome =
        validate_request(op, call.caller.version, request).and_then(|()| heartbeat(op, call, request));
    let response = outcome.unwrap_or_else(|error| {
        op.roll_back_to(savepoint);
        ConsumerGroupHeartbeatResponse::default()
            .with_error_code(error.code().code())
            .with_error_message(Some(text(&error.to_string())))
    });
    op.reply(call.caller, response);
}

/// Checks that the consumer protocol is enabled.
pub(crate) fn check_enabled(op: &Operation<'_>) -> Result<(), GroupError> {
    if op.settings.consumer.is_enabled && op.cluster.has_consumer_protocol() {
        return Ok(());
    }
    Err(GroupError::ConsumerProtocolDisabled)
}

fn validate_request(
    op: &Operation<'_>,
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    check_enabled(op)?;
    let invalid = |message: &'static str| Err(GroupError::InvalidRequest(message.into()));
    let is_blank = |text: &str| text.trim().is_empty();
    let epoch = request.member_epoch;
    if (version >= CLIENT_MEMBER_ID_FROM || epoch > 0 || epoch == LEAVE_EPOCH) && is_blank(&request.member_id)
    {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_ref().is_some_and(|instance| is_blank(instance)) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(|rack| is_blank(rack)) {
        return invalid("RackId can't be empty.");
    }
    match epoch {
        0 if request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        0 if request.topic_partitions.as_ref().is_some_and(|topics| !topics.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        0 if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
        LEAVE_STATIC_EPOCH if request.instance_id.is_none() => return invalid("InstanceId can't be null."),
        ..LEAVE_STATIC_EPOCH => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    let offered = &op.settings.consumer.assignors;
    let is_supported =
        |name: &str| assignor::NAMES.contains(&name) && offered.iter().any(|offer| offer == name);
    match &request.server_assignor {
        Some(name) if !is_supported(name) => {
            Err(GroupError::UnsupportedAssignor { name: name.to_string(), offered: offered.join(", ") })
        }
        _ => Ok(()),
    }
}

fn heartbeat(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
    let id: Arc<str> = request.group_id.as_str().into();
    if request.member_epoch < 0 {
        return leave::handle(op, &id, request);
    }
    let joins = request.member_epoch == 0;
    let mut live = if joins { op.consumer_to_join(&id)? } else { op.existing_consumer(&id)? };
    let group = live.group.clone();
    let max = op.settings.consumer.members_max;
    if group.members.len() >= max && group.member(&request.member_id).is_none() {
        return Err(GroupError::ConsumerGroupFull { max });
    }
    let member: MemberId = match request.member_id.is_empty() {
        true => call.random_id.to_string().into(),
        false => request.member_id.as_str().into(),
    };
    let existing = match request.instance_id.as_deref() {
        None => find_or_create(&group, &member, joins)?,
        Some(instance) => {
            let existing = find_or_replace(op, &id, &group, &member, instance, request)?;
            live.replace_member(op.consumer_group(&id), group.member_of_instance(instance));
            existing
        }
    };
    if !joins {
        validate_epoch(&live.group.current(&member), request)?;
    }
    let before = live.group.current(&member);
    let updated = updated(call, request, existing);
    update_and_reconcile(op, &id, &mut live, &member, &updated, request.topic_partitions.as_deref())?;
    timers::reset_session_timer(op, &id, &mut live, &member);
    let current = live.group.current(&member);
    let response = build_response(op, call, &id, &member, &current);
    let sends_assignment = sends_assignment(&mut live, &member, request, &before, &current);
    op.put_consumer(&id, live);
    Ok(response.with_assignment(sends_assignment.then(|| assignment(&current.assigned))))
}

fn find_or_create(group: &ConsumerGroup, member: &str, joins: bool) -> Result<ConsumerMember, GroupError> {
    match group.member(member) {
        Some(existing) => Ok(ConsumerMember::clone(existing)),
        None if joins => Ok(new_member()),
        None => Err(GroupError::unknown_member(member)),
    }
}

/// Returns the metadata of a new member.
pub(crate) fn new_member() -> ConsumerMember {
    ConsumerMember {
        instance_id: None,
        rack_id: None,
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: -1,
        server_assignor: None,
        classic_member_metadata: None,
        ..ConsumerMember::default()
    }
}

/// Returns the static member of a request: a new one, an existing one, or the replacement of one that left
/// temporarily.
fn find_or_replace(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &ConsumerGroup,
    member: &MemberId,
    instance: &str,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerMember, GroupError> {
    if request.member_epoch != 0 {
        let existing = leave::find(group, member, Some(instance))?;
        return find_or_create(group, &existing, false);
    }
    let Some(holder) = group.member_of_instance(instance).cloned() else {
        return find_or_create(group, member, true);
    };
    let is_classic = group.member(&holder).is_some_and(|existing| existing.classic_member_metadata.is_some());
    if !is_classic && group.current(&holder).epoch != LEAVE_STATIC_EPOCH {
        let (instance, holder, got) = (instance.to_owned(), holder.to_string(), member.to_string());
        return Err(GroupError::UnreleasedInstance { instance, had: holder, got });
    }
    Ok(replace(op, id, group, &holder, member))
}

/// Moves a static member's metadata and assignments to a new member ID.
pub(crate) fn replace(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &ConsumerGroup,
    replaced: &MemberId,
    member: &MemberId,
) -> ConsumerMember {
    let existing = group.member(replaced).expect("an instance ID maps to a member");
    let target = group.target_of(replaced).cloned().unwrap_or_default();
    let current = CurrentAssignment {
        epoch: 0,
        previous_epoch: 0,
        ..CurrentAssignment::clone(&group.current(replaced))
    };
    leave::remove(op, id, replaced);
    let entry = ConsumerGroupRecord::Member(member.to_string(), Some(ConsumerMember::clone(existing)));
    op.write(GroupRecord::Consumer(id.clone(), entry));
    target::write_member_target(op, id, member, &target);
    leave::write_current(op, id, member, &current);
    ConsumerMember::clone(existing)
}

/// Validates the member epoch. The previous epoch is accepted, because a response may have been lost, if the
/// member reports owning only partitions that are still assigned to it.
fn validate_epoch(
    current: &CurrentAssignment,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    let (had, got) = (current.epoch, request.member_epoch);
    if got > had {
        return Err(GroupError::FencedMemberEpoch { kind: "consumer", had, got, than: "greater" });
    }
    let is_assigned = |topic: &ClaimedTopic| {
        let partitions = current.assigned.get(&from_wire_uuid(topic.topic_id));
        partitions.is_some_and(|partitions| {
            topic.partitions.iter().all(|partition| partitions.contains_key(partition))
        })
    };
    let owns_subset =
        || request.topic_partitions.as_ref().is_some_and(|topics| topics.iter().all(is_assigned));
    if got < had && !(got == current.previous_epoch && owns_subset()) {
        return Err(GroupError::FencedMemberEpoch { kind: "consumer", had, got, than: "smaller" });
    }
    Ok(())
}

/// Applies a request to the member's metadata. Omitted fields keep their values.
fn updated(
    call: &ShardRequest,
    request: &ConsumerGroupHeartbeatRequest,
    mut member: ConsumerMember,
) -> ConsumerMember {
    let or = |sent: &Option<wire::messages::StrBytes>, stored: Option<String>| {
        sent.as_ref().map(ToString::to_string).or(stored)
    };
    member.instance_id = or(&request.instance_id, member.instance_id);
    member.rack_id = or(&request.rack_id, member.rack_id);
    member.server_assignor = or(&request.server_assignor, member.server_assignor);
    member.subscribed_topic_regex = or(&request.subscribed_topic_regex, member.subscribed_topic_regex);
    if request.rebalance_timeout_ms != -1 {
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        let names: BTreeSet<String> = names.iter().map(|name| name.to_string()).collect();
        member.subscribed_topic_names = names.into_iter().collect();
    }
    member.client_id = call.client.id.to_string();
    member.client_host = call.client.host.to_string();
    member.classic_member_metadata = None;
    member
}

/// Stores the member's metadata, updates the target assignment if necessary, and reconciles the member by one
/// step.
pub(crate) fn update_and_reconcile(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveConsumerGroup,
    member: &MemberId,
    updated: &ConsumerMember,
    reported: ReportedPartitions<'_>,
) -> Result<(), GroupError> {
    let bumped_at = live.bumped_at();
    let subscription_changed = write_member(op, id, live, member, updated)?;
    target::maybe_update_target(op, id, live, bumped_at);
    reconcile(op, id, live, member, subscription_changed, reported)
}

/// Writes the member's metadata if it changed, and bumps the group epoch if the assignment is affected.
/// Returns whether the subscription changed.
pub(crate) fn write_member(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveConsumerGroup,
    member: &MemberId,
    updated: &ConsumerMember,
) -> Result<bool, GroupError> {
    let group = op.consumer_group(id);
    let existing = group.member(member);
    if existing.is_none_or(|existing| **existing != *updated) {
        let entry = ConsumerGroupRecord::Member(member.to_string(), Some(updated.clone()));
        op.write(GroupRecord::Consumer(id.clone(), entry));
    }
    let old_names = existing.map_or(&[][..], |existing| &existing.subscribed_topic_names);
    let names_changed = old_names != updated.subscribed_topic_names;
    let pattern = |member: &ConsumerMember| member.subscribed_topic_regex.clone().unwrap_or_default();
    let (old_pattern, new_pattern) =
        (existing.map_or_else(String::new, |existing| pattern(existing)), pattern(updated));
    let pattern_changed = old_pattern != new_pattern;
    if pattern_changed && !new_pattern.is_empty() && !group.uses_pattern(&new_pattern) {
        regex_subscription::validate(&new_pattern)?;
    }
    let refreshed = regex_subscription::refresh(op, id, live);
    let is_metadata_current = live.metadata_version == Some(op.cluster.version());
    live.metadata_version = Some(op.cluster.version());
    let needs_bump = names_changed || pattern_changed || refreshed || group.epoch() == 0;
    if needs_bump || (!is_metadata_current && target::have_topics_changed(op, &op.consumer_group(id))) {
        let reason = match existing {
            None => "a member joined",
            Some(_) if names_changed || pattern_changed => "a member's subscription changed",
            Some(_) if refreshed => "a regular expression matches different topics",
            Some(_) => "topics or their partitions changed",
        };
        let trigger = consumer::trigger_for(member, Some(updated), reason);
        let epoch = live.group.epoch();
        op.record_cause(id, &mut live.causes, epoch, &trigger);
        target::bump_group_epoch(op, id, &group, is_metadata_current)?;
    }
    Ok(names_changed || pattern_changed)
}

/// Reconciles a member with its target assignment by one step.
pub(crate) fn reconcile(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveConsumerGroup,
    member: &MemberId,
    subscription_changed: bool,
    reported: ReportedPartitions<'_>,
) -> Result<(), GroupError> {
    let group = op.consumer_group(id);
    let current = group.current(member);
    let target_epoch = group.target_epoch();
    if subscription_changed || !current.is_reconciled_to(target_epoch) {
        let target = group.target_of(member).cloned().unwrap_or_default();
        let existing = group.member(member).expect("the member was written");
        let topics = target::topic_ids(op.cluster, target::subscribed_topics(&group, existing));
        let reconcile = Reconciliation {
            current: &current,
            target_epoch,
            target: &target,
            topics: &topics,
            subscription_changed,
            reported,
        };
        let next = reconcile.next_assignment(|topic, partition| group.owner(topic, partition).is_some())?;
        if next != *current {
            leave::write_current(op, id, member, &next);
            live.group = op.consumer_group(id);
            timers::update_revocation_timer(op, id, live, member);
        }
    }
    live.group = op.consumer_group(id);
    Ok(())
}

fn build_response(
    op: &Operation<'_>,
    call: &ShardRequest,
    id: &str,
    member: &str,
    current: &CurrentAssignment,
) -> ConsumerGroupHeartbeatResponse {
    let interval = timers::heartbeat_interval(op, id, current, call.round_trip).as_millis();
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(ErrorCode::None.code())
        .with_member_id(Some(text(member)))
        .with_member_epoch(current.epoch)
        .with_heartbeat_interval_ms(i32::try_from(interval).unwrap_or(i32::MAX))
}

/// Whether the response includes the assignment. It does for a full request, after a change, and until the
/// member confirms it: a response may be lost, and clients ignore a repeated assignment.
fn sends_assignment(
    live: &mut LiveConsumerGroup,
    member: &MemberId,
    request: &ConsumerGroupHeartbeatRequest,
    before: &CurrentAssignment,
    current: &CurrentAssignment,
) -> bool {
    let joins = request.member_epoch == 0;
    let changed = before.assigned != current.assigned;
    let is_full_request = request.rebalance_timeout_ms != -1
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
        && request.topic_partitions.is_some();
    let is_new = match &request.topic_partitions {
        Some(reported) => !matches_assignment(reported, &current.assigned),
        None => changed,
    };
    let is_unconfirmed = live.update_unconfirmed(member, request.topic_partitions.is_some(), is_new);
    joins || is_full_request || changed || is_unconfirmed
}

/// Whether the member reports exactly its assigned partitions.
fn matches_assignment(reported: &[ClaimedTopic], assigned: &OwnedPartitions) -> bool {
    let claimed = reported.iter().flat_map(|topic| {
        let id = from_wire_uuid(topic.topic_id);
        topic.partitions.iter().map(move |&partition| (id, partition))
    });
    let assigned = assigned.iter().flat_map(|(&id, partitions)| partitions.keys().map(move |&it| (id, it)));
    claimed.collect::<BTreeSet<_>>().into_iter().eq(assigned)
}

fn assignment(owned: &OwnedPartitions) -> Assignment {
    let topics = owned.iter().map(|(&topic, partitions)| {
        TopicPartitions::default()
            .with_topic_id(to_wire_uuid(topic))
            .with_partitions(partitions.keys().copied().collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
