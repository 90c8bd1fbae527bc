//! The groups that consume one topic, with their current lag in it.

use std::cmp::Reverse;

use axum::Json;
use axum::extract::Query;
use client::FanOut;
use client::groups::lag::TotalLag;
use client::groups::observe::{self, Group};
use serde::{Deserialize, Serialize};

use crate::api::groups::report::notices;
use crate::caller::Caller;
use crate::error::{ApiResult, Notice};

#[derive(Deserialize)]
pub(super) struct Selection {
    topic: String,
    partition: Option<i32>,
}

#[derive(Serialize)]
pub(super) struct TopicGroups {
    groups: Vec<TopicGroup>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct TopicGroup {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    state: String,
    members: Option<usize>,
    lag_records: Option<i64>,
    is_lag_partial: bool,
    partitions: usize,
}

pub(super) async fn get(caller: Caller, Query(selection): Query<Selection>) -> ApiResult<Json<TopicGroups>> {
    let mut brokers = FanOut::interactive(caller.client());
    let mut all = observe::list(&mut brokers).await?;
    let mut groups: Vec<&mut Group> = all.iter_mut().collect();
    observe::describe(&mut brokers, &mut groups).await;
    observe::fetch_committed(&mut brokers, &mut groups).await;
    groups.retain_mut(|group| {
        group.partitions.retain(|id, _| {
            id.topic == selection.topic && selection.partition.is_none_or(|it| it == id.partition)
        });
        !group.partitions.is_empty()
    });
    let topics = observe::fetch_topics(&mut brokers, &groups).await;
    observe::fetch_ends(&mut brokers, &topics, &mut groups).await;
    let mut groups: Vec<TopicGroup> = groups.iter().map(|group| row(group)).collect();
    groups.sort_by_key(|group| Reverse(group.lag_records));
    Ok(Json(TopicGroups { groups, notices: notices(brokers, Vec::new()) }))
}

fn row(group: &Group) -> TopicGroup {
    let lag = TotalLag::of(group.partitions.values());
    TopicGroup {
        id: group.id.clone(),
        kind: group.kind.clone(),
        state: group.state.clone(),
        members: group.member_count(),
        lag_records: lag.records,
        is_lag_partial: lag.is_partial,
        partitions: group.partitions.len(),
    }
}
