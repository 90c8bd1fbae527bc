//! Pre-encoded requests, and the positions of the error codes in their responses.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use model::{LeaderEpoch, Offset, Timestamp};
use records::batch::{BatchBuilder, NewRecord};
use records::codec::Codec;
use wire::api::ApiKey;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{BrokerId, FetchRequest, ProduceRequest, RequestKind, TransactionalId, text, topic};

/// The Produce version outside transactions: the only one that the floor supports, and the last that Nisshi does.
pub const PRODUCE: i16 = 11;
/// The next version has the same fields, and also adds the partition to the transaction (KIP-890).
const PRODUCE_TRANSACTIONAL: i16 = 12;
/// The Fetch version. It is not flexible, so response fields have fixed positions.
pub const FETCH: i16 = 11;
/// The Java consumer's default `max.partition.fetch.bytes`.
pub const FETCH_BYTES: i32 = 1 << 20;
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
/// Size of a partition in a Fetch request: index, leader epoch, fetch offset, log start offset and limit.
const FETCH_PARTITION: usize = 4 + 4 + 8 + 8 + 4;
/// Size of a Fetch response's length, correlation ID, throttle time, error, session ID, topic count, name length
/// and partition count.
const FETCH_TOPIC_HEAD: usize = 4 + 4 + 4 + 2 + 4 + 4 + 2 + 4;
/// Size of a fetched partition's index, error, three offsets, empty aborted transactions, preferred replica, and
/// the records' length.
pub const FETCH_PARTITION_HEAD: usize = 4 + 2 + 24 + 4 + 4 + 4;

/// The size of each batch.
#[derive(Clone, Copy, Debug)]
pub enum BatchSize {
    /// A fixed number of records.
    Records(u32),
    /// As many records as fit into this many bytes.
    Bytes(usize),
}

/// The content of the records.
#[derive(Clone, Copy, Debug)]
pub enum RecordValues {
    /// Random bytes, without compression.
    Random,
    /// JSON with fixed keys and random values, in a batch with this codec.
    Json(Codec),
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
        Self::with_values(size, RecordValues::Random, value_bytes)
    }

    /// Builds a batch of records with `values` of `value_bytes`. `size` applies before compression.
    pub fn with_values(size: BatchSize, values: RecordValues, value_bytes: usize) -> Result<Self> {
        let timestamp = now()?;
        let mut random = fastrand::Rng::with_seed(5);
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1));
        let mut value = vec![0; value_bytes];
        if let RecordValues::Json(codec) = values {
            builder = builder.codec(codec, None);
        }
        loop {
            match values {
                RecordValues::Random => random.fill(&mut value),
                RecordValues::Json(_) => {
                    value = std::iter::repeat_with(|| json_event(&mut random))
                        .flat_map(String::into_bytes)
                        .take(value_bytes)
                        .collect();
                }
            }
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

/// Returns about 100 bytes.
fn json_event(random: &mut fastrand::Rng) -> String {
    let (order, customer, cents) = (random.u32(..), random.u32(..100_000), random.u32(..20_000));
    let status = ["created", "paid", "shipped", "delivered"][random.usize(..4)];
    format!(
        r#"{{"order_id":"{order:08x}","customer_id":{customer},"status":"{status}","amount_cents":{cents},"currency":"EUR"}}"#
    )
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
        let version = if transactional_id.is_some() { PRODUCE_TRANSACTIONAL } else { PRODUCE };
        let bytes = encode(ApiKey::Produce, version, &request.into())?;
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

    /// Returns the size of a successful response.
    pub fn response_bytes(&self) -> usize {
        self.first_result + self.batches.len() * PARTITION_RESULT + RESPONSE_TAIL
    }

    fn is_acked(&self, response: &[u8]) -> bool {
        let code = |index: usize| {
            let at = self.first_result + index * PARTITION_RESULT + 4;
            response.get(at..at + 2)
        };
        response.len() == self.response_bytes()
            && (0..self.batches.len()).all(|index| code(index) == Some(&[0, 0]))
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

/// An encoded sessionless Fetch request for partitions of one topic.
#[derive(Clone, Debug)]
pub struct FetchFrame {
    /// The frame, including its length prefix.
    pub bytes: Vec<u8>,
    /// Size of the response up to the records of the first partition, including the length prefix.
    pub response_head: usize,
    first_offset_at: usize,
}

impl FetchFrame {
    /// Encodes a request for up to `partition_bytes` of each of the partitions `indexes` of `name`.
    pub fn new(name: &str, indexes: Range<i32>, partition_bytes: i32) -> Result<Self> {
        let partition = |index| {
            FetchPartition::default()
                .with_partition(index)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(OFFSET_PLACEHOLDER)
                .with_log_start_offset(-1)
                .with_partition_max_bytes(partition_bytes)
        };
        let item =
            FetchTopic::default().with_topic(topic(name)).with_partitions(indexes.map(partition).collect());
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(50 << 20)
            .with_session_epoch(-1)
            .with_topics(vec![item]);
        let bytes = encode(ApiKey::Fetch, FETCH, &request.into())?;
        let placeholder = OFFSET_PLACEHOLDER.to_be_bytes();
        let first_offset_at = bytes
            .windows(8)
            .position(|part| part == placeholder)
            .context("the offset placeholder is missing")?;
        Ok(Self {
            bytes,
            response_head: FETCH_TOPIC_HEAD + name.len() + FETCH_PARTITION_HEAD,
            first_offset_at,
        })
    }

    /// Sets the index of the partition at `position` in the request.
    pub fn set_index(&mut self, position: usize, index: i32) {
        // The leader epoch is between the index and the offset.
        self.bytes[self.first_offset_at + position * FETCH_PARTITION - 8..][..4]
            .copy_from_slice(&index.to_be_bytes());
    }

    /// Sets the fetch offset of the partition at `position` in the request.
    pub fn set_offset(&mut self, position: usize, offset: i64) {
        self.bytes[self.first_offset_at + position * FETCH_PARTITION..][..8]
            .copy_from_slice(&offset.to_be_bytes());
    }
}

/// Checks the part of a Fetch response that precedes the records of partition `index`, and returns their size.
///
/// A response with an error of its own has no partitions, so it fails before this check.
pub fn fetched_bytes(head: &[u8], index: i32) -> Result<usize> {
    let head: &[u8; FETCH_PARTITION_HEAD] = head.last_chunk().context("truncated Fetch response header")?;
    let [i0, i1, i2, i3, e0, e1, .., r0, r1, r2, r3] = *head;
    let (found, error) = (i32::from_be_bytes([i0, i1, i2, i3]), i16::from_be_bytes([e0, e1]));
    ensure!(
        (found, error) == (index, 0),
        "Fetch of partition {index} returned partition {found} with error {error}"
    );
    // Absent records have the length -1.
    Ok(usize::try_from(i32::from_be_bytes([r0, r1, r2, r3])).unwrap_or(0))
}

fn encode(api: ApiKey, version: i16, request: &RequestKind) -> Result<Vec<u8>> {
    let mut frame = Vec::new();
    wire::client::encode_request(1, Some(&text("side-by-side")), api, version, request, &mut frame)?;
    Ok(frame)
}
