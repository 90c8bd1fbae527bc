//! Lists the trash in pages: as groups, or as the entries of each broker.

use axum::Json;
use axum::extract::Query;
use client::trash::{self, TrashAmount, TrashGroup, group_causes, summarize};
use model::TrashCause;
use private_rpc::diagnosis::{TrashEntry, TrashListing, TrashQuery};
use serde::Serialize;

use crate::api::trash::selection::{Amount, Selection, notices};
use crate::caller::Caller;
use crate::error::{ApiResult, Notice};
use crate::int64::Int64;
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;

#[derive(Serialize)]
pub(super) struct Listing<T> {
    #[serde(flatten)]
    page: Page<T>,
    /// All selected entries, regardless of the search.
    selected: Amount,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
pub(super) struct Group {
    topic: String,
    /// `None` if the log had no topic ID.
    topic_id: Option<String>,
    cause: String,
    is_deleted_topic: bool,
    #[serde(flatten)]
    amount: Amount,
    time: i64,
    expires_at: Option<i64>,
    principal: Option<String>,
    detail: String,
}

#[derive(Serialize)]
pub(super) struct Entry {
    id: String,
    broker: i32,
    topic: String,
    topic_id: String,
    partition: i32,
    start_offset: Int64,
    end_offset: Int64,
    size_bytes: i64,
    time: i64,
    expires_at: Option<i64>,
    cause: String,
    detail: String,
    principal: Option<String>,
    path: String,
    is_remote: bool,
}

pub(super) async fn groups(
    caller: Caller,
    Query(selection): Query<Selection>,
    Query(page): Query<PageQuery>,
) -> ApiResult<Json<Listing<Group>>> {
    let key = page.sort_key(&["topic", "cause", "records", "size", "time", "expires"])?;
    let listing = fetch(&caller, &selection).await?;
    let mut groups = summarize(&listing);
    groups.retain(|it| page.matches(&it.topic));
    match key {
        "topic" => page.sort_by(&mut groups, |one, other| one.topic.cmp(&other.topic)),
        "cause" => page.sort_by(&mut groups, |one, other| one.cause.cmp(&other.cause)),
        "records" => page.sort_by_optional(&mut groups, |it| Some(it.amount.records)),
        "size" => page.sort_by_optional(&mut groups, |it| Some(it.amount.size_bytes)),
        "time" => page.sort_by_optional(&mut groups, |it| Some(it.time)),
        _ => page.sort_by_optional(&mut groups, |it| it.expires_at),
    }
    let selected = TrashAmount::of(&listing.entries).into();
    Ok(Json(Listing { page: page.page(groups).map(Group::new), selected, notices: notices(&listing) }))
}

pub(super) async fn entries(
    caller: Caller,
    Query(selection): Query<Selection>,
    Query(page): Query<PageQuery>,
) -> ApiResult<Json<Listing<Entry>>> {
    page.sort_key(&["partition"])?;
    let mut listing = fetch(&caller, &selection).await?;
    let (selected, notices) = (TrashAmount::of(&listing.entries).into(), notices(&listing));
    listing.entries.retain(|it| page.matches(&it.topic));
    page.sort_by(&mut listing.entries, |one, other| {
        let position = |it: &TrashEntry| (it.partition, it.start_offset, it.broker_id);
        one.topic.cmp(&other.topic).then(position(one).cmp(&position(other)))
    });
    Ok(Json(Listing { page: page.page(listing.entries).map(Entry::new), selected, notices }))
}

/// Returns the selected entries. The cause is compared here, so that it selects the same entries as a group has.
async fn fetch(caller: &Caller, selection: &Selection) -> ApiResult<TrashListing> {
    caller.require(Capability::Details)?;
    let query = TrashQuery { cause: String::new(), ..selection.query()? };
    let mut listing = trash::list(&mut caller.client(), query).await?;
    if !selection.cause.is_empty() {
        let entries = listing.entries.iter().zip(group_causes(&listing.entries));
        let selected = entries.filter(|(_, cause)| *cause == selection.cause);
        listing.entries = selected.map(|(entry, _)| entry.clone()).collect();
        listing.deleted_topics.retain(|_| selection.cause == TrashCause::TopicDeleted.name());
    }
    Ok(listing)
}

impl Group {
    fn new(group: TrashGroup) -> Self {
        Self {
            topic: group.topic,
            topic_id: (!group.topic_id.is_zero()).then(|| group.topic_id.to_string()),
            cause: group.cause,
            is_deleted_topic: group.is_deleted_topic,
            amount: group.amount.into(),
            time: group.time,
            expires_at: group.expires_at,
            principal: Some(group.principal).filter(|it| !it.is_empty()),
            detail: group.detail,
        }
    }
}

impl Entry {
    fn new(entry: TrashEntry) -> Self {
        Self {
            id: entry.id,
            broker: entry.broker_id,
            topic: entry.topic,
            topic_id: entry.topic_id.to_string(),
            partition: entry.partition,
            start_offset: Int64(entry.start_offset),
            end_offset: Int64(entry.end_offset),
            size_bytes: entry.bytes,
            time: entry.time,
            expires_at: Some(entry.expires_at).filter(|time| *time >= 0),
            cause: entry.cause,
            detail: entry.detail,
            principal: Some(entry.principal).filter(|it| !it.is_empty()),
            path: entry.path,
            is_remote: entry.is_remote,
        }
    }
}
