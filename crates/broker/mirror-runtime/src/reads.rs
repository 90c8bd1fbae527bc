//! Reads records from a broker of the source, and compares them with local ones.

use std::ops::Range;
use std::time::Duration;

use client::Destination;
use client::fetch::request::{self, PartitionRequest, Responses};
use data_plane::LeaderHandle;
use mirror::compare::{Comparison, compare};
use model::{ErrorCode, Offset, TopicPartition};
use tokio::time::sleep;
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchRequest, FetchResponse, to_wire_uuid};

use crate::source::{Route, Source, text};

/// The largest response that is requested.
pub(crate) const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// The longest throttle time that is honored.
const THROTTLE_MAX: Duration = Duration::from_secs(60);
/// The fetches for one comparison. A throttled one has no records.
const COMPARISON_ATTEMPTS: usize = 10;

/// One partition of a fetch.
pub(crate) struct Read<'a> {
    pub(crate) name: &'a TopicPartition,
    pub(crate) route: &'a Route,
    pub(crate) offset: Offset,
}

/// Connects to the broker at which `source` starts, and returns the version of its fetches.
pub(crate) async fn fetch_version(source: &mut Source) -> Result<i16, String> {
    source.brokers.client.version_for(Destination::Any, &FetchRequest::default().into()).await.map_err(text)
}

/// Builds a fetch without a session.
pub(crate) fn fetch_request(
    version: i16,
    reads: &[Read<'_>],
    bytes_max: usize,
    wait: Duration,
) -> FetchRequest {
    let partitions = reads.iter().map(|it| PartitionRequest {
        topic: (it.name.topic.as_str(), to_wire_uuid(it.route.topic_id)),
        partition: it.name.partition.get(),
        offset: it.offset.get(),
        last_epoch: -1,
        max_bytes: RESPONSE_BYTES_MAX as i32,
    });
    let mut request = request::build(version, &Vec::from_iter(partitions), wait, false)
        .with_max_bytes(bytes_max.min(RESPONSE_BYTES_MAX) as i32);
    for (partition, read) in request.topics.iter_mut().flat_map(|it| &mut it.partitions).zip(reads) {
        partition.current_leader_epoch = read.route.leader_epoch;
    }
    request
}

/// Sends a fetch, and waits for as long as the source throttles the connection.
pub(crate) async fn send(source: &mut Source, request: FetchRequest) -> Result<FetchResponse, String> {
    let response = source.brokers.client.call(Destination::Any, request).await.map_err(text)?;
    client::Resource::Cluster.check("fetch from the source", response.error_code, None).map_err(text)?;
    if let Ok(throttle_ms @ 1..) = u64::try_from(response.throttle_time_ms) {
        sleep(Duration::from_millis(throttle_ms).min(THROTTLE_MAX)).await;
    }
    Ok(response)
}

/// Fetches one partition outside the session, without waiting for records.
pub(crate) async fn read_one(
    source: &mut Source,
    (handle, route): (&LeaderHandle, &Route),
    offset: Offset,
    bytes_max: usize,
) -> Result<Option<PartitionData>, String> {
    let reads = [Read { name: handle.name(), route, offset }];
    let request = fetch_request(fetch_version(source).await?, &reads, bytes_max, Duration::ZERO);
    Ok(Responses::new(send(source, request).await?).take(&handle.name().into(), to_wire_uuid(route.topic_id)))
}

/// Compares about `bytes_max` bytes from the start of `range`, which must not be below the source's log start offset.
pub(crate) async fn compare_once(
    source: &mut Source,
    (handle, route): (&LeaderHandle, &Route),
    range: Range<Offset>,
    bytes_max: usize,
) -> Result<Comparison, String> {
    let local = handle.read_with_remote(range.start, bytes_max).await?;
    for _ in 0..COMPARISON_ATTEMPTS {
        let Some(data) = read_one(source, (handle, route), range.start, bytes_max).await? else { continue };
        let theirs = match ErrorCode::from_code(data.error_code) {
            ErrorCode::None => data.records.unwrap_or_default(),
            ErrorCode::OffsetOutOfRange => Default::default(),
            code => return Err(format!("the source returns {}", code.name())),
        };
        if !theirs.is_empty() || data.error_code != 0 || data.high_watermark <= range.start.get() {
            return handle
                .blocking()
                .run(move || compare(&local, &theirs, range))
                .await
                .map_err(|error| format!("a batch is corrupt: {error}"));
        }
    }
    Err(format!("the source returns no records at offset {}", range.start))
}
