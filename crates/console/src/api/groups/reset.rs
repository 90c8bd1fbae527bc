//! Resets a group's offsets in two steps: a preview resolves a strategy to offsets, and the reset commits those.
//!
//! Invariants: a preview covers every selected partition or fails, and it marks each offset that differs from the
//! requested one. The reset resolves nothing again, and is rejected if anything that the preview showed has changed.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::http::StatusCode;
use model::ErrorCode;
use serde::{Deserialize, Serialize};
use tools::groups::offsets::{self, EARLIEST, LATEST, Offsets};
use tools::groups::reset::plan::{PartitionOffsets, ResetStrategy};
use tools::groups::selection::NamedPartition;
use tools::groups::{reset, share_offsets};
use wire::messages::from_wire_uuid;

use crate::api::groups::brokers::{Brokers, Topics, from_coordinator, now_ms};
use crate::api::groups::detail;
use crate::api::groups::observe::Group;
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

/// The current ranges of some partitions' logs.
struct Logs {
    starts: Offsets,
    ends: Offsets,
}

pub(super) async fn preview(
    ReadOnly(caller): ReadOnly,
    Json(request): Json<PreviewRequest>,
) -> ApiResult<Json<Preview>> {
    let strategy = strategy(&request)?;
    let mut brokers = Brokers::new(&caller);
    let (group, committed) = Box::pin(current_offsets(&mut brokers, &request.group)).await?;
    let names = match &request.topics {
        Some(selections) => selections.iter().map(|it| it.topic.clone()).collect(),
        None => committed.keys().map(|id| id.topic.clone()).collect(),
    };
    let topics = Box::pin(brokers.topics(Some(&names))).await?;
    let ids = match &request.topics {
        Some(selections) => select(selections, &topics)?,
        None => committed.keys().cloned().collect(),
    };
    let Logs { starts, ends } = Box::pin(logs(&mut brokers, &topics, &ids)).await?;
    let mut at_time = Offsets::new();
    if let ResetStrategy::Time(time) = strategy {
        at_time = Box::pin(resolve(&mut brokers, &topics, &ids, time)).await?;
        at_time.retain(|_, offset| *offset >= 0);
        if at_time.is_empty() && time > now_ms() {
            return Err(ApiError::invalid(
                "cannot reset to that time: it is in the future; check the time zone, or reset to the latest offset",
            ));
        }
    }
    let mut partitions = Vec::new();
    for id in &ids {
        let (committed, at_time) = (committed.get(id).copied(), at_time.get(id).copied());
        let current = PartitionOffsets { start: starts[id], end: ends[id], committed, at_time };
        partitions.push(plan(&strategy, id, topic_id(&topics, id), current)?);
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
    let mut brokers = Brokers::new(&caller);
    let names = changes.keys().map(|id| id.topic.clone()).collect();
    let ids = changes.keys().cloned().collect();
    let topics = Box::pin(brokers.topics(Some(&names))).await?;
    let logs = Box::pin(logs(&mut brokers, &topics, &ids)).await?;
    // The group is read last, to leave the least time for another commit.
    let (group, committed) = Box::pin(current_offsets(&mut brokers, &request.group)).await?;
    if group.member_count() != Some(0) {
        let message = format!("cannot reset the group {}: it has members; stop them first", group.id);
        return Err(ApiError::new(StatusCode::CONFLICT, "NON_EMPTY_GROUP", message));
    }
    // A broker commits the permitted topics of a request even if it denies others. The others are therefore sent
    // first, so that the denial is audited and nothing is changed.
    let (mut denied, mut permitted) = (Offsets::new(), Offsets::new());
    for (id, change) in changes {
        check_unchanged(&id, change, &topics, &logs, committed.get(&id).copied())?;
        let offsets = if topics.unreadable.contains(&id.topic) { &mut denied } else { &mut permitted };
        offsets.insert(id, change.new.0);
    }
    for offsets in [denied, permitted] {
        if offsets.is_empty() {
            continue;
        }
        match group.kind == "share" {
            true => Box::pin(share_offsets::alter(&mut brokers.client, &group.id, &offsets)).await?,
            false => Box::pin(reset::commit(&mut brokers.client, &group.id, &offsets)).await?,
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
async fn current_offsets(brokers: &mut Brokers, id: &str) -> ApiResult<(Group, Offsets)> {
    let group = detail::describe(brokers, id).await?;
    if let Some(protocol) = group.other_protocol() {
        return Err(ApiError::invalid(format!(
            "cannot reset the group {id}: its members use the protocol {protocol}, and are not consumers"
        )));
    }
    let action = format!("fetch the offsets of the group {id}");
    let committed = if group.kind == "share" {
        let offsets =
            from_coordinator(&action, Box::pin(share_offsets::describe(&mut brokers.client, id))).await?;
        offsets.into_iter().map(|(id, offset)| (id, offset.start)).collect()
    } else {
        from_coordinator(&action, Box::pin(offsets::committed(&mut brokers.client, id))).await?
    };
    Ok((group, committed))
}

fn select(selections: &[TopicSelection], topics: &Topics) -> ApiResult<BTreeSet<NamedPartition>> {
    let mut ids = BTreeSet::new();
    for TopicSelection { topic, partitions } in selections {
        if let Some(code) = topics.errors.get(topic) {
            return Err(ApiError::kafka(&format!("find the topic {topic}"), *code, None));
        }
        match partitions.as_deref() {
            None => ids.extend(topics.partitions_of(topic).cloned()),
            Some([]) => {
                return Err(ApiError::invalid(format!("cannot reset {topic}: no partition is selected")));
            }
            Some(indexes) => ids.extend(indexes.iter().map(|&it| NamedPartition::new(topic.as_str(), it))),
        }
    }
    Ok(ids)
}

/// Returns the range of each partition's log, or fails.
async fn logs(brokers: &mut Brokers, topics: &Topics, ids: &BTreeSet<NamedPartition>) -> ApiResult<Logs> {
    if !(1..=PARTITIONS_MAX).contains(&ids.len()) {
        return Err(ApiError::invalid(format!(
            "cannot reset {} partitions; select topics with 1 to {PARTITIONS_MAX} partitions",
            ids.len()
        )));
    }
    if let Some(id) = ids.iter().find(|id| !topics.routes.contains_key(id)) {
        let code = topics.errors.get(&id.topic).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition);
        return Err(ApiError::kafka(&format!("find the partition {id}"), code, None));
    }
    let starts = resolve(brokers, topics, ids, EARLIEST).await?;
    Ok(Logs { starts, ends: resolve(brokers, topics, ids, LATEST).await? })
}

/// Returns every partition's offset for a ListOffsets timestamp, or fails.
async fn resolve(
    brokers: &mut Brokers,
    topics: &Topics,
    ids: &BTreeSet<NamedPartition>,
    timestamp: i64,
) -> ApiResult<Offsets> {
    let found = brokers.offsets(topics, ids, timestamp, false).await;
    // Only a search by time may find no offset.
    let is_resolved =
        |id: &NamedPartition| found.get(id).is_some_and(|offset| *offset >= 0 || timestamp >= 0);
    let Some(id) = ids.iter().find(|id| !is_resolved(id)) else { return Ok(found) };
    let cause = match (topics.routes[id].leader, brokers.notices.first()) {
        (..0, _) => "it has no leader",
        (_, Some(notice)) => &notice.message,
        (_, None) => "its leader returned no offset",
    };
    Err(ApiError::unavailable(format!(
        "cannot reset {id}: {cause}; retry when it is available, or select the other partitions"
    )))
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
    let planned = strategy.offset(id, current).map_err(|_| {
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
    logs: &Logs,
    committed: Option<i64>,
) -> ApiResult<()> {
    let (old, new, start, end) = (change.old.map(|it| it.0), change.new.0, logs.starts[id], logs.ends[id]);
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
