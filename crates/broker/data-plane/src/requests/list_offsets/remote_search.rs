//! Searches the remote records of tiered partitions by timestamp.
//!
//! Remote records precede those that are only local, so a remote match is the first match.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use log::TimestampAndOffset;
use metadata::Image;
use model::{ErrorCode, Timestamp};
use tokio::time::Instant;
use wire::messages::ListOffsetsRequest;

use super::{MAX_TIMESTAMP, reads_batches};
use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;
use crate::partitions::time_search;

/// The result for each tiered partition. `Ok(None)` means that the local log decides. A partition whose search needs a
/// manifest that is not loaded yet is absent.
pub(super) type RemoteSearchResults = BTreeMap<PartitionKey, Result<Option<TimestampAndOffset>, ErrorCode>>;

/// Runs the timestamp searches of `request` that may need the remote storage.
pub(super) async fn search(
    plane: &Arc<PlaneState>,
    image: &Image,
    ctx: &RequestContext,
    request: &ListOffsetsRequest,
) -> RemoteSearchResults {
    let (mut results, received) = (RemoteSearchResults::new(), Instant::now());
    if plane.remote_logs.is_none() {
        return results;
    }
    for topic in &request.topics {
        let searches = topic.partitions.iter().filter(|data| reads_batches(data));
        for data in searches {
            let Some(found) = image.topic(topic.name.as_str()) else { continue };
            let Ok(partition) = plane.find(image, found.id, data.partition_index) else { continue };
            if !partition.peek().settings.topic.remote.is_enabled
                || !ctx.authorize_silently(Operation::Describe, Resource::topic(&topic.name))
            {
                continue;
            }
            let time = (data.timestamp != MAX_TIMESTAMP).then(|| Timestamp::new(data.timestamp));
            match time_search::find(plane, &partition, time, received).await {
                Err(ErrorCode::OffsetNotAvailable) => {}
                found => drop(results.insert(partition.key, found)),
            }
        }
    }
    results
}
