//! Resolves and authorizes the topics of group requests before they reach a shard.
//!
//! As in Kafka, an unknown or unauthorized partition gets its own error code, and the other partitions are
//! passed on. A commit with no partition left does not reach a shard. From version 10 on, requests identify
//! topics by ID, and this module resolves them to names.

use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use cluster_link::VersionedImage;
use metadata::Image;
use model::{ErrorCode, PartitionIndex};
use wire::api::{OFFSET_TOPIC_IDS_FROM, TXN_OFFSET_TOPIC_IDS_FROM};
use wire::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponseTopic;
use wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use wire::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use wire::messages::offset_fetch_response::{OffsetFetchResponsePartitions, OffsetFetchResponseTopics};
use wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use wire::messages::{
    GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetFetchRequest,
    OffsetFetchResponse, RequestKind, ResponseKind, TopicName, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse, WireUuid, from_wire_uuid, to_wire_uuid, topic,
};

use crate::groups::share_topics;

/// The post-processing of a shard's response.
pub enum PostProcess {
    /// No change.
    AsIs,
    /// Add the rejected partitions of an OffsetCommit.
    Commit(Vec<OffsetCommitResponseTopic>),
    /// Add topic IDs to an OffsetFetch response, and each group's unknown IDs.
    Fetch(Arc<VersionedImage>, Vec<(GroupId, Vec<OffsetFetchResponseTopics>)>),
    /// Add the rejected partitions of a TxnOffsetCommit.
    CommitInTransaction(Vec<TxnOffsetCommitResponseTopic>),
    /// Add the rejected partitions of an OffsetDelete.
    Delete(Vec<OffsetDeleteResponseTopic>),
    /// Add the denied topics of an AlterShareGroupOffsets.
    AlterShares(Vec<AlterShareGroupOffsetsResponseTopic>),
    /// Add the denied topics of a DeleteShareGroupOffsets.
    DeleteShares(Vec<DeleteShareGroupOffsetsResponseTopic>),
    /// Add the authorized operations of each group.
    Operations,
    /// Clear the groups of a ListGroups response that has an error.
    List,
}

/// Returns the part of a request that goes to the shards, if any, and the post-processing of the response.
pub fn resolve(
    versioned: &Arc<VersionedImage>,
    ctx: &RequestContext,
    request: RequestKind,
) -> (Option<RequestKind>, PostProcess) {
    let image = &versioned.image;
    match request {
        RequestKind::OffsetFetch(mut request) if ctx.version >= OFFSET_TOPIC_IDS_FROM => {
            let unknown = resolve_fetch(image, &mut request);
            (Some(request.into()), PostProcess::Fetch(versioned.clone(), unknown))
        }
        RequestKind::OffsetCommit(request) => {
            let (request, rejected) = resolve_commit(image, ctx, request);
            (request.map(Into::into), PostProcess::Commit(rejected))
        }
        RequestKind::TxnOffsetCommit(request) => {
            let (request, rejected) = resolve_txn_commit(image, ctx, request);
            (request.map(Into::into), PostProcess::CommitInTransaction(rejected))
        }
        RequestKind::OffsetDelete(request) => {
            let (request, rejected) = resolve_delete(image, ctx, request);
            // Submit the request even if no topic is left, because a group error takes precedence.
            (Some(request.into()), PostProcess::Delete(rejected))
        }
        RequestKind::DescribeGroups(request) if request.include_authorized_operations => {
            (Some(request.into()), PostProcess::Operations)
        }
        RequestKind::ConsumerGroupDescribe(request) if request.include_authorized_operations => {
            (Some(request.into()), PostProcess::Operations)
        }
        RequestKind::ShareGroupDescribe(request) if request.include_authorized_operations => {
            (Some(request.into()), PostProcess::Operations)
        }
        RequestKind::StreamsGroupDescribe(request) if request.include_authorized_operations => {
            (Some(request.into()), PostProcess::Operations)
        }
        RequestKind::AlterShareGroupOffsets(mut request) => {
            let rejected = share_topics::authorize_alter(ctx, &mut request);
            (Some(request.into()), PostProcess::AlterShares(rejected))
        }
        RequestKind::DeleteShareGroupOffsets(mut request) => {
            let rejected = share_topics::authorize_delete(ctx, &mut request);
            (Some(request.into()), PostProcess::DeleteShares(rejected))
        }
        RequestKind::ListGroups(request) => (Some(request.into()), PostProcess::List),
        request => (Some(request), PostProcess::AsIs),
    }
}

impl PostProcess {
    /// Returns the response of a request whose partitions were all rejected.
    pub fn into_response(self) -> ResponseKind {
        match self {
            Self::Commit(rejected) => OffsetCommitResponse::default().with_topics(rejected).into(),
            Self::CommitInTransaction(rejected) => {
                TxnOffsetCommitResponse::default().with_topics(rejected).into()
            }
            Self::AsIs
            | Self::Operations
            | Self::List
            | Self::Fetch(..)
            | Self::Delete(_)
            | Self::AlterShares(_)
            | Self::DeleteShares(_) => unreachable!("only commits can have no partition left"),
        }
    }

