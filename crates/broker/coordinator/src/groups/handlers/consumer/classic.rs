//! Serves classic protocol members of a consumer group during an online migration.
//!
//! JoinGroup updates the member and reconciles it by one step, like a ConsumerGroupHeartbeat. SyncGroup
//! returns its current assignment, and Heartbeat asks it to rejoin whenever another step is possible. There
//! is no leader, because the coordinator computes the assignment.

use std::sync::Arc;

use model::ErrorCode;
use record_schemas::offsets::ClassicMemberMetadata;
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::*;

use crate::call::ShardRequest;
use crate::groups::classic::{CONSUMER, member};
use crate::groups::consumer::consumer_protocol::{self, ClassicSubscription};
use crate::groups::consumer::member::{CurrentAssignment, MemberState};
use crate::groups::consumer::{self, ConsumerGroup, ConsumerMember, LiveConsumerGroup, MemberId};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::{downgrade, heartbeat, leave, target, timers, upgrade};
use crate::groups::operation::Operation;
use crate::groups::settings::MigrationPolicy;
use crate::groups::timer::TimerKey;

/// The first version in which a new member must request its ID first.
const MEMBER_ID_REQUIRED_FROM: i16 = 4;

/// An error includes the member ID for the response.
type JoinResult = Result<(), (GroupError, StrBytes)>;

/// Handles JoinGroup.
pub(crate) fn join(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &JoinGroupRequest,
    id: &Arc<str>,
) -> JoinResult {
    op.awaits_commit = true;
    let member: MemberId = match request.member_id.is_empty() {
        true => call.random_id.to_string().into(),
        false => request.member_id.as_str().into(),
    };
    let needs_member_id = request.member_id.is_empty() && request.group_instance_id.is_none();
    let savepoint = op.savepoint();
    let outcome = validate_join(op, request, id, &member).and_then(|()| {
        if needs_member_id && call.caller.version >= MEMBER_ID_REQUIRED_FROM {
            return Err(GroupError::MemberIdRequired);
        }
        join_as(op, call, request, id, &member)
    });
    outcome.map_err(|error| {
        op.roll_back_to(savepoint);
        let member_id =
            if error == GroupError::MemberIdRequired { text(&member) } else { request.member_id.clone() };
        (error, member_id)
    })
}

fn validate_join(
    op: &Operation<'_>,
    request: &JoinGroupRequest,
    id: &str,
    member: &str,
) -> Result<(), GroupError> {
    if op.settings.consumer.migration == MigrationPolicy::Disabled {
        return Err(GroupError::InconsistentProtocol);
    }
    let group = op.consumer_group(id);
    let max = op.settings.consumer.members_max;
    if group.members.len() >= max && group.member(member).is_none() {
        return Err(GroupError::ConsumerGroupFull { max });
    }
    let is_supported =
        request.protocols.iter().any(|protocol| group.is_supported_by_classic_members(&protocol.name));
    if request.protocol_type.as_str() != CONSUMER || !is_supported {
        return Err(GroupError::InconsistentProtocol);
    }
    Ok(())
}

fn join_as(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &JoinGroupRequest,
    id: &Arc<str>,
    member: &MemberId,
) -> Result<(), GroupError> {
    let mut live = op.existing_consumer(id)?;
    let group = live.group.clone();
    let replaced =
        request.group_instance_id.as_deref().and_then(|instance| group.member_of_instance(instance));
    let downgrades = replaced.is_some_and(|replaced| {
        let is_classic =
            |id: &MemberId| group.member(id).is_some_and(|one| one.classic_member_metadata.is_some());
        !is_classic(replaced) && replacement_downgrades(op, &group, replaced)
    });
    let existing = find_or_create(op, id, &group, request, member)?;
    live.replace_member(op.consumer_group(id), replaced);
    let first = request.protocols.first().ok_or(GroupError::InconsistentProtocol)?;
    let subscription =
        ClassicSubscription::from_bytes(&first.metadata).map_err(|_| GroupError::InconsistentProtocol)?;
    let updated = updated(call, request, &existing, &subscription);
    let bumped_at = live.bumped_at();
    let subscription_changed = heartbeat::write_member(op, id, &mut live, member, &updated)?;
    live.group = op.consumer_group(id);
    if !downgrades {
        target::maybe_update_target(op, id, &mut live, bumped_at);
    }
    if !(downgrades && subscription_changed) {
        let reported = subscription.owned_partitions(op.cluster);
        heartbeat::reconcile(op, id, &mut live, member, subscription_changed, Some(&reported))?;
    }
    let response = JoinGroupResponse::default()
        .with_member_id(text(member))
        .with_generation_id(live.group.current(member).epoch)
        .with_protocol_type(Some(text(CONSUMER)))
        .with_protocol_name(Some(member::copy_str(&first.name)));
    op.reply(call.caller, response);
    if downgrades && downgrade::convert(op, id, &[]) {
        if subscription_changed {
            let reason =
                "a member joined with a different subscription and the group was downgraded to classic";
            let trigger = consumer::trigger_for(member, Some(&updated), reason);
            downgrade::rebalance(op, id, trigger.with_client_reason(request.reason.as_ref()));
        }
        return Ok(());
    }
    timers::reset_session_timer(op, id, &mut live, member);
    wait_for_sync(op, id, &mut live, member);
    op.put_consumer(id, live);
    Ok(())
}

