//! The recent log of a broker or controller.

use axum::Json;
use axum::extract::Query;
use client::{logs, within};
use serde::Deserialize;
use serde_json::{Value, json};

use super::broker::NODE_TIMEOUT;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

#[derive(Deserialize)]
pub(super) struct LogsQuery {
    node: Option<i32>,
    level: Option<String>,
    search: Option<String>,
    limit: Option<u32>,
}

pub(super) async fn get(caller: Caller, Query(query): Query<LogsQuery>) -> ApiResult<Json<Value>> {
    caller.require(Capability::Details)?;
    let node = query.node.unwrap_or(caller.console.node_id());
    if node < 0 {
        return Err(ApiError::invalid("cannot read the log: a node ID is not negative"));
    }
    let filter = logs::query(query.level.as_deref(), query.search.as_deref(), query.limit)?;
    let (_, page) = within(NODE_TIMEOUT, logs::read(&mut caller.client(), Some(node), filter)).await?;
    let lines = page.lines.iter().map(|it| {
        json!({ "time_ms": it.time, "level": logs::level_name(it), "message": it.message, "count": it.count })
    });
    Ok(Json(json!({
        "node_id": node, "lines": lines.collect::<Value>(), "total": page.total,
        "start_time_ms": Some(page.start_time).filter(|time| *time >= 0),
    })))
}
