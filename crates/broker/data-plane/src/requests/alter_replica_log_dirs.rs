//! AlterReplicaLogDirs: starts moving replicas to other log directories of this broker (KIP-113).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use metadata::Image;
use model::ErrorCode;
use wire::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use wire::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, topic};

use crate::partitions::plane::PlaneState;

/// Handles a request. The moves continue after the response.
pub async fn handle(
    plane: Arc<PlaneState>,
    ctx: RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let versioned = plane.options.published.get();
    plane.catch_up(&versioned, &request).await;
    let mut results: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for dir in request.dirs {
        let authorized = ctx.check(Operation::Alter, Resource::CLUSTER);
        let to = authorized.and_then(|()| find_destination(&plane, Path::new(dir.path.as_str())));
        for requested_topic in dir.topics {
            let partition_results = results.entry(requested_topic.name.to_string()).or_default();
            partition_results.extend(requested_topic.partitions.iter().map(|&index| {
                let started = to
                    .and_then(|to| request_move(&plane, &versioned.image, &requested_topic.name, index, to));
                let code = started.err().unwrap_or(ErrorCode::None);
                let result = AlterReplicaLogDirPartitionResult::default().with_partition_index(index);
                result.with_error_code(code.code())
            }));
        }
    }
    let results = results.into_iter().map(|(name, partitions)| {
        AlterReplicaLogDirTopicResult::default().with_topic_name(topic(&name)).with_partitions(partitions)
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}

fn find_destination(plane: &PlaneState, path: &Path) -> Result<usize, ErrorCode> {
    let dir_index = plane.dirs.all.iter().position(|(dir, _)| dir == path);
    let dir_index = dir_index.ok_or(ErrorCode::LogDirNotFound)?;
    if plane.dirs.failed.contains(dir_index) {
        Err(ErrorCode::KafkaStorageError)
    } else if plane.dirs.space.is_cordoned(dir_index) {
        Err(ErrorCode::InvalidReplicaAssignment)
    } else {
        Ok(dir_index)
    }
}

fn request_move(
    plane: &PlaneState,
    image: &Image,
    name: &str,
    index: i32,
    to: usize,
) -> Result<(), ErrorCode> {
    let topic = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    // For compatibility, Kafka still returns the older error code for a missing replica in this API.
    let partition = plane.find(image, topic.id, index).map_err(|code| match code {
        ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
        code => code,
    })?;
    let (current_dir, has_log) = {
        let state = partition.peek();
        (state.dir, state.log.is_some())
    };
    if !has_log {
        return Err(ErrorCode::KafkaStorageError);
    }
    if current_dir == to {
        plane.moves.cancel(partition.key);
    } else {
        plane.moves.request(partition.key, partition.name.clone(), to);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
