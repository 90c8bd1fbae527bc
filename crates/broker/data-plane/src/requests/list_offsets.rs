//! ListOffsets: the start and end offsets of a log, and the offset for a timestamp.

mod remote_search;

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use log::{LogError, TimestampAndOffset};
use metadata::Image;
use model::{ErrorCode, LeaderEpoch, NodeId, Offset, Timestamp};
use wire::list_offsets::{EARLIEST, LATEST};
use wire::messages::list_offsets_request::ListOffsetsPartition;
use wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::messages::{DEBUGGING_REPLICA_ID, ListOffsetsRequest, ListOffsetsResponse, StrBytes};

use crate::partitions::partition::{Partition, PartitionError, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::requests::list_offsets::remote_search::RemoteSearchResults;

const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LAST_TIERED: i64 = -5;
const FIRST_TO_BE_TIERED: i64 = -6;
/// The first version whose clients understand OFFSET_NOT_AVAILABLE (KIP-207).
const NOT_AVAILABLE_FROM: i16 = 5;
/// The first version with leader epochs in the response.
const EPOCHS_FROM: i16 = 4;

/// The `read_committed` isolation level.
const READ_COMMITTED: i8 = 1;

/// The upper bound of the offsets that the requester may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Isolation {
    /// The log end offset, for followers.
    LogEnd,
    /// The high watermark.
    HighWatermark,
    /// The last stable offset.
    LastStable,
}

/// The result for one partition.
#[derive(Clone, Copy, Debug, Default)]
struct ListedOffset {
    offset: Option<Offset>,
    timestamp: Option<Timestamp>,
    epoch: Option<LeaderEpoch>,
}

/// The error for one partition.
#[derive(Debug, thiserror::Error)]
enum ListOffsetsError {
    #[error("{}", .0.name())]
    Code(ErrorCode),
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

impl ListOffsetsError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Code(code) => *code,
            Self::Partition(error) => error.code(),
        }
    }
}

/// Handles a request. A search by timestamp may read batches, so it runs on a blocking thread.
pub async fn handle(
    plane: Arc<PlaneState>,
    ctx: RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let versioned = plane.options.published.get();
    plane.catch_up(&versioned, &request).await;
    let is_slow = request.topics.iter().flat_map(|topic| &topic.partitions).any(reads_batches);
    let remote_results = remote_search::search(&plane, &versioned.image, &ctx, &request).await;
    let blocking = plane.options.blocking.clone();
    let work = move || list(&plane, &versioned.image, &ctx, request, &remote_results);
    if is_slow { blocking.run(work).await } else { work() }
}

/// Whether the lookup searches batches, and not only the log's bounds.
fn reads_batches(data: &ListOffsetsPartition) -> bool {
    data.timestamp >= 0 || data.timestamp == MAX_TIMESTAMP
}

