//! Removes the groups and topics that the principal may not describe from responses.
//!
//! Access to a group does not imply access to the topics in its offsets, subscriptions and assignments.

use std::collections::BTreeSet;

use auth::{Operation, RequestContext, Resource};
use model::ErrorCode;
use wire::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use wire::messages::offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponsePartitions};
use wire::messages::streams_group_describe_response::DescribedGroup;
use wire::messages::{
    ConsumerGroupDescribeResponse, DescribeShareGroupOffsetsResponse, GroupId, OffsetFetchRequest,
    OffsetFetchResponse, RequestKind, ResponseKind, ShareGroupDescribeResponse, StreamsGroupDescribeResponse,
    TopicName, WireUuid, text,
};

use crate::groups::share_topics::TOPIC_DENIED;

/// Kafka's error message for a group with topics that the principal may not describe.
const UNAUTHORIZED_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

/// Kafka's corresponding message for a streams group.
const UNAUTHORIZED_STREAMS_TOPICS: &str =
    "The described group uses topics that the client is not authorized to describe.";

/// Returns the groups for which a request fetches all offsets. Unauthorized topics are omitted for these
/// groups, and get an error for groups that name them.
pub fn all_offsets_groups(request: &RequestKind) -> BTreeSet<GroupId> {
    match request {
        RequestKind::OffsetFetch(OffsetFetchRequest { groups, group_id, topics, .. }) => {
            let is_single_group = groups.is_empty() && topics.is_none();
            let all =
                groups.iter().filter(|group| group.topics.is_none()).map(|group| group.group_id.clone());
            all.chain(is_single_group.then(|| group_id.clone())).collect()
        }
        RequestKind::DescribeShareGroupOffsets(request) => {
            let all = request.groups.iter().filter(|group| group.topics.is_none());
            all.map(|group| group.group_id.clone()).collect()
        }
        _ => BTreeSet::new(),
    }
}

/// Removes unauthorized groups and topics from `response`.
pub fn filter_response(
    ctx: &RequestContext,
    all_offsets_groups: &BTreeSet<GroupId>,
    response: &mut ResponseKind,
) {
    if !ctx.is_restricted() {
        return;
    }
    match response {
        ResponseKind::ListGroups(response)
            if !ctx.authorize_silently(Operation::Describe, Resource::CLUSTER) =>
        {
            response
                .groups
                .retain(|it| ctx.authorize_silently(Operation::Describe, Resource::group(&it.group_id)));
        }
        ResponseKind::OffsetFetch(response) => filter_offsets(ctx, all_offsets_groups, response),
        ResponseKind::ConsumerGroupDescribe(response) => filter_consumer_groups(ctx, response),
        ResponseKind::ShareGroupDescribe(response) => filter_share_groups(ctx, response),
        ResponseKind::StreamsGroupDescribe(response) => filter_streams_groups(ctx, response),
        ResponseKind::DescribeShareGroupOffsets(response) => {
            filter_share_offsets(ctx, all_offsets_groups, response);
        }
        _ => {}
    }
}

fn filter_offsets(
    ctx: &RequestContext,
    all_offsets_groups: &BTreeSet<GroupId>,
    response: &mut OffsetFetchResponse,
) {
    let can_describe = |name: &TopicName| ctx.authorize_silently(Operation::Describe, Resource::topic(name));
    let error_code = ErrorCode::TopicAuthorizationFailed.code();
    for group in &mut response.groups {
        let hidden = group.topics.extract_if(.., |topic| !can_describe(&topic.name)).collect::<Vec<_>>();
        if all_offsets_groups.contains(&group.group_id) {
            continue;
        }
        group.topics.extend(hidden.into_iter().map(|mut topic| {
            for partition in &mut topic.partitions {
                *partition = OffsetFetchResponsePartitions::default()
                    .with_partition_index(partition.partition_index)
                    .with_committed_offset(-1)
                    .with_error_code(error_code);
            }
            topic
        }));
    }
    // Before version 8, the response covers a single group.
    let hidden = response.topics.extract_if(.., |topic| !can_describe(&topic.name)).collect::<Vec<_>>();
    if all_offsets_groups.is_empty() {
        response.topics.extend(hidden.into_iter().map(|mut topic| {
            for partition in &mut topic.partitions {
                *partition = OffsetFetchResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_committed_offset(-1)
                    .with_error_code(error_code);
            }
            topic
        }));
    }
}

/// Replaces the members of a consumer group with an error if they use an unauthorized topic.
fn filter_consumer_groups(ctx: &RequestContext, response: &mut ConsumerGroupDescribeResponse) {
    for group in &mut response.groups {
        let mut topics = BTreeSet::new();
        for member in &group.members {
            let assigned =
                member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
            topics
                .extend(member.subscribed_topic_names.iter().chain(assigned.map(|topic| &topic.topic_name)));
        }
        if has_unauthorized_topic(ctx, &topics) {
            group.members.clear();
            group.error_code = ErrorCode::TopicAuthorizationFailed.code();
            group.error_message = Some(text(UNAUTHORIZED_TOPICS));
        }
    }
}

/// Replaces the members of a share group with an error if they use an unauthorized topic.
fn filter_share_groups(ctx: &RequestContext, response: &mut ShareGroupDescribeResponse) {
    for group in &mut response.groups {
        let mut topics = BTreeSet::new();
        for member in &group.members {
            let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
            topics.extend(member.subscribed_topic_names.iter().chain(assigned));
        }
        if has_unauthorized_topic(ctx, &topics) {
            group.members.clear();
            group.error_code = ErrorCode::TopicAuthorizationFailed.code();
            group.error_message = Some(text(UNAUTHORIZED_TOPICS));
        }
    }
}

/// Replaces the description of a streams group with an error if its topology uses an unauthorized topic.
fn filter_streams_groups(ctx: &RequestContext, response: &mut StreamsGroupDescribeResponse) {
    for group in &mut response.groups {
        let subtopologies =
            group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        let topics = subtopologies.flat_map(|it| {
            let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
            let named = it.source_topics.iter().chain(&it.repartition_sink_topics);
            named.chain(internal.map(|info| &info.name))
        });
        if has_unauthorized_topic(ctx, &topics.collect()) {
            *group = DescribedGroup {
                group_id: group.group_id.clone(),
                error_code: ErrorCode::TopicAuthorizationFailed.code(),
                error_message: Some(text(UNAUTHORIZED_STREAMS_TOPICS)),
                ..Default::default()
            };
        }
    }
}

fn has_unauthorized_topic(ctx: &RequestContext, topics: &BTreeSet<&TopicName>) -> bool {
    topics.iter().any(|topic| !ctx.authorize(Operation::Describe, Resource::topic(topic)))
}

fn filter_share_offsets(
    ctx: &RequestContext,
    all_offsets_groups: &BTreeSet<GroupId>,
    response: &mut DescribeShareGroupOffsetsResponse,
) {
    let can_describe = |name: &TopicName| ctx.authorize_silently(Operation::Describe, Resource::topic(name));
    for group in &mut response.groups {
        let hidden =
            group.topics.extract_if(.., |topic| !can_describe(&topic.topic_name)).collect::<Vec<_>>();
        if all_offsets_groups.contains(&group.group_id) {
            continue;
        }
        group.topics.extend(hidden.into_iter().map(|mut topic| {
            topic.topic_id = WireUuid::nil();
            for partition in &mut topic.partitions {
                *partition = DescribeShareGroupOffsetsResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
                    .with_error_message(Some(text(TOPIC_DENIED)));
            }
            topic
        }));
    }
}
