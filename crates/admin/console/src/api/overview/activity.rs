//! The charts of the cluster and of one broker, the busiest topics, and the groups with the most lag.

use std::cmp::Reverse;

use auth::Operation;
use axum::Json;
use axum::extract::Query;
use client::nodes::Registered;
use diagnosis::statistics::{HISTORY_MS, STEP_MS};
use model::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};
use crate::statistics::{self, Lag, NodeHistory, Rates};

/// The most steps of a chart: about one for every two pixels.
const STEPS_MAX: i64 = 240;
/// The time that a current rate covers, as for a topic.
const RATE_WINDOW_MS: i64 = 30_000;
/// The number of topics and of groups that the overview lists.
const LISTED_MAX: usize = 5;

#[derive(Deserialize)]
pub(super) struct TrafficQuery {
    broker: Option<i32>,
    window_ms: Option<i64>,
}

#[derive(Serialize)]
pub(super) struct Traffic {
    step_ms: i64,
    #[serde(flatten)]
    history: NodeHistory,
    brokers: Vec<BrokerRates>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct BrokerRates {
    id: i32,
    #[serde(flatten)]
    rates: Rates,
}

#[derive(Serialize)]
pub(super) struct Activity {
    /// The sum over the topics that the caller may describe. Unknown if no broker with traffic has samples.
    rates: Option<Rates>,
    topics: Vec<TopicRates>,
    group_count: usize,
    lagging_group_count: usize,
    groups: Vec<GroupEntry>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct TopicRates {
    name: String,
    #[serde(flatten)]
    rates: Rates,
}

#[derive(Serialize)]
struct GroupEntry {
    id: String,
    lag: Lag,
}

pub(super) async fn traffic(caller: Caller, Query(query): Query<TrafficQuery>) -> ApiResult<Json<Traffic>> {
    let window_ms = query.window_ms.unwrap_or(HISTORY_MS);
    if !(RATE_WINDOW_MS..=HISTORY_MS).contains(&window_ms) {
        return Err(ApiError::invalid(format!(
            "invalid window_ms: it must be from {RATE_WINDOW_MS} to {HISTORY_MS}"
        )));
    }
    let mut client = caller.client();
    let mut registered = Registered::fetch(&mut client).await?;
    if !registered.allows(Operation::Describe) {
        return Err(ApiError::kafka(
            "read the brokers' samples",
            ErrorCode::ClusterAuthorizationFailed,
            None,
        ));
    }
    if let Some(id) = query.broker {
        registered.brokers = vec![super::broker::find(&registered, id)?.clone()];
    }
    let step_ms = ((window_ms - 1) / (STEPS_MAX * STEP_MS) + 1) * STEP_MS;
    let sampled =
        statistics::node_samples(&client, &registered.brokers, window_ms as i32, step_ms as i32).await;
    let brokers =
        sampled.value.iter().map(|it| BrokerRates { id: it.id, rates: Rates::recent(it, RATE_WINDOW_MS) });
    Ok(Json(Traffic {
        step_ms,
        history: NodeHistory::merge(&sampled.value, step_ms),
        brokers: brokers.collect(),
        notices: notices(sampled.notices),
    }))
}

pub(super) async fn activity(caller: Caller) -> ApiResult<Json<Activity>> {
    let (rates, lags) = tokio::join!(statistics::topic_rates(&caller, &[]), statistics::group_lags(&caller));
    let total = rates.value.values().copied().reduce(Rates::plus);
    let mut topics: Vec<_> =
        rates.value.into_iter().map(|(name, rates)| TopicRates { name, rates }).collect();
    let bytes = |it: &TopicRates| it.rates.bytes_in + it.rates.bytes_out;
    topics.sort_by(|one, other| bytes(other).total_cmp(&bytes(one)));
    topics.truncate(LISTED_MAX);
    let group_count = lags.value.len();
    let mut groups: Vec<_> = lags.value.into_iter().map(|(id, it)| GroupEntry { id, lag: it.lag }).collect();
    // A group whose lag is unknown is listed last, rather than taken for one without lag.
    groups.retain(|it| it.lag.records != Some(0));
    groups.sort_by_key(|it| Reverse(it.lag.records));
    let lagging_group_count = groups.iter().filter(|it| it.lag.records.is_some()).count();
    groups.truncate(LISTED_MAX);
    let rates_total = total.or(rates.notices.is_empty().then(Rates::default));
    let notices = notices([rates.notices, lags.notices].concat());
    Ok(Json(Activity { rates: rates_total, topics, group_count, lagging_group_count, groups, notices }))
}

fn notices(mut messages: Vec<String>) -> Vec<Notice> {
    messages.sort();
    messages.dedup();
    messages.into_iter().map(|message| Notice::new("SAMPLES_MISSING", message)).collect()
}