fn list(
    plane: &PlaneState,
    image: &Image,
    ctx: &RequestContext,
    request: ListOffsetsRequest,
    remote_results: &RemoteSearchResults,
) -> ListOffsetsResponse {
    let version = ctx.version;
    let follower = NodeId::from_wire(request.replica_id.0);
    let isolation = match (follower, request.isolation_level) {
        (Some(_), _) => Isolation::LogEnd,
        (None, READ_COMMITTED) => Isolation::LastStable,
        (None, _) => Isolation::HighWatermark,
    };
    let is_debugging = request.replica_id == DEBUGGING_REPLICA_ID;
    let is_node = is_debugging && ctx.authorize_silently(Operation::ClusterAction, Resource::CLUSTER);
    let mut occurrences: BTreeMap<(StrBytes, i32), u32> = BTreeMap::new();
    for topic in &request.topics {
        let keys = topic.partitions.iter().map(|data| (topic.name.0.clone(), data.partition_index));
        keys.for_each(|name| *occurrences.entry(name).or_default() += 1);
    }
    let topics = request.topics.into_iter().map(|topic| {
        let registered = if is_node { Ok(()) } else { ctx.check(Operation::Describe, Resource::topic(&topic.name)) };
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let registered = registered.and_then(|()| image.topic(topic.name.as_str()).ok_or(unknown));
        let partitions = topic.partitions.iter().filter_map(|data| {
            // A partition that is requested twice gets a single error.
            match occurrences.remove(&(topic.name.0.clone(), data.partition_index))? {
                1 => {}
                _ => {
                    let error = Err(ListOffsetsError::Code(ErrorCode::InvalidRequest));
                    return Some(respond(data.partition_index, version, error));
                }
            }
            let partition = registered.and_then(|registered| plane.find(image, registered.id, data.partition_index));
            let result = partition.map_err(ListOffsetsError::Code).and_then(|partition| {
                if is_debugging && data.timestamp == LATEST {
                    return Ok(replica_log_end(&partition, data)?);
                }
                lookup(plane, &partition, data, version, isolation, remote_results).inspect_err(|error| {
                    if let ListOffsetsError::Partition(PartitionError::Log(LogError::UnexplainedGap { .. })) = error {
                        plane.handle_gap(&partition);
                    } else if error.code() == ErrorCode::KafkaStorageError {
                        tracing::warn!(partition = %partition.name, %error, "cannot search the log for an offset");
                    }
                })
            });
            Some(respond(data.partition_index, version, result))
        });
        let partitions = partitions.collect();
        ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(partitions)
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}

fn respond(
    index: i32,
    version: i16,
    result: Result<ListedOffset, ListOffsetsError>,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default().with_partition_index(index);
    let (code, listed) = match result {
        Ok(listed) => (ErrorCode::None, listed),
        Err(error) => (error.code(), ListedOffset::default()),
    };
    let epoch = listed.epoch.filter(|_| version >= EPOCHS_FROM);
    response
        .with_error_code(code.code())
        .with_offset(listed.offset.map_or(-1, Offset::get))
        .with_timestamp(listed.timestamp.map_or(-1, Timestamp::get))
        .with_leader_epoch(epoch.map_or(-1, LeaderEpoch::get))
}

/// Returns the end of the log in any role. A replica that does not lead returns the epoch of its last record, and
/// ends before its suspect records, where it would truncate as a follower.
fn replica_log_end(
    partition: &Partition,
    data: &ListOffsetsPartition,
) -> Result<ListedOffset, PartitionError> {
    let mut state = partition.peek();
    let leader_epoch = match state.as_leader_in(LeaderEpoch::from_wire(data.current_leader_epoch)) {
        Ok((_, leader)) => Some(leader.leader_epoch()),
        Err(PartitionError::NotLeader) => None,
        Err(error) => return Err(error),
    };
    let log = state.log.as_ref().ok_or(PartitionError::Offline)?;
    let end = log.trusted_end_offset();
    let last = (end > log.start_offset()).then(|| Offset::new(end.get() - 1));
    Ok(ListedOffset {
        offset: Some(end),
        timestamp: None,
        epoch: leader_epoch.or_else(|| log.epoch_at(last?)),
    })
}

fn lookup(
    plane: &PlaneState,
    partition: &Partition,
    data: &ListOffsetsPartition,
    version: i16,
    isolation: Isolation,
    remote_results: &RemoteSearchResults,
) -> Result<ListedOffset, ListOffsetsError> {
    if reads_batches(data) {
        let timestamp = Some(data.timestamp).filter(|&time| time >= 0).map(Timestamp::new);
        partition.prefetch(|outline| outline.prefetch_timestamp(timestamp));
    }
    let mut state = partition.write();
    state.as_leader_in(LeaderEpoch::from_wire(data.current_leader_epoch))?;
    if isolation != Isolation::LogEnd
        && state.settings.topic.remote.is_enabled
        && let Some(result) = lookup_remote(&state, partition.key, data, version, remote_results)?
    {
        return Ok(result);
    }
    let may_skip_oldest =
        isolation != Isolation::LogEnd && data.timestamp != LATEST && state.lacks_oldest_records();
    let (log, leader) = state.as_leader()?;
    if may_skip_oldest {
        log.check_start_decided().map_err(PartitionError::Log)?;
    }
    let visible = match isolation {
        Isolation::LogEnd => log.end_offset(),
        Isolation::HighWatermark => leader.high_watermark(),
        Isolation::LastStable => log.last_stable_offset(leader.high_watermark()),
    };
    // A new leader's high watermark may be below its predecessor's. Responding now could return a lower
    // offset than a consumer has already seen.
    let is_behind = isolation != Isolation::LogEnd && leader.high_watermark() < leader.epoch_start();
    let listed_at = |offset: Offset, epoch| ListedOffset { offset: Some(offset), timestamp: None, epoch };
    let failed = |error| {
        plane.suspect_error(partition.key, &error);
        PartitionError::Log(error)
    };
    match data.timestamp {
        LATEST if is_behind => Err(not_available(version)),
        LATEST => Ok(listed_at(visible, Some(leader.leader_epoch()))),
        EARLIEST | EARLIEST_LOCAL => {
            let start = log.start_offset();
            Ok(listed_at(start, log.epoch_at(start)))
        }
        MAX_TIMESTAMP => {
            let hit = log.find_max_timestamp().map_err(failed)?;
            Ok(hit.filter(|hit| hit.offset < visible).map(from_search_result).unwrap_or_default())
        }
        LAST_TIERED | FIRST_TO_BE_TIERED => Ok(ListedOffset::default()),
        timestamp if timestamp >= 0 => {
            let hit = log.find_timestamp(Timestamp::new(timestamp)).map_err(failed)?;
            match hit.filter(|hit| hit.offset < visible) {
                Some(hit) => Ok(from_search_result(hit)),
                None if is_behind => Err(not_available(version)),
                None => Ok(ListedOffset::default()),
            }
        }
        _ => Err(ListOffsetsError::Code(ErrorCode::UnsupportedVersion)),
    }
}

/// Returns the result for a tiered partition, or `None` if the local log decides. Followers see only the
/// local log.
fn lookup_remote(
    state: &PartitionState,
    key: PartitionKey,
    data: &ListOffsetsPartition,
    version: i16,
    remote_results: &RemoteSearchResults,
) -> Result<Option<ListedOffset>, ListOffsetsError> {
    let manifest = state.loaded_manifest().map(|office| office.manifest.clone());
    let is_unsearched = reads_batches(data) && !remote_results.contains_key(&key);
    let needs_start = data.timestamp == EARLIEST || is_unsearched;
    if needs_start && (!state.is_log_start_known() || (is_unsearched && manifest.is_some())) {
        state.remote.schedule();
        return Err(not_available(version));
    }
    let end = manifest.as_ref().and_then(|manifest| manifest.end());
    let epoch = |offset| {
        let remote_results =
            manifest.as_ref().filter(|_| end > Some(offset)).and_then(|it| it.epochs().epoch_at(offset));
        remote_results.or_else(|| state.log.as_ref()?.epoch_at(offset))
    };
    let listed_at =
        |offset: Offset| ListedOffset { offset: Some(offset), timestamp: None, epoch: epoch(offset) };
    Ok(match data.timestamp {
        EARLIEST => Some(listed_at(state.log_start_offset())),
        LAST_TIERED => {
            Some(end.map_or_else(ListedOffset::default, |end| listed_at(Offset::new(end.get() - 1))))
        }
        FIRST_TO_BE_TIERED => Some(listed_at(end.unwrap_or_else(|| state.log_start_offset()))),
        _ => match remote_results.get(&key) {
            Some(Err(code)) => return Err(ListOffsetsError::Code(*code)),
            Some(Ok(hit)) => hit.map(from_search_result),
            None => None,
        },
    })
}

/// Returns the error for a new leader that cannot determine the offset yet.
fn not_available(version: i16) -> ListOffsetsError {
    let is_supported = version >= NOT_AVAILABLE_FROM;
    ListOffsetsError::Code(if is_supported {
        ErrorCode::OffsetNotAvailable
    } else {
        ErrorCode::LeaderNotAvailable
    })
}

fn from_search_result(hit: TimestampAndOffset) -> ListedOffset {
    ListedOffset { offset: Some(hit.offset), timestamp: Some(hit.timestamp), epoch: Some(hit.epoch) }
}
