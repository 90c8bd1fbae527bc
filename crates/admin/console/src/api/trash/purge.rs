//! Erases the trash entries of one topic, or all entries.

use axum::Json;
use axum::extract::Query;
use client::trash::{self, TrashAmount};
use serde::{Deserialize, Serialize};

use crate::api::trash::selection::{Amount, Selection, notices};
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
    amount: Amount,
    notices: Vec<Notice>,
}

pub(super) async fn purge(caller: Caller, Query(query): Query<PurgeQuery>) -> ApiResult<Json<Purged>> {
    let PurgeQuery { topic, topic_id, all } = query;
    if all != topic.is_empty() || (all && topic_id.is_some()) {
        return Err(ApiError::invalid("cannot purge the trash: give either a topic or all=true"));
    }
    let query = Selection { topic, topic_id, ..Selection::default() }.query()?;
    let listing = trash::purge(&mut caller.client(), query).await?;
    Ok(Json(Purged { amount: TrashAmount::of(&listing.entries).into(), notices: notices(&listing) }))
}
