//! `/api/v1/records/produce`: writes one record with `acks=all`.
//!
//! Each record has a producer id of its own, so the leader recognizes a retry. The node remembers that id for a
//! `request_id`, so the leader also recognizes a request that the client repeats.

use std::collections::VecDeque;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use client::RETRY_BACKOFF;
use locks::Mutex;
use model::{ErrorCode, LeaderEpoch, Offset};
use net::{Clock, SystemClock};
use records::batch::{BatchBuilder, BatchProducer, NewRecord};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use tools::failure::CommandResult;
use tools::legacy::unexpected_response;
use tools::produce::partitioner;
use tools::produce::sequences::Sequences;
use tools::record_encoding::Encoding;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::produce_response::PartitionProduceResponse;
use wire::messages::{ProduceRequest, ResponseKind, topic};

use super::limits::lock;
use super::reader::TopicReader;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::int64::Int64;
use crate::policy::Capability;
use crate::state::Console;

/// The time for which the leader may wait for replication.
const ACKS_TIMEOUT_MS: i32 = 12_000;
/// The time for which retriable errors are retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of requests whose producers are remembered.
const REMEMBERED_MAX: usize = 1_000;
/// The first Produce version that identifies topics by id.
const FIRST_TOPIC_ID_VERSION: i16 = 13;

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRecordRequest {
    topic: String,
    partition: Option<i32>,
    key: Option<Input>,
    /// Required even if it is null, so that an omission does not write a tombstone.
    #[serde(deserialize_with = "Option::deserialize")]
    value: Option<Input>,
    #[serde(default)]
    headers: Vec<InputHeader>,
    request_id: Option<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct InputHeader {
    key: String,
    value: Option<Input>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Input {
    text: String,
    encoding: Option<String>,
}

#[derive(Serialize)]
pub(super) struct Produced {
    partition: i32,
    /// `None` if the leader recognized a duplicate and did not return its offset.
    offset: Option<Int64>,
}

/// The producer and the partition of a record.
type Assignment = (BatchProducer, i32);

/// The assignments of the latest requests with an id, by a hash of the user and the request.
#[derive(Default)]
struct RecentRequests(Mutex<VecDeque<([u8; 32], Assignment)>>);

pub(super) async fn post(
    State(console): State<Console>,
    caller: Caller,
    Json(request): Json<NewRecordRequest>,
) -> ApiResult<Json<Produced>> {
    caller.require(Capability::Change)?;
    if model::is_internal_topic(&request.topic) {
        let cause = "it is an internal topic, which only the brokers may write";
        return Err(ApiError::invalid(format!("cannot produce to {}: {cause}", request.topic)));
    }
    let (key, value) = (decode("key", &request.key)?, decode("value", &request.value)?);
    let decode_header = |header: &InputHeader| decode(&format!("header {}", header.key), &header.value);
    let header_values = request.headers.iter().map(decode_header).collect::<ApiResult<Vec<_>>>()?;
    let mut reader = Box::pin(TopicReader::open(caller.client(), &request.topic, false)).await?;
    request.partition.map_or(Ok(()), |partition| reader.check_partition(partition))?;
    let producer = Box::pin(Sequences::init(&mut caller.client())).await.map_err(|failure| {
        // Write on any topic permits InitProducerId, so its denial means that this topic is denied too.
        let error = ApiError::from(failure);
        if error.is_denied() { rejection(&reader, ErrorCode::TopicAuthorizationFailed, None) } else { error }
    })?;
    let producer = producer.next(0);
    let partition = request.partition.unwrap_or_else(|| choose_partition(&reader, key.as_deref(), producer));
    let mut assignment = (producer, partition);
    if request.request_id.is_some() {
        let identity = serde_json::to_vec(&(caller.principal(), reader.id.as_bytes(), &request));
        let hash = Sha256::digest(identity.expect("the request came from JSON")).into();
        assignment = console.shared::<RecentRequests>().remember(hash, assignment);
    }
    let headers: Vec<_> = request
        .headers
        .iter()
        .zip(&header_values)
        .map(|(it, value)| (it.key.as_bytes(), value.as_deref()))
        .collect();
    let mut batch = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1)).producer(assignment.0, false);
    let timestamp = SystemClock::new().wall();
    batch.push(&NewRecord { timestamp, key: key.as_deref(), value: value.as_deref(), headers: &headers });
    let mut bytes = Vec::new();
    batch.finish(&mut bytes).expect("the batch is not compressed");
    Box::pin(send(&mut reader, assignment.1, bytes.into())).await.map(Json)
}

