//! StreamsGroupDescribe: returns streams groups with their topology and each member's current and target
//! tasks.

use std::collections::{BTreeMap, BTreeSet};

use private_rpc::rebalances::REBALANCES;
use record_schemas::offsets::StreamsTopic;
use wire::messages::streams_group_describe_response::*;
use wire::messages::{
    GroupId, StrBytes, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, text, topic,
};

use crate::call::ShardRequest;
use crate::groups::error::GroupError;
use crate::groups::group;
use crate::groups::handlers::streams::context::{check_enabled, error_message};
use crate::groups::handlers::streams::topology::{key_values, topic_info};
use crate::groups::operation::Operation;
use crate::groups::streams::live::TaskOffsets;
use crate::groups::streams::task::{TaskId, TaskRole, TasksByRole};
use crate::groups::streams::topics::ConfiguredTopology;
use crate::groups::streams::{self, LiveStreamsGroup, assignor};

/// The status for a group without a stored topology description.
const NOT_STORED: i8 = 1;

/// Handles the request. The response waits until the described state is committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &StreamsGroupDescribeRequest) {
    op.awaits_commit = true;
    let enabled = check_enabled(op);
    let include_causes = request.unknown_tagged_fields.contains_key(&REBALANCES);
    let describe = |id: &GroupId| match op.state.groups.get(id.as_str()) {
        _ if enabled.is_err() => error_result(id, &GroupError::StreamsGroupsDisabled),
        _ if id.is_empty() => {
            DescribedGroup { error_message: None, ..error_result(id, &GroupError::InvalidGroupId) }
        }
        Some(group::Group::Streams(live)) => {
            let mut described = described(id, live);
            if request.include_topology_description {
                described.topology_description_status = NOT_STORED;
            }
            if include_causes {
                described.unknown_tagged_fields.insert(REBALANCES, live.causes.to_bytes());
            }
            described
        }
        Some(_) => error_result(id, &GroupError::NotStreams { group: id.to_string() }),
        None => error_result(id, &GroupError::GroupIdNotFound { group: id.to_string() }),
    };
    let groups = request.group_ids.iter().map(describe).collect();
    op.reply(call.caller, StreamsGroupDescribeResponse { groups, ..Default::default() });
}

fn error_result(id: &GroupId, error: &GroupError) -> DescribedGroup {
    DescribedGroup {
        group_id: id.clone(),
        error_code: error.code().code(),
        error_message: error_message(error),
        ..Default::default()
    }
}

fn described(id: &GroupId, live: &LiveStreamsGroup) -> DescribedGroup {
    let group = live.group();
    let configured = live.configured.as_deref().filter(|configured| configured.problem.is_none());
    let members = group.members().map(|(id, member)| {
        let offsets = live.offsets.get(id).cloned().unwrap_or_default();
        described_member(group, id, member, &offsets)
    });
    DescribedGroup {
        group_id: id.clone(),
        group_state: StrBytes::from_static_str(group.state()),
        group_epoch: group.epoch(),
        assignment_epoch: group.target_epoch(),
        topology: group.topology().map(|topology| described_topology(topology, configured)),
        members: members.collect(),
        assignor_name: Some(StrBytes::from_static_str(assignor::NAME)),
        ..Default::default()
    }
}

/// Returns the submitted topology with the resolved partition counts.
fn described_topology(
    topology: &streams::StreamsTopology,
    configured: Option<&ConfiguredTopology>,
) -> Topology {
    let partitions = |topic: &StreamsTopic| {
        let existing = configured.and_then(|configured| configured.partitions.get(&topic.name));
        existing.copied().unwrap_or(topic.partitions)
    };
    let infos = |topics: &[StreamsTopic]| {
        let sorted: BTreeMap<&str, &StreamsTopic> =
            topics.iter().map(|info| (info.name.as_str(), info)).collect();
        sorted.into_values().map(|info| topic_info(info, partitions(info))).collect()
    };
    let names = |names: &[String]| {
        names.iter().collect::<BTreeSet<_>>().into_iter().map(|name| topic(name)).collect()
    };
    let sorted: BTreeMap<&str, _> =
        topology.subtopologies.iter().map(|it| (it.subtopology_id.as_str(), it)).collect();
    let subtopologies = sorted.into_iter().map(|(id, subtopology)| Subtopology {
        subtopology_id: text(id),
        source_topics: names(&subtopology.source_topics),
        repartition_sink_topics: names(&subtopology.repartition_sink_topics),
        state_changelog_topics: infos(&subtopology.state_changelog_topics),
        repartition_source_topics: infos(&subtopology.repartition_source_topics),
        ..Default::default()
    });
    Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()), ..Default::default() }
}

fn described_member(
    group: &streams::StreamsGroup,
    id: &str,
    existing: &streams::StreamsMember,
    offsets: &TaskOffsets,
) -> Member {
    let current = group.current(id);
    let endpoint = existing.user_endpoint.as_ref();
    Member {
        member_id: text(id),
        member_epoch: current.epoch,
        instance_id: existing.instance_id.as_deref().map(text),
        rack_id: existing.rack_id.as_deref().map(text),
        client_id: text(&existing.client_id),
        client_host: text(&existing.client_host),
        topology_epoch: existing.topology_epoch,
        process_id: text(&existing.process_id),
        user_endpoint: endpoint.map(|it| Endpoint {
            host: text(&it.host),
            port: it.port,
            ..Default::default()
        }),
        client_tags: key_values(&existing.client_tags),
        task_offsets: task_offsets(&offsets.current),
        task_end_offsets: task_offsets(&offsets.ends),
        assignment: assignment(&current.assigned),
        target_assignment: group.target_of(id).map(|target| assignment(target)).unwrap_or_default(),
        ..Default::default()
    }
}

fn task_offsets(offsets: &BTreeMap<TaskId, i64>) -> Vec<TaskOffset> {
    let result = offsets.iter().map(|(task, &offset)| TaskOffset {
        subtopology_id: text(&task.subtopology),
        partition: task.partition,
        offset,
        ..Default::default()
    });
    result.collect()
}

fn assignment(tasks: &TasksByRole) -> Assignment {
    Assignment {
        active_tasks: tasks.to_response(TaskRole::Active),
        standby_tasks: tasks.to_response(TaskRole::Standby),
        warmup_tasks: tasks.to_response(TaskRole::Warmup),
        ..Default::default()
    }
}
