//! Plans and executes the restore of a deleted topic or of records.

use axum::Json;
use axum::extract::Query;
use client::topics::await_metadata;
use client::trash::{await_serving, restore_records, restore_topic, restored_count};
use model::TrashCause;
use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashQuery};
use serde::Serialize;

use crate::api::trash::selection::Selection;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

/// The summary of a plan, whose size does not depend on the number of partitions.
#[derive(Serialize)]
pub(super) struct Plan {
    topic: String,
    topic_id: String,
    target: String,
    is_deleted_topic: bool,
    is_in_place: bool,
    /// Whether the leaders did not serve all records in time after the restore.
    is_incomplete: bool,
    partitions: usize,
    /// The partitions whose only complete copy is on a broker that is down. The amounts exclude them.
    offline_partitions: usize,
    /// The partitions of which no broker has a copy.
    missing_partitions: usize,
    records: i64,
    size_bytes: i64,
    warnings: Vec<String>,
}

pub(super) async fn plan(caller: Caller, Query(selection): Query<Selection>) -> ApiResult<Json<Plan>> {
    caller.require(Capability::Details)?;
    send(&caller, &selection, true).await.map(|plan| Json(Plan::new(plan)))
}

pub(super) async fn restore(caller: Caller, Json(selection): Json<Selection>) -> ApiResult<Json<Plan>> {
    let mut plan = send(&caller, &selection, false).await?;
    await_metadata(&caller.client(), &plan.target, &|it| it.error_code == 0).await;
    let is_incomplete = !Box::pin(await_serving(&mut caller.client(), &mut plan)).await;
    Ok(Json(Plan { is_incomplete, ..Plan::new(plan) }))
}

async fn send(caller: &Caller, selection: &Selection, is_dry_run: bool) -> ApiResult<RestorePlan> {
    if selection.topic.is_empty() {
        return Err(ApiError::invalid("cannot restore from the trash: no topic is given"));
    }
    let (query, mut client) = (TrashQuery { is_dry_run, ..selection.query()? }, caller.client());
    let plan = match selection.cause == TrashCause::TopicDeleted.name() && selection.entry_id.is_empty() {
        true => restore_topic(&mut client, TrashQuery { cause: String::new(), ..query }).await,
        false => restore_records(&mut client, query).await,
    };
    Ok(plan.map_err(|error| error.with_action("restore"))?)
}

impl Plan {
    fn new(plan: RestorePlan) -> Self {
        let sum = |value: fn(&RestoredPartition) -> i64| {
            let available = plan.partitions.iter().filter(|it| it.is_available);
            available.map(|it| value(it).max(0)).fold(0, i64::saturating_add)
        };
        let count = |has: fn(&&RestoredPartition) -> bool| plan.partitions.iter().filter(has).count();
        Self {
            topic_id: plan.topic_id.to_string(),
            is_deleted_topic: plan.is_deleted_topic,
            is_in_place: plan.is_in_place,
            is_incomplete: false,
            partitions: plan.partitions.len(),
            offline_partitions: count(|it| !it.is_available && !it.holders.is_empty()),
            missing_partitions: count(|it| it.holders.is_empty()),
            records: sum(restored_count),
            size_bytes: sum(|it| it.bytes),
            warnings: plan.warnings,
            topic: plan.topic,
            target: plan.target,
        }
    }
}
