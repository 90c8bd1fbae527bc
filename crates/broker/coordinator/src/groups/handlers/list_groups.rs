//! ListGroups: returns the groups, optionally filtered by state and type (KIP-518, KIP-848).

use wire::messages::list_groups_response::ListedGroup;
use wire::messages::{GroupId, ListGroupsRequest, ListGroupsResponse, StrBytes, text};

use crate::call::ShardRequest;
use crate::groups::operation::Operation;

/// Handles the request and responds immediately.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest, request: &ListGroupsRequest) {
    let passes = |filter: &[StrBytes], value: &str| {
        filter.is_empty() || filter.iter().any(|name| name.as_str().eq_ignore_ascii_case(value))
    };
    let groups = op.state.groups.iter().filter(|(_, group)| {
        passes(&request.states_filter, group.state()) && passes(&request.types_filter, group.kind().name())
    });
    let listed = groups.map(|(id, group)| {
        ListedGroup::default()
            .with_group_id(GroupId(text(id)))
            .with_protocol_type(text(group.protocol_type()))
            .with_group_state(StrBytes::from_static_str(group.state()))
            .with_group_type(StrBytes::from_static_str(group.kind().name()))
    });
    let response = ListGroupsResponse::default().with_groups(listed.collect());
    op.reply(call.caller, response);
}
