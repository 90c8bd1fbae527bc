//! Resolves the group and member of a streams heartbeat, and updates the member's metadata.

use std::collections::BTreeMap;

use record_schemas::offsets::{StreamsConfig, StreamsEndpoint};
use wire::messages::StrBytes;

use crate::groups::consumer::MemberId;
use crate::groups::consumer::member::LEAVE_STATIC_EPOCH;
use crate::groups::error::GroupError;
use crate::groups::group;
use crate::groups::handlers::streams::context::HeartbeatContext;
use crate::groups::handlers::streams::records;
use crate::groups::operation::Operation;
use crate::groups::streams::member::{StreamsAssignment, StreamsMember};
use crate::groups::streams::{LiveStreamsGroup, StreamsGroup, TasksByRole};

/// Returns the group of a heartbeat. A join may create it or replace an empty classic group.
pub(crate) fn find_group(
    op: &mut Operation<'_>,
    heartbeat: &HeartbeatContext<'_>,
) -> Result<LiveStreamsGroup, GroupError> {
    let id = &heartbeat.group;
    if !heartbeat.is_join() {
        return op.streams(id)?.ok_or_else(|| GroupError::StreamsGroupNotFound { group: id.to_string() });
    }
    if let Some(group::Group::Classic(group)) = op.state.groups.get(id.as_ref())
        && group.is_empty()
    {
        let causes = group.causes.clone();
        op.delete(id);
        return Ok(LiveStreamsGroup { causes, ..LiveStreamsGroup::default() });
    }
    let live = op.streams(id)?.unwrap_or_default();
    let (group, max) = (&live.group, op.settings.streams.members_max);
    let instance = heartbeat.request.instance_id.as_ref();
    let is_known = group.member(&heartbeat.member).is_some()
        || instance.is_some_and(|instance| group.member_of_instance(instance).is_some());
    if group.members().len() >= max && !is_known {
        return Err(GroupError::StreamsGroupFull { max });
    }
    Ok(live)
}

/// Returns the member's stored metadata, or `None` for a new member. A static member may replace one that
/// left temporarily.
pub(crate) fn find(
    op: &mut Operation<'_>,
    live: &mut LiveStreamsGroup,
    heartbeat: &HeartbeatContext<'_>,
) -> Result<Option<StreamsMember>, GroupError> {
    let group = live.group.clone();
    let existing = match heartbeat.request.instance_id.as_deref() {
        None => group.member(&heartbeat.member).map(|_| heartbeat.member.clone()),
        Some(instance) if heartbeat.is_join() => match group.member_of_instance(instance) {
            Some(holder) if group.current(holder).epoch != LEAVE_STATIC_EPOCH => {
                let (instance, holder, got) =
                    (instance.to_owned(), holder.to_string(), heartbeat.member.to_string());
                return Err(GroupError::UnreleasedInstance { instance, had: holder, got });
            }
            Some(holder) => return Ok(Some(replace(op, live, heartbeat, holder))),
            None => group.member(&heartbeat.member).map(|_| heartbeat.member.clone()),
        },
        Some(instance) => Some(resolve_member(&group, &heartbeat.group, &heartbeat.member, Some(instance))?),
    };
    let Some(existing) = existing else {
        let (member, group) = (heartbeat.member.to_string(), heartbeat.group.to_string());
        return if heartbeat.is_join() { Ok(None) } else { Err(GroupError::NotAMember { member, group }) };
    };
    if !heartbeat.is_join() {
        validate_epoch(&group.current(&existing), heartbeat)?;
    }
    Ok(group.member(&existing).map(|member| StreamsMember::clone(member)))
}

/// Resolves the member of a request. A static member must currently hold its instance ID.
pub(crate) fn resolve_member(
    group: &StreamsGroup,
    id: &str,
    member: &str,
    instance: Option<&str>,
) -> Result<MemberId, GroupError> {
    let Some(instance) = instance else {
        let unknown = || GroupError::NotAMember { member: member.to_owned(), group: id.to_owned() };
        return group.member(member).map(|_| member.into()).ok_or_else(unknown);
    };
    let unknown = || GroupError::UnknownInstance { instance: instance.to_owned() };
    let holder = group.member_of_instance(instance).ok_or_else(unknown)?;
    if **holder == *member {
        return Ok(holder.clone());
    }
    let (instance, holder, got) = (instance.to_owned(), holder.to_string(), member.to_owned());
    Err(GroupError::FencedInstance { instance, had: holder, got })
}

