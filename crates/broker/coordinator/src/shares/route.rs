//! Routes share state requests to shards, joins their responses and builds error responses.
//!
//! Each partition of a group has its own shard, so every request is split.

use std::collections::BTreeMap;

use model::ErrorCode;
use wire::messages::{RequestKind, ResponseKind, from_wire_uuid};

use crate::route::Route;
use crate::shares::key::ShareCoordinatorKey;

/// Defines the functions for all five share state APIs, whose messages have the same structure.
macro_rules! share_state_apis {
    ($($api:ident)*) => {
        /// Returns the route of `request` for a `__share_group_state` with `partitions` partitions, or `None`
        /// if it is not a share state request.
        pub fn route(request: &RequestKind, partitions: i32) -> Option<Route> {
            Some(match request {
                $(RequestKind::$api(request) => {
                    let mut parts = BTreeMap::new();
                    for topic in &request.topics {
                        for data in &topic.partitions {
                            let (group, partition) = (request.group_id.as_str().into(), data.partition);
                            let key = ShareCoordinatorKey { group, topic: from_wire_uuid(topic.topic_id), partition };
                            let part = parts
                                .entry(key.shard(partitions))
                                .or_insert_with(|| request.clone().with_topics(Vec::new()));
                            if part.topics.last().is_none_or(|last| last.topic_id != topic.topic_id) {
                                part.topics.push(topic.clone().with_partitions(Vec::new()));
                            }
                            let of_topic = part.topics.last_mut().expect("a topic was added above");
                            of_topic.partitions.push(data.clone());
                        }
                    }
                    Route::Parts(parts.into_iter().map(|(at, part)| (at, part.into())).collect())
                })*
                wire::other_requests!(ShareStates) => return None,
            })
        }

        /// Returns an empty response, as Kafka does, for a request without a group, without topics, or with a
        /// topic without partitions.
        pub fn empty_response(request: &RequestKind) -> Option<ResponseKind> {
            match request {
                $(RequestKind::$api(request) => {
                    let is_empty = request.group_id.is_empty()
                        || request.topics.is_empty()
                        || request.topics.iter().any(|topic| topic.partitions.is_empty());
                    is_empty.then(|| ResponseKind::$api(Default::default()))
                })*
                _ => None,
            }
        }

        /// Merges the response to one part of a request into that of another.
        pub fn join(response: &mut ResponseKind, part: ResponseKind) {
            match (response, part) {
                $((ResponseKind::$api(all), ResponseKind::$api(part)) => {
                    for topic in part.results {
                        match all.results.iter_mut().find(|existing| existing.topic_id == topic.topic_id) {
                            Some(existing) => existing.partitions.extend(topic.partitions),
                            None => all.results.push(topic),
                        }
                    }
                })*
                (all, part) => unreachable!("cannot join responses of different APIs: {all:?} and {part:?}"),
            }
        }

        /// Sets the error `code` on all partitions of a response that do not have an error yet.
        pub(super) fn set_error(response: &mut ResponseKind, code: ErrorCode) {
            match response {
                $(ResponseKind::$api(response) => {
                    let partitions = response.results.iter_mut().flat_map(|topic| &mut topic.partitions);
                    for result in partitions.filter(|result| result.error_code == 0) {
                        let partition = result.partition;
                        *result = Default::default();
                        (result.partition, result.error_code) = (partition, code.code());
                    }
                })*
                other => unreachable!("not a share state response: {:?}", other.api()),
            }
        }
    };
}

share_state_apis! {
    InitializeShareGroupState
    ReadShareGroupState
    WriteShareGroupState
    DeleteShareGroupState
    ReadShareGroupStateSummary
}

/// Returns the error response for `request` in `version`, or `None` if it is not a share state request.
pub fn error_response(request: &RequestKind, version: i16, code: ErrorCode) -> Option<ResponseKind> {
    route(request, 1)?;
    wire::errors::respond(request, version, code, None)
}
