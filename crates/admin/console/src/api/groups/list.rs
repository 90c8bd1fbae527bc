//! The list of all groups.
//!
//! The lag of the returned page is measured when it is requested. To select that page from many groups, sorting uses
//! the brokers' latest samples. The lag in seconds always comes from those samples, because it needs a fetch.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Query;
use client::FanOut;
use client::groups::lag::TotalLag;
use client::groups::observe::{self, Group};
use serde::{Deserialize, Serialize};

use crate::api::groups::report::notices;
use crate::caller::Caller;
use crate::error::{ApiResult, Notice};
use crate::paging::{Page, PageQuery};
use crate::statistics::{self, GroupLag};

const SORT_KEYS: [&str; 7] = ["id", "type", "state", "members", "topics", "lag_records", "lag_seconds"];
/// The number of groups that are measured to sort them, rather than sorted by their samples.
const MEASURED_MAX: usize = 200;
/// The number of topic names in a row.
const TOPIC_NAMES_MAX: usize = 3;

#[derive(Deserialize)]
pub(super) struct Filter {
    #[serde(rename = "type")]
    kind: Option<String>,
    state: Option<String>,
}

#[derive(Serialize)]
pub(super) struct GroupList {
    #[serde(flatten)]
    page: Page<GroupRow>,
    /// The number of groups in each state, before any filter.
    states: BTreeMap<String, usize>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct GroupRow {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    protocol: Option<String>,
    state: String,
    coordinator: i32,
    members: Option<usize>,
    topics: Vec<String>,
    topic_count: Option<usize>,
    lag_records: Option<i64>,
    is_lag_partial: bool,
    lag_seconds: Option<f64>,
}

/// A group with its latest sample.
struct Entry {
    group: Group,
    sample: Option<GroupLag>,
    is_measured: bool,
}

pub(super) async fn get(
    caller: Caller,
    Query(paging): Query<PageQuery>,
    Query(filter): Query<Filter>,
) -> ApiResult<Json<GroupList>> {
    let key = paging.sort_key(&SORT_KEYS)?;
    let mut brokers = FanOut::interactive(caller.client());
    let (groups, samples) = tokio::join!(observe::list(&mut brokers), statistics::group_lags(&caller));
    let (mut entries, mut states) = (Vec::new(), BTreeMap::new());
    for group in groups? {
        *states.entry(group.state.clone()).or_default() += 1;
        let matches = |filter: &Option<String>, value: &str| {
            filter.as_ref().is_none_or(|it| it.is_empty() || it.eq_ignore_ascii_case(value))
        };
        if paging.matches(&group.id)
            && matches(&filter.kind, &group.kind)
            && matches(&filter.state, &group.state)
        {
            entries.push(Entry { sample: samples.value.get(&group.id).copied(), group, is_measured: false });
        }
    }
    match key {
        "members" => {
            let mut groups: Vec<&mut Group> = entries.iter_mut().map(|it| &mut it.group).collect();
            observe::describe(&mut brokers, &mut groups).await;
        }
        "topics" | "lag_records" | "lag_seconds" => {
            let are_few = entries.len() <= MEASURED_MAX;
            let selected: Vec<&mut Entry> =
                entries.iter_mut().filter(|it| are_few || it.sample.is_none()).take(MEASURED_MAX).collect();
            measure(&mut brokers, selected).await;
        }
        _ => {}
    }
    sort(&paging, key, &mut entries);
    let mut page = paging.page(entries);
    let unmeasured: Vec<&mut Entry> = page.items.iter_mut().filter(|it| !it.is_measured).collect();
    measure(&mut brokers, unmeasured).await;
    sort(&paging, key, &mut page.items);
    Ok(Json(GroupList {
        page: page.map(Entry::into_row),
        states,
        notices: notices(brokers, samples.notices),
    }))
}

async fn measure(brokers: &mut FanOut, entries: Vec<&mut Entry>) {
    let mut groups = Vec::new();
    for entry in entries {
        entry.is_measured = true;
        groups.push(&mut entry.group);
    }
    observe::measure(brokers, &mut groups).await;
}

fn sort(paging: &PageQuery, key: &str, entries: &mut [Entry]) {
    match key {
        "type" => paging.sort_by(entries, |a, b| a.kind().cmp(&b.kind())),
        "state" => paging.sort_by(entries, |a, b| a.group.state.cmp(&b.group.state)),
        "members" => paging.sort_by_optional(entries, |it| it.group.member_count()),
        "topics" => paging.sort_by_optional(entries, Entry::topic_count),
        "lag_records" => paging.sort_by_optional(entries, |it| it.lag().records),
        "lag_seconds" => paging.sort_by_optional(entries, |it| it.seconds().map(|it| (it * 1e3) as i64)),
        _ => paging.sort_by(entries, |a, b| a.group.id.cmp(&b.group.id)),
    }
}

impl Entry {
    fn kind(&self) -> (&str, Option<&str>) {
        (&self.group.kind, self.group.protocol.as_deref())
    }

    fn topic_count(&self) -> Option<usize> {
        match self.is_measured {
            true => self.group.has_offsets.then(|| self.group.topics().len()),
            false => self.sample.map(|sample| sample.topics),
        }
    }

    fn lag(&self) -> TotalLag {
        match self.is_measured {
            true => TotalLag::of(self.group.partitions.values()),
            false => TotalLag { records: self.sample.and_then(|it| it.lag.records), is_partial: false },
        }
    }

    fn seconds(&self) -> Option<f64> {
        match self.lag() {
            TotalLag { records: None, .. } => None,
            TotalLag { records: Some(0), is_partial } => (!is_partial).then_some(0.0),
            // A sample without lag is older than the records that wait now.
            _ => self.sample.filter(|it| it.lag.records != Some(0))?.lag.seconds,
        }
    }

    fn into_row(self) -> GroupRow {
        let (lag, lag_seconds, topic_count) = (self.lag(), self.seconds(), self.topic_count());
        let topics = self.group.topics().into_iter().take(TOPIC_NAMES_MAX).map(str::to_owned).collect();
        let members = self.group.member_count();
        let Group { id, kind, protocol, state, coordinator, .. } = self.group;
        GroupRow {
            id,
            kind,
            protocol,
            state,
            coordinator,
            members,
            topics,
            topic_count,
            lag_records: lag.records,
            is_lag_partial: lag.is_partial,
            lag_seconds,
        }
    }
}