    /// Applies the post-processing to a shard's response.
    pub fn apply(self, mut response: ResponseKind, ctx: &RequestContext) -> ResponseKind {
        match (self, &mut response) {
            (Self::Commit(rejected), ResponseKind::OffsetCommit(response)) if !rejected.is_empty() => {
                merge(
                    &mut response.topics,
                    rejected,
                    |one, other| (&one.name, one.topic_id) == (&other.name, other.topic_id),
                    |existing, topic| existing.partitions.extend(topic.partitions),
                );
            }
            (Self::CommitInTransaction(rejected), ResponseKind::TxnOffsetCommit(response)) => {
                merge(
                    &mut response.topics,
                    rejected,
                    |one, other| (&one.name, one.topic_id) == (&other.name, other.topic_id),
                    |existing, topic| existing.partitions.extend(topic.partitions),
                );
            }
            (Self::Fetch(versioned, unknown), ResponseKind::OffsetFetch(response)) => {
                add_ids(&versioned.image, response, unknown);
            }
            (Self::Delete(rejected), ResponseKind::OffsetDelete(response))
                if response.error_code == 0 && !rejected.is_empty() =>
            {
                merge(
                    &mut response.topics,
                    rejected,
                    |one, other| one.name == other.name,
                    |existing, topic| existing.partitions.extend(topic.partitions),
                );
            }
            (Self::Operations, response) => add_operations(response, ctx),
            (Self::AlterShares(rejected), ResponseKind::AlterShareGroupOffsets(response))
                if response.error_code == 0 =>
            {
                response.responses.extend(rejected);
            }
            (Self::DeleteShares(rejected), ResponseKind::DeleteShareGroupOffsets(response))
                if response.error_code == 0 =>
            {
                response.responses.extend(rejected);
            }
            (Self::List, ResponseKind::ListGroups(response)) if response.error_code != 0 => {
                response.groups.clear();
            }
            _ => {}
        }
        response
    }
}

/// Returns a function that gives the error, if any, of a partition of `topic`. `topic` is `None` for an
/// unknown topic ID.
fn partition_validator(
    image: &Image,
    ctx: &RequestContext,
    topic: Option<&str>,
) -> impl Fn(i32) -> Option<ErrorCode> {
    let topic_error = match topic {
        Some(topic) => ctx.check(Operation::Read, Resource::topic(topic)).err(),
        None => Some(ErrorCode::UnknownTopicId),
    };
    let existing = topic.and_then(|topic| image.topic(topic));
    move |partition| {
        let partition = existing.and_then(|topic| topic.partition(PartitionIndex::new(partition)));
        topic_error.or_else(|| partition.is_none().then_some(ErrorCode::UnknownTopicOrPartition))
    }
}

/// Removes the partitions that have an error, and returns their results.
fn remove_invalid<P, A>(
    partitions: &mut Vec<P>,
    index: impl Fn(&P) -> i32,
    validate: impl Fn(i32) -> Option<ErrorCode>,
    error_result: impl Fn(i32, i16) -> A,
) -> Vec<A> {
    let mut results = Vec::new();
    partitions.retain(|partition| {
        let index = index(partition);
        let code = validate(index);
        results.extend(code.map(|code| error_result(index, code.code())));
        code.is_none()
    });
    results
}

/// Sets `name` to the name of the topic with `id`. Returns whether the topic exists.
fn resolve_name(image: &Image, id: WireUuid, name: &mut TopicName) -> bool {
    let existing = image.topic_by_id(from_wire_uuid(id));
    if let Some(existing) = existing {
        *name = topic(existing.name.as_str());
    }
    existing.is_some()
}

/// Resolves the topic IDs of an OffsetFetch. Removes unknown IDs and returns their error results by group.
fn resolve_fetch(
    image: &Image,
    request: &mut OffsetFetchRequest,
) -> Vec<(GroupId, Vec<OffsetFetchResponseTopics>)> {
    let mut unknown = Vec::new();
    for group in &mut request.groups {
        let mut missing = Vec::new();
        if let Some(topics) = &mut group.topics {
            topics.retain_mut(|requested| {
                let exists = resolve_name(image, requested.topic_id, &mut requested.name);
                if !exists {
                    let rejected = requested.partition_indexes.iter().map(|&index| {
                        OffsetFetchResponsePartitions::default()
                            .with_partition_index(index)
                            .with_committed_offset(-1)
                            .with_error_code(ErrorCode::UnknownTopicId.code())
                    });
                    let result = OffsetFetchResponseTopics::default().with_topic_id(requested.topic_id);
                    missing.push(result.with_partitions(rejected.collect()));
                }
                exists
            });
        }
        if !missing.is_empty() {
            unknown.push((group.group_id.clone(), missing));
        }
    }
    unknown
}

