//! Finds and aborts hanging transactions: open in a partition, but unknown to their coordinator (KIP-664).
//!
//! Only partitions whose last stable offset is below the high watermark are examined. A coordinator knows a partition
//! from before the transaction's first record until after its marker. So a transaction hangs if it is open both before
//! and after the coordinators report that they do not know it, and no timeout has to pass.
//!
//! Invariant: a transaction is aborted only if the user's view of the coordinators is complete. A coordinator that is
//! unavailable, or a transactional id that an ACL hides, makes a running transaction look like a hanging one.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use model::{ErrorCode, TRANSACTIONS_TOPIC};
use serde::{Deserialize, Serialize};
use tools::groups::offsets::LATEST;
use tools::groups::selection::NamedPartition;
use tools::transactions::{includes_partition, may_describe_all_ids, write_abort_marker};
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::describe_producers_response::ProducerState;
use wire::messages::{
    DescribeProducersRequest, ListTransactionsRequest, ProducerId, RequestKind, ResponseKind, topic,
};

use crate::api::groups::brokers::{Brokers, Topics};
use crate::api::transactions::coordinators;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};
use crate::int64::Int64;
use crate::policy::Capability;

/// The number of transactions in a response.
const TRANSACTIONS_MAX: usize = 1_000;

#[derive(Serialize)]
pub(super) struct HangingList {
    items: Vec<HangingTransaction>,
    total: usize,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct HangingTransaction {
    #[serde(flatten)]
    key: TransactionKey,
    producer_epoch: i32,
    transactional_id: Option<String>,
    last_timestamp_ms: Option<i64>,
    blocked_records: Option<i64>,
    /// The reason why the transaction may not be hanging after all.
    doubt: Option<String>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct TransactionKey {
    topic: String,
    partition: i32,
    start_offset: Int64,
    producer_id: Int64,
}

/// The producers of the open transactions, by partition, start offset and producer id.
type OpenTransactions = BTreeMap<(NamedPartition, i64, i64), ProducerState>;

/// An open transaction that no coordinator has reported.
struct Unclaimed {
    id: NamedPartition,
    producer: ProducerState,
    transactional_id: Option<String>,
    doubt: Option<String>,
}

pub(super) async fn get(caller: Caller) -> ApiResult<Json<HangingList>> {
    caller.require(Capability::Details)?;
    let mut brokers = Brokers::new(&caller);
    let topics = Box::pin(brokers.topics(None)).await?;
    let all = topics.routes.keys().cloned().collect();
    let ends = Box::pin(brokers.offsets(&topics, &all, LATEST, false)).await;
    let written = ends.iter().filter(|(_, end)| **end > 0).map(|(id, _)| id.clone()).collect();
    let stable = Box::pin(brokers.offsets(&topics, &written, LATEST, true)).await;
    let blocked =
        stable.into_iter().filter(|(id, stable)| Some(stable) < ends.get(id)).map(|(id, _)| id).collect();
    if let Some((id, _)) = topics.routes.iter().find(|(_, route)| route.leader < 0) {
        let message = format!("cannot examine the partitions without a leader, such as {id}");
        brokers.note(Notice::new("LEADER_NOT_AVAILABLE", message));
    }
    let readable = Box::pin(only_readable(&mut brokers, blocked)).await?;
    let (open, error) = Box::pin(open_transactions(&mut brokers, &topics, &readable)).await;
    error.into_iter().for_each(|error| brokers.note(error));
    let mut found = Box::pin(unclaimed(&mut brokers, &topics, open)).await;
    found.sort_by_key(|it| (it.doubt.is_some(), it.producer.last_timestamp));
    let total = found.len();
    let items = found.into_iter().take(TRANSACTIONS_MAX).map(|it| {
        let start = it.producer.current_txn_start_offset;
        HangingTransaction {
            producer_epoch: it.producer.producer_epoch,
            transactional_id: it.transactional_id,
            last_timestamp_ms: Some(it.producer.last_timestamp).filter(|time| *time >= 0),
            blocked_records: ends.get(&it.id).map(|end| (end - start).max(0)),
            doubt: it.doubt,
            key: TransactionKey {
                topic: it.id.topic,
                partition: it.id.partition,
                start_offset: Int64(start),
                producer_id: Int64(it.producer.producer_id.0),
            },
        }
    });
    Ok(Json(HangingList { items: items.collect(), total, notices: brokers.notices }))
}

pub(super) async fn abort(
    caller: Caller,
    Json(key): Json<TransactionKey>,
) -> ApiResult<Json<TransactionKey>> {
    caller.require(Capability::Details)?;
    let id = NamedPartition::new(key.topic.as_str(), key.partition);
    let action = format!("abort the transaction at offset {} of {id}", key.start_offset.0);
    let mut brokers = Brokers::new(&caller);
    let topics = Box::pin(brokers.topics(Some(&BTreeSet::from([key.topic.clone()])))).await?;
    let leader = match topics.routes.get(&id) {
        Some(route) if route.leader >= 0 => route.leader,
        Some(_) => return Err(ApiError::kafka(&action, ErrorCode::LeaderNotAvailable, None)),
        None => {
            let code = topics.errors.get(&id.topic).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition);
            return Err(ApiError::kafka(&action, code, None));
        }
    };
    let ids = BTreeSet::from([id.clone()]);
    let (mut open, error) = Box::pin(open_transactions(&mut brokers, &topics, &ids)).await;
    error.map_or(Ok(()), Err)?;
    open.retain(|(_, start, producer), _| (*start, *producer) == (key.start_offset.0, key.producer_id.0));
    let was_open = !open.is_empty();
    let found = Box::pin(unclaimed(&mut brokers, &topics, open)).await.pop();
    if let Some(notice) = brokers.notices.first() {
        return Err(ApiError::unavailable(format!("cannot {action}: {}", notice.message)));
    }
    let cause = match found {
        Some(Unclaimed { producer, doubt: None, .. }) => {
            Box::pin(write_abort_marker(&mut brokers.client, leader, &id.topic, id.partition, &producer))
                .await?;
            return Ok(Json(key));
        }
        Some(Unclaimed { doubt: Some(doubt), .. }) => format!("it may still be running, because {doubt}"),
        None if was_open => "it does not hang; its producer or its timeout ends it".to_owned(),
        None => "that producer has no open transaction there".to_owned(),
    };
    Err(ApiError::conflict(format!("cannot {action}: {cause}")))
}

/// Removes the partitions for which DescribeProducers would be denied, with a notice.
async fn only_readable(
    brokers: &mut Brokers,
    mut ids: BTreeSet<NamedPartition>,
) -> ApiResult<BTreeSet<NamedPartition>> {
    let names = ids.iter().map(|id| id.topic.clone()).collect();
    let unreadable = brokers.topics(Some(&names)).await?.unreadable;
    if let Some(first) = unreadable.first() {
        let others = if unreadable.len() > 1 { " and other topics" } else { "" };
        let message =
            format!("cannot examine the open transactions in {first}{others}: that needs Read on the topic");
        brokers.note(Notice::new("TOPIC_AUTHORIZATION_FAILED", message));
    }
    ids.retain(|id| !unreadable.contains(&id.topic));
    Ok(ids)
}

/// Returns the transactions that are open in these partitions, and the first error of a partition.
async fn open_transactions(
    brokers: &mut Brokers,
    topics: &Topics,
    ids: &BTreeSet<NamedPartition>,
) -> (OpenTransactions, Option<ApiError>) {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for (id, route) in ids.iter().filter_map(|id| topics.routes.get_key_value(id)) {
        by_leader.entry(route.leader).or_default().entry(&id.topic).or_default().push(id.partition);
    }
    let mut requests: Vec<(i32, RequestKind)> = Vec::new();
    for (leader, topics) in by_leader {
        let one =
            |(name, indexes)| TopicRequest::default().with_name(topic(name)).with_partition_indexes(indexes);
        let request = DescribeProducersRequest::default().with_topics(topics.into_iter().map(one).collect());
        requests.push((leader, request.into()));
    }
    let (mut open, mut first_error) = (OpenTransactions::new(), None);
    for (_, response) in brokers.send_each("describe the producers of some partitions", requests).await {
        let ResponseKind::DescribeProducers(response) = response else { continue };
        for topic in response.topics {
            for it in topic.partitions {
                let id = NamedPartition::new(topic.name.as_str(), it.partition_index);
                if it.error_code != 0 && first_error.is_none() {
                    let action = format!("describe the producers of {id}");
                    first_error = ApiError::check(&action, it.error_code, it.error_message.as_deref()).err();
                }
                for it in it.active_producers.into_iter().filter(|it| it.current_txn_start_offset >= 0) {
                    open.insert((id.clone(), it.current_txn_start_offset, it.producer_id.0), it);
                }
            }
        }
    }
    (open, first_error)
}

/// Returns those of `open` that no coordinator reports, and that are still open after that.
async fn unclaimed(brokers: &mut Brokers, topics: &Topics, mut open: OpenTransactions) -> Vec<Unclaimed> {
    if open.is_empty() {
        return Vec::new();
    }
    let producers: BTreeSet<i64> = open.keys().map(|(_, _, producer)| *producer).collect();
    let mut states = BTreeMap::new();
    let mut is_complete = true;
    // A coordinator that moves during a listing can be missed by both of its brokers, so absence is confirmed once.
    for _ in 0..2 {
        let missing: Vec<ProducerId> =
            producers.iter().filter(|id| !states.contains_key(*id)).map(|id| ProducerId(*id)).collect();
        if !missing.is_empty() {
            let filter = ListTransactionsRequest::default().with_producer_id_filters(missing);
            let described = coordinators::describe(brokers, filter).await;
            is_complete &= described.is_complete;
            states.extend(described.states.into_values().map(|(_, state)| (state.producer_id.0, state)));
        }
    }
    open.retain(|(id, _, producer), _| {
        !states.get(producer).is_some_and(|state| includes_partition(state, &id.topic, id.partition))
    });
    let doubt = match open.keys().any(|(_, _, producer)| !states.contains_key(producer)) {
        true => Box::pin(doubt(brokers, is_complete)).await,
        false => None,
    };
    let ids = open.keys().map(|(id, _, _)| id.clone()).collect();
    let (still_open, error) = open_transactions(brokers, topics, &ids).await;
    error.into_iter().for_each(|error| brokers.note(error));
    let found = still_open.into_iter().filter(|(key, _)| open.contains_key(key)).map(
        |((id, _, producer_id), producer)| {
            let transactional_id = states.get(&producer_id).map(|state| state.transactional_id.to_string());
            Unclaimed {
                id,
                producer,
                doubt: doubt.clone().filter(|_| transactional_id.is_none()),
                transactional_id,
            }
        },
    );
    found.collect()
}

/// Returns the reason why a producer that no coordinator listed may have a transactional id nevertheless.
async fn doubt(brokers: &mut Brokers, is_listing_complete: bool) -> Option<String> {
    const UNAVAILABLE: &str = "a transaction coordinator is unavailable";
    if !is_listing_complete {
        return Some(UNAVAILABLE.to_owned());
    }
    if !may_describe_all_ids(&mut brokers.client).await {
        return Some("ACLs may hide its transactional id from you".to_owned());
    }
    match brokers.has_all_coordinators(TRANSACTIONS_TOPIC).await {
        Ok(true) => None,
        Err(error) if error.is_denied() => {
            Some(format!("checking its coordinator needs Describe on the topic {TRANSACTIONS_TOPIC}"))
        }
        _ => Some(UNAVAILABLE.to_owned()),
    }
}
