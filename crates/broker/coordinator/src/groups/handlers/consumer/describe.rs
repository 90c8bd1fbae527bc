//! ConsumerGroupDescribe: returns consumer groups with each member's current and target assignment.

use private_rpc::rebalances::REBALANCES;
use wire::messages::consumer_group_describe_response::*;
use wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, StrBytes, text, to_wire_uuid,
    topic as topic_name,
};

use crate::call::ShardRequest;
use crate::groups::cluster::ClusterView;
use crate::groups::consumer::{ConsumerGroup, MemberId, PartitionSet};
use crate::groups::error::GroupError;
use crate::groups::group;
use crate::groups::handlers::consumer::heartbeat;
use crate::groups::operation::Operation;

/// The member types of version 1.
const MEMBER_TYPE_CLASSIC: i8 = 0;
const MEMBER_TYPE_CONSUMER: i8 = 1;

/// Handles the request. The response waits until the described state is committed.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &ConsumerGroupDescribeRequest) {
    op.awaits_commit = true;
    let enabled = heartbeat::check_enabled(op);
    let include_causes = request.unknown_tagged_fields.contains_key(&REBALANCES);
    let describe = |id: &GroupId| match op.state.groups.get(id.as_str()) {
        _ if enabled.is_err() => error_result(id, &GroupError::ConsumerProtocolDisabled),
        Some(group::Group::Consumer(live)) => {
            let described = described(op, id, live.group());
            match include_causes {
                true => described.with_unknown_tagged_field(REBALANCES, live.causes.to_bytes()),
                false => described,
            }
        }
        Some(_) => error_result(id, &GroupError::NotConsumer { group: id.to_string() }),
        None => error_result(id, &GroupError::GroupIdNotFound { group: id.to_string() }),
    };
    let groups = request.group_ids.iter().map(describe).collect();
    op.reply(call.caller, ConsumerGroupDescribeResponse::default().with_groups(groups));
}

fn error_result(id: &GroupId, error: &GroupError) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(id.clone())
        .with_error_code(error.code().code())
        .with_error_message(Some(text(&error.to_string())))
}

fn described(op: &Operation<'_>, id: &GroupId, group: &ConsumerGroup) -> DescribedGroup {
    let default = op.settings.consumer.assignors.first().map_or("", String::as_str);
    let members = group.members().map(|(id, _)| described_member(op.cluster, group, id));
    DescribedGroup::default()
        .with_group_id(id.clone())
        .with_group_state(StrBytes::from_static_str(group.state()))
        .with_group_epoch(group.epoch())
        .with_assignment_epoch(group.target_epoch())
        .with_assignor_name(text(group.preferred_assignor().unwrap_or(default)))
        .with_members(members.collect())
}

fn described_member(cluster: &dyn ClusterView, group: &ConsumerGroup, id: &MemberId) -> Member {
    let existing = group.member(id).expect("the ID belongs to a member");
    let current = group.current(id);
    let target = group.target_of(id).cloned().unwrap_or_default();
    // The member still owns the partitions that are pending revocation.
    let mut owned = PartitionSet::new();
    for (topic, partition) in current.owned_partitions() {
        owned.entry(topic).or_default().insert(partition);
    }
    let kind =
        if existing.classic_member_metadata.is_some() { MEMBER_TYPE_CLASSIC } else { MEMBER_TYPE_CONSUMER };
    Member::default()
        .with_member_id(text(id))
        .with_instance_id(existing.instance_id.as_deref().map(text))
        .with_rack_id(existing.rack_id.as_deref().map(text))
        .with_member_epoch(current.epoch)
        .with_client_id(text(&existing.client_id))
        .with_client_host(text(&existing.client_host))
        .with_subscribed_topic_names(
            existing.subscribed_topic_names.iter().map(|name| topic_name(name)).collect(),
        )
        .with_subscribed_topic_regex(existing.subscribed_topic_regex.as_deref().map(text))
        .with_member_type(kind)
        .with_assignment(assignment(cluster, &owned))
        .with_target_assignment(assignment(cluster, &target))
}

/// Converts partitions for the response. Deleted topics are omitted.
fn assignment(cluster: &dyn ClusterView, parts: &PartitionSet) -> Assignment {
    let topics = parts.iter().filter_map(|(&id, partitions)| {
        let name = cluster.topic_name(id)?;
        Some(
            TopicPartitions::default()
                .with_topic_id(to_wire_uuid(id))
                .with_topic_name(topic_name(name))
                .with_partitions(partitions.iter().copied().collect()),
        )
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
