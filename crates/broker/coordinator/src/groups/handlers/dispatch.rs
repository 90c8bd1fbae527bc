//! Dispatches a request to its handler.

use model::ErrorCode;
use wire::messages::RequestKind;

use crate::call::ShardRequest;
use crate::groups::handlers::classic::{heartbeat, join_group, leave_group, sync_group};
use crate::groups::handlers::{
    consumer, delete_groups, deleted_topics, describe_groups, list_groups, offset_commit, offset_delete,
    offset_fetch, share, streams, txn_offset_commit,
};
use crate::groups::operation::Operation;

/// Whether the group coordinator handles this request.
pub fn is_group_request(request: &RequestKind) -> bool {
    use RequestKind as K;
    may_write(request)
        || matches!(
            request,
            K::Heartbeat(_)
                | K::OffsetFetch(_)
                | K::DescribeGroups(_)
                | K::ListGroups(_)
                | K::ConsumerGroupDescribe(_)
                | K::ShareGroupDescribe(_)
                | K::DescribeShareGroupOffsets(_)
                | K::StreamsGroupDescribe(_)
                | K::StreamsGroupTopologyDescriptionUpdate(_)
        )
}

/// Whether the request may write records, and so may need a rollback.
pub(crate) fn may_write(request: &RequestKind) -> bool {
    use RequestKind as K;
    matches!(
        request,
        K::JoinGroup(_)
            | K::SyncGroup(_)
            | K::LeaveGroup(_)
            | K::OffsetCommit(_)
            | K::TxnOffsetCommit(_)
            | K::OffsetDelete(_)
            | K::ConsumerGroupHeartbeat(_)
            | K::ShareGroupHeartbeat(_)
            | K::StreamsGroupHeartbeat(_)
    ) || may_need_state_op(request)
}

/// Whether the response may have to wait for the share coordinator.
pub(crate) fn may_need_state_op(request: &RequestKind) -> bool {
    use RequestKind as K;
    matches!(request, K::DeleteGroups(_) | K::AlterShareGroupOffsets(_) | K::DeleteShareGroupOffsets(_))
}

/// Runs the handler of a group request.
pub(crate) fn handle(op: &mut Operation<'_>, call: &ShardRequest) {
    use RequestKind as K;
    if deleted_topics::must_wait(op, &call.request) {
        let code = ErrorCode::CoordinatorLoadInProgress;
        let response = wire::errors::respond(&call.request, call.caller.version, code, None);
        return op.reply(call.caller, response.expect("a group request has an error response"));
    }
    match &call.request {
        K::JoinGroup(request) => join_group::handle(op, call, request),
        K::SyncGroup(request) => sync_group::handle(op, call, request),
        K::Heartbeat(request) => heartbeat::handle(op, call, request),
        K::LeaveGroup(request) => leave_group::handle(op, call, request),
        K::OffsetCommit(request) => offset_commit::handle(op, call, request),
        K::TxnOffsetCommit(request) => txn_offset_commit::handle(op, call, request),
        K::OffsetFetch(request) => offset_fetch::handle(op, call, request),
        K::OffsetDelete(request) => offset_delete::handle(op, call, request),
        K::DescribeGroups(request) => describe_groups::handle(op, call, request),
        K::ListGroups(request) => list_groups::handle(op, call, request),
        K::DeleteGroups(request) => delete_groups::handle(op, call, request),
        K::ConsumerGroupHeartbeat(request) => consumer::heartbeat::handle(op, call, request),
        K::ConsumerGroupDescribe(request) => consumer::describe::handle(op, call, request),
        K::ShareGroupHeartbeat(request) => share::heartbeat::handle(op, call, request),
        K::ShareGroupDescribe(request) => share::describe::handle(op, call, request),
        K::DescribeShareGroupOffsets(request) => share::describe_offsets::handle(op, call, request),
        K::AlterShareGroupOffsets(request) => share::alter_offsets::handle(op, call, request),
        K::DeleteShareGroupOffsets(request) => share::delete_offsets::handle(op, call, request),
        K::StreamsGroupHeartbeat(request) => streams::heartbeat::handle(op, call, request),
        K::StreamsGroupDescribe(request) => streams::describe::handle(op, call, request),
        K::StreamsGroupTopologyDescriptionUpdate(_) => streams::topology::reject_description_update(op, call),
        other @ (wire::other_requests!(Groups)) => unreachable!("not a group request: {:?}", other.api()),
    }
}
