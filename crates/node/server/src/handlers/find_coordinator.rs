//! FindCoordinator: finds the coordinator of a group, a transactional id or, for other brokers, a
//! share-partition.
//!
//! The coordinator is the leader of the internal topic's partition that the key maps to. The topic is created
//! by the first request; until it has a leader, clients get a retriable error.

use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use coordinator_runtime::internal_topics::InternalTopic;
use metadata::Image;
use model::ErrorCode;
use wire::messages::find_coordinator_response::Coordinator;
use wire::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse, StrBytes, text};

use crate::context::NodeContext;
use crate::handlers::view;

/// The first version with a batch of keys (KIP-699).
const FIRST_BATCHED_VERSION: i16 = 4;
/// The first version with an error message.
const FIRST_MESSAGE_VERSION: i16 = 1;
/// The key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// The first version with share keys (KIP-932).
const FIRST_SHARE_VERSION: i16 = 6;

/// Returns the coordinator for each key.
pub async fn handle(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let version = ctx.version;
    let kind = if version == 0 { GROUP } else { request.key_type };
    let keys = match version {
        FIRST_BATCHED_VERSION.. => request.coordinator_keys,
        _ => vec![request.key],
    };
    let topic = topic_of(kind, version).ok_or(ErrorCode::InvalidRequest);
    let checked: Vec<_> =
        keys.into_iter().map(|key| (topic.and_then(|topic| check_key(&ctx, topic, &key)), key)).collect();
    // Only an authorized, valid key triggers the creation of the topic.
    let needed_topic = checked.iter().find_map(|(topic, _)| topic.ok());
    let versioned = match (needed_topic, &context.broker) {
        (Some(topic), Some(broker)) => broker.internal_topics.ensure(topic).await,
        _ => Err(ErrorCode::CoordinatorNotAvailable),
    };
    let coordinators = checked.into_iter().map(|(topic, key)| {
        match topic.and_then(|topic| Ok((topic, versioned.as_ref().map_err(|code| *code)?))) {
            Ok((topic, versioned)) => find(&versioned.image, &ctx.peer.listener.name, topic, key),
            Err(code) => error_result(key, code),
        }
    });
    let mut coordinators: Vec<Coordinator> = coordinators.collect();
    if version >= FIRST_BATCHED_VERSION {
        return FindCoordinatorResponse::default().with_coordinators(coordinators);
    }
    single_key_response(version, coordinators.pop().expect("these versions have exactly one key"))
}

/// Builds the response of the single-key versions. Only they have a message, even on success.
fn single_key_response(version: i16, coordinator: Coordinator) -> FindCoordinatorResponse {
    let message = Some(text(ErrorCode::from_code(coordinator.error_code).name()));
    FindCoordinatorResponse::default()
        .with_error_code(coordinator.error_code)
        .with_error_message(message.filter(|_| version >= FIRST_MESSAGE_VERSION))
        .with_node_id(coordinator.node_id)
        .with_host(coordinator.host)
        .with_port(coordinator.port)
}

fn topic_of(kind: i8, version: i16) -> Option<InternalTopic> {
    match kind {
        GROUP => Some(InternalTopic::Offsets),
        TRANSACTION => Some(InternalTopic::Transactions),
        SHARE if version >= FIRST_SHARE_VERSION => Some(InternalTopic::ShareStates),
        _ => None,
    }
}

/// Authorizes and validates a key.
fn check_key(ctx: &RequestContext, topic: InternalTopic, key: &str) -> Result<InternalTopic, ErrorCode> {
    match topic {
        InternalTopic::Offsets => ctx.check(Operation::Describe, Resource::group(key))?,
        InternalTopic::Transactions => ctx.check(Operation::Describe, Resource::transactional_id(key))?,
        InternalTopic::ShareStates => ctx.check(Operation::ClusterAction, Resource::CLUSTER)?,
    }
    topic.normalize_key(key).map(|_| topic).ok_or(ErrorCode::InvalidRequest)
}

fn find(image: &Image, listener: &str, topic: InternalTopic, key: StrBytes) -> Coordinator {
    let leader_id = topic.normalize_key(&key).and_then(|key| topic.coordinator(image, &key));
    let leader = leader_id.and_then(|leader| image.broker(leader));
    let leader = leader.filter(|leader| !leader.fenced);
    let found = leader.and_then(|leader| Some((leader.id, view::endpoint(leader, listener)?)));
    match found {
        Some((node, (host, port))) => Coordinator::default()
            .with_key(key)
            .with_node_id(BrokerId(node.get()))
            .with_host(text(host))
            .with_port(i32::from(port)),
        None => error_result(key, ErrorCode::CoordinatorNotAvailable),
    }
}

fn error_result(key: StrBytes, code: ErrorCode) -> Coordinator {
    Coordinator::default().with_key(key).with_node_id(BrokerId(-1)).with_port(-1).with_error_code(code.code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_key_versions_have_an_error_message() {
        let found = || Coordinator::default().with_node_id(BrokerId(1));
        let message_of = |version, coordinator| {
            single_key_response(version, coordinator).error_message.map(|message| message.to_string())
        };
        assert_eq!(message_of(0, found()), None, "version 0 has no message field");
        for version in FIRST_MESSAGE_VERSION..FIRST_BATCHED_VERSION {
            assert_eq!(message_of(version, found()).as_deref(), Some("NONE"));
            let denied = error_result(text("g"), ErrorCode::GroupAuthorizationFailed);
            assert_eq!(message_of(version, denied).as_deref(), Some("GROUP_AUTHORIZATION_FAILED"));
        }
    }
}
