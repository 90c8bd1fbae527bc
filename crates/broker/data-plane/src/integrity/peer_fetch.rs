//! Reads a replica on Kafka or release 0.4, which lack the private operations, with a Fetch request.

use std::time::Duration;

use bytes::Bytes;
use model::{ErrorCode, Offset};
use net::Connection;
use records::batch::Batches;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{BrokerId, FetchRequest, ResponseKind, topic};

use crate::partitions::partition::PartitionKey;

/// The size of one read, unless its first batch is larger.
pub const READ_BYTES: usize = 1 << 20;
pub const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The last version with topic names, which every supported release has.
const FETCH_VERSION: i16 = 12;
/// Kafka serves this replica ID in any role, and does not take it for a follower.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// Whole batches, and the offset up to which they are complete.
pub type FetchedBatches = (Bytes, Offset);

/// Returns the first committed batches from `start` on, or none if the replica lacks that offset.
pub async fn fetch(
    connection: &Connection,
    name: &str,
    key: PartitionKey,
    start: Offset,
) -> Result<FetchedBatches, String> {
    let partition = FetchPartition::default()
        .with_partition(key.1.get())
        .with_current_leader_epoch(-1)
        .with_fetch_offset(start.get())
        .with_partition_max_bytes(READ_BYTES as i32);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(DEBUGGING_REPLICA_ID))
        .with_min_bytes(1)
        .with_max_wait_ms(500)
        .with_max_bytes(READ_BYTES as i32)
        .with_session_epoch(-1)
        .with_topics(vec![FetchTopic::default().with_topic(topic(name)).with_partitions(vec![partition])]);
    let ResponseKind::Fetch(response) =
        Box::pin(connection.send(FETCH_VERSION, request, READ_TIMEOUT)).await.map_err(|it| it.to_string())?
    else {
        return Err("unexpected response type".to_owned());
    };
    let data = response.responses.into_iter().flat_map(|it| it.partitions).next().unwrap_or_default();
    match ErrorCode::from_code(data.error_code) {
        ErrorCode::None => Ok(valid_prefix(&data.records.unwrap_or_default(), Offset::new(i64::MAX))),
        ErrorCode::OffsetOutOfRange => Ok((Bytes::new(), start)),
        code => Err(code.to_string()),
    }
}

/// Returns the leading batches that are whole, have a valid CRC, and are below `limit`.
pub fn valid_prefix(bytes: &Bytes, limit: Offset) -> FetchedBatches {
    let (len, end) = Batches::new(bytes)
        .map_while(Result::ok)
        .take_while(|it| it.check_crc().is_ok() && it.header.next_offset() <= limit)
        .fold((0, Offset::ZERO), |(len, _), it| (len + it.header.size_bytes, it.header.next_offset()));
    (bytes.slice(..len), end)
}
