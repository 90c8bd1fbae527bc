//! Pre-encoded requests, and the positions of the error codes in their responses.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use model::{LeaderEpoch, Offset, Timestamp};
use records::batch::{BatchBuilder, NewRecord};
use wire::api::ApiKey;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{BrokerId, FetchRequest, ProduceRequest, RequestKind, TransactionalId, text, topic};

/// The Produce version of all measurements, and the only one that the floor supports.
pub const PRODUCE: i16 = 12;
/// The Fetch version. It is not flexible, so response fields have fixed positions.
pub const FETCH: i16 = 11;
/// The Java consumer's default `max.partition.fetch.bytes`.
const FETCH_BYTES: i32 = 1 << 20;
const TIMEOUT_MS: i32 = 30_000;
/// Placeholder by which the fetch offset is located in the encoded request.
const OFFSET_PLACEHOLDER: i64 = 0x5a5a_1234_5a5a_4321;
/// Size of a Produce response's length, correlation ID and empty tagged fields.
const RESPONSE_HEAD: usize = 4 + 4 + 1;
/// Size of a partition's result: index, error, base offset, append time, log start offset, and empty record
/// errors, message and tags.
const PARTITION_RESULT: usize = 4 + 2 + 8 + 8 + 8 + 1 + 1 + 1;
/// Size of the topic's tags, the throttle time and the final tags.
const RESPONSE_TAIL: usize = 1 + 4 + 1;

/// The size of each batch.
#[derive(Clone, Copy, Debug)]
pub enum BatchSize {
    /// A fixed number of records.
    Records(u32),
    /// As many records as fit into this many bytes.
    Bytes(usize),
}

/// A record batch that is sent repeatedly.
#[derive(Clone, Debug)]
pub struct EncodedBatch {
    /// The encoded batch.
    pub bytes: Vec<u8>,
    /// Number of records.
    pub records: u64,
}

impl EncodedBatch {
    /// Builds a batch of records with random values of `value_bytes`.
    pub fn new(size: BatchSize, value_bytes: usize) -> Result<Self> {
        let timestamp = now()?;
        let mut random = fastrand::Rng::with_seed(5);
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1));
        let mut value = vec![0; value_bytes];
        loop {
            random.fill(&mut value);
            let mut extended = builder.clone();
            extended.push(&NewRecord { timestamp, value: Some(&value), ..NewRecord::default() });
            let is_full = match size {
                BatchSize::Records(records) => i64::from(builder.count()) == i64::from(records),
                BatchSize::Bytes(bytes) => builder.count() > 0 && extended.size_bytes() > bytes,
            };
            if is_full {
                break;
            }
            builder = extended;
        }
        Self::finish(&builder)
    }

    /// Builds a batch of about 64 KiB whose keys differ from those of batches with another `number`.
    pub fn keyed(number: u64, value_bytes: usize) -> Result<Self> {
        let timestamp = now()?;
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1));
        let mut value = vec![0; value_bytes];
        fastrand::Rng::with_seed(number).fill(&mut value);
        while builder.size_bytes() < 64 << 10 {
            let key = (number << 32 | u64::try_from(builder.count())?).to_be_bytes();
            builder.push(&NewRecord { timestamp, key: Some(&key), value: Some(&value), headers: &[] });
        }
        Self::finish(&builder)
    }

    /// Builds a batch of one record with this value.
    pub fn single(value: &[u8]) -> Result<Self> {
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1));
        builder.push(&NewRecord { timestamp: now()?, value: Some(value), ..NewRecord::default() });
        Self::finish(&builder)
    }

    fn finish(builder: &BatchBuilder) -> Result<Self> {
        let mut bytes = Vec::new();
        builder.finish(&mut bytes)?;
        Ok(Self { bytes, records: u64::try_from(builder.count())? })
    }
}

fn now() -> Result<Timestamp> {
    Ok(Timestamp::new(i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?))
}

/// An encoded Produce request.
#[derive(Clone, Debug)]
pub struct ProduceFrame {
    /// The frame, including its length prefix.
    pub bytes: Vec<u8>,
    /// Number of records.
    pub records: u64,
    /// Total size of its batches.
    pub batch_bytes: u64,
    /// Positions of its batches, one for each partition.
    pub batches: Vec<Range<usize>>,
    /// Whether closed-loop load sends it with a producer ID and sequence numbers.
    pub is_idempotent: bool,
    /// The transactional ID in the request. Closed-loop load begins and commits the transaction.
    pub transactional_id: Option<String>,
    /// Position of the first partition's result in the response.
    first_result: usize,
}

impl ProduceFrame {
    /// Encodes a request with one batch for each of `partitions` of `name`.
    pub fn new(name: &str, partitions: &[i32], batch: &EncodedBatch, acks: i16) -> Result<Self> {
        Self::transactional(None, name, partitions, batch, acks)
    }

