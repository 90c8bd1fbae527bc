//! The metadata of the topics that the user may describe.

use auth::Operation;
use axum::http::StatusCode;
use client::Destination;
use model::ErrorCode;
use serde::Deserialize;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use wire::messages::{MetadataRequest, ResponseKind, WireUuid, from_wire_uuid, topic};

use crate::api::topics::requests::{allows, await_applied, check, unexpected};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The query parameter that selects a topic.
#[derive(Deserialize)]
pub(super) struct TopicQuery {
    pub name: String,
}

/// A topic with all or some of its partitions, in order.
pub(super) struct Topic {
    pub name: String,
    pub id: WireUuid,
    pub is_internal: bool,
    pub partitions: Vec<MetadataResponsePartition>,
    /// The user's permissions, if they were requested.
    pub operations: Option<i32>,
}

impl Topic {
    /// Returns the topic with the user's permissions on it.
    pub(super) async fn find(caller: &Caller, name: &str) -> ApiResult<Self> {
        let action = format!("find the topic {name}");
        if let Err(error) = model::TopicName::new(name) {
            return Err(ApiError::invalid(format!("cannot {action}: the name is invalid: {error}")));
        }
        let found = fetch(caller, Some(&[name])).await?.pop().ok_or_else(unexpected)?;
        let unknown = ErrorCode::UnknownTopicOrPartition;
        if found.error_code == unknown.code() {
            let message = format!(
                "cannot {action}: it does not exist; if it was deleted, see the trash and its history"
            );
            return Err(ApiError::new(StatusCode::NOT_FOUND, unknown.name(), message));
        }
        check(caller, (&action, Operation::Describe), found.error_code, None)?;
        Ok(Self::new(found, true))
    }

    /// Returns the topics with these names and the user's permissions on them, or all topics without permissions,
    /// which are expensive to compute.
    pub(super) async fn list(caller: &Caller, names: Option<&[&str]>) -> ApiResult<Vec<Self>> {
        let found = fetch(caller, names).await?.into_iter().filter(|it| it.error_code == 0);
        Ok(found.map(|it| Self::new(it, names.is_some())).collect())
    }

    fn new(found: MetadataResponseTopic, has_operations: bool) -> Self {
        let mut partitions = found.partitions;
        partitions.sort_by_key(|it| it.partition_index);
        Self {
            name: found.name.map(|name| name.to_string()).unwrap_or_default(),
            id: found.topic_id,
            is_internal: found.is_internal,
            partitions,
            operations: has_operations.then_some(found.topic_authorized_operations),
        }
    }

    pub(super) fn id_text(&self) -> String {
        from_wire_uuid(self.id).to_string()
    }

    pub(super) fn allows(&self, operation: Operation) -> bool {
        self.operations.is_some_and(|operations| allows(operations, operation))
    }

    pub(super) fn offline_partitions(&self) -> usize {
        self.partitions.iter().filter(|it| leader(it).is_none()).count()
    }

    /// Counts the partitions that have a leader, and a replica outside the ISR.
    pub(super) fn under_replicated_partitions(&self) -> usize {
        self.partitions.iter().filter(|it| leader(it).is_some() && !is_healthy(it)).count()
    }

    /// Fails if the user saw another topic of this name. `action` completes "cannot ...".
    pub(super) fn check_id(&self, action: &str, id: Option<&str>) -> ApiResult<()> {
        match id {
            Some(id) if id != self.id_text() => Err(ApiError::new(
                StatusCode::CONFLICT,
                ErrorCode::InconsistentTopicId.name(),
                format!(
                    "cannot {action}: its id is {}, not {id}, so it was deleted and created again; reload the page",
                    self.id_text()
                ),
            )),
            _ => Ok(()),
        }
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

pub(super) fn leader(partition: &MetadataResponsePartition) -> Option<i32> {
    Some(partition.leader_id.0).filter(|leader| *leader >= 0)
}

pub(super) fn is_healthy(partition: &MetadataResponsePartition) -> bool {
    leader(partition).is_some() && partition.isr_nodes.len() >= partition.replica_nodes.len()
}

/// Waits until all brokers know the topic.
pub(crate) async fn await_topic(caller: &Caller, name: &str) {
    await_metadata(caller, name, &|it| it.error_code == 0).await;
}

/// Waits until the metadata of the topic satisfies `is_applied` on all brokers.
pub(super) async fn await_metadata(
    caller: &Caller,
    name: &str,
    is_applied: &(dyn Fn(&MetadataResponseTopic) -> bool + Sync),
) {
    let shows_change = |response: &ResponseKind| {
        let ResponseKind::Metadata(response) = response else { return true };
        let is_denied =
            |it: &MetadataResponseTopic| it.error_code == ErrorCode::TopicAuthorizationFailed.code();
        response.topics.iter().all(|it| is_denied(it) || is_applied(it))
    };
    await_applied(caller, request(Some(&[name])).into(), &shows_change).await;
}

async fn fetch(caller: &Caller, names: Option<&[&str]>) -> ApiResult<Vec<MetadataResponseTopic>> {
    match caller.client().send(Destination::Any, request(names)).await? {
        ResponseKind::Metadata(response) => Ok(response.topics),
        _ => Err(unexpected()),
    }
}

fn request(names: Option<&[&str]>) -> MetadataRequest {
    let by_name = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic(name)));
    MetadataRequest::default()
        .with_topics(names.map(|names| names.iter().map(by_name).collect()))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(names.is_some())
}
