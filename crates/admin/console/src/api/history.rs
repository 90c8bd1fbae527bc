//! The history of the cluster: the events of the metadata log, merged with the brokers' audit logs.
//!
//! The metadata log says what changed and why, and an audit log says which principal requested it. Changes that the
//! metadata log never had or no longer retains come from the audit logs alone.

mod attribution;
mod audit;
mod events;
mod filter;
mod log;
mod rows;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Query;
use axum::routing::get;
use axum::{Json, Router};
use diagnosis::history::{Action, Event, ResourceKind};
use private_rpc::diagnosis::{AuditQuery, TimeRange};
use serde::Serialize;

use crate::api::history::attribution::{Attribution, RESPONSE_DELAY_MS};
use crate::api::history::audit::{AuditCoverage, AuditLogs, AuditedChange};
use crate::api::history::filter::HistoryFilter;
use crate::api::history::log::{LogCache, LogView};
use crate::api::history::rows::{HistoryRow, Item};
use crate::caller::Caller;
use crate::error::{ApiResult, Notice};
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;
use crate::state::Console;

/// The audited operations that leave no record in the metadata log. Kafka Streams deletes records all the time, so
/// that operation has a query of its own, and cannot crowd out the others.
const UNLOGGED_OPERATIONS: [&[&str]; 2] = [
    &["OffsetCommit", "OffsetDelete", "AlterShareGroupOffsets", "DeleteShareGroupOffsets", "DeleteGroups"],
    &["DeleteRecords"],
];

#[derive(Serialize)]
struct HistoryResponse {
    #[serde(flatten)]
    page: Page<HistoryRow>,
    routine_count: usize,
    start_time: Option<i64>,
    is_from_beginning: bool,
    partitions_start_time: Option<i64>,
    audit: AuditCoverage,
    notices: Vec<Notice>,
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/api/v1/history", get(history))
}

async fn history(
    caller: Caller,
    Query(filter): Query<HistoryFilter>,
    Query(paging): Query<PageQuery>,
) -> ApiResult<Json<HistoryResponse>> {
    caller.require(Capability::Details)?;
    let filter = filter.validate()?;
    let log = caller.console.shared::<LogCache>().read(&caller).await?;
    let mut audit = AuditLogs::open(&caller).await?;

    let mut unlogged = audit.search(&unlogged_queries(&filter, &log)).await;
    let mut is_truncated = audit.has_reached_limit;
    remove_logged_deletions(&mut unlogged, &log.events);

    // The text also selects the changes of the principals that contain it.
    let query = filter.has_text().then(|| filter.audit_query(&[], i64::MIN, i64::MAX));
    let mut by_principal = audit.search(query.as_slice()).await;
    by_principal.retain(|it| filter.has_text_in(&it.entry.principal));
    is_truncated |= audit.has_reached_limit && !by_principal.is_empty();
    let by_principal = Attribution::new(by_principal, &log.events, true);

    let is_selected = |event: &&Arc<Event>| {
        filter.selects_event(event) && (filter.has_text_in_event(event) || by_principal.find(event).is_some())
    };
    let mut items: Vec<Item> =
        log.events.iter().rev().filter(is_selected).cloned().map(Item::Logged).collect();
    items.extend(
        unlogged.into_iter().filter(|it| it.entry.is_done && filter.selects_audited(it)).map(Item::Audited),
    );
    let count = items.len();
    items.retain(|item| filter.routine || !item.is_routine());
    let routine_count = count - items.len();
    let page = paging.page(rows::group(items));

    let events: Vec<&Event> = page.items.iter().filter_map(|group| group.first()?.event()).collect();
    let query = attribution::query(&events);
    let candidates = audit.search(query.as_slice()).await;
    let attribution = Attribution::new(candidates, &log.events, audit.is_complete());
    let (coverage, mut notices) = audit.finish();
    if is_truncated {
        let message = "Only the newest matches in the audit logs are listed. To see older ones, filter by name or time.";
        notices.push(Notice::new("AUDIT_LOG_TRUNCATED", message));
    }
    notices.splice(0..0, log.notices.iter().cloned());
    Ok(Json(HistoryResponse {
        page: page.map(|group| HistoryRow::new(&group, &attribution)),
        routine_count,
        start_time: log.start_time,
        is_from_beginning: log.is_from_beginning,
        partitions_start_time: log.partitions_start_time,
        audit: coverage,
        notices,
    }))
}

/// Returns the queries for the changes that the metadata log lacks. Their results do not overlap.
fn unlogged_queries(filter: &HistoryFilter, log: &LogView) -> Vec<AuditQuery> {
    let start = if log.is_from_beginning { i64::MIN } else { log.start_time.unwrap_or(i64::MAX) };
    let mut queries: Vec<AuditQuery> = UNLOGGED_OPERATIONS
        .iter()
        .map(|operations| filter.audit_query(operations, start, i64::MAX))
        .collect();
    if !log.is_from_beginning {
        queries.push(filter.audit_query(&[], i64::MIN, start - 1));
        let until = log.unnamed_until.saturating_add(RESPONSE_DELAY_MS);
        queries.push(filter.audit_query(&["DeleteTopics"], start, until));
    }
    queries.retain(|query| query.ranges.iter().all(|TimeRange { since, until }| since <= until));
    queries
}

/// Removes the audited topic deletions that the metadata log shows under the topic's name.
fn remove_logged_deletions(changes: &mut Vec<AuditedChange>, events: &[Arc<Event>]) {
    let mut times: BTreeMap<&str, Vec<i64>> = BTreeMap::new();
    for event in events {
        if event.change.resource.kind == ResourceKind::Topic && event.change.action == Action::Deleted {
            times.entry(&event.change.resource.name).or_default().push(event.time);
        }
    }
    changes.retain(|change| {
        let mut logged = times.get(change.resource().1).into_iter().flatten();
        change.entry.operation != "DeleteTopics"
            || !logged.any(|time| time.abs_diff(change.entry.time) <= RESPONSE_DELAY_MS.unsigned_abs())
    });
}
