//! One group: its members, a page of its partitions, its lag over time, its rebalances and the causes of its lag.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::Query;
use client::groups::description::{self, GroupSummary};
use client::groups::lag::{OffsetStatus, PartitionLag, TotalLag, oldest_ms};
use client::groups::observe::{self, Group};
use client::groups::time_lag;
use client::offsets::{NamedPartition, Topics};
use client::{FanOut, from_coordinator};
use diagnosis::rebalances::RebalanceReason;
use model::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::api::groups::findings::{self, Diagnosis, Evidence};
use crate::api::groups::progress::{self, Observations};
use crate::api::groups::report::{notices, now_ms};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};
use crate::int64::Int64;
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;
use crate::statistics::{self, LagHistory};

const SORT_KEYS: [&str; 4] = ["partition", "lag_records", "lag_seconds", "owner"];
/// The number of partitions with the most lag whose timestamps are read before those of the page.
const TOP_PARTITIONS: usize = 8;
/// The number of partitions whose timestamps one request reads, each of which costs up to a batch.
const TIMESTAMPS_MAX: usize = 64;
/// The time after which the page is shown without the remaining timestamps, such as those in remote storage.
const TIMESTAMPS_TIMEOUT: Duration = Duration::from_millis(600);

#[derive(Deserialize)]
pub(super) struct Selection {
    id: String,
}

#[derive(Serialize)]
pub(super) struct GroupDetail {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    protocol: Option<String>,
    state: String,
    coordinator: i32,
    assignor: Option<String>,
    member_count: Option<usize>,
    topics: Vec<String>,
    partition_count: usize,
    lag_records: Option<i64>,
    is_lag_partial: bool,
    lag_seconds: Option<f64>,
    /// The topics whose timestamps the user may not read.
    unreadable_topics: BTreeSet<String>,
    diagnosis: Diagnosis,
    members: Option<Vec<Member>>,
    partitions: Page<Partition>,
    rebalances: Option<Vec<Rebalance>>,
    history: LagHistory,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct Member {
    id: String,
    client_id: String,
    host: String,
    instance_id: Option<String>,
    rack: Option<String>,
    assignment: Vec<AssignedTopic>,
    lag_records: Option<i64>,
    lag_seconds: Option<f64>,
}

#[derive(Serialize)]
struct AssignedTopic {
    topic: String,
    partitions: Vec<i32>,
}

#[derive(Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    status: &'static str,
    committed: Option<Int64>,
    start: Option<Int64>,
    end: Option<Int64>,
    stable: Option<Int64>,
    lag_records: Option<i64>,
    lag_seconds: Option<f64>,
    has_only_markers: bool,
    owner_count: Option<usize>,
    owner: Option<Owner>,
}

#[derive(Serialize)]
struct Owner {
    id: String,
    client_id: String,
    host: String,
}

#[derive(Serialize)]
struct Rebalance {
    time_ms: i64,
    epoch: i32,
    member_id: String,
    client_id: String,
    host: String,
    reason: String,
    advice: Option<&'static str>,
}

