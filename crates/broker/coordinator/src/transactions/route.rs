//! Routes transaction requests to shards. A request for several transactional IDs is split, and its responses
//! are joined.

use std::collections::BTreeMap;

use model::partition_for;
use wire::messages::{RequestKind, ResponseKind};

use crate::route::Route;

/// Returns the route of `request` for a `__transaction_state` with `partitions` partitions, or `None` if it
/// is not a transaction request, such as InitProducerId without a transactional ID.
pub fn route(request: &RequestKind, partitions: i32) -> Option<Route> {
    use RequestKind as K;
    Some(match request {
        K::AddPartitionsToTxn(request) if !request.transactions.is_empty() => {
            let parts = split(&request.transactions, partitions, |requested| &requested.transactional_id);
            let part = |part| request.clone().with_transactions(part).into();
            Route::Parts(
                parts.into_iter().map(|(partition, requested)| (partition, part(requested))).collect(),
            )
        }
        K::DescribeTransactions(request) => {
            let parts = split(&request.transactional_ids, partitions, |id| id);
            let part = |part| request.clone().with_transactional_ids(part).into();
            Route::Parts(parts.into_iter().map(|(partition, ids)| (partition, part(ids))).collect())
        }
        K::ListTransactions(_) => Route::All,
        request => Route::One(partition_for(producer_transactional_id(request)?, partitions)),
    })
}

/// Returns the transactional ID of a producer's request, or `None` for requests of brokers and admin clients.
pub(super) fn producer_transactional_id(request: &RequestKind) -> Option<&str> {
    use RequestKind as K;
    Some(match request {
        K::InitProducerId(request) => request.transactional_id.as_ref()?,
        K::AddPartitionsToTxn(request) if request.transactions.is_empty() => {
            &request.v3_and_below_transactional_id
        }
        K::AddOffsetsToTxn(request) => &request.transactional_id,
        K::EndTxn(request) => &request.transactional_id,
        _ => return None,
    })
}

fn split<T: Clone>(items: &[T], partitions: i32, id: impl Fn(&T) -> &str) -> BTreeMap<i32, Vec<T>> {
    let mut parts: BTreeMap<i32, Vec<T>> = BTreeMap::new();
    for item in items {
        parts.entry(partition_for(id(item), partitions)).or_default().push(item.clone());
    }
    parts
}

/// Merges the response to one part of a request into that of another. For ListTransactions, the first error
/// wins.
pub fn join(response: &mut ResponseKind, part: ResponseKind) {
    use ResponseKind as K;
    match (response, part) {
        (K::AddPartitionsToTxn(all), K::AddPartitionsToTxn(part)) => {
            all.results_by_transaction.extend(part.results_by_transaction);
        }
        (K::DescribeTransactions(all), K::DescribeTransactions(part)) => {
            all.transaction_states.extend(part.transaction_states);
        }
        (K::ListTransactions(all), K::ListTransactions(part)) => {
            all.transaction_states.extend(part.transaction_states);
            if all.unknown_state_filters.is_empty() {
                all.unknown_state_filters = part.unknown_state_filters;
            }
            if all.error_code == 0 {
                all.error_code = part.error_code;
            }
        }
        (all, part) => unreachable!("cannot join responses of different APIs: {all:?} and {part:?}"),
    }
}