fn decode(name: &str, input: &Option<Input>) -> ApiResult<Option<Vec<u8>>> {
    let Some(Input { text, encoding }) = input else { return Ok(None) };
    let decoded = match encoding.as_deref().unwrap_or("text") {
        "text" => Ok(text.clone().into_bytes()),
        other => match Encoding::from_name(other) {
            Some(encoding) => encoding.decode(text.split_ascii_whitespace().collect::<String>().as_bytes()),
            None => Err("its encoding is not text, hex or base64".to_owned()),
        },
    };
    decoded.map(Some).map_err(|cause| ApiError::invalid(format!("cannot read the {name}: {cause}")))
}

/// Partitions a key as the Java client does. Records without a key rotate through the available partitions.
fn choose_partition(reader: &TopicReader, key: Option<&[u8]>, producer: BatchProducer) -> i32 {
    let all: Vec<i32> = (0..reader.partition_count().max(1)).collect();
    if let Some(key) = key {
        return partitioner::partition(key, &all);
    }
    let available: Vec<i32> =
        all.into_iter().filter(|partition| reader.leader(*partition).is_some()).collect();
    available.get(producer.id.get().unsigned_abs() as usize % available.len().max(1)).copied().unwrap_or(0)
}

impl RecentRequests {
    /// Returns the assignment of the first request with this hash.
    fn remember(&self, hash: [u8; 32], assignment: Assignment) -> Assignment {
        let mut recent = lock(&self.0);
        if let Some((_, first)) = recent.iter().find(|(known, _)| *known == hash) {
            return *first;
        }
        recent.truncate(REMEMBERED_MAX - 1);
        recent.push_front((hash, assignment));
        assignment
    }
}

async fn send(reader: &mut TopicReader, partition: i32, batch: Bytes) -> ApiResult<Produced> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let mut may_be_written = false;
    loop {
        let (code, message) = match send_once(reader, partition, batch.clone()).await {
            Ok(result) => match ErrorCode::from_code(result.error_code) {
                ErrorCode::None | ErrorCode::DuplicateSequenceNumber => {
                    let offset = (result.base_offset >= 0).then_some(result.base_offset.into());
                    return Ok(Produced { partition, offset });
                }
                code => {
                    let of_record =
                        result.record_errors.iter().find_map(|it| it.batch_index_error_message.as_ref());
                    (code, of_record.or(result.error_message.as_ref()).map(ToString::to_string))
                }
            },
            Err(failure) if reader.leader(partition).is_none() => {
                (ErrorCode::LeaderNotAvailable, Some(failure.to_string()))
            }
            Err(failure) => (ErrorCode::NetworkException, Some(failure.to_string())),
        };
        // These two are retriable, but would not change soon, and the leader returns them before it appends.
        let is_final =
            !code.is_retriable() || matches!(code, ErrorCode::CorruptMessage | ErrorCode::NotEnoughReplicas);
        may_be_written |= !is_final && code != ErrorCode::LeaderNotAvailable;
        if is_final || Instant::now() >= deadline {
            let mut error = rejection(reader, code, message.as_deref());
            if may_be_written {
                error.message += "; the record may have been written, but repeating this request does not duplicate it \
                                  if it has a request_id";
            }
            return Err(error);
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
        reader.refresh().await?;
    }
}

async fn send_once(
    reader: &TopicReader,
    partition: i32,
    batch: Bytes,
) -> CommandResult<PartitionProduceResponse> {
    let (mut client, to) = reader.client_for(reader.leader(partition).unwrap_or(-1))?;
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
    let data = TopicProduceData::default().with_partition_data(vec![data]);
    let data = match client.version_for(to, &ProduceRequest::default().into()).await? {
        FIRST_TOPIC_ID_VERSION.. => data.with_topic_id(reader.id),
        _ => data.with_name(topic(&reader.name)),
    };
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(ACKS_TIMEOUT_MS).with_topic_data(vec![data]);
    let ResponseKind::Produce(response) = client.send(to, request).await? else {
        return Err(unexpected_response());
    };
    response
        .responses
        .into_iter()
        .flat_map(|it| it.partition_responses)
        .next()
        .ok_or_else(unexpected_response)
}

fn rejection(reader: &TopicReader, code: ErrorCode, message: Option<&str>) -> ApiError {
    let cause = match code {
        ErrorCode::TopicAuthorizationFailed => Some("Write is denied"),
        ErrorCode::MessageTooLarge => Some("the record exceeds the topic's max.message.bytes"),
        ErrorCode::NotEnoughReplicas => Some("the ISR is smaller than min.insync.replicas"),
        _ => message,
    };
    ApiError::kafka(&format!("produce to {}", reader.name), code, cause)
}
