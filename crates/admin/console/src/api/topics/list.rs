//! The topic list.
//!
//! Only the metadata and the sort column are read for all topics. The other columns are read for one page.

use axum::Json;
use axum::extract::Query;
use client::topics::Topic;
use client::topics::logs::{Ranges, Sizes, total};
use serde::{Deserialize, Serialize};

use crate::api::topics::errors::lookup_notices;
use crate::api::topics::metadata::list_topics;
use crate::api::topics::summary::{
    MainConfigs, TopicSummary, main_configs, replication_factor, sample_notices, summarize, topic_rates,
};
use crate::caller::Caller;
use crate::error::{ApiResult, Notice, distinct};
use crate::paging::{Page, PageQuery};
use crate::statistics;

const SORT_KEYS: [&str; 12] = [
    "name",
    "health",
    "partitions",
    "replication_factor",
    "size",
    "records",
    "records_in",
    "bytes_in",
    "bytes_out",
    "cleanup_policy",
    "retention",
    "lag",
];

#[derive(Deserialize)]
pub(super) struct ListQuery {
    #[serde(default)]
    internal: bool,
}

#[derive(Serialize)]
pub(super) struct TopicList {
    #[serde(flatten)]
    page: Page<TopicSummary>,
    cluster: Totals,
    notices: Vec<Notice>,
}

/// Counts over all topics that the user may describe, regardless of the search.
#[derive(Serialize)]
struct Totals {
    topics: usize,
    internal_topics: usize,
    partitions: usize,
    offline_partitions: usize,
    under_replicated_partitions: usize,
}

pub(super) async fn list(
    caller: Caller,
    Query(query): Query<ListQuery>,
    Query(paging): Query<PageQuery>,
) -> ApiResult<Json<TopicList>> {
    let key = paging.sort_key(&SORT_KEYS)?;
    let mut topics = list_topics(&caller, None).await?;
    let cluster = Totals {
        topics: topics.len(),
        internal_topics: topics.iter().filter(|topic| topic.is_internal).count(),
        partitions: topics.iter().map(|topic| topic.partitions.len()).sum(),
        offline_partitions: topics.iter().map(Topic::offline_partitions).sum(),
        under_replicated_partitions: topics.iter().map(Topic::under_replicated_partitions).sum(),
    };
    topics.retain(|topic| (query.internal || !topic.is_internal) && paging.matches(&topic.name));
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    let mut notices = Vec::new();
    let values = sort_values(&caller, &topics, key, &mut notices).await;
    let mut rows: Vec<(Option<i64>, Topic)> = values.into_iter().zip(topics).collect();
    paging.sort_by_optional(&mut rows, |(value, _)| *value);
    let Page { items, total, offset, limit } = paging.page(rows).map(|(_, topic)| topic);
    let (items, page_notices) = summarize(&caller, &items).await;
    notices.extend(page_notices);
    Ok(Json(TopicList { page: Page { items, total, offset, limit }, cluster, notices: distinct(notices) }))
}

/// Returns the number to sort by for each of the `topics`, which are in the order of their names.
async fn sort_values(
    caller: &Caller,
    topics: &[Topic],
    key: &str,
    notices: &mut Vec<Notice>,
) -> Vec<Option<i64>> {
    let each = |value: &dyn Fn(&Topic) -> Option<i64>| topics.iter().map(value).collect();
    match key {
        // Any offline partition is worse than all under-replicated ones.
        "health" => each(&|it| {
            Some(((it.offline_partitions() as i64) << 32) + it.under_replicated_partitions() as i64)
        }),
        "partitions" => each(&|it| Some(it.partitions.len() as i64)),
        "replication_factor" => each(&|it| Some(replication_factor(it) as i64)),
        "size" => {
            let sizes = Sizes::fetch(&caller.client(), topics).await;
            notices.extend(lookup_notices(caller, &[&sizes.partitions.failures]));
            each(&|topic| total(topic, &|it| sizes.local(topic, it)))
        }
        "records" => {
            let ranges = Ranges::fetch(&caller.client(), topics).await;
            notices.extend(lookup_notices(caller, &[&ranges.failures()]));
            each(&|topic| total(topic, &|it| ranges.records(topic, it)))
        }
        "records_in" | "bytes_in" | "bytes_out" => {
            let rates = statistics::topic_rates(caller, &[]).await;
            notices.extend(sample_notices(&rates));
            each(&|topic| {
                let rates = topic_rates(&rates, topic)?;
                let rate = match key {
                    "records_in" => rates.records_in,
                    "bytes_in" => rates.bytes_in,
                    _ => rates.bytes_out,
                };
                Some((rate * 1_000.0) as i64)
            })
        }
        "cleanup_policy" | "retention" => {
            let configs = main_configs(caller, topics).await;
            let configs = configs.map_err(|error| notices.push(error.into())).unwrap_or_default();
            each(&|topic| config_value(configs.get(&topic.name)?, key))
        }
        "lag" => {
            let lags = statistics::topic_lags(caller).await;
            notices.extend(sample_notices(&lags));
            each(&|topic| lags.value.get(&topic.name)?.records)
        }
        _ => (0..).take(topics.len()).map(Some).collect(),
    }
}

fn config_value(configs: &MainConfigs, key: &str) -> Option<i64> {
    let policy = configs.cleanup_policy.as_deref()?;
    let (compacts, deletes) = (policy.contains("compact"), policy.contains("delete"));
    Some(match key {
        "cleanup_policy" => 2 * i64::from(compacts) + i64::from(deletes),
        _ => {
            configs.retention_ms.as_ref().map(|ms| ms.0).filter(|ms| deletes && *ms >= 0).unwrap_or(i64::MAX)
        }
    })
}
