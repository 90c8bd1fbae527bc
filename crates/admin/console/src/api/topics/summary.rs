//! The facts about a topic that the list and the topic's page both show.

use std::collections::BTreeMap;

use auth::Operation;
use client::configs;
use client::topics::logs::{Ranges, Sizes, total};
use client::topics::{PROTECTION_KEY, Topic};
use serde::Serialize;
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;

use crate::api::topics::errors::lookup_notices;
use crate::api::topics::metadata::list_topics;
use crate::caller::Caller;
use crate::error::{ApiResult, Notice, distinct};
use crate::int64::Int64;
use crate::policy::Capability;
use crate::statistics::{self, Rates, Sampled};

/// The number of groups that a summary names.
const GROUPS_MAX: usize = 2;
const KEYS: [&str; 6] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "min.insync.replicas",
    "remote.storage.enable",
    PROTECTION_KEY,
];

/// A topic at a glance. A value that is denied or unavailable is `None`.
#[derive(Serialize)]
pub(super) struct TopicSummary {
    name: String,
    id: String,
    is_internal: bool,
    partitions: usize,
    replication_factor: usize,
    offline_partitions: usize,
    under_replicated_partitions: usize,
    size_bytes: Option<i64>,
    replicated_size_bytes: Option<i64>,
    remote_size_bytes: Option<i64>,
    records: Option<i64>,
    #[serde(flatten)]
    pub configs: MainConfigs,
    records_in_per_second: Option<f64>,
    bytes_in_per_second: Option<f64>,
    bytes_out_per_second: Option<f64>,
    group_count: Option<usize>,
    /// The groups with the most lag.
    groups: Vec<GroupLag>,
}

/// The values of [`KEYS`].
#[derive(Default, Serialize)]
pub(super) struct MainConfigs {
    pub cleanup_policy: Option<String>,
    pub retention_ms: Option<Int64>,
    retention_bytes: Option<Int64>,
    pub min_insync_replicas: Option<usize>,
    is_tiered: Option<bool>,
    is_protected: Option<bool>,
}

#[derive(Serialize)]
struct GroupLag {
    id: String,
    lag_records: Option<i64>,
}

/// Returns the summaries of `topics` in order, and the reasons why values are missing.
pub(super) async fn summarize(caller: &Caller, topics: &[Topic]) -> (Vec<TopicSummary>, Vec<Notice>) {
    if topics.is_empty() {
        return (Vec::new(), Vec::new());
    }
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let client = caller.client();
    let (ranges, sizes, configs, rates, mut groups) = tokio::join!(
        Ranges::fetch(&client, topics),
        Sizes::fetch(&client, topics),
        main_configs(caller, topics),
        statistics::topic_rates(caller, &names),
        statistics::topic_groups(caller, &names),
    );
    let mut notices = lookup_notices(caller, &[&ranges.failures(), &sizes.partitions.failures]);
    notices.extend(sample_notices(&rates).chain(sample_notices(&groups)));
    let mut configs = configs.map_err(|error| notices.push(error.into())).unwrap_or_default();
    let summaries = topics.iter().map(|topic| {
        let rates = topic_rates(&rates, topic);
        let lags = groups.value.remove(&topic.name).or_else(|| groups.notices.is_empty().then(Vec::new));
        let group_count = lags.as_ref().map(Vec::len);
        let largest = lags.into_iter().flatten().take(GROUPS_MAX);
        TopicSummary {
            name: topic.name.clone(),
            id: topic.id_text(),
            is_internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replication_factor: replication_factor(topic),
            offline_partitions: topic.offline_partitions(),
            under_replicated_partitions: topic.under_replicated_partitions(),
            size_bytes: total(topic, &|it| sizes.local(topic, it)),
            replicated_size_bytes: total(topic, &|it| sizes.replicated(topic, it)),
            remote_size_bytes: total(topic, &|it| sizes.remote(topic, it)),
            records: total(topic, &|it| ranges.records(topic, it)),
            configs: configs.remove(&topic.name).unwrap_or_default(),
            records_in_per_second: rates.map(|it| it.records_in),
            bytes_in_per_second: rates.map(|it| it.bytes_in),
            bytes_out_per_second: rates.map(|it| it.bytes_out),
            group_count,
            groups: largest.map(|(id, lag)| GroupLag { id, lag_records: lag.records }).collect(),
        }
    });
    (summaries.collect(), distinct(notices))
}

/// Returns the smallest number of replicas, because a reassignment adds replicas before it removes others.
pub(super) fn replication_factor(topic: &Topic) -> usize {
    topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0)
}

/// A topic without a sample is idle only if all brokers responded.
pub(super) fn topic_rates(rates: &Sampled<BTreeMap<String, Rates>>, topic: &Topic) -> Option<Rates> {
    rates.value.get(&topic.name).copied().or_else(|| rates.notices.is_empty().then(Rates::default))
}

pub(super) fn sample_notices<T>(sampled: &Sampled<T>) -> impl Iterator<Item = Notice> {
    sampled.notices.iter().map(|message| Notice::new("STATISTICS_INCOMPLETE", message.clone()))
}

/// Describes the topics whose configs the user may see. Others are not requested, so that an open page does not
/// add denials to the audit log on each refresh.
pub(super) async fn main_configs(
    caller: &Caller,
    topics: &[Topic],
) -> ApiResult<BTreeMap<String, MainConfigs>> {
    if topics.is_empty() || !caller.can(Capability::Details) {
        return Ok(BTreeMap::new());
    }
    let with_permissions;
    let mut topics = topics;
    if topics.iter().any(|topic| topic.operations.is_none()) {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        with_permissions = list_topics(caller, Some(&names)).await?;
        topics = &with_permissions;
    }
    let allowed = |topic: &Topic| topic.allows(Operation::DescribeConfigs).then(|| topic.name.clone());
    let names: Vec<String> = topics.iter().filter_map(allowed).collect();
    let described = configs::describe_topics(&mut caller.client(), &names, &KEYS).await?;
    Ok(described
        .into_iter()
        .map(|(name, configs)| (name, MainConfigs::new(&configs.unwrap_or_default())))
        .collect())
}

impl MainConfigs {
    fn new(described: &[DescribeConfigsResourceResult]) -> Self {
        let [policy, ms, bytes, min_isr, tiered, protected] = KEYS.map(|key| configs::value(described, key));
        Self {
            cleanup_policy: policy.map(str::to_owned),
            retention_ms: ms.and_then(|it| it.parse().ok()).map(Int64),
            retention_bytes: bytes.and_then(|it| it.parse().ok()).map(Int64),
            min_insync_replicas: min_isr.and_then(|it| it.parse().ok()),
            is_tiered: tiered.and_then(|it| it.parse().ok()),
            is_protected: policy.map(|_| protected == Some("true")),
        }
    }
}