/// Moves a static member's metadata and assignments to the member ID of the heartbeat, which may be the same
/// one.
fn replace(
    op: &mut Operation<'_>,
    live: &mut LiveStreamsGroup,
    heartbeat: &HeartbeatContext<'_>,
    replaced: &MemberId,
) -> StreamsMember {
    let group = live.group.clone();
    let existing = StreamsMember::clone(group.member(replaced).expect("an instance ID maps to a member"));
    let target = group.target_of(replaced).map(|target| TasksByRole::clone(target)).unwrap_or_default();
    let current = StreamsAssignment {
        epoch: 0,
        previous_epoch: 0,
        ..StreamsAssignment::clone(&group.current(replaced))
    };
    records::remove(op, &heartbeat.group, replaced);
    live.remove_member(replaced);
    records::write_member(op, &heartbeat.group, &heartbeat.member, &existing);
    records::write_member_target(op, &heartbeat.group, &heartbeat.member, &target);
    records::write_current(op, &heartbeat.group, &heartbeat.member, &current);
    existing
}

/// Validates the member epoch. The previous epoch is accepted, because a response may have been lost, if the
/// member reports owning only tasks that are still assigned to it.
fn validate_epoch(current: &StreamsAssignment, heartbeat: &HeartbeatContext<'_>) -> Result<(), GroupError> {
    let (had, got, kind) = (current.epoch, heartbeat.request.member_epoch, "streams");
    if got > had {
        return Err(GroupError::FencedMemberEpoch { kind, had, got, than: "greater" });
    }
    let missed_response = || {
        got == current.previous_epoch
            && heartbeat.reported.as_ref().is_some_and(|reported| reported.is_subset(&current.assigned))
    };
    if got < had && !missed_response() {
        return Err(GroupError::FencedMemberEpoch { kind, had, got, than: "smaller" });
    }
    Ok(())
}

/// Applies a request to the member's metadata. Omitted fields keep their values.
pub(crate) fn updated(heartbeat: &HeartbeatContext<'_>, mut member: StreamsMember) -> StreamsMember {
    let request = heartbeat.request;
    let or =
        |sent: &Option<StrBytes>, stored: Option<String>| sent.as_ref().map(ToString::to_string).or(stored);
    member.instance_id = or(&request.instance_id, member.instance_id);
    member.rack_id = or(&request.rack_id, member.rack_id);
    if request.rebalance_timeout_ms != -1 {
        member.rebalance_timeout = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        member.topology_epoch = topology.epoch;
    }
    if let Some(process) = &request.process_id {
        member.process_id = process.to_string();
    }
    if let Some(tags) = &request.client_tags {
        let tags: BTreeMap<String, String> =
            tags.iter().map(|tag| (tag.key.to_string(), tag.value.to_string())).collect();
        member.client_tags = tags.into_iter().map(|(key, value)| StreamsConfig { key, value }).collect();
    }
    // A join is a full request, so an omitted endpoint means that there is none.
    if heartbeat.is_join() || request.user_endpoint.is_some() {
        let endpoint = request.user_endpoint.as_ref();
        member.user_endpoint =
            endpoint.map(|endpoint| StreamsEndpoint { host: endpoint.host.to_string(), port: endpoint.port });
    }
    member.client_id = heartbeat.call.client.id.to_string();
    member.client_host = heartbeat.call.client.host.to_string();
    member
}

/// Writes the member's metadata if it changed, and returns the reason to bump the group epoch, if there is
/// one. A static member needs a bump only if an input of the assignment changed.
pub(crate) fn write(
    op: &mut Operation<'_>,
    heartbeat: &HeartbeatContext<'_>,
    existing: Option<&StreamsMember>,
    updated: &StreamsMember,
) -> Option<&'static str> {
    if existing == Some(updated) {
        return None;
    }
    records::write_member(op, &heartbeat.group, &heartbeat.member, updated);
    let Some(existing) = existing else { return Some("a member joined") };
    let assignment_inputs = |member: &StreamsMember| {
        (member.topology_epoch, member.rack_id.clone(), member.client_tags.clone(), member.process_id.clone())
    };
    let needs_bump =
        heartbeat.request.instance_id.is_none() || assignment_inputs(existing) != assignment_inputs(updated);
    needs_bump.then_some(if heartbeat.is_join() {
        "a member rejoined"
    } else {
        "a member's metadata changed"
    })
}
