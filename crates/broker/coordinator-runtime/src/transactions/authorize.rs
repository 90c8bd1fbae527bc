//! Authorizes transaction requests with the same ACLs as Kafka.
//!
//! From version 4 on, only brokers send AddPartitionsToTxn, which then requires ClusterAction.

use auth::{Operation, RequestContext, Resource};
use model::ErrorCode;
use wire::messages::{RequestKind, ResponseKind, TransactionalId};

use crate::transactions::RESPONSES;

/// Splits a request into its authorized part and an error response for the denied transactional IDs. Topics
/// are authorized when the partitions are validated.
pub fn authorize(ctx: &RequestContext, request: RequestKind) -> (Option<RequestKind>, Option<ResponseKind>) {
    if let RequestKind::DescribeTransactions(mut request) = request {
        let can_describe =
            |id: &TransactionalId| ctx.authorize(Operation::Describe, Resource::transactional_id(id));
        let denied: Vec<_> = request.transactional_ids.extract_if(.., |id| !can_describe(id)).collect();
        if denied.is_empty() {
            return (Some(request.into()), None);
        }
        let denied_request = request.clone().with_transactional_ids(denied).into();
        let code = ErrorCode::TransactionalIdAuthorizationFailed;
        let response = RESPONSES.reject(&denied_request, ctx.version, code);
        return ((!request.transactional_ids.is_empty()).then(|| request.into()), Some(response));
    }
    match authorize_whole(ctx, &request) {
        Ok(()) => (Some(request), None),
        Err(code) => (None, Some(RESPONSES.reject(&request, ctx.version, code))),
    }
}

fn authorize_whole(ctx: &RequestContext, request: &RequestKind) -> Result<(), ErrorCode> {
    use RequestKind as K;
    let check_write = |id: &TransactionalId| ctx.check(Operation::Write, Resource::transactional_id(id));
    match request {
        K::InitProducerId(request) => request.transactional_id.as_ref().map_or(Ok(()), check_write),
        K::AddPartitionsToTxn(request) if request.transactions.is_empty() => {
            check_write(&request.v3_and_below_transactional_id)
        }
        K::AddPartitionsToTxn(_) => ctx.check(Operation::ClusterAction, Resource::CLUSTER),
        K::AddOffsetsToTxn(request) => {
            check_write(&request.transactional_id)?;
            ctx.check(Operation::Read, Resource::group(&request.group_id))
        }
        K::EndTxn(request) => check_write(&request.transactional_id),
        // ListTransactions is filtered entry by entry in the response.
        _ => Ok(()),
    }
}

/// Whether the principal may add `topic` to a transaction.
pub fn may_write(ctx: &RequestContext, topic: &str) -> bool {
    ctx.authorize(Operation::Write, Resource::topic(topic))
}

/// Removes the transactions and topics that the principal may not describe from `response`.
pub fn filter_response(ctx: &RequestContext, response: &mut ResponseKind) {
    let can_describe =
        |id: &TransactionalId| ctx.authorize_silently(Operation::Describe, Resource::transactional_id(id));
    match response {
        ResponseKind::ListTransactions(response) if ctx.is_restricted() => {
            response.transaction_states.retain(|it| can_describe(&it.transactional_id));
        }
        ResponseKind::DescribeTransactions(response) if ctx.is_restricted() => {
            for described in &mut response.transaction_states {
                described
                    .topics
                    .retain(|it| ctx.authorize_silently(Operation::Describe, Resource::topic(&it.topic)));
            }
        }
        _ => {}
    }
}