    /// Encodes the same with a transactional ID, if there is one.
    pub fn transactional(
        transactional_id: Option<String>,
        name: &str,
        partitions: &[i32],
        batch: &EncodedBatch,
        acks: i16,
    ) -> Result<Self> {
        let data = partitions.iter().map(|&index| {
            PartitionProduceData::default().with_index(index).with_records(Some(batch.bytes.clone().into()))
        });
        let data = TopicProduceData::default().with_name(topic(name)).with_partition_data(data.collect());
        let request = ProduceRequest::default()
            .with_transactional_id(transactional_id.as_deref().map(|id| TransactionalId(text(id))))
            .with_acks(acks)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![data]);
        let count = partitions.len();
        let counts = varint_bytes(2) + varint_bytes(name.len() + 1) + varint_bytes(count + 1);
        let bytes = encode(ApiKey::Produce, PRODUCE, &request.into())?;
        Ok(Self {
            batches: find_batches(&bytes, &batch.bytes, count)
                .context("a batch is missing in the request")?,
            is_idempotent: false,
            transactional_id,
            bytes,
            records: batch.records * count as u64,
            batch_bytes: (batch.bytes.len() * count) as u64,
            first_result: RESPONSE_HEAD + counts + name.len(),
        })
    }

    /// Returns an error unless `response`, a complete frame, acknowledges every batch.
    pub fn check(&self, response: &[u8]) -> Result<()> {
        ensure!(self.is_acked(response), "Produce failed: {}", self.explain(response));
        Ok(())
    }

    fn is_acked(&self, response: &[u8]) -> bool {
        let end = self.first_result + self.batches.len() * PARTITION_RESULT + RESPONSE_TAIL;
        let code = |index: usize| {
            let at = self.first_result + index * PARTITION_RESULT + 4;
            response.get(at..at + 2)
        };
        response.len() == end && (0..self.batches.len()).all(|index| code(index) == Some(&[0, 0]))
    }

    /// Decodes `response` for an error message.
    fn explain(&self, frame: &[u8]) -> String {
        let body = frame.get(4..).unwrap_or_default().to_vec();
        match wire::client::decode_response(ApiKey::Produce, PRODUCE, body.into()) {
            Ok((_, response)) => format!("{response:?}").chars().take(1_000).collect(),
            Err(error) => error.to_string(),
        }
    }
}

/// Returns the positions of the first `count` copies of `batch` in `frame`.
fn find_batches(frame: &[u8], batch: &[u8], count: usize) -> Option<Vec<Range<usize>>> {
    let mut end = 0;
    let find_next = |_| {
        let start = end + frame[end..].windows(batch.len()).position(|part| part == batch)?;
        end = start + batch.len();
        Some(start..end)
    };
    (0..count).map(find_next).collect()
}

fn varint_bytes(value: usize) -> usize {
    if value < 0x80 { 1 } else { 2 }
}

/// An encoded sessionless Fetch request for one partition.
#[derive(Clone, Debug)]
pub struct FetchFrame {
    /// The frame, including its length prefix.
    pub bytes: Vec<u8>,
    offset_at: usize,
    /// Size of the response before the records, without the length prefix.
    pub response_head: usize,
}

impl FetchFrame {
    /// Encodes a request for partition `index` of `name` that waits up to `wait_ms`.
    pub fn new(name: &str, index: i32, wait_ms: i32) -> Result<Self> {
        let partition = FetchPartition::default()
            .with_partition(index)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(OFFSET_PLACEHOLDER)
            .with_log_start_offset(-1)
            .with_partition_max_bytes(FETCH_BYTES);
        let item = FetchTopic::default().with_topic(topic(name)).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(50 << 20)
            .with_session_epoch(-1)
            .with_topics(vec![item]);
        let bytes = encode(ApiKey::Fetch, FETCH, &request.into())?;
        let placeholder = OFFSET_PLACEHOLDER.to_be_bytes();
        let offset_at = bytes
            .windows(8)
            .position(|part| part == placeholder)
            .context("the offset placeholder is missing")?;
        Ok(Self { bytes, offset_at, response_head: fetch_head(name) })
    }

    /// Sets the fetch offset.
    pub fn set_offset(&mut self, offset: i64) {
        self.bytes[self.offset_at..self.offset_at + 8].copy_from_slice(&offset.to_be_bytes());
    }
}

/// Returns the size of: correlation ID, throttle time, error, session ID, topic count, name, partition count,
/// index, error, three offsets, empty aborted transactions, preferred replica, and the records' length.
fn fetch_head(name: &str) -> usize {
    4 + 4 + 2 + 4 + 4 + 2 + name.len() + 4 + 4 + 2 + 24 + 4 + 4 + 4
}

/// Returns both error codes of a Fetch response, and the length of the records that follow.
pub fn read_fetch_head(head: &[u8], name_bytes: usize) -> Option<(i16, i16, i32)> {
    let i16_at = |at: usize| head.get(at..)?.first_chunk().map(|&bytes| i16::from_be_bytes(bytes));
    let partition = 4 + 4 + 2 + 4 + 4 + 2 + name_bytes + 4 + 4;
    let records = head.last_chunk().map(|&bytes| i32::from_be_bytes(bytes))?;
    Some((i16_at(8)?, i16_at(partition)?, records))
}

fn encode(api: ApiKey, version: i16, request: &RequestKind) -> Result<Vec<u8>> {
    let mut frame = Vec::new();
    wire::client::encode_request(1, Some(&text("side-by-side")), api, version, request, &mut frame)?;
    Ok(frame)
}
