//! DeleteTopics: deletes topics by name or by id.
//!
//! One record removes a topic. Replay also removes its partitions and configs, and retains them for a restore.

use std::collections::BTreeSet;

use config::{DELETION_PROTECTION, has_deletion_protection};
use metadata::ConfigResource;
use model::{ErrorCode, TopicId};
use private_rpc::deletion_policy::DeletionPolicy;
use record_schemas::metadata::{MetadataRecord, RemoveTopicRecord, TopicDeletion};
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse, from_wire_uuid, to_wire_uuid, topic};

use crate::decision::{ApiError, Decision};
use crate::view::ControllerView;

/// The reason a topic cannot be deleted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteTopicError {
    /// `delete.topic.enable` is false.
    #[error("Topic deletion is disabled.")]
    Disabled {
        /// Whether the request version supports TOPIC_DELETION_DISABLED.
        has_code: bool,
    },
    /// `deletion.protection.enable` is true.
    #[error("Topic '{0}' is protected. To delete it, first set {DELETION_PROTECTION}=false on the topic.")]
    Protected(String),
    /// A restore would make the topic writable without a promotion. Commands of version 0.4 recognize this case by
    /// the start of its message.
    #[error(
        "Mirror '{mirror}' copies topic '{topic}'. To delete it, first run `kastle mirrors failover {mirror} --topic {topic}`."
    )]
    Mirrored {
        /// The topic's name.
        topic: String,
        /// The mirror's name.
        mirror: String,
    },
    /// Both a name and an id were given.
    #[error("You may not specify both topic name and topic id.")]
    NameAndId,
    /// Neither a name nor an id was given.
    #[error("Neither topic name nor id were specified.")]
    NoNameOrId,
    /// The name appears twice.
    #[error("Duplicate topic name.")]
    DuplicateName,
    /// The id appears twice.
    #[error("Duplicate topic id.")]
    DuplicateId,
    /// The topic appears both by name and by id.
    #[error("The provided topic name maps to an ID that was already supplied.")]
    NameAndIdOfSameTopic,
    /// No topic has this name.
    #[error("This server does not host this topic-partition.")]
    UnknownName,
    /// No topic has this id.
    #[error("This server does not host this topic ID.")]
    UnknownId,
}

impl DeleteTopicError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Disabled { has_code: true } => ErrorCode::TopicDeletionDisabled,
            Self::Protected(_) | Self::Mirrored { .. } => ErrorCode::PolicyViolation,
            Self::UnknownName => ErrorCode::UnknownTopicOrPartition,
            Self::UnknownId => ErrorCode::UnknownTopicId,
            _ => ErrorCode::InvalidRequest,
        }
    }
}

/// The first request version that supports TOPIC_DELETION_DISABLED.
const DISABLED_FROM: i16 = 3;

/// Deletes the valid topics in the request. `version` is its API version, and `principal` its sender.
pub fn decide(
    view: &ControllerView<'_>,
    (version, principal): (i16, &str),
    request: &DeleteTopicsRequest,
) -> Decision<DeleteTopicsResponse> {
    let by_name =
        request.topic_names.iter().map(|name| DeleteTopicState::default().with_name(Some(name.clone())));
    let requested: Vec<DeleteTopicState> = request.topics.iter().cloned().chain(by_name).collect();
    let duplicates = Duplicates::find(&requested);
    let mut records = Vec::new();
    let mut results = Vec::new();
    let mut seen = BTreeSet::new();
    for state in &requested {
        // Report a duplicate name only once.
        if !seen.insert((state.name.as_deref().map(ToString::to_string), state.topic_id)) {
            continue;
        }
        let result = DeletableTopicResult::default()
            .with_error_message(None)
            .with_name(state.name.clone())
            .with_topic_id(state.topic_id);
        let resolved = if view.may_delete_topics() {
            resolve(view, state, &duplicates).and_then(|id| check_protection(view, id))
        } else {
            Err(DeleteTopicError::Disabled { has_code: version >= DISABLED_FROM })
        };
        results.push(match resolved {
            Ok(id) => {
                let deletion =
                    Some(TopicDeletion { time: view.wall_clock.get(), principal: principal.to_owned() });
                records.push(MetadataRecord::from(RemoveTopicRecord { topic_id: id, deletion }));
                let name = view.image.topic_by_id(id).map(|existing| topic(existing.name.as_str()));
                result.with_name(name).with_topic_id(to_wire_uuid(id))
            }
            Err(error) => {
                let result = match error {
                    DeleteTopicError::Protected(_) => DeletionPolicy::Protected.add_to(result),
                    DeleteTopicError::Mirrored { .. } => DeletionPolicy::Mirrored.add_to(result),
                    _ => result,
                };
                let api_error = ApiError::new(error.code(), error);
                result.with_error_code(api_error.code.code()).with_error_message(api_error.error_message())
            }
        });
    }
    Decision::new(records, DeleteTopicsResponse::default().with_responses(results)).divisible()
}

/// The duplicate names and ids in a request, and all ids that it contains.
struct Duplicates {
    names: BTreeSet<String>,
    ids: BTreeSet<TopicId>,
    all_ids: BTreeSet<TopicId>,
}

impl Duplicates {
    fn find(requested: &[DeleteTopicState]) -> Self {
        let mut duplicates = Self { names: BTreeSet::new(), ids: BTreeSet::new(), all_ids: BTreeSet::new() };
        let mut seen = BTreeSet::new();
        for state in requested {
            let id = from_wire_uuid(state.topic_id);
            match &state.name {
                Some(name) if !seen.insert(name.to_string()) => {
                    duplicates.names.insert(name.to_string());
                }
                None if !id.is_zero() && !duplicates.all_ids.insert(id) => drop(duplicates.ids.insert(id)),
                _ => {}
            }
        }
        duplicates
    }
}

fn check_protection(view: &ControllerView<'_>, id: TopicId) -> Result<TopicId, DeleteTopicError> {
    let name = view.image.topic_by_id(id).map_or("", |topic| topic.name.as_str());
    if let Some(mirror) = view.image.mirror_of(name) {
        return Err(DeleteTopicError::Mirrored { topic: name.to_owned(), mirror: mirror.name.clone() });
    }
    match view.image.configs(&ConfigResource::topic(name)).is_some_and(has_deletion_protection) {
        true => Err(DeleteTopicError::Protected(name.to_owned())),
        false => Ok(id),
    }
}

fn resolve(
    view: &ControllerView<'_>,
    state: &DeleteTopicState,
    duplicates: &Duplicates,
) -> Result<TopicId, DeleteTopicError> {
    let id = from_wire_uuid(state.topic_id);
    match (&state.name, id.is_zero()) {
        (Some(_), false) => Err(DeleteTopicError::NameAndId),
        (None, true) => Err(DeleteTopicError::NoNameOrId),
        (Some(name), true) if duplicates.names.contains(name.as_str()) => {
            Err(DeleteTopicError::DuplicateName)
        }
        (Some(name), true) => {
            let id = view.image.topic(name).ok_or(DeleteTopicError::UnknownName)?.id;
            if duplicates.all_ids.contains(&id) {
                Err(DeleteTopicError::NameAndIdOfSameTopic)
            } else {
                Ok(id)
            }
        }
        (None, false) if duplicates.ids.contains(&id) => Err(DeleteTopicError::DuplicateId),
        (None, false) => view.image.topic_by_id(id).map(|topic| topic.id).ok_or(DeleteTopicError::UnknownId),
    }
}

#[cfg(test)]
mod tests;
