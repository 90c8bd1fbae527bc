//! StreamsGroupHeartbeat: joins, updates or removes an application instance, and reconciles its tasks.
//!
//! Records are written in Kafka's order: the member, the first member's topology, the group epoch, the target
//! assignment, and the member's current assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use wire::messages::streams_group_heartbeat_response::{Status, TaskIds};
use wire::messages::{StrBytes, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, text};

use crate::call::ShardRequest;
use crate::groups::consumer::member::LEAVE_STATIC_EPOCH;
use crate::groups::consumer::trigger_for_client;
use crate::groups::error::GroupError;
use crate::groups::handlers::streams::context::{HeartbeatContext, check_enabled, error_message};
use crate::groups::handlers::streams::target::AssignmentDelay;
use crate::groups::handlers::streams::{endpoints, leave, member, reconcile, target, timers, topology};
use crate::groups::operation::Operation;
use crate::groups::streams::member::{StreamsAssignment, StreamsMember};
use crate::groups::streams::task::{TaskRole, TasksByRole};
use crate::groups::streams::topics::{ConfiguredTopology, StreamsStatus};
use crate::groups::streams::{LiveStreamsGroup, StreamsTopology};

/// The first version with the status for missing client tags.
const MISSING_TAGS_FROM: i16 = 1;

/// Handles the request. The response waits until all state that it reflects is committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &StreamsGroupHeartbeatRequest) {
    op.awaits_commit = true;
    let savepoint = op.savepoint();
    let outcome = validate_request(op, request).and_then(|()| heartbeat(op, call, request));
    let response = outcome.unwrap_or_else(|error| {
        op.roll_back_to(savepoint);
        let (error_code, error_message) = (error.code().code(), error_message(&error));
        StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
    });
    op.reply(call.caller, response);
}

fn validate_request(op: &Operation<'_>, request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupError> {
    check_enabled(op)?;
    let regexes = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let checks = [
        (
            regexes.clone().any(|it| !it.source_topic_regex.is_empty()),
            "Regular expressions for source topics are not supported yet.",
        ),
        (is_blank(Some(&request.member_id)), "MemberId can't be empty."),
        (is_blank(Some(&request.group_id)), "GroupId can't be empty."),
        (is_blank(request.instance_id.as_ref()), "InstanceId can't be empty."),
        (is_blank(request.rack_id.as_ref()), "RackId can't be empty."),
    ];
    reject_first(checks)?;
    let epoch = request.member_epoch;
    match epoch {
        0 => validate_join(request)?,
        LEAVE_STATIC_EPOCH => reject_first([(request.instance_id.is_none(), "InstanceId can't be null.")])?,
        ..LEAVE_STATIC_EPOCH => {
            let message = format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.");
            return Err(GroupError::InvalidRequest(message.into()));
        }
        _ => {}
    }
    let has_tasks =
        [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks].map(Option::is_some);
    reject_first([
        (
            epoch != 0 && has_tasks.contains(&true) && has_tasks.contains(&false),
            "If one task-type is non-null, all must be non-null.",
        ),
        (epoch != 0 && request.topology.is_some(), "Topology can only be provided when (re-)joining."),
    ])
}

fn is_blank(text: Option<&StrBytes>) -> bool {
    text.is_some_and(|text| text.trim().is_empty())
}

