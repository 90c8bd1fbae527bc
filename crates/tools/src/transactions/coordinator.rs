//! Queries transaction coordinators.

use std::collections::BTreeMap;

use model::ErrorCode;
use tokio::time::Instant;
use wire::messages::describe_transactions_response::TransactionState;
use wire::messages::list_transactions_response::TransactionState as Listed;
use wire::messages::{DescribeTransactionsRequest, ListTransactionsRequest, TransactionalId, text};

use crate::failure::{CommandResult, Failure};
use crate::legacy::{expect_response, response_error};
use client::coordinator::{CoordinatorKeyType, find};
use client::{ClusterClient, Destination, RETRY_BACKOFF, RETRY_TIMEOUT};

/// Lists the transactions of all brokers, retrying while a coordinator is loading.
pub async fn list(
    cluster: &mut ClusterClient,
    request: &ListTransactionsRequest,
) -> CommandResult<Vec<(i32, Listed)>> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let brokers = cluster.metadata(Some(&[]), false).await?.brokers;
    let mut all = BTreeMap::new();
    for broker in brokers.iter().map(|broker| broker.node_id.0) {
        let response = loop {
            let raw_response = cluster.send(Destination::Node(broker), request.clone()).await?;
            let response = expect_response!(ListTransactions, raw_response);
            match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => break response,
                code if !code.is_retriable() || Instant::now() >= deadline => {
                    return Err(response_error("list transactions", code, None));
                }
                _ => tokio::time::sleep(RETRY_BACKOFF).await,
            }
        };
        if let Some(unknown) = response.unknown_state_filters.first() {
            let unknown = unknown.as_str();
            return Err(Failure::usage(format!(
                "cannot list transactions: unknown state {unknown}; use Empty, Ongoing, PrepareCommit, \
                 PrepareAbort, CompleteCommit or CompleteAbort"
            )));
        }
        // Deduplicate ids whose coordinator moved between two requests.
        let listed = response.transaction_states.into_iter();
        all.extend(listed.map(|state| (state.transactional_id.to_string(), (broker, state))));
    }
    Ok(all.into_values().collect())
}

/// Returns the coordinator and state of a transactional id, or `None` if it does not exist.
pub async fn describe(
    cluster: &mut ClusterClient,
    id: &str,
) -> CommandResult<Option<(i32, TransactionState)>> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        let last_error = match find(cluster, CoordinatorKeyType::Transaction, id).await? {
            Err(code) => code,
            Ok(node) => {
                let request = DescribeTransactionsRequest::default()
                    .with_transactional_ids(vec![TransactionalId(text(id))]);
                let response = cluster.call(Destination::Node(node), request).await?;
                let Some(state) = response.transaction_states.into_iter().next() else { return Ok(None) };
                match ErrorCode::from_code(state.error_code) {
                    ErrorCode::None => return Ok(Some((node, state))),
                    ErrorCode::TransactionalIdNotFound => return Ok(None),
                    code => code,
                }
            }
        };
        if Instant::now() >= deadline || !last_error.is_retriable() {
            return Err(response_error(&format!("describe {id}"), last_error, None));
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}
