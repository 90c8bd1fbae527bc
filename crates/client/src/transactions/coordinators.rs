//! Lists and describes transactions on their coordinators.

use std::collections::{BTreeMap, BTreeSet};

use model::{ErrorCode, TRANSACTIONS_TOPIC};
use wire::messages::describe_transactions_response::TransactionState;
use wire::messages::list_transactions_response::TransactionState as Listed;
use wire::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest, TransactionalId, text,
};

use crate::coordinator::Coordinator;
use crate::{ClusterClient, Error, FanOut, Resource, Result};

const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

/// The transactions that match a filter, and that the user may describe.
pub struct Listing {
    /// The coordinator and the summary, by transactional id.
    pub transactions: BTreeMap<String, (i32, Listed)>,
    /// The brokers that responded.
    pub(super) brokers: BTreeSet<i32>,
    /// Whether every broker returned all that was requested.
    pub(super) is_complete: bool,
}

/// Lists the transactions of all brokers.
pub async fn list(brokers: &mut FanOut, filter: ListTransactionsRequest) -> Result<Listing> {
    let (responses, is_complete) = brokers.list("transactions", filter, |it| it.error_code).await?;
    let mut listing = Listing { transactions: BTreeMap::new(), brokers: BTreeSet::new(), is_complete };
    for (node, response) in responses {
        if let Some(unknown) = response.unknown_state_filters.first().filter(|_| !brokers.is_interactive) {
            return Err(Error::Invalid(format!(
                "cannot list transactions: unknown state {}; use Empty, Ongoing, PrepareCommit, PrepareAbort, \
                 CompleteCommit or CompleteAbort",
                unknown.as_str()
            )));
        }
        listing.brokers.insert(node);
        // Deduplicates ids whose coordinator moved between two requests.
        let listed = response.transaction_states.into_iter();
        listing.transactions.extend(listed.map(|it| (it.transactional_id.to_string(), (node, it))));
    }
    Ok(listing)
}

/// Returns the transactions that their coordinators have not completed yet, each with its coordinator.
pub async fn describe_open(brokers: &mut FanOut) -> Result<Vec<(i32, TransactionState)>> {
    let filter = ListTransactionsRequest::default().with_state_filters(OPEN_STATES.map(text).to_vec());
    let mut listing = list(brokers, filter.with_duration_filter(-1)).await?;
    let mut states = describe_listed(brokers, &mut listing).await?;
    brokers.note_missing_coordinators("transactions", TRANSACTIONS_TOPIC).await;
    states.retain(|(_, it)| OPEN_STATES.contains(&it.transaction_state.as_str()));
    states.sort_by_cached_key(|(_, it)| it.transactional_id.to_string());
    Ok(states)
}

/// Describes the listed transactions, each with its coordinator. A failure makes the listing incomplete.
pub(super) async fn describe_listed(
    brokers: &mut FanOut,
    listing: &mut Listing,
) -> Result<Vec<(i32, TransactionState)>> {
    let mut requests: BTreeMap<i32, DescribeTransactionsRequest> = BTreeMap::new();
    for (node, listed) in listing.transactions.values() {
        requests.entry(*node).or_default().transactional_ids.push(listed.transactional_id.clone());
    }
    let count = requests.len();
    let responses = brokers.send_each("describe some transactions", Vec::from_iter(requests)).await;
    listing.is_complete &= responses.len() == count;
    let mut states = Vec::new();
    for (node, response) in responses {
        for state in response.transaction_states {
            let id = state.transactional_id.to_string();
            match ErrorCode::from_code(state.error_code) {
                ErrorCode::None => states.push((node, state)),
                ErrorCode::TransactionalIdNotFound => {}
                code if code.is_retriable() && !brokers.is_interactive => {
                    states.extend(describe(&mut brokers.client, &id).await?);
                }
                code => {
                    listing.is_complete = false;
                    brokers.note(Resource::TransactionalId(id).error("describe the transaction", code, None));
                }
            }
        }
    }
    Ok(states)
}

/// Returns the coordinator and state of a transactional id, or `None` if it does not exist.
pub async fn describe(cluster: &mut ClusterClient, id: &str) -> Result<Option<(i32, TransactionState)>> {
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId(text(id))]);
    let code =
        |it: &DescribeTransactionsResponse| it.transaction_states.first().map_or(0, |it| it.error_code);
    let (node, mut response) = Coordinator::Transaction.send(cluster, id, "describe", request, code).await?;
    let checked = Resource::TransactionalId(id.to_owned()).check("describe", code(&response), None);
    checked.or_else(|error| error.ignore(ErrorCode::TransactionalIdNotFound))?;
    Ok(response.transaction_states.pop().filter(|it| it.error_code == 0).map(|state| (node, state)))
}
