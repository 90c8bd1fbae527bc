//! Resets a group's offsets in two steps: a preview resolves a strategy to offsets, and the reset commits those.
//!
//! Invariants: a preview covers every selected partition or fails, and it marks each offset that differs from the
//! requested one. The reset resolves nothing again, and is rejected if anything that the preview showed has changed.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::http::StatusCode;
use client::groups::observe::Group;
use client::groups::reset::{self, PartitionOffsets, ResetStrategy};
use client::offsets::{NamedPartition, Offsets, Topics};
use client::{FanOut, from_coordinator};
use serde::{Deserialize, Serialize};
use wire::messages::from_wire_uuid;

use crate::api::groups::detail;
use crate::api::groups::report::now_ms;
use crate::caller::{Caller, ReadOnly};
use crate::error::{ApiError, ApiResult};
use crate::int64::Int64;

/// The number of partitions of one reset, whose request must fit in the limit for a body.
const PARTITIONS_MAX: usize = 15_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PreviewRequest {
    group: String,
    strategy: Strategy,
    /// The timestamp, the offset or the number of records to shift by.
    value: Option<Int64>,
    /// Without it, all partitions with a committed offset are selected.
    topics: Option<Vec<TopicSelection>>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Strategy {
    Earliest,
    Latest,
    Time,
    Offset,
    Shift,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TopicSelection {
    topic: String,
    partitions: Option<Vec<i32>>,
}

#[derive(Serialize)]
pub(super) struct Preview {
    group: String,
    members: usize,
    skipped: i64,
    repeated: i64,
    partitions: Vec<PlannedChange>,
}

#[derive(Serialize)]
struct PlannedChange {
    #[serde(flatten)]
    change: OffsetChange,
    start: Int64,
    end: Int64,
    skipped: Option<i64>,
    repeated: Option<i64>,
    adjustment: Option<Adjustment>,
}

/// The reason why a new offset is not the requested one.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Adjustment {
    BeforeStart,
    AfterEnd,
    NoRecordSince,
}

#[derive(Deserialize, Serialize)]
struct OffsetChange {
    topic: String,
    partition: i32,
    topic_id: Option<String>,
    old: Option<Int64>,
    new: Int64,
}

/// Accepts a [`Preview`] as it was returned.
#[derive(Deserialize)]
pub(super) struct ResetRequest {
    group: String,
    partitions: Vec<OffsetChange>,
}

#[derive(Serialize)]
pub(super) struct ResetResult {
    group: String,
    partitions: usize,
}

pub(super) async fn preview(
    ReadOnly(caller): ReadOnly,
    Json(request): Json<PreviewRequest>,
) -> ApiResult<Json<Preview>> {
    let strategy = strategy(&request)?;
    let mut brokers = FanOut::interactive(caller.client());
    let (group, committed) = current_offsets(&mut brokers, &request.group).await?;
    let names = match &request.topics {
        Some(selections) => selections.iter().map(|it| it.topic.clone()).collect(),
        None => committed.keys().map(|id| id.topic.clone()).collect(),
    };
    let topics = brokers.topics(Some(&names)).await?;
    let ids = match &request.topics {
        Some(selections) => select(selections, &topics)?,
        None => committed.keys().cloned().collect(),
    };
    check_count(&ids)?;
    let current = reset::look_up(&mut brokers, &topics, &ids, &committed, strategy.time()).await?;
    if strategy.time().is_some_and(|time| time > now_ms()) && current.values().all(|it| it.at_time.is_none())
    {
        return Err(ApiError::invalid(
            "cannot reset to that time: it is in the future; check the time zone, or reset to the latest offset",
        ));
    }
    let mut partitions = Vec::new();
    for (id, current) in current {
        partitions.push(plan(&strategy, &id, topic_id(&topics, &id), current)?);
    }
    Ok(Json(Preview {
        members: group.member_count().unwrap_or(0),
        group: request.group,
        skipped: partitions.iter().filter_map(|it| it.skipped).fold(0, i64::saturating_add),
        repeated: partitions.iter().filter_map(|it| it.repeated).fold(0, i64::saturating_add),
        partitions,
    }))
}

pub(super) async fn apply(caller: Caller, Json(request): Json<ResetRequest>) -> ApiResult<Json<ResetResult>> {
    let mut changes = BTreeMap::new();
    for change in &request.partitions {
        let id = NamedPartition::new(change.topic.as_str(), change.partition);
        if changes.insert(id.clone(), change).is_some() {
            return Err(ApiError::invalid(format!("cannot reset {id}: it is listed twice")));
        }
    }
    let mut brokers = FanOut::interactive(caller.client());
    let names = changes.keys().map(|id| id.topic.clone()).collect();
    let ids = changes.keys().cloned().collect();
    let topics = brokers.topics(Some(&names)).await?;
    check_count(&ids)?;
    let logs = reset::look_up(&mut brokers, &topics, &ids, &Offsets::new(), None).await?;
    // The group is read last, to leave the least time for another commit.
    let (group, committed) = current_offsets(&mut brokers, &request.group).await?;
    if group.member_count() != Some(0) {
        let message = format!("cannot reset the group {}: it has members; stop them first", group.id);
        return Err(ApiError::new(StatusCode::CONFLICT, "NON_EMPTY_GROUP", message));
    }
    // A broker commits the permitted topics of a request even if it denies others. The others are therefore sent
    // first, so that the denial is audited and nothing is changed.
    let (mut denied, mut permitted) = (Offsets::new(), Offsets::new());
    for (id, change) in changes {
        check_unchanged(&id, change, &topics, logs[&id], committed.get(&id).copied())?;
        let offsets = if topics.unreadable.contains(&id.topic) { &mut denied } else { &mut permitted };
        offsets.insert(id, change.new.0);
    }
    for offsets in [denied, permitted] {
        if !offsets.is_empty() {
            reset::apply(&mut brokers.client, &group.id, group.kind == "share", &offsets).await?;
        }
    }
    Ok(Json(ResetResult { group: group.id, partitions: ids.len() }))
}

fn strategy(request: &PreviewRequest) -> ApiResult<ResetStrategy> {
    let cause = match (request.strategy, request.value.map(|value| value.0)) {
        (Strategy::Earliest, None) => return Ok(ResetStrategy::Earliest),
        (Strategy::Latest, None) => return Ok(ResetStrategy::Latest),
        // A smaller number is in seconds, and would reset the group to the start.
        (Strategy::Time, Some(time @ (0 | 100_000_000_000..))) => return Ok(ResetStrategy::Time(time)),
        (Strategy::Offset, Some(offset @ 0..)) => return Ok(ResetStrategy::Offset(offset)),
        (Strategy::Shift, Some(by)) => return Ok(ResetStrategy::ShiftBy(by)),
        (Strategy::Earliest | Strategy::Latest, Some(_)) => "earliest and latest take no value",
        (Strategy::Time, _) => "the value must be a time in milliseconds since 1970",
        (Strategy::Offset, _) => "the value must be an offset of 0 or more",
        (Strategy::Shift, None) => "the value must be a number of records, which is negative to go back",
    };
    Err(ApiError::invalid(format!("cannot preview the reset: {cause}")))
}

/// Returns an existing group of consumers with its committed offsets.
async fn current_offsets(brokers: &mut FanOut, id: &str) -> ApiResult<(Group, Offsets)> {
    let group = detail::find(brokers, id).await?.ok_or_else(|| detail::not_found(id))?;
    if let Some(protocol) = group.other_protocol() {
        return Err(ApiError::invalid(format!(
            "cannot reset the group {id}: its members use the protocol {protocol}, and are not consumers"
        )));
    }
    let action = format!("fetch the offsets of the group {id}");
    let request = reset::current_offsets(&mut brokers.client, id, group.kind == "share");
    let committed = from_coordinator(&action, request).await?;
    Ok((group, committed))
}

fn select(selections: &[TopicSelection], topics: &Topics) -> ApiResult<BTreeSet<NamedPartition>> {
    let mut ids = BTreeSet::new();
    for TopicSelection { topic, partitions } in selections {
        if partitions.as_ref().is_some_and(Vec::is_empty) {
            return Err(ApiError::invalid(format!("cannot reset {topic}: no partition is selected")));
        }
        ids.extend(topics.select(topic, partitions.as_deref().unwrap_or_default())?);
    }
    Ok(ids)
}

fn check_count(ids: &BTreeSet<NamedPartition>) -> ApiResult<()> {
    if !(1..=PARTITIONS_MAX).contains(&ids.len()) {
        return Err(ApiError::invalid(format!(
            "cannot reset {} partitions; select topics with 1 to {PARTITIONS_MAX} partitions",
            ids.len()
        )));
    }
    Ok(())
}

fn topic_id(topics: &Topics, id: &NamedPartition) -> String {
    from_wire_uuid(topics.routes[id].topic).to_string()
}

fn plan(
    strategy: &ResetStrategy,
    id: &NamedPartition,
    topic_id: String,
    current: PartitionOffsets,
) -> ApiResult<PlannedChange> {
    let planned = strategy.offset(id, current).ok_or_else(|| {
        ApiError::invalid(format!(
            "cannot shift {id}: the group has no offset there; select the other partitions, or another strategy"
        ))
    })?;
    let adjustment = match strategy {
        ResetStrategy::Time(_) if current.at_time.is_none() => Some(Adjustment::NoRecordSince),
        _ if planned.requested < planned.offset => Some(Adjustment::BeforeStart),
        _ if planned.requested > planned.offset => Some(Adjustment::AfterEnd),
        _ => None,
    };
    // Offsets outside the log are neither skipped nor read again.
    let shift = current.committed.map(|old| planned.offset - old.max(current.start).min(current.end));
    Ok(PlannedChange {
        change: OffsetChange {
            topic: id.topic.clone(),
            partition: id.partition,
            topic_id: Some(topic_id),
            old: current.committed.map(Int64),
            new: Int64(planned.offset),
        },
        start: Int64(current.start),
        end: Int64(current.end),
        skipped: shift.map(|shift| shift.max(0)),
        repeated: shift.map(|shift| (-shift).max(0)),
        adjustment,
    })
}

fn check_unchanged(
    id: &NamedPartition,
    change: &OffsetChange,
    topics: &Topics,
    log: PartitionOffsets,
    committed: Option<i64>,
) -> ApiResult<()> {
    let (old, new, start, end) = (change.old.map(|it| it.0), change.new.0, log.start, log.end);
    let cause = if change.topic_id.as_ref().is_some_and(|it| *it != topic_id(topics, id)) {
        "the topic was recreated".to_owned()
    } else if old != committed {
        let text = |offset: Option<i64>| offset.map_or_else(|| "none".to_owned(), |it| it.to_string());
        format!("its committed offset changed from {} to {}", text(old), text(committed))
    } else if !(start..=end).contains(&new) {
        // A consumer would replace such an offset according to auto.offset.reset.
        format!("the offset {new} is outside its log, which is now {start} to {end}")
    } else {
        return Ok(());
    };
    let message = format!("cannot reset {id}: {cause}; nothing was changed, so preview the reset again");
    Err(ApiError::new(StatusCode::CONFLICT, "PREVIEW_OUTDATED", message))
}
