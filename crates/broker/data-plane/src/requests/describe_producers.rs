//! DescribeProducers: the active producers and open transactions of a partition (KIP-664).
//!
//! A hanging transaction, which its coordinator does not know, is visible only here. Tools compare both views
//! and abort it with a marker.

use auth::{Operation, RequestContext, Resource};
use metadata::Image;
use model::{ErrorCode, Offset};
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use wire::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};

use crate::partitions::partition::PartitionError;
use crate::partitions::plane::PlaneState;

const NO_TRANSACTION: i64 = -1;

/// Handles a request.
pub async fn handle(
    plane: std::sync::Arc<PlaneState>,
    ctx: RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let versioned = plane.options.published.get();
    plane.catch_up(&versioned, &request).await;
    let topics = request.topics.into_iter().map(|topic| describe(&plane, &ctx, &versioned.image, topic));
    DescribeProducersResponse::default().with_topics(topics.collect())
}

fn describe(plane: &PlaneState, ctx: &RequestContext, image: &Image, topic: TopicRequest) -> TopicResponse {
    let is_authorized = ctx.authorize(Operation::Read, Resource::topic(&topic.name));
    let registered = image.topic(topic.name.as_str());
    let partitions = topic.partition_indexes.iter().map(|&index| {
        let response = PartitionResponse::default().with_partition_index(index);
        let result = match registered {
            _ if !is_authorized => Err(ErrorCode::TopicAuthorizationFailed),
            Some(registered) => producers(plane, image, registered.id, index),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        };
        match result {
            Ok(producers) => response.with_active_producers(producers),
            Err(code) => response.with_error_code(code.code()),
        }
    });
    let partitions = partitions.collect();
    TopicResponse::default().with_name(topic.name).with_partitions(partitions)
}

fn producers(
    plane: &PlaneState,
    image: &Image,
    topic: model::TopicId,
    index: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let partition = plane.find(image, topic, index)?;
    let state = partition.peek();
    // Any replica responds, because tools also query followers for hanging transactions.
    let log = state.log.as_ref().ok_or_else(|| PartitionError::Offline.code())?;
    let states = log.producers().states().map(|producer| {
        ProducerState::default()
            .with_producer_id(ProducerId(producer.id.get()))
            .with_producer_epoch(i32::from(producer.epoch.get()))
            .with_last_sequence(producer.last_sequence)
            .with_last_timestamp(producer.timestamp.get())
            .with_coordinator_epoch(producer.coordinator_epoch)
            .with_current_txn_start_offset(producer.transaction_start.map_or(NO_TRANSACTION, Offset::get))
    });
    Ok(states.collect())
}