pub(super) async fn get(
    caller: Caller,
    Query(paging): Query<PageQuery>,
    Query(Selection { id }): Query<Selection>,
) -> ApiResult<Json<GroupDetail>> {
    let key = paging.sort_key(&SORT_KEYS)?;
    let mut brokers = FanOut::interactive(caller.client());
    let (observed, history, positions) = tokio::join!(
        measure(&mut brokers, &id),
        statistics::lag_history(&caller, &id),
        statistics::commit_positions(&caller, &id),
    );
    let (mut group, topics) = observed?;
    let shows_details = caller.can(Capability::Details);
    let observations = caller.console.shared::<Observations>();
    let has_advanced = observations.compare(caller.cache_key(), &mut group, now_ms());
    let selected = to_read(&group, &topics, &page(&group, &paging, key, shows_details, now_ms()));
    let partitions = group.partitions.values_mut().filter(|it| selected.contains(&it.id)).collect();
    // After a failure, the page shows the age as unknown.
    let _ = time_lag::read(&brokers.client, &topics, partitions, Some(TIMESTAMPS_TIMEOUT), &|_, _| {}).await;
    let now_ms = now_ms();
    observations.store(caller.cache_key(), &group, now_ms);
    let notices = notices(brokers, history.notices);

    let (history, lag) = (history.value, TotalLag::of(group.partitions.values()));
    let samples = progress::samples_since_rewind(&group, &history);
    let has_advanced =
        progress::add_positions(&mut group, &positions.value, &samples, now_ms) || has_advanced;
    let evidence = Evidence { group: &group, samples: &samples, has_advanced, shows_details, now_ms };
    let details = group.description.as_ref().filter(|_| shows_details);
    Ok(Json(GroupDetail {
        id,
        kind: group.kind.clone(),
        protocol: group.protocol.clone(),
        state: group.state.clone(),
        coordinator: group.coordinator,
        assignor: details.map(|it| it.assignor.clone()).filter(|it| !it.is_empty()),
        member_count: group.member_count(),
        topics: group.topics().into_iter().map(str::to_owned).collect(),
        partition_count: group.partitions.len(),
        lag_records: lag.records,
        is_lag_partial: lag.is_partial,
        lag_seconds: seconds(oldest_ms(group.partitions.values(), now_ms)),
        unreadable_topics: topics.unreadable,
        diagnosis: findings::diagnose(&evidence),
        members: details.map(|it| members(&group, it, now_ms)),
        partitions: page(&group, &paging, key, shows_details, now_ms),
        rebalances: details.map(rebalances),
        history,
        notices,
    }))
}

/// Describes a group, or returns `None` if it does not exist.
pub(super) async fn find(brokers: &mut FanOut, id: &str) -> client::Result<Option<Group>> {
    let action = format!("describe the group {id}");
    match from_coordinator(&action, description::find(&mut brokers.client, id)).await {
        // Only a classic group can have the empty id, and the requests for the other types reject it.
        Err(error) if error.code() == Some(ErrorCode::InvalidGroupId) => Ok(None),
        found => Ok(found?.map(Group::from)),
    }
}

pub(super) fn not_found(id: &str) -> ApiError {
    let message = format!(
        "cannot describe the group {id}: it does not exist; a group is removed when its offsets expire"
    );
    ApiError::new(axum::http::StatusCode::NOT_FOUND, "GROUP_ID_NOT_FOUND", message)
}

/// Returns a group with its position in every partition of its topics.
async fn measure(brokers: &mut FanOut, id: &str) -> ApiResult<(Group, Topics)> {
    let mut group = match find(brokers, id).await {
        // The members are denied if they use a hidden topic, but the offsets of the other topics are not.
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            let Some(listed) = observe::list(brokers).await?.into_iter().find(|it| it.id == id) else {
                return Err(error.into());
            };
            brokers.note(error);
            listed
        }
        found => found?.ok_or_else(|| not_found(id))?,
    };
    observe::fetch_committed(brokers, &mut [&mut group]).await;
    let topics = observe::fetch_topics(brokers, &[&mut group]).await;
    for id in topics.routes.keys() {
        group.partition(id);
    }
    observe::fetch_ends(brokers, &topics, &mut [&mut group]).await;
    observe::fetch_stable(brokers, &topics, &mut [&mut group]).await;
    observe::fetch_starts(brokers, &topics, &mut [&mut group]).await;
    Ok((group, topics))
}

/// Selects the partitions whose timestamps are read, by their importance.
fn to_read(group: &Group, topics: &Topics, page: &Page<Partition>) -> BTreeSet<NamedPartition> {
    let mut by_lag: Vec<&PartitionLag> = group.partitions.values().filter(|it| it.has_lag()).collect();
    by_lag.sort_by_key(|it| Reverse(it.records()));
    let mut by_lag = by_lag.into_iter().map(|it| it.id.clone());
    let mut order: Vec<NamedPartition> = by_lag.by_ref().take(TOP_PARTITIONS).collect();
    order.extend(page.items.iter().map(|it| NamedPartition::new(it.topic.as_str(), it.partition)));
    order.extend(by_lag);
    let mut selected = BTreeSet::new();
    for id in order {
        if selected.len() < TIMESTAMPS_MAX && time_lag::needs_fetch(&group.partitions[&id], topics) {
            selected.insert(id);
        }
    }
    selected
}

