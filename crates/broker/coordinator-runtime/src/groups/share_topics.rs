//! Authorizes the topics of AlterShareGroupOffsets and DeleteShareGroupOffsets.

use auth::{Operation, RequestContext, Resource};
use model::ErrorCode;
use wire::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use wire::messages::{AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, StrBytes, TopicName};

/// Kafka's error message for TOPIC_AUTHORIZATION_FAILED.
pub const TOPIC_DENIED: &str = "Topic authorization failed.";

fn is_denied(ctx: &RequestContext, topic: &TopicName) -> bool {
    ctx.check(Operation::Read, Resource::topic(topic)).is_err()
}

/// Removes the topics that the principal may not read, and returns their error results.
pub fn authorize_alter(
    ctx: &RequestContext,
    request: &mut AlterShareGroupOffsetsRequest,
) -> Vec<AlterShareGroupOffsetsResponseTopic> {
    let error_result = |topic: AlterShareGroupOffsetsRequestTopic| {
        let partitions = topic.partitions.iter().map(|partition| {
            AlterShareGroupOffsetsResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
                .with_error_message(Some(StrBytes::from_static_str(TOPIC_DENIED)))
        });
        AlterShareGroupOffsetsResponseTopic::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(partitions.collect())
    };
    request.topics.extract_if(.., |topic| is_denied(ctx, &topic.topic_name)).map(error_result).collect()
}

/// Removes the topics that the principal may not read, and returns their error results.
pub fn authorize_delete(
    ctx: &RequestContext,
    request: &mut DeleteShareGroupOffsetsRequest,
) -> Vec<DeleteShareGroupOffsetsResponseTopic> {
    let denied = request.topics.extract_if(.., |topic| is_denied(ctx, &topic.topic_name));
    let denied = denied.map(|topic| {
        DeleteShareGroupOffsetsResponseTopic::default()
            .with_topic_name(topic.topic_name)
            .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
            .with_error_message(Some(StrBytes::from_static_str(TOPIC_DENIED)))
    });
    denied.collect()
}