/// Whether the group is downgraded when a classic member replaces the static member `replaced`.
fn replacement_downgrades(op: &Operation<'_>, group: &ConsumerGroup, replaced: &MemberId) -> bool {
    group.classic_count() == group.members.len() - 1
        && (group.members.len() == 1 || downgrade::applies(op, group, std::slice::from_ref(replaced)))
        && op.settings.consumer.migration.downgrades()
        && group.members.len() <= op.settings.members_max
}

fn find_or_create(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &ConsumerGroup,
    request: &JoinGroupRequest,
    member: &MemberId,
) -> Result<ConsumerMember, GroupError> {
    let lookup = |id: &str| {
        group.member(id).map_or_else(heartbeat::new_member, |lookup| ConsumerMember::clone(lookup))
    };
    let Some(instance) = request.group_instance_id.as_deref() else { return Ok(lookup(member)) };
    if !request.member_id.is_empty() {
        return leave::find(group, member, Some(instance)).map(|existing| lookup(&existing));
    }
    match group.member_of_instance(instance).cloned() {
        None => Ok(heartbeat::new_member()),
        Some(replaced) => Ok(heartbeat::replace(op, id, group, &replaced, member)),
    }
}

fn updated(
    call: &ShardRequest,
    request: &JoinGroupRequest,
    existing: &ConsumerMember,
    subscription: &ClassicSubscription,
) -> ConsumerMember {
    let names: std::collections::BTreeSet<String> = subscription.topics.iter().cloned().collect();
    ConsumerMember {
        instance_id: request
            .group_instance_id
            .as_ref()
            .map(ToString::to_string)
            .or(existing.instance_id.clone()),
        rack_id: subscription.rack.clone().or(existing.rack_id.clone()),
        client_id: call.client.id.to_string(),
        client_host: call.client.host.to_string(),
        subscribed_topic_names: names.into_iter().collect(),
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: member::rebalance_timeout_ms(request),
        server_assignor: existing.server_assignor.clone(),
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: request.session_timeout_ms,
            supported_protocols: upgrade::protocols(&member::protocols(request)),
        }),
    }
}

/// Starts the timer for the member's SyncGroup, which must arrive within its rebalance timeout.
fn wait_for_sync(op: &mut Operation<'_>, id: &Arc<str>, live: &mut LiveConsumerGroup, member: &MemberId) {
    let Some(existing) = live.group.member(member) else { return };
    let due = op.now.clock.after(timers::rebalance_timeout(existing));
    let mut timers = live.timers.get(member).copied().unwrap_or_default();
    timers.join.clear();
    timers.sync.set(due, &mut op.state.timers, || TimerKey::Sync(id.clone(), text(member)));
    live.timers.insert(member.clone(), timers);
}

/// Starts the timer for the member's JoinGroup, unless it is already running.
fn wait_for_join(op: &mut Operation<'_>, id: &Arc<str>, live: &mut LiveConsumerGroup, member: &MemberId) {
    let Some(existing) = live.group.member(member) else { return };
    let due = op.now.clock.after(timers::rebalance_timeout(existing));
    let mut timers = live.timers.get(member).copied().unwrap_or_default();
    if !timers.join.is_set() {
        timers.join.set(due, &mut op.state.timers, || TimerKey::Join(id.clone(), text(member)));
    }
    live.timers.insert(member.clone(), timers);
}

/// Returns a classic member after validating its identity and generation.
fn find(
    group: &ConsumerGroup,
    member: &StrBytes,
    instance: Option<&StrBytes>,
    generation: i32,
) -> Result<(MemberId, Arc<ConsumerMember>, Arc<CurrentAssignment>), GroupError> {
    let id = leave::find(group, member, instance.map(StrBytes::as_str))?;
    let existing = group.member(&id).expect("the member exists").clone();
    if existing.classic_member_metadata.is_none() {
        return Err(GroupError::unknown_member(member));
    }
    let current = group.current(&id);
    if current.epoch != generation {
        return Err(GroupError::IllegalGeneration { had: current.epoch, got: generation });
    }
    Ok((id, existing, current))
}

