//! Erases the trash entries of one topic, or all entries.

use axum::Json;
use axum::extract::Query;
use serde::{Deserialize, Serialize};
use tools::trash::TrashAmount;

use crate::api::trash::selection::{Selection, api_error, notices};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};

/// A purge cannot select a cause or an entry, so such a parameter is an error instead of being ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PurgeQuery {
    #[serde(default)]
    topic: String,
    topic_id: Option<String>,
    #[serde(default)]
    all: bool,
}

#[derive(Serialize)]
pub(super) struct Purged {
    #[serde(flatten)]
    amount: TrashAmount,
    notices: Vec<Notice>,
}

pub(super) async fn purge(caller: Caller, Query(query): Query<PurgeQuery>) -> ApiResult<Json<Purged>> {
    let PurgeQuery { topic, topic_id, all } = query;
    if all != topic.is_empty() || (all && topic_id.is_some()) {
        return Err(ApiError::invalid("cannot purge the trash: give either a topic or all=true"));
    }
    let query = Selection { topic, topic_id, ..Selection::default() }.query()?;
    let purged = Box::pin(tools::trash::purge(&mut caller.client(), query)).await;
    let listing = purged.map_err(|error| api_error("purge the trash", error))?;
    Ok(Json(Purged { amount: TrashAmount::of(&listing.entries), notices: notices(&listing) }))
}