fn page(group: &Group, paging: &PageQuery, key: &str, shows_details: bool, now_ms: i64) -> Page<Partition> {
    let owner = |it: &PartitionLag| group.owner(it).filter(|_| shows_details);
    let matches = |it: &&PartitionLag| {
        paging.matches(&it.id.to_string())
            || owner(it).is_some_and(|it| paging.matches(&it.client) || paging.matches(&it.host))
    };
    let mut rows: Vec<&PartitionLag> = group.partitions.values().filter(matches).collect();
    match key {
        "lag_records" => paging.sort_by_optional(&mut rows, |it| it.records()),
        "lag_seconds" => paging.sort_by_optional(&mut rows, |it| it.age_ms(now_ms)),
        "owner" => paging.sort_by_optional(&mut rows, |it| owner(it).map(|it| (&it.client, &it.id))),
        _ => paging.sort_by(&mut rows, |a, b| a.id.cmp(&b.id)),
    }
    paging.page(rows).map(|it| Partition {
        topic: it.id.topic.clone(),
        partition: it.id.partition,
        status: match it.status() {
            OffsetStatus::Offline => "offline",
            _ if !group.has_offsets => "unknown",
            OffsetStatus::Unknown => "unknown",
            OffsetStatus::InRange => "in_range",
            OffsetStatus::NeverCommitted => "never_committed",
            OffsetStatus::BeforeStart => "before_start",
            OffsetStatus::AfterEnd => "after_end",
        },
        committed: it.committed.map(Int64),
        start: it.start.map(Int64),
        end: it.end.map(Int64),
        stable: it.stable.map(Int64),
        lag_records: it.records(),
        lag_seconds: seconds(it.age_ms(now_ms)),
        has_only_markers: it.has_only_markers(),
        owner_count: group.member_count().map(|_| it.owners.len()),
        owner: owner(it).map(|it| Owner {
            id: it.id.clone(),
            client_id: it.client.clone(),
            host: it.host.clone(),
        }),
    })
}

fn members(group: &Group, description: &GroupSummary, now_ms: i64) -> Vec<Member> {
    let mut owned: Vec<Vec<&PartitionLag>> = vec![Vec::new(); description.members.len()];
    for partition in group.partitions.values() {
        partition.owners.iter().for_each(|&index| owned[index].push(partition));
    }
    let assigned = |(topic, partitions): (&String, &Vec<i32>)| {
        let mut partitions = partitions.clone();
        partitions.sort_unstable();
        AssignedTopic { topic: topic.clone(), partitions }
    };
    let members = description.members.iter().zip(owned).map(|(member, owned)| Member {
        id: member.id.clone(),
        client_id: member.client.clone(),
        host: member.host.clone(),
        instance_id: member.instance.clone(),
        rack: member.rack.clone(),
        assignment: member.assigned.iter().filter(|(_, it)| !it.is_empty()).map(assigned).collect(),
        lag_records: TotalLag::of(owned.iter().copied()).records,
        lag_seconds: seconds(oldest_ms(owned, now_ms)),
    });
    members.collect()
}

/// Returns the rebalances, the newest first.
fn rebalances(description: &GroupSummary) -> Vec<Rebalance> {
    let rebalances = description.rebalances.iter().rev().map(|it| Rebalance {
        time_ms: it.at,
        epoch: it.epoch,
        member_id: it.member.clone(),
        client_id: it.client_id.clone(),
        host: it.client_host.clone(),
        reason: it.reason.clone(),
        advice: RebalanceReason::parse(&it.reason).advice(),
    });
    rebalances.collect()
}

fn seconds(milliseconds: Option<i64>) -> Option<f64> {
    milliseconds.map(|milliseconds| milliseconds as f64 / 1_000.0)
}