/// Handles SyncGroup.
pub(crate) fn sync(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &SyncGroupRequest,
    id: &Arc<str>,
    mut live: LiveConsumerGroup,
) -> Result<(), GroupError> {
    let instance = request.group_instance_id.as_ref();
    let (member, existing, current) = find(&live.group, &request.member_id, instance, request.generation_id)?;
    let classic = existing.classic_member_metadata.as_ref().expect("the member uses the classic protocol");
    let protocol_name = classic.supported_protocols.first().map_or("", |protocol| protocol.name.as_str());
    let differs = |requested: &Option<StrBytes>, protocol_name: &str| {
        requested.as_deref().is_some_and(|requested| requested != protocol_name)
    };
    if differs(&request.protocol_type, CONSUMER) || differs(&request.protocol_name, protocol_name) {
        return Err(GroupError::InconsistentProtocol);
    }
    // A member that is revoking partitions finishes that first, and is asked to rejoin afterwards.
    if live.group.epoch() > current.epoch && current.state != MemberState::UnrevokedPartitions {
        wait_for_join(op, id, &mut live, &member);
        op.put_consumer(id, live);
        return Err(GroupError::RebalanceInProgress);
    }
    let mut timers = live.timers.get(&member).copied().unwrap_or_default();
    timers.sync.clear();
    live.timers.insert(member.clone(), timers);
    timers::reset_session_timer(op, id, &mut live, &member);
    op.put_consumer(id, live);
    let parts = current
        .assigned
        .iter()
        .map(|(topic, protocol_name)| (topic, protocol_name.keys().copied().collect()));
    let bytes =
        consumer_protocol::serialize_assignment(op.cluster, downgrade::assignment_version(&existing), parts);
    let response = SyncGroupResponse::default()
        .with_protocol_type(request.protocol_type.clone())
        .with_protocol_name(request.protocol_name.clone())
        .with_assignment(bytes.into());
    op.reply(call.caller, response);
    Ok(())
}

/// Handles Heartbeat.
pub(crate) fn heartbeat(
    op: &mut Operation<'_>,
    request: &HeartbeatRequest,
    id: &Arc<str>,
    mut live: LiveConsumerGroup,
) -> Result<(), GroupError> {
    let instance = request.group_instance_id.as_ref();
    let (member, _, current) = find(&live.group, &request.member_id, instance, request.generation_id)?;
    timers::reset_session_timer(op, id, &mut live, &member);
    let must_rejoin = match current.state {
        _ if current.epoch < live.group.epoch() => true,
        MemberState::UnrevokedPartitions => true,
        MemberState::UnreleasedPartitions => !waits_for_others(&live.group, &member, &current),
        MemberState::Stable | MemberState::Unknown(_) => false,
    };
    if must_rejoin {
        wait_for_join(op, id, &mut live, &member);
    }
    op.put_consumer(id, live);
    if must_rejoin { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
}

/// Whether other members still own partitions of this member's target.
fn waits_for_others(group: &ConsumerGroup, member: &MemberId, current: &CurrentAssignment) -> bool {
    let target = group.target_of(member).cloned().unwrap_or_default();
    let lacks = |topic: &model::TopicId, partition: &i32| {
        !current.assigned.get(topic).is_some_and(|partitions| partitions.contains_key(partition))
    };
    target.iter().any(|(topic, partitions)| {
        partitions
            .iter()
            .any(|partition| lacks(topic, partition) && group.owner(*topic, *partition).is_some())
    })
}

/// Handles LeaveGroup, and returns an error code for each member.
pub(crate) fn leave(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &LiveConsumerGroup,
    members: &[MemberIdentity],
) -> Vec<ErrorCode> {
    let mut removed: Vec<MemberId> = Vec::new();
    let mut client_reason: Option<&StrBytes> = None;
    let mut codes = Vec::with_capacity(members.len());
    for identity in members {
        let member_id = find_leaving(&live.group, identity);
        codes.push(member_id.as_ref().map_or_else(GroupError::code, |_| ErrorCode::None));
        if let Some(member_id) = member_id.ok().filter(|member_id| !removed.contains(member_id)) {
            if removed.is_empty() {
                client_reason = identity.reason.as_ref();
            }
            removed.push(member_id);
        }
    }
    leave::fence(op, id, &removed, leave::MEMBER_LEFT, client_reason);
    codes
}

fn find_leaving(group: &ConsumerGroup, identity: &MemberIdentity) -> Result<MemberId, GroupError> {
    let (member, instance) = (&identity.member_id, identity.group_instance_id.as_deref());
    // An admin client sends only the instance ID, and can remove members of either protocol.
    match instance.filter(|_| member.is_empty()) {
        Some(instance) => {
            group.member_of_instance(instance).cloned().ok_or_else(|| GroupError::unknown_member(member))
        }
        None => leave::find(group, member, instance),
    }
}
