//! Authorizes group requests with the same ACLs as Kafka.

use auth::{Operation, RequestContext, Resource};
use model::ErrorCode;
use wire::messages::{
    GroupId, RequestKind, ResponseKind, StreamsGroupDescribeRequest, StreamsGroupHeartbeatResponse, text,
};

use crate::groups::{error_response, streams_topics};

/// Splits a request into its authorized part and an error response for the denied groups. The topics of
/// offset requests are authorized in `topics`.
pub fn authorize(ctx: &RequestContext, request: RequestKind) -> (Option<RequestKind>, Option<ResponseKind>) {
    use RequestKind as K;
    match request {
        K::DescribeGroups(mut request) => {
            let denied = remove_denied(ctx, Operation::Describe, &mut request.groups, |id| id);
            let denied = denied.map(|groups| request.clone().with_groups(groups).into());
            split_denied(ctx, request.groups.is_empty(), request, denied)
        }
        K::ConsumerGroupDescribe(mut request) => {
            let denied = remove_denied(ctx, Operation::Describe, &mut request.group_ids, |id| id);
            let denied = denied.map(|groups| request.clone().with_group_ids(groups).into());
            split_denied(ctx, request.group_ids.is_empty(), request, denied)
        }
        K::ShareGroupDescribe(mut request) => {
            let denied = remove_denied(ctx, Operation::Describe, &mut request.group_ids, |id| id);
            let denied = denied.map(|groups| request.clone().with_group_ids(groups).into());
            split_denied(ctx, request.group_ids.is_empty(), request, denied)
        }
        K::StreamsGroupDescribe(mut request) => {
            let denied = remove_denied(ctx, Operation::Describe, &mut request.group_ids, |id| id);
            let denied =
                denied.map(|group_ids| StreamsGroupDescribeRequest { group_ids, ..request.clone() }.into());
            split_denied(ctx, request.group_ids.is_empty(), request, denied)
        }
        K::StreamsGroupHeartbeat(request) => match streams_topics::authorize(ctx, &request) {
            Ok(()) => (Some(request.into()), None),
            Err((code, message)) => {
                let (error_code, error_message) = (code.code(), message.as_deref().map(text));
                let rejected =
                    StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() };
                (None, Some(rejected.into()))
            }
        },
        K::DescribeShareGroupOffsets(mut request) => {
            let denied =
                remove_denied(ctx, Operation::Describe, &mut request.groups, |group| &group.group_id);
            let denied = denied.map(|groups| request.clone().with_groups(groups).into());
            split_denied(ctx, request.groups.is_empty(), request, denied)
        }
        K::DeleteGroups(mut request) => {
            let denied = remove_denied(ctx, Operation::Delete, &mut request.groups_names, |id| id);
            let denied = denied.map(|groups| request.clone().with_groups_names(groups).into());
            split_denied(ctx, request.groups_names.is_empty(), request, denied)
        }
        K::OffsetFetch(mut request) if !request.groups.is_empty() => {
            let denied =
                remove_denied(ctx, Operation::Describe, &mut request.groups, |group| &group.group_id);
            let denied = denied.map(|groups| request.clone().with_groups(groups).into());
            split_denied(ctx, request.groups.is_empty(), request, denied)
        }
        request => match authorize_whole(ctx, &request) {
            Ok(()) => (Some(request), None),
            Err(code) => (None, Some(error_response(&request, ctx.version, code))),
        },
    }
}

/// Removes and returns the items whose group the principal may not access, or `None` if there are none.
fn remove_denied<T>(
    ctx: &RequestContext,
    operation: Operation,
    items: &mut Vec<T>,
    id: impl Fn(&T) -> &GroupId,
) -> Option<Vec<T>> {
    let denied = items.extract_if(.., |item| !ctx.authorize(operation, Resource::group(id(item))));
    Some(denied.collect::<Vec<_>>()).filter(|denied| !denied.is_empty())
}

/// Returns the authorized part of a request, if any, and the error response for the denied part.
fn split_denied(
    ctx: &RequestContext,
    is_empty: bool,
    request: impl Into<RequestKind>,
    denied: Option<RequestKind>,
) -> (Option<RequestKind>, Option<ResponseKind>) {
    let Some(denied) = denied else { return (Some(request.into()), None) };
    let response = error_response(&denied, ctx.version, ErrorCode::GroupAuthorizationFailed);
    ((!is_empty).then(|| request.into()), Some(response))
}

/// Authorizes a request that is allowed or denied as a whole.
fn authorize_whole(ctx: &RequestContext, request: &RequestKind) -> Result<(), ErrorCode> {
    use RequestKind as K;
    let check = |operation, group: &GroupId| ctx.check(operation, Resource::group(group));
    match request {
        K::JoinGroup(request) => check(Operation::Read, &request.group_id),
        K::SyncGroup(request) => check(Operation::Read, &request.group_id),
        K::Heartbeat(request) => check(Operation::Read, &request.group_id),
        K::LeaveGroup(request) => check(Operation::Read, &request.group_id),
        K::ConsumerGroupHeartbeat(request) => {
            check(Operation::Read, &request.group_id)?;
            let mut topics = request.subscribed_topic_names.iter().flatten();
            topics.try_for_each(|topic| ctx.check(Operation::Describe, Resource::topic(topic)))
        }
        K::ShareGroupHeartbeat(request) => {
            check(Operation::Read, &request.group_id)?;
            let mut topics = request.subscribed_topic_names.iter().flatten();
            topics.try_for_each(|topic| ctx.check(Operation::Describe, Resource::topic(topic)))
        }
        K::StreamsGroupTopologyDescriptionUpdate(request) => check(Operation::Read, &request.group_id),
        K::AlterShareGroupOffsets(request) => check(Operation::Read, &request.group_id),
        K::DeleteShareGroupOffsets(request) => check(Operation::Delete, &request.group_id),
        K::OffsetCommit(request) => check(Operation::Read, &request.group_id),
        K::TxnOffsetCommit(request) => {
            ctx.check(Operation::Write, Resource::transactional_id(&request.transactional_id))?;
            check(Operation::Read, &request.group_id)
        }
        K::OffsetDelete(request) => check(Operation::Delete, &request.group_id),
        K::OffsetFetch(request) => check(Operation::Describe, &request.group_id),
        // ListGroups is filtered group by group in the response.
        _ => Ok(()),
    }
}
