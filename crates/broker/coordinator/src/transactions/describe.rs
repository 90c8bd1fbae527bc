//! DescribeTransactions and ListTransactions, which report the committed state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{ErrorCode, Timestamp};
use wire::messages::describe_transactions_response::{TopicData, TransactionState};
use wire::messages::list_transactions_response::TransactionState as Listed;
use wire::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse, ProducerId as WireProducerId, StrBytes, TransactionalId, text, topic,
};

use crate::pattern::compile;
use crate::transactions::decision::TxnView;
use crate::transactions::markers::PendingMarkers;
use crate::transactions::state::TxnState;
use crate::transactions::transaction::{TransactionMetadata, TxnPartition};

/// Describes each requested ID. For a prepared transaction, it lists the partitions that still need a marker.
pub(super) fn describe(
    view: &TxnView<'_>,
    pending_markers: &BTreeMap<Arc<str>, PendingMarkers>,
    request: &DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.iter().map(|id| {
        let state = TransactionState::default().with_transactional_id(id.clone());
        if id.is_empty() {
            return state.with_error_code(ErrorCode::InvalidRequest.code());
        }
        let Some(txn) = view.committed.get(id.as_str()) else {
            return state.with_error_code(ErrorCode::TransactionalIdNotFound.code());
        };
        let topics = match pending_markers.get(id.as_str()) {
            Some(markers) => by_topic(markers.remaining()),
            None => by_topic(txn.partitions.iter()),
        };
        state
            .with_transaction_state(text(txn.state.name()))
            .with_transaction_timeout_ms(txn.timeout_ms)
            .with_transaction_start_time_ms(txn.started_at.map_or(-1, Timestamp::get))
            .with_producer_id(WireProducerId(txn.producer_id.get()))
            .with_producer_epoch(txn.epoch.get())
            .with_topics(topics)
    });
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}

fn by_topic<'a>(topic_partitions: impl Iterator<Item = &'a TxnPartition>) -> Vec<TopicData> {
    let mut topics: Vec<TopicData> = Vec::new();
    for topic_partition in topic_partitions {
        match topics.last_mut() {
            Some(last) if last.topic.as_str() == topic_partition.topic.as_ref() => {
                last.partitions.push(topic_partition.partition)
            }
            _ => topics.push(
                TopicData::default()
                    .with_topic(topic(&topic_partition.topic))
                    .with_partitions(vec![topic_partition.partition]),
            ),
        }
    }
    topics
}

/// Returns the response for a broker without transactions, which still reports invalid filters.
pub fn empty_list(request: &ListTransactionsRequest) -> ListTransactionsResponse {
    list_of(Timestamp::default(), std::iter::empty(), request)
}

/// Lists the IDs that pass the filters, and reports unknown state filters. A pattern must match the whole ID.
pub(super) fn list(view: &TxnView<'_>, request: &ListTransactionsRequest) -> ListTransactionsResponse {
    list_of(view.now.time, view.committed.iter(), request)
}

fn list_of<'a>(
    now: Timestamp,
    transactions: impl Iterator<Item = (&'a Arc<str>, &'a Arc<TransactionMetadata>)>,
    request: &ListTransactionsRequest,
) -> ListTransactionsResponse {
    let states = &request.state_filters;
    let unknown = states.iter().filter(|name| !TxnState::is_known(name)).cloned().collect();
    let pattern = request.transactional_id_pattern.as_ref().filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(|pattern| compile(pattern)).transpose() else {
        return ListTransactionsResponse::default()
            .with_error_code(ErrorCode::InvalidRegularExpression.code());
    };
    let states: BTreeSet<&str> = states.iter().map(StrBytes::as_str).collect();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let passes = |state: TxnState, producer: i64, started: i64| {
        (states.is_empty() || states.contains(state.name()))
            && (producers.is_empty() || producers.contains(&producer))
            && (request.duration_filter < 0 || now.get().saturating_sub(started) > request.duration_filter)
    };
    let listed = transactions.filter_map(|(id, transactions)| {
        let started = transactions.started_at.map_or(-1, Timestamp::get);
        let matches_pattern = pattern.as_ref().is_none_or(|pattern| pattern.is_match(id));
        (matches_pattern && passes(transactions.state, transactions.producer_id.get(), started)).then(|| {
            Listed::default()
                .with_transactional_id(TransactionalId(text(id)))
                .with_producer_id(WireProducerId(transactions.producer_id.get()))
                .with_transaction_state(text(transactions.state.name()))
        })
    });
    ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown)
        .with_transaction_states(listed.collect())
}
