//! The metadata of the topics that the user may describe.

use auth::Operation;
use axum::http::StatusCode;
use client::topics::{self, Topic};
use model::ErrorCode;
use serde::Deserialize;

use crate::api::topics::errors::topic_error;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The query parameter that selects a topic.
#[derive(Deserialize)]
pub(super) struct TopicQuery {
    pub name: String,
}

/// Returns the topic with the user's permissions on it.
pub(super) async fn find_topic(caller: &Caller, name: &str) -> ApiResult<Topic> {
    let action = format!("find the topic {name}");
    if let Err(error) = model::TopicName::new(name) {
        return Err(ApiError::invalid(format!("cannot {action}: the name is invalid: {error}")));
    }
    let found = topics::describe(&mut caller.client(), Some(&[name.to_owned()]), true).await?;
    found.single().map_err(|error| match error.code() {
        Some(code @ ErrorCode::UnknownTopicOrPartition) => {
            let message = format!(
                "cannot {action}: it does not exist; if it was deleted, see the trash and its history"
            );
            ApiError::new(StatusCode::NOT_FOUND, code.name(), message)
        }
        _ => topic_error(caller, (&action, Operation::Describe), error),
    })
}

/// Returns the topics with these names and the user's permissions on them, or all topics without permissions.
pub(super) async fn list_topics(caller: &Caller, names: Option<&[String]>) -> ApiResult<Vec<Topic>> {
    let found = topics::describe(&mut caller.client(), names, names.is_some()).await?;
    Ok(found.into_iter().filter_map(|(_, topic)| topic.ok()).collect())
}

/// Fails if the user saw another topic of this name. `action` completes "cannot ...".
pub(super) fn check_id(topic: &Topic, action: &str, id: Option<&str>) -> ApiResult<()> {
    match id {
        Some(id) if id != topic.id_text() => Err(ApiError::new(
            StatusCode::CONFLICT,
            ErrorCode::InconsistentTopicId.name(),
            format!(
                "cannot {action}: its id is {}, not {id}, so it was deleted and created again; reload the page",
                topic.id_text()
            ),
        )),
        _ => Ok(()),
    }
}

/// Fails for a topic that holds the coordinators' state. `action` completes "cannot ...".
pub(super) fn reject_internal(action: &str, name: &str) -> ApiResult<()> {
    match model::is_internal_topic(name) {
        true => Err(ApiError::invalid(format!(
            "cannot {action}: it is an internal topic, in which the brokers store the state of groups or transactions"
        ))),
        false => Ok(()),
    }
}
