//! Lists the partitions of a topic, and adds partitions.

use std::slice;

use auth::Operation;
use axum::Json;
use axum::extract::Query;
use client::topics::logs::{Ranges, Sizes, Tiers};
use client::topics::{self, NewPartitions, Topic, is_healthy, leader};
use serde::{Deserialize, Serialize};
use wire::messages::BrokerId;
use wire::messages::metadata_response::MetadataResponsePartition;

use crate::api::topics::errors::{lookup_notices, topic_error};
use crate::api::topics::metadata::{TopicQuery, check_id, find_topic, reject_internal};
use crate::caller::Caller;
use crate::error::{ApiResult, Notice, distinct};
use crate::int64::Int64;
use crate::paging::{Page, PageQuery};

#[derive(Deserialize)]
pub(super) struct PartitionsQuery {
    name: String,
    #[serde(default)]
    unhealthy: bool,
}

#[derive(Serialize)]
pub(super) struct PartitionList {
    #[serde(flatten)]
    page: Page<Partition>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct Partition {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    offline_replicas: Vec<i32>,
    start_offset: Option<Int64>,
    end_offset: Option<Int64>,
    local_start_offset: Option<Int64>,
    /// The offset after the last uploaded record.
    remote_end_offset: Option<Int64>,
    records: Option<i64>,
    size_bytes: Option<i64>,
    remote_size_bytes: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GrowRequest {
    id: Option<String>,
    /// The new total.
    count: i32,
}

#[derive(Serialize)]
pub(super) struct Grown {
    partitions: i32,
}

pub(super) async fn list(
    caller: Caller,
    Query(query): Query<PartitionsQuery>,
    Query(paging): Query<PageQuery>,
) -> ApiResult<Json<PartitionList>> {
    let key = paging.sort_key(&["partition", "leader", "isr", "records", "size"])?;
    let mut topic = find_topic(&caller, &query.name).await?;
    topic.partitions.retain(|it| !query.unhealthy || !is_healthy(it));
    let (client, all) = (caller.client(), slice::from_ref(&topic));
    let ranges = if key == "records" { Ranges::fetch(&client, all).await } else { Ranges::default() };
    let sizes = if key == "size" { Sizes::fetch(&client, all).await } else { Sizes::default() };
    let mut rows = std::mem::take(&mut topic.partitions);
    paging.sort_by_optional(&mut rows, |it| match key {
        "leader" => leader(it).map(i64::from),
        "isr" => Some(it.isr_nodes.len() as i64),
        "records" => ranges.records(&topic, it),
        "size" => sizes.local(&topic, it),
        _ => Some(i64::from(it.partition_index)),
    });
    let Page { items, total, offset, limit } = paging.page(rows);
    topic.partitions = items;
    let (items, notices) = describe(&caller, &topic).await;
    let notices = distinct(
        [lookup_notices(&caller, &[&ranges.failures(), &sizes.partitions.failures]), notices].concat(),
    );
    Ok(Json(PartitionList { page: Page { items, total, offset, limit }, notices }))
}

async fn describe(caller: &Caller, topic: &Topic) -> (Vec<Partition>, Vec<Notice>) {
    let tiers = Tiers::fetch(&caller.client(), slice::from_ref(topic)).await;
    let Tiers { ranges, local_starts, uploaded, sizes } = &tiers;
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let row = |it: &MetadataResponsePartition| Partition {
        partition: it.partition_index,
        leader: leader(it),
        replicas: ids(&it.replica_nodes),
        isr: ids(&it.isr_nodes),
        offline_replicas: ids(&it.offline_replicas),
        start_offset: ranges.starts.get(topic, it).copied().map(Int64),
        end_offset: ranges.ends.get(topic, it).copied().map(Int64),
        local_start_offset: local_starts.get(topic, it).copied().map(Int64),
        remote_end_offset: uploaded.get(topic, it).filter(|last| **last >= 0).map(|last| Int64(last + 1)),
        records: ranges.records(topic, it),
        size_bytes: sizes.local(topic, it),
        remote_size_bytes: sizes.remote(topic, it),
    };
    (topic.partitions.iter().map(row).collect(), lookup_notices(caller, &[&tiers.failures()]))
}

pub(super) async fn grow(
    caller: Caller,
    Query(TopicQuery { name }): Query<TopicQuery>,
    Json(GrowRequest { id, count }): Json<GrowRequest>,
) -> ApiResult<Json<Grown>> {
    let action = format!("add partitions to {name}");
    reject_internal(&action, &name)?;
    check_id(&find_topic(&caller, &name).await?, &action, id.as_deref())?;
    let new = NewPartitions { topic: name.clone(), count, assignment: None };
    let added = topics::add_partitions(&mut caller.client(), &[new], false).await?.single();
    added.map_err(|error| topic_error(&caller, (&action, Operation::Alter), error))?;
    topics::await_metadata(&caller.client(), &name, &|it| it.partitions.len() as i64 >= i64::from(count))
        .await;
    Ok(Json(Grown { partitions: count }))
}