fn reject_first<const N: usize>(checks: [(bool, &'static str); N]) -> Result<(), GroupError> {
    match checks.into_iter().find(|(is_invalid, _)| *is_invalid) {
        Some((_, message)) => Err(GroupError::InvalidRequest(message.into())),
        None => Ok(()),
    }
}

fn validate_join(request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupError> {
    let has_some = |tasks: &Option<Vec<TaskIds>>| tasks.as_ref().is_some_and(|tasks| !tasks.is_empty());
    reject_first([
        (request.rebalance_timeout_ms == -1, "RebalanceTimeoutMs must be provided in first request."),
        (has_some(&request.active_tasks), "ActiveTasks must be empty when (re-)joining."),
        (has_some(&request.standby_tasks), "StandbyTasks must be empty when (re-)joining."),
        (has_some(&request.warmup_tasks), "WarmupTasks must be empty when (re-)joining."),
        (request.topology.is_none(), "Topology must be non-null when (re-)joining."),
    ])
}

fn heartbeat(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, GroupError> {
    let group: Arc<str> = request.group_id.as_str().into();
    if request.member_epoch < 0 {
        return leave::handle(op, &group, request);
    }
    let heartbeat = HeartbeatContext {
        call,
        request,
        group,
        member: request.member_id.as_str().into(),
        reported: reported_tasks(request),
    };
    let id = &heartbeat.group;
    let mut live = member::find_group(op, &heartbeat)?;
    let was_empty = live.group.is_empty();
    let existing = member::find(op, &mut live, &heartbeat)?;
    let previous = op.streams_group(id).current(&heartbeat.member);
    let updated = member::updated(
        &heartbeat,
        existing.clone().unwrap_or_else(crate::groups::streams::member::new_member),
    );
    let member_change = member::write(op, &heartbeat, existing.as_ref(), &updated);
    let topology = topology::accept(op, &heartbeat)?;
    let configured = maybe_bump_epoch(op, &mut live, &heartbeat, &updated, &topology, member_change)?;
    if was_empty {
        timers::start_initial_delay(op, id, &mut live);
    }
    let delay = target::maybe_update_target(op, id, &mut live);
    let current = reconcile::reconcile_member(op, &mut live, &heartbeat, delay)?;
    timers::reset_session_timer(op, id, &mut live, &heartbeat.member);
    if request.shutdown_application {
        live.shutdown_requested_by.get_or_insert(heartbeat.member.clone());
    }
    let has_new_endpoint = existing.as_ref().and_then(|existing| existing.user_endpoint.as_ref())
        != updated.user_endpoint.as_ref();
    let has_new_tasks = previous.assigned != current.assigned;
    if has_new_endpoint || (has_new_tasks && updated.user_endpoint.is_some()) {
        live.endpoint_epoch = live.endpoint_epoch.wrapping_add(1);
    }
    let status = status(op, &live, &heartbeat, &updated, &topology, delay);
    let response = build_response(op, &live, &heartbeat, &previous, &current, &configured);
    op.put_streams(id, live);
    Ok(StreamsGroupHeartbeatResponse { status: Some(status), ..response })
}

/// Resolves the topology's topics, and bumps the group epoch if an input of the assignment changed.
fn maybe_bump_epoch(
    op: &mut Operation<'_>,
    live: &mut LiveStreamsGroup,
    heartbeat: &HeartbeatContext<'_>,
    updated: &StreamsMember,
    topology: &Arc<StreamsTopology>,
    member_change: Option<&'static str>,
) -> Result<Arc<ConfiguredTopology>, GroupError> {
    let id = &heartbeat.group;
    let (configured, metadata_hash) = topology::resolve(op, id, live, topology)?;
    topology::validate_reported_tasks(&configured, heartbeat.reported.as_ref())?;
    topology::update_task_offsets(live, heartbeat)?;
    let metadata = op.streams_group(id).metadata();
    let validated = if configured.problem.is_none() { topology.epoch } else { -1 };
    let configs = target::configs(op, id);
    let reason = if let Some(member_change) = member_change {
        member_change
    } else if metadata.metadata_hash != metadata_hash || metadata.validated_topology_epoch != validated {
        "topics or their partitions changed"
    } else if !op
        .streams_group(id)
        .configs()
        .into_iter()
        .eq(configs.iter().map(|(key, value)| (*key, value.as_str())))
    {
        "the group's configs changed"
    } else {
        return Ok(configured);
    };
    let trigger = trigger_for_client(&heartbeat.member, (&updated.client_id, &updated.client_host), reason);
    op.record_cause(id, &mut live.causes, metadata.epoch, &trigger);
    target::bump_group_epoch(op, id, metadata_hash, validated, configs)?;
    Ok(configured)
}

fn reported_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<TasksByRole> {
    // A joining member owns nothing, whether its lists are empty or null.
    if request.member_epoch == 0 {
        return Some(TasksByRole::default());
    }
    let lists = [
        request.active_tasks.as_deref()?,
        request.standby_tasks.as_deref()?,
        request.warmup_tasks.as_deref()?,
    ];
    Some(TasksByRole::from_lists(lists, |it| (&it.subtopology_id, &it.partitions)))
}

fn build_response(
    op: &Operation<'_>,
    live: &LiveStreamsGroup,
    heartbeat: &HeartbeatContext<'_>,
    previous: &StreamsAssignment,
    current: &StreamsAssignment,
    configured: &ConfiguredTopology,
) -> StreamsGroupHeartbeatResponse {
    let id = &heartbeat.group;
    // A member that missed a response sends its previous epoch or other tasks, and gets the assignment again.
    let sends_tasks = heartbeat.is_join()
        || previous.assigned != current.assigned
        || heartbeat.request.member_epoch < previous.epoch
        || heartbeat.reported.as_ref().is_some_and(|reported| *reported != current.assigned);
    let tasks = |role| sends_tasks.then(|| current.assigned.to_response(role));
    // The runtime creates these topics.
    let missing = configured.missing.iter().map(|info| topology::topic_info(info, info.partitions));
    let is_behind = live.endpoint_epoch != heartbeat.request.endpoint_information_epoch;
    StreamsGroupHeartbeatResponse {
        member_id: text(&heartbeat.member),
        member_epoch: current.epoch,
        heartbeat_interval_ms: timers::heartbeat_interval_ms(op, id, live, current),
        task_offset_interval_ms: timers::task_offset_interval_ms(op, id),
        acceptable_recovery_lag: target::acceptable_recovery_lag(op, id),
        active_tasks: tasks(TaskRole::Active),
        standby_tasks: tasks(TaskRole::Standby),
        warmup_tasks: tasks(TaskRole::Warmup),
        endpoint_information_epoch: live.endpoint_epoch,
        partitions_by_user_endpoint: is_behind.then(|| endpoints::endpoint_partitions(op, id, configured)),
        missing_internal_topics: missing.collect(),
        ..Default::default()
    }
}

/// Returns the statuses for the member, in Kafka's order.
fn status(
    op: &Operation<'_>,
    live: &LiveStreamsGroup,
    heartbeat: &HeartbeatContext<'_>,
    updated: &StreamsMember,
    topology: &StreamsTopology,
    delay: Option<AssignmentDelay>,
) -> Vec<Status> {
    let mut all = Vec::new();
    let mut add_status = |status: StreamsStatus, detail: String| {
        all.push(Status { status_code: status as i8, status_detail: detail.into(), ..Default::default() });
    };
    let (member_epoch, epoch) = (updated.topology_epoch, topology.epoch);
    if member_epoch < epoch {
        let detail = format!(
            "The member's topology epoch {member_epoch} is behind the group's topology epoch {epoch}."
        );
        add_status(StreamsStatus::StaleTopology, detail);
    }
    if let Some(delay) = delay {
        add_status(StreamsStatus::AssignmentDelayed, delay.message().to_owned());
    }
    if let Some(trouble) = live.configured.as_ref().and_then(|configured| configured.problem.as_ref()) {
        add_status(trouble.status, trouble.detail.clone());
    }
    if let Some(member) = &live.shutdown_requested_by {
        let what = "encountered a fatal error and requested a shutdown for the entire application";
        add_status(StreamsStatus::ShutdownApplication, format!("Streams group member {member} {what}."));
    }
    let tags: BTreeSet<&str> = updated.client_tags.iter().map(|tag| tag.key.as_str()).collect();
    let required = target::rack_aware_tags(op, &heartbeat.group);
    let missing: Vec<&str> = required.iter().map(String::as_str).filter(|tag| !tags.contains(tag)).collect();
    if heartbeat.call.caller.version >= MISSING_TAGS_FROM && !missing.is_empty() {
        let detail = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        );
        add_status(StreamsStatus::MissingClientTags, detail);
    }
    all
}
