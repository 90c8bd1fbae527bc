//! The transactions that their coordinators have not completed yet.

use axum::Json;
use axum::extract::Query;
use client::FanOut;
use client::transactions::coordinators;
use serde::Serialize;
use wire::messages::describe_transactions_response::TransactionState;

use crate::api::groups::report::{notices, now_ms};
use crate::caller::Caller;
use crate::error::{ApiResult, Notice};
use crate::int64::Int64;
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;

const SORT_KEYS: [&str; 4] = ["started", "id", "state", "age"];

#[derive(Serialize)]
pub(super) struct TransactionList {
    #[serde(flatten)]
    page: Page<Transaction>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct Transaction {
    id: String,
    state: String,
    coordinator: i32,
    producer_id: Int64,
    producer_epoch: i16,
    started_ms: Option<i64>,
    age_ms: Option<i64>,
    timeout_ms: i32,
    topics: Vec<TransactionTopic>,
}

#[derive(Serialize)]
struct TransactionTopic {
    topic: String,
    partitions: Vec<i32>,
}

pub(super) async fn get(caller: Caller, Query(paging): Query<PageQuery>) -> ApiResult<Json<TransactionList>> {
    caller.require(Capability::Details)?;
    let key = paging.sort_key(&SORT_KEYS)?;
    let mut brokers = FanOut::interactive(caller.client());
    let open = coordinators::describe_open(&mut brokers).await?;
    let now_ms = now_ms();
    let mut rows: Vec<Transaction> =
        open.into_iter().map(|(coordinator, state)| row(coordinator, state, now_ms)).collect();
    rows.retain(|it| paging.matches(&it.id) || it.topics.iter().any(|it| paging.matches(&it.topic)));
    match key {
        "id" => paging.sort_by(&mut rows, |a, b| a.id.cmp(&b.id)),
        "state" => paging.sort_by(&mut rows, |a, b| a.state.cmp(&b.state)),
        "age" => paging.sort_by_optional(&mut rows, |it| it.age_ms),
        _ => paging.sort_by_optional(&mut rows, |it| it.started_ms),
    }
    Ok(Json(TransactionList { page: paging.page(rows), notices: notices(brokers, Vec::new()) }))
}

fn row(coordinator: i32, state: TransactionState, now_ms: i64) -> Transaction {
    let started_ms = Some(state.transaction_start_time_ms).filter(|time| *time >= 0);
    let topics = state.topics.into_iter();
    Transaction {
        id: state.transactional_id.to_string(),
        state: state.transaction_state.to_string(),
        coordinator,
        producer_id: Int64(state.producer_id.0),
        producer_epoch: state.producer_epoch,
        started_ms,
        age_ms: started_ms.map(|time| (now_ms - time).max(0)),
        timeout_ms: state.transaction_timeout_ms,
        topics: topics
            .map(|it| TransactionTopic { topic: it.topic.to_string(), partitions: it.partitions })
            .collect(),
    }
}
