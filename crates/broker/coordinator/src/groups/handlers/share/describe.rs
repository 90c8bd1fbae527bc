//! ShareGroupDescribe: returns share groups with each member's subscription and assignment.

use std::sync::Arc;

use private_rpc::rebalances::REBALANCES;
use wire::messages::share_group_describe_response::*;
use wire::messages::{
    GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse, StrBytes, text, to_wire_uuid, topic,
};

use crate::call::ShardRequest;
use crate::groups::cluster::ClusterView;
use crate::groups::error::GroupError;
use crate::groups::group;
use crate::groups::handlers::share::heartbeat;
use crate::groups::operation::Operation;
use crate::groups::share::{self, ShareGroup, assignor};

/// Handles the request. The response waits until the described state is committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &ShareGroupDescribeRequest) {
    op.awaits_commit = true;
    let enabled = heartbeat::check_enabled(op);
    let include_causes = request.unknown_tagged_fields.contains_key(&REBALANCES);
    let describe = |id: &GroupId| match op.state.groups.get(id.as_str()) {
        _ if enabled.is_err() => error_result(id, &GroupError::ShareGroupsDisabled),
        _ if id.is_empty() => error_result(id, &GroupError::InvalidGroupId).with_error_message(None),
        Some(group::Group::Share(live)) => {
            let described = described(op.cluster, id, live.group());
            match include_causes {
                true => described.with_unknown_tagged_field(REBALANCES, live.causes.to_bytes()),
                false => described,
            }
        }
        Some(_) => error_result(id, &GroupError::NotShare { group: id.to_string() }),
        None => error_result(id, &GroupError::GroupIdNotFound { group: id.to_string() }),
    };
    let groups = request.group_ids.iter().map(describe).collect();
    op.reply(call.caller, ShareGroupDescribeResponse::default().with_groups(groups));
}

fn error_result(id: &GroupId, error: &GroupError) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(id.clone())
        .with_error_code(error.code().code())
        .with_error_message(heartbeat::error_message(error))
}

fn described(cluster: &dyn ClusterView, id: &GroupId, group: &ShareGroup) -> DescribedGroup {
    let members = group.members().map(|(id, member)| described_member(cluster, group, id, member));
    DescribedGroup::default()
        .with_group_id(id.clone())
        .with_group_state(StrBytes::from_static_str(group.state()))
        .with_group_epoch(group.epoch())
        .with_assignment_epoch(group.target_epoch())
        .with_assignor_name(StrBytes::from_static_str(assignor::NAME))
        .with_members(members.collect())
}

fn described_member(
    cluster: &dyn ClusterView,
    group: &ShareGroup,
    id: &str,
    existing: &Arc<share::ShareMember>,
) -> Member {
    let current = group.current(id);
    // Omit deleted topics.
    let assigned = current.assigned.iter().filter_map(|(&id, partitions)| {
        let name = cluster.topic_name(id)?;
        Some(
            TopicPartitions::default()
                .with_topic_id(to_wire_uuid(id))
                .with_topic_name(topic(name))
                .with_partitions(partitions.iter().copied().collect()),
        )
    });
    Member::default()
        .with_member_id(text(id))
        .with_rack_id(existing.rack_id.as_deref().map(text))
        .with_member_epoch(current.epoch)
        .with_client_id(text(&existing.client_id))
        .with_client_host(text(&existing.client_host))
        .with_subscribed_topic_names(existing.subscribed_topic_names.iter().map(|name| topic(name)).collect())
        .with_assignment(Assignment::default().with_topic_partitions(assigned.collect()))
}
