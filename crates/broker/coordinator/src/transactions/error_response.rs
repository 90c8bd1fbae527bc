//! Builds error responses: for a whole request, and for a prepared response whose records were not appended
//! or committed.

use model::ErrorCode;
use wire::messages::{RequestKind, ResponseKind};

use crate::transactions::error::TransactionError;
use crate::transactions::route::producer_transactional_id;
use crate::transactions::{end_txn, init_producer_id};

/// Whether the transaction coordinator handles this request. InitProducerId must have a transactional ID.
pub fn is_transaction_request(request: &RequestKind) -> bool {
    use RequestKind as K;
    match request {
        K::InitProducerId(request) => request.transactional_id.is_some(),
        K::AddPartitionsToTxn(_)
        | K::AddOffsetsToTxn(_)
        | K::EndTxn(_)
        | K::DescribeTransactions(_)
        | K::ListTransactions(_) => true,
        _ => false,
    }
}

/// Returns the error response for `request` in `version`, or `None` if it is not a transaction request.
pub fn error_response(request: &RequestKind, version: i16, code: ErrorCode) -> Option<ResponseKind> {
    if !is_transaction_request(request) {
        return None;
    }
    wire::errors::respond(request, version, code, None)
}

/// Returns the error of a request that is invalid on any broker. Kafka checks this before it checks for the
/// coordinator.
pub fn validate_request(request: &RequestKind, timeout_max_ms: i32) -> Option<ErrorCode> {
    use RequestKind as K;
    let id = producer_transactional_id(request)?;
    let error = match request {
        _ if id.is_empty() => TransactionError::InvalidRequest,
        K::InitProducerId(request) if !(1..=timeout_max_ms).contains(&request.transaction_timeout_ms) => {
            TransactionError::InvalidTimeout { max: timeout_max_ms, got: request.transaction_timeout_ms }
        }
        _ => return None,
    };
    // The version does not matter, because it only affects the code for fenced producers.
    Some(error.code(0, 0))
}

/// Sets the error `code` on the response to a request that writes. It also replaces the rejections of
/// partitions, which may come from outdated state, unless they are retriable.
pub(super) fn set_error(response: &mut ResponseKind, code: ErrorCode) {
    match response {
        ResponseKind::InitProducerId(response) => *response = init_producer_id::error_response(code),
        ResponseKind::EndTxn(response) => *response = end_txn::response_without_producer(code),
        ResponseKind::AddOffsetsToTxn(response) => response.error_code = code.code(),
        ResponseKind::AddPartitionsToTxn(response) => {
            let batched =
                response.results_by_transaction.iter_mut().flat_map(|result| &mut result.topic_results);
            let topics = response.results_by_topic_v3_and_below.iter_mut().chain(batched);
            let partitions = topics.flat_map(|topic| &mut topic.results_by_partition);
            let retriable = ErrorCode::ConcurrentTransactions.code();
            let decided = partitions.filter(|partition| partition.partition_error_code != retriable);
            decided.for_each(|partition| partition.partition_error_code = code.code());
        }
        other => unreachable!("not the response to a write request: {:?}", other.api()),
    }
}
