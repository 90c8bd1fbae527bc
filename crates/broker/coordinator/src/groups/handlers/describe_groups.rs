//! DescribeGroups: returns classic groups with their members and last assignments.

use model::ErrorCode;
use private_rpc::rebalances::REBALANCES;
use wire::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use wire::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId, StrBytes, text};

use crate::call::ShardRequest;
use crate::groups::classic::{self, ClassicPhase};
use crate::groups::error::GroupError;
use crate::groups::group::Group;
use crate::groups::operation::Operation;

/// The first version that returns an error for an unknown group, instead of the Dead state (KIP-1043).
const GROUP_NOT_FOUND_FROM: i16 = 6;
/// The state of a group that does not exist.
const DEAD: &str = "Dead";

/// Handles the request and responds immediately.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &DescribeGroupsRequest) {
    let include_causes = request.unknown_tagged_fields.contains_key(&REBALANCES);
    let describe = |id: &GroupId| match op.state.groups.get(id.as_str()) {
        Some(Group::Classic(group)) => {
            let described = described(id, group);
            match include_causes {
                true => described.with_unknown_tagged_field(REBALANCES, group.causes.to_bytes()),
                false => described,
            }
        }
        Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) => {
            dead(id, call.caller.version, GroupError::NotClassic { group: id.to_string() })
        }
        None => dead(id, call.caller.version, GroupError::GroupIdNotFound { group: id.to_string() }),
    };
    let groups = request.groups.iter().map(describe).collect();
    op.reply(call.caller, DescribeGroupsResponse::default().with_groups(groups));
}

fn dead(id: &GroupId, version: i16, error: GroupError) -> DescribedGroup {
    let group = DescribedGroup::default().with_group_id(id.clone()).with_group_state(text(DEAD));
    if version < GROUP_NOT_FOUND_FROM {
        return group.with_error_code(ErrorCode::None.code());
    }
    group.with_error_code(error.code().code()).with_error_message(Some(text(&error.to_string())))
}

fn described(id: &GroupId, group: &classic::ClassicGroup) -> DescribedGroup {
    let protocol = group.protocol().filter(|_| group.phase() == ClassicPhase::Stable);
    let member = |member: &std::sync::Arc<classic::ClassicMember>| {
        let described = DescribedGroupMember::default()
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance.clone())
            .with_client_id(member.client.id.clone())
            .with_client_host(member.client.host.clone())
            .with_member_assignment(member.assignment.clone());
        match protocol {
            Some(protocol) => described.with_member_metadata(member.metadata(protocol).clone()),
            None => described,
        }
    };
    DescribedGroup::default()
        .with_group_id(id.clone())
        .with_group_state(StrBytes::from_static_str(group.phase().name()))
        .with_protocol_type(group.protocol_type().cloned().unwrap_or_default())
        .with_protocol_data(protocol.cloned().unwrap_or_default())
        .with_members(group.members().map(member).collect())
}
