//! OffsetForLeaderEpoch: the end offset of an epoch in the leader's log (KIP-101, KIP-320).

use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use metadata::Image;
use model::{ErrorCode, LeaderEpoch, Offset};
use wire::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use wire::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// Handles a request.
pub async fn handle(
    plane: Arc<PlaneState>,
    ctx: RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let versioned = plane.options.published.get();
    plane.catch_up(&versioned, &request).await;
    let is_node = ctx.authorize_silently(Operation::ClusterAction, Resource::CLUSTER);
    let topics = request.topics.into_iter().map(|topic| {
        let is_authorized = is_node || ctx.authorize(Operation::Describe, Resource::topic(&topic.topic));
        let partitions = topic.partitions.iter().map(|data| match is_authorized {
            true => end_offset_response(&plane, &versioned.image, &topic.topic, data),
            false => unknown(data).with_error_code(ErrorCode::TopicAuthorizationFailed.code()),
        });
        let partitions = partitions.collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

fn unknown(data: &OffsetForLeaderPartition) -> EpochEndOffset {
    EpochEndOffset::default().with_partition(data.partition).with_leader_epoch(-1).with_end_offset(-1)
}

fn end_offset_response(
    plane: &PlaneState,
    image: &Image,
    topic: &str,
    data: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let response = unknown(data);
    let resolved = match image.topic(topic) {
        Some(resolved) => plane.find(image, resolved.id, data.partition),
        None => Err(ErrorCode::UnknownTopicOrPartition),
    };
    match resolved.and_then(|partition| epoch_end(&partition, data)) {
        Ok(Some((epoch, end))) => response.with_leader_epoch(epoch.get()).with_end_offset(end.get()),
        Ok(None) => response,
        Err(code) => response.with_error_code(code.code()),
    }
}

/// Returns `None` if the epoch is invalid or newer than the leader's log.
fn epoch_end(
    partition: &Partition,
    data: &OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let mut state = partition.write();
    let current = LeaderEpoch::from_wire(data.current_leader_epoch);
    let (log, _) = state.as_leader_in(current).map_err(|error| error.code())?;
    let requested = LeaderEpoch::from_wire(data.leader_epoch);
    let valid = requested.filter(|&requested| log.latest_epoch().is_some_and(|last| requested <= last));
    let Some(requested) = valid else { return Ok(None) };
    let (local_end, start) = (log.end_offset_for_epoch(requested), log.start_offset());
    // The manifest may have epochs from before the local log.
    Ok(Some(local_end.or_else(|| state.remote_epoch_end(requested)).unwrap_or((requested, start))))
}
