//! Deletes a topic by its id, so that a new topic of the same name is never deleted in its place.

use std::slice;

use auth::Operation;
use axum::Json;
use axum::extract::Query;
use serde::{Deserialize, Serialize};
use tools::trash::Removal;
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::{DeleteTopicsRequest, ResponseKind};

use crate::api::topics::metadata::{Topic, TopicQuery, await_metadata, reject_internal};
use crate::api::topics::removal::RemovalEstimate;
use crate::api::topics::requests::{CHANGE_TIMEOUT_MS, check, send_to_controller, unexpected};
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
    let topic = Topic::find(&caller, &query.name).await?;
    Ok(Json(RemovalEstimate::new(&caller, Removal::Topics(slice::from_ref(&topic.name))).await))
}

pub(super) async fn delete(caller: Caller, Query(deletion): Query<Deletion>) -> ApiResult<Json<Deletion>> {
    let action = format!("delete the topic {}", deletion.name);
    reject_internal(&action, &deletion.name)?;
    let topic = Topic::find(&caller, &deletion.name).await?;
    topic.check_id(&action, Some(&deletion.id))?;
    let entry = DeleteTopicState::default().with_name(None).with_topic_id(topic.id);
    let request = DeleteTopicsRequest::default().with_topics(vec![entry]).with_timeout_ms(CHANGE_TIMEOUT_MS);
    let ResponseKind::DeleteTopics(response) = send_to_controller(&caller, request.into()).await? else {
        return Err(unexpected());
    };
    let result = response.responses.first().ok_or_else(unexpected)?;
    check(&caller, (&action, Operation::Delete), result.error_code, result.error_message.as_deref())?;
    await_metadata(&caller, &topic.name, &|it| it.error_code != 0 || it.topic_id != topic.id).await;
    Ok(Json(deletion))
}
