//! Deletes a topic by its id, so that a new topic of the same name is never deleted in its place.

use std::slice;

use auth::Operation;
use axum::Json;
use axum::extract::Query;
use client::topics;
use client::trash::Removal;
use serde::{Deserialize, Serialize};
use wire::messages::from_wire_uuid;

use crate::api::topics::errors::topic_error;
use crate::api::topics::metadata::{TopicQuery, check_id, find_topic, reject_internal};
use crate::api::topics::removal::RemovalEstimate;
use crate::caller::Caller;
use crate::error::ApiResult;

/// The topic to delete, and the deleted topic.
#[derive(Deserialize, Serialize)]
pub(super) struct Deletion {
    name: String,
    id: String,
}

pub(super) async fn plan(
    caller: Caller,
    Query(query): Query<TopicQuery>,
) -> ApiResult<Json<RemovalEstimate>> {
    let topic = find_topic(&caller, &query.name).await?;
    Ok(Json(RemovalEstimate::new(&caller, Removal::Topics(slice::from_ref(&topic.name))).await))
}

pub(super) async fn delete(caller: Caller, Query(deletion): Query<Deletion>) -> ApiResult<Json<Deletion>> {
    let action = format!("delete the topic {}", deletion.name);
    reject_internal(&action, &deletion.name)?;
    let topic = find_topic(&caller, &deletion.name).await?;
    check_id(&topic, &action, Some(&deletion.id))?;
    let deleted = topics::delete_by_id(&mut caller.client(), &[from_wire_uuid(topic.id)]).await?.single();
    deleted.map_err(|error| topic_error(&caller, (&action, Operation::Delete), error))?;
    topics::await_metadata(&caller.client(), &topic.name, &|it| {
        it.error_code != 0 || it.topic_id != topic.id
    })
    .await;
    Ok(Json(deletion))
}
