//! The summary, traffic and tiered storage of one topic.

use std::slice;

use auth::Operation;
use axum::Json;
use axum::extract::Query;
use client::Error;
use client::topics::leader;
use client::topics::logs::{Tiers, total};
use serde::Serialize;

use crate::api::topics::errors::lookup_notices;
use crate::api::topics::metadata::{TopicQuery, find_topic};
use crate::api::topics::summary::{TopicSummary, sample_notices, summarize};
use crate::caller::Caller;
use crate::error::{ApiResult, Notice};
use crate::policy::Capability;
use crate::statistics::{self, TrafficHistory};

#[derive(Serialize)]
pub(super) struct TopicDetails {
    #[serde(flatten)]
    summary: TopicSummary,
    under_min_isr_partitions: Option<usize>,
    permissions: Permissions,
    notices: Vec<Notice>,
}

/// The operations that the user's ACLs allow on the topic.
#[derive(Serialize)]
struct Permissions {
    alter: bool,
    alter_configs: bool,
    delete: bool,
    describe_configs: bool,
}

#[derive(Serialize)]
pub(super) struct Traffic {
    #[serde(flatten)]
    history: TrafficHistory,
    notices: Vec<Notice>,
}

/// The records in each tier. A record that is uploaded and still on the brokers is in both.
#[derive(Serialize)]
pub(super) struct Tiering {
    local_records: Option<i64>,
    remote_records: Option<i64>,
    /// The records that are not uploaded yet.
    pending_records: Option<i64>,
    stalls: Vec<String>,
    notices: Vec<Notice>,
}

pub(super) async fn describe(
    caller: Caller,
    Query(query): Query<TopicQuery>,
) -> ApiResult<Json<TopicDetails>> {
    let topic = find_topic(&caller, &query.name).await?;
    let (mut summaries, notices) = summarize(&caller, slice::from_ref(&topic)).await;
    let summary = summaries.pop().ok_or_else(Error::unexpected_response)?;
    // As in Kafka, the minimum that takes effect is at most the number of replicas.
    let under_min_isr_partitions = summary.configs.min_insync_replicas.map(|min| {
        let online = topic.partitions.iter().filter(|it| leader(it).is_some());
        online.filter(|it| it.isr_nodes.len() < min.min(it.replica_nodes.len())).count()
    });
    let permissions = Permissions {
        alter: topic.allows(Operation::Alter),
        alter_configs: topic.allows(Operation::AlterConfigs),
        delete: topic.allows(Operation::Delete),
        describe_configs: topic.allows(Operation::DescribeConfigs),
    };
    Ok(Json(TopicDetails { summary, under_min_isr_partitions, permissions, notices }))
}

pub(super) async fn traffic(caller: Caller, Query(query): Query<TopicQuery>) -> ApiResult<Json<Traffic>> {
    let topic = find_topic(&caller, &query.name).await?;
    let sampled = statistics::topic_history(&caller, &topic.name).await;
    let notices = sample_notices(&sampled).collect();
    Ok(Json(Traffic { history: sampled.value, notices }))
}

pub(super) async fn tiering(caller: Caller, Query(query): Query<TopicQuery>) -> ApiResult<Json<Tiering>> {
    caller.require(Capability::Details)?;
    let topic = &find_topic(&caller, &query.name).await?;
    let tiers = Tiers::fetch(&caller.client(), slice::from_ref(topic)).await;
    let notices = lookup_notices(&caller, &[&tiers.failures()]);
    let Tiers { ranges, local_starts, uploaded, sizes } = tiers;
    let between = |from: i64, to: i64| Some((to - from).max(0));
    let local_records =
        total(topic, &|it| between(*local_starts.get(topic, it)?, *ranges.ends.get(topic, it)?));
    let remote_records =
        total(topic, &|it| between(*ranges.starts.get(topic, it)?, uploaded.get(topic, it)? + 1));
    let records = total(topic, &|it| ranges.records(topic, it));
    let pending_records = remote_records.zip(records).and_then(|(remote, all)| between(remote, all));
    let mut stalls = sizes.stalls;
    stalls.retain(|stall| concerns(stall, &topic.name));
    stalls.sort();
    stalls.dedup();
    Ok(Json(Tiering { local_records, remote_records, pending_records, stalls, notices }))
}

/// Whether a broker's report of a stall can concern the topic: it names one of its partitions, or none.
fn concerns(stall: &str, name: &str) -> bool {
    // Brokers report a stall only as text.
    let partition = stall.strip_prefix("uploads of ").and_then(|rest| rest.split_once(" are stalled: "));
    partition.is_none_or(|(partition, _)| partition.rsplit_once('-').is_some_and(|(topic, _)| topic == name))
}

#[cfg(test)]
mod tests {
    use super::concerns;

    #[test]
    fn stalls_of_other_topics_are_left_out() {
        assert!(concerns("uploads of orders-12 are stalled: access denied", "orders"));
        assert!(!concerns("uploads of orders-1-2 are stalled: access denied", "orders"));
        assert!(concerns("cannot use the remote storage: access denied", "orders"));
        assert!(concerns("uploads of 7 more partitions are stalled", "orders"));
    }
}