/// Adds the IDs of topics that were committed by name, and the results for unknown IDs. Drops topics that no
/// longer exist, because they have no ID.
fn add_ids(
    image: &Image,
    response: &mut OffsetFetchResponse,
    unknown: Vec<(GroupId, Vec<OffsetFetchResponseTopics>)>,
) {
    for group in &mut response.groups {
        group.topics.retain_mut(|topic| {
            if topic.topic_id.is_nil()
                && let Some(existing) = image.topic(&topic.name)
            {
                topic.topic_id = to_wire_uuid(existing.id);
            }
            !topic.topic_id.is_nil()
        });
    }
    for (id, missing) in unknown {
        let mut groups = response.groups.iter_mut();
        if let Some(group) = groups.find(|group| group.group_id == id && group.error_code == 0) {
            group.topics.extend(missing);
        }
    }
}

/// Puts the rejected partitions before those that the shard returned, grouped by topic.
fn merge<T>(
    results: &mut Vec<T>,
    rejected: Vec<T>,
    is_same: impl Fn(&T, &T) -> bool,
    join: impl Fn(&mut T, T),
) {
    for topic in std::mem::replace(results, rejected) {
        match results.iter_mut().find(|existing| is_same(existing, &topic)) {
            Some(existing) => join(existing, topic),
            None => results.push(topic),
        }
    }
}

fn resolve_commit(
    image: &Image,
    ctx: &RequestContext,
    mut request: OffsetCommitRequest,
) -> (Option<OffsetCommitRequest>, Vec<OffsetCommitResponseTopic>) {
    let mut rejected = Vec::new();
    let by_id = ctx.version >= OFFSET_TOPIC_IDS_FROM;
    request.topics.retain_mut(|topic| {
        let is_known = !by_id || resolve_name(image, topic.topic_id, &mut topic.name);
        let validate = partition_validator(image, ctx, is_known.then_some(topic.name.as_str()));
        let invalid = remove_invalid(
            &mut topic.partitions,
            |it| it.partition_index,
            validate,
            |index, code| {
                OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code)
            },
        );
        if !invalid.is_empty() {
            let result = OffsetCommitResponseTopic::default().with_name(topic.name.clone());
            rejected.push(result.with_topic_id(topic.topic_id).with_partitions(invalid));
        }
        !topic.partitions.is_empty()
    });
    ((!request.topics.is_empty()).then_some(request), rejected)
}

fn resolve_txn_commit(
    image: &Image,
    ctx: &RequestContext,
    mut request: TxnOffsetCommitRequest,
) -> (Option<TxnOffsetCommitRequest>, Vec<TxnOffsetCommitResponseTopic>) {
    let mut rejected = Vec::new();
    let by_id = ctx.version >= TXN_OFFSET_TOPIC_IDS_FROM;
    request.topics.retain_mut(|topic| {
        let is_known = !by_id || resolve_name(image, topic.topic_id, &mut topic.name);
        let validate = partition_validator(image, ctx, is_known.then_some(topic.name.as_str()));
        let invalid = remove_invalid(
            &mut topic.partitions,
            |it| it.partition_index,
            validate,
            |index, code| {
                TxnOffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code)
            },
        );
        if !invalid.is_empty() {
            let result = TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone());
            rejected.push(result.with_topic_id(topic.topic_id).with_partitions(invalid));
        }
        !topic.partitions.is_empty()
    });
    ((!request.topics.is_empty()).then_some(request), rejected)
}

fn resolve_delete(
    image: &Image,
    ctx: &RequestContext,
    mut request: OffsetDeleteRequest,
) -> (OffsetDeleteRequest, Vec<OffsetDeleteResponseTopic>) {
    let mut rejected = Vec::new();
    request.topics.retain_mut(|topic| {
        let validate = partition_validator(image, ctx, Some(&topic.name));
        let invalid = remove_invalid(
            &mut topic.partitions,
            |it| it.partition_index,
            validate,
            |index, code| {
                OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(code)
            },
        );
        if !invalid.is_empty() {
            rejected.push(
                OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(invalid),
            );
        }
        !topic.partitions.is_empty()
    });
    (request, rejected)
}

/// Adds the principal's authorized operations to each described group.
fn add_operations(response: &mut ResponseKind, ctx: &RequestContext) {
    let add = |code: i16, id: &GroupId, operations: &mut i32| {
        if code == 0 {
            *operations = ctx.authorized_operations(Resource::group(id));
        }
    };
    macro_rules! add_to_all {
        ($response:expr) => {
            for group in &mut $response.groups {
                add(group.error_code, &group.group_id, &mut group.authorized_operations);
            }
        };
    }
    match response {
        ResponseKind::DescribeGroups(response) if ctx.version >= 3 => add_to_all!(response),
        ResponseKind::ConsumerGroupDescribe(response) => add_to_all!(response),
        ResponseKind::ShareGroupDescribe(response) => add_to_all!(response),
        ResponseKind::StreamsGroupDescribe(response) => add_to_all!(response),
        _ => {}
    }
}
