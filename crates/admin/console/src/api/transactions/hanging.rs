//! Finds and aborts hanging transactions: open in a partition, but unknown to their coordinator (KIP-664).
//!
//! Only partitions whose last stable offset is below the high watermark are examined, and no timeout has to pass.
//!
//! Invariant: a transaction is aborted only if it is verified as hanging in the same request.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use client::offsets::{LATEST, NamedPartition};
use client::transactions::hanging::{self, Unclaimed};
use client::transactions::producers::{self, OpenTransaction};
use client::{FanOut, Resource};
use model::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::api::groups::report::notices;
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

pub(super) async fn get(caller: Caller) -> ApiResult<Json<HangingList>> {
    caller.require(Capability::Details)?;
    let mut brokers = FanOut::interactive(caller.client());
    let topics = brokers.topics(None).await?;
    let all = topics.routes.keys().cloned().collect();
    let ends = brokers.offsets(&topics, &all, LATEST, false).await;
    let written = ends.iter().filter(|(_, end)| **end > 0).map(|(id, _)| id.clone()).collect();
    let stable = brokers.offsets(&topics, &written, LATEST, true).await;
    let is_blocked = |id: &NamedPartition| stable.get(id).is_some_and(|stable| Some(stable) < ends.get(id));
    let blocked = topics
        .routes
        .iter()
        .filter(|(id, _)| is_blocked(id))
        .map(|(id, it)| (id.clone(), it.leader))
        .collect();
    if let Some((id, _)) = topics.routes.iter().find(|(_, route)| route.leader < 0) {
        brokers.note(id.error(
            "examine the partitions without a leader, such as",
            ErrorCode::LeaderNotAvailable,
            None,
        ));
    }
    let readable = only_readable(&mut brokers, blocked).await?;
    let (open, error) = producers::open_transactions(&mut brokers, &readable).await;
    error.into_iter().for_each(|error| brokers.note(error));
    let mut found = hanging::unclaimed(&mut brokers, open).await?;
    found.sort_by_key(|it| (it.doubt.is_some(), it.transaction.producer.last_timestamp));
    let total = found.len();
    let items = found.into_iter().take(TRANSACTIONS_MAX).map(|it| {
        let OpenTransaction { id, producer, .. } = it.transaction;
        let start = producer.current_txn_start_offset;
        HangingTransaction {
            producer_epoch: producer.producer_epoch,
            transactional_id: it.transactional_id,
            last_timestamp_ms: Some(producer.last_timestamp).filter(|time| *time >= 0),
            blocked_records: ends.get(&id).map(|end| (end - start).max(0)),
            doubt: it.doubt.map(|doubt| doubt.to_string()),
            key: TransactionKey {
                topic: id.topic,
                partition: id.partition,
                start_offset: Int64(start),
                producer_id: Int64(producer.producer_id.0),
            },
        }
    });
    Ok(Json(HangingList { items: items.collect(), total, notices: notices(brokers, Vec::new()) }))
}

pub(super) async fn abort(
    caller: Caller,
    Json(key): Json<TransactionKey>,
) -> ApiResult<Json<TransactionKey>> {
    caller.require(Capability::Details)?;
    let id = NamedPartition::new(key.topic.as_str(), key.partition);
    let action = format!("abort the transaction at offset {} of {id}", key.start_offset.0);
    let mut brokers = FanOut::interactive(caller.client());
    let topics = brokers.topics(Some(&BTreeSet::from([key.topic.clone()]))).await?;
    let leader = match topics.routes.get(&id) {
        Some(route) if route.leader >= 0 => route.leader,
        Some(_) => return Err(ApiError::kafka(&action, ErrorCode::LeaderNotAvailable, None)),
        None => return Err(ApiError::kafka(&action, topics.error_code(&id.topic), None)),
    };
    let (mut open, error) = producers::open_transactions(&mut brokers, &[(id.clone(), leader)].into()).await;
    error.map_or(Ok(()), Err)?;
    let requested = (id, key.start_offset.0, key.producer_id.0);
    open.retain(|it| it.key() == requested);
    let was_open = !open.is_empty();
    let found = hanging::unclaimed(&mut brokers, open).await?.pop();
    if let Some(error) = brokers.errors.first() {
        return Err(ApiError::unavailable(format!("cannot {action}: {error}")));
    }
    let cause = match found {
        Some(Unclaimed { transaction, doubt: None, .. }) => {
            producers::abort(&mut brokers.client, &transaction).await?;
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
    brokers: &mut FanOut,
    mut leaders: BTreeMap<NamedPartition, i32>,
) -> ApiResult<BTreeMap<NamedPartition, i32>> {
    let names = leaders.keys().map(|id| id.topic.clone()).collect();
    let unreadable = brokers.topics(Some(&names)).await?.unreadable;
    if let Some(first) = unreadable.first() {
        let others = if unreadable.len() > 1 { " and other topics" } else { "" };
        let action = format!("examine the open transactions in {first}{others}");
        let cause = Some("that needs Read on the topic");
        brokers.note(Resource::Cluster.error(&action, ErrorCode::TopicAuthorizationFailed, cause));
    }
    leaders.retain(|id, _| !unreadable.contains(&id.topic));
    Ok(leaders)
}
