//! Sends record batches to the leaders of one topic, with pipelining and retries.
//!
//! Each call of [`Sender::send`] is one round, with one request per leader. If a batch fails, the rounds in flight
//! are completed first, and then the failed batches are retried one by one in their original order. With
//! idempotence, a partition therefore gets each batch once and in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use futures_util::future::{LocalBoxFuture, join_all};
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use model::{ErrorCode, LeaderEpoch, Offset};
use records::batch::{BatchBuilder, BatchRef, DECOMPRESSED_BYTES_MAX, NewRecord};
use records::codec::Codec;
use tokio::time::Instant;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{MetadataRequest, ProduceRequest, ResponseKind, topic};

use crate::failure::{CommandResult, Failure, FailureKind};
use crate::legacy::response_error;
use crate::produce::sequences::{self, Sequences};
use client::offsets::partitions_of;
use client::{
    ClusterClient, PipelinedConnection, PipelinedConnections, RETRY_BACKOFF, RETRY_TIMEOUT, TopicLeaders,
};

/// The time for which the leader may wait for replication.
const ACKS_TIMEOUT_MS: i32 = 25_000;
/// The first Produce version that identifies topics by id.
const FIRST_TOPIC_ID_VERSION: i16 = 13;
/// The number of batches per partition whose duplicates a leader recognizes.
const ROUNDS_IN_FLIGHT_MAX: usize = 5;

/// The producer settings of `produce` and `perf`.
#[derive(Args, Clone, Copy)]
pub struct SenderArguments {
    /// Acknowledgements to wait for. With 0, lost records go unnoticed.
    #[arg(long, value_enum, default_value = "all", allow_hyphen_values = true)]
    pub acks: Acks,
    /// Disable idempotence, so that a retry may duplicate a batch. Implied by --acks 0 and --acks 1.
    #[arg(long)]
    no_idempotence: bool,
    /// Compression codec.
    #[arg(long, short = 'z', alias = "compression-codec", value_enum, default_value = "none")]
    compression: Compression,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Acks {
    /// Do not wait.
    #[value(name = "0")]
    None = 0,
    /// Wait for the leader.
    #[value(name = "1")]
    Leader = 1,
    /// Wait for all in-sync replicas.
    #[value(name = "all", alias = "-1")]
    All = -1,
}

#[derive(Clone, Copy, ValueEnum)]
enum Compression {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// Records for one partition.
pub struct Batch {
    pub partition: i32,
    pub records: BatchBuilder,
    /// The time from which the latency is measured.
    pub created: Instant,
}

/// A batch that was acknowledged, or sent with `acks=0`.
pub struct Acknowledged {
    pub count: u64,
    pub created: Instant,
    pub at: Instant,
}

/// A producer for one topic.
pub struct Sender {
    cluster: ClusterClient,
    topic: String,
    topic_leaders: TopicLeaders,
    arguments: SenderArguments,
    /// The producer id and sequence numbers, if idempotence is enabled.
    sequences: Option<Sequences>,
    connections: PipelinedConnections,
    in_flight: FuturesOrdered<LocalBoxFuture<'static, Vec<Attempt>>>,
    /// The partitions that have acknowledged a batch. Until then, a leader accepts any sequence number, so that a
    /// second batch could overtake a failed first one.
    confirmed: BTreeSet<i32>,
    acknowledged: Vec<Acknowledged>,
}

/// An encoded batch, with its sequence number.
struct SealedBatch {
    partition: i32,
    count: i32,
    bytes: Bytes,
    created: Instant,
}

/// A batch with the time of its acknowledgement, or its error.
type Attempt = (SealedBatch, Result<Instant, BatchError>);
type BatchError = (ErrorCode, Option<String>);

impl Batch {
    pub fn new(partition: i32, created: Instant) -> Self {
        Self { partition, records: BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1)), created }
    }
}

impl Sender {
    pub async fn start(
        mut cluster: ClusterClient,
        topic: &str,
        topic_leaders: TopicLeaders,
        arguments: SenderArguments,
    ) -> CommandResult<Self> {
        let is_idempotent = arguments.acks == Acks::All && !arguments.no_idempotence;
        let sequences =
            if is_idempotent { Some(Box::pin(Sequences::init(&mut cluster)).await?) } else { None };
        Ok(Self {
            cluster,
            topic: topic.to_owned(),
            topic_leaders,
            arguments,
            sequences,
            connections: PipelinedConnections::default(),
            in_flight: FuturesOrdered::new(),
            confirmed: BTreeSet::new(),
            acknowledged: Vec::new(),
        })
    }

    /// Opens the connections to the leaders ahead of the first batch, which reports any failure.
    pub async fn connect(&mut self) {
        for leader in self.topic_leaders.leaders.values().collect::<BTreeSet<_>>() {
            let _ = self.connections.get(&mut self.cluster, *leader).await;
        }
    }

    /// Sends batches of different partitions. Returns once there is room for another round.
    pub async fn send(&mut self, batches: Vec<Batch>) -> CommandResult {
        let may_overtake = self.sequences.is_some()
            && batches.iter().any(|batch| !self.confirmed.contains(&batch.partition));
        let mut sealed = Vec::new();
        for mut batch in batches {
            if let Some(sequences) = &mut self.sequences {
                batch.records = batch.records.producer(sequences.next(batch.partition), false);
                sequences.advance(batch.partition, batch.records.count());
            }
            sealed.push(self.seal(batch)?);
        }
        let round = self.start_round(sealed).await?;
        self.in_flight.push_back(round);
        // The first poll queues the requests, and the connections' tasks then write them.
        while let Some(Some(attempts)) = self.in_flight.next().now_or_never() {
            self.settle(attempts).await?;
        }
        tokio::task::yield_now().await;
        self.wait_for_rounds(if may_overtake { 0 } else { ROUNDS_IN_FLIGHT_MAX - 1 }).await
    }

    /// Processes responses until `event` completes.
    pub async fn run_until(&mut self, mut event: LocalBoxFuture<'_, ()>) -> CommandResult {
        loop {
            let attempts = tokio::select! {
                Some(attempts) = self.in_flight.next() => attempts,
                () = &mut event => return Ok(()),
            };
            self.settle(attempts).await?;
        }
    }

    /// Waits until all batches are acknowledged.
    pub async fn flush(&mut self) -> CommandResult {
        self.wait_for_rounds(0).await
    }

    /// Flushes and, with `acks=0`, waits until the leaders have read all requests. A leader rejects such a request by
    /// closing the connection.
    pub async fn finish(&mut self) -> CommandResult {
        self.flush().await?;
        for connection in self.connections.all().filter(|_| self.arguments.acks == Acks::None) {
            let request = MetadataRequest::default().with_topics(Some(Vec::new()));
            connection.send(request.into()).await.map_err(|failure| {
                let advice = "records may be lost; use --acks all to see the cause";
                Failure::unreachable(format!("cannot write to {}: {failure}; {advice}", self.topic))
            })?;
        }
        Ok(())
    }

    /// Returns the batches that were acknowledged since the last call.
    pub fn take_acknowledged(&mut self) -> Vec<Acknowledged> {
        std::mem::take(&mut self.acknowledged)
    }

    fn seal(&self, batch: Batch) -> CommandResult<SealedBatch> {
        let codec = match self.arguments.compression {
            Compression::None => Codec::None,
            Compression::Gzip => Codec::Gzip,
            Compression::Snappy => Codec::Snappy,
            Compression::Lz4 => Codec::Lz4,
            Compression::Zstd => Codec::Zstd,
        };
        let Batch { partition, records, created } = batch;
        let (count, mut bytes) = (records.count(), Vec::with_capacity(records.size_bytes()));
        records.codec(codec, None).finish(&mut bytes).map_err(|error| {
            Failure::rejected(format!("cannot compress a batch: {error}; try another codec"))
        })?;
        Ok(SealedBatch { partition, count, bytes: bytes.into(), created })
    }

    async fn start_round(
        &mut self,
        batches: Vec<SealedBatch>,
    ) -> CommandResult<LocalBoxFuture<'static, Vec<Attempt>>> {
        let mut by_leader: BTreeMap<i32, Vec<SealedBatch>> = BTreeMap::new();
        for batch in batches {
            let leader = self.topic_leaders.leaders.get(&batch.partition).copied().unwrap_or(-1);
            by_leader.entry(leader).or_default().push(batch);
        }
        let mut requests = Vec::new();
        for (leader, batches) in by_leader {
            let prepared = match self.connections.get(&mut self.cluster, leader).await.map_err(Failure::from)
            {
                Ok(connection) => Ok((self.request(&connection, &batches)?, connection)),
                Err(_) if leader < 0 => Err((ErrorCode::LeaderNotAvailable, None)),
                // The leader may have failed. Retry with the next one.
                Err(failure) if failure.kind == FailureKind::Unreachable => Err(network_error(&failure)),
                Err(failure) => return Err(failure),
            };
            requests.push(exchange(prepared, batches));
        }
        Ok(join_all(requests).map(|results| results.into_iter().flatten().collect()).boxed_local())
    }

    fn request(
        &self,
        connection: &PipelinedConnection,
        batches: &[SealedBatch],
    ) -> CommandResult<ProduceRequest> {
        let data = batches.iter().map(|batch| {
            PartitionProduceData::default()
                .with_index(batch.partition)
                .with_records(Some(batch.bytes.clone()))
        });
        let data = TopicProduceData::default().with_partition_data(data.collect());
        let data = match connection.version(ProduceRequest::default())? >= FIRST_TOPIC_ID_VERSION {
            true => data.with_topic_id(self.topic_leaders.id),
            false => data.with_name(topic(&self.topic)),
        };
        let request = ProduceRequest::default().with_acks(self.arguments.acks as i16);
        Ok(request.with_timeout_ms(ACKS_TIMEOUT_MS).with_topic_data(vec![data]))
    }

    async fn wait_for_rounds(&mut self, left: usize) -> CommandResult {
        while self.in_flight.len() > left {
            let attempts = self.in_flight.next().await.expect("a round is in flight");
            self.settle(attempts).await?;
        }
        Ok(())
    }

    /// Records the results of the oldest round, and retries what has failed.
    async fn settle(&mut self, attempts: Vec<Attempt>) -> CommandResult {
        let mut failed = self.record(attempts);
        if failed.is_empty() {
            return Ok(());
        }
        while let Some(attempts) = self.in_flight.next().await {
            failed.extend(self.record(attempts));
        }
        let mut partitions = BTreeSet::new();
        for (batch, error) in failed {
            // Only the first error of a partition has a cause of its own.
            let error = partitions.insert(batch.partition).then_some(error);
            Box::pin(self.retry(batch, error)).await?;
        }
        Ok(())
    }

    /// Records the acknowledged batches, and returns the others.
    fn record(&mut self, attempts: Vec<Attempt>) -> Vec<(SealedBatch, BatchError)> {
        let mut failed = Vec::new();
        for (batch, result) in attempts {
            match result {
                Ok(at) => {
                    self.confirmed.insert(batch.partition);
                    let count = batch.count.unsigned_abs().into();
                    self.acknowledged.push(Acknowledged { count, created: batch.created, at });
                }
                Err(error) => failed.push((batch, error)),
            }
        }
        failed
    }

    /// Sends one batch until it is acknowledged. `error` is the result of the previous attempt.
    async fn retry(&mut self, batch: SealedBatch, error: Option<BatchError>) -> CommandResult {
        let mut deadline = Instant::now() + RETRY_TIMEOUT;
        // The first retry is immediate, because the leaders may have been refreshed for another batch.
        let mut stack = vec![(batch, error.filter(|(code, _)| !code.is_retriable()))];
        while let Some((batch, error)) = stack.pop() {
            match error {
                None => deadline = Instant::now() + RETRY_TIMEOUT,
                Some((ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, _)) if batch.count > 1 => {
                    for half in split(&batch).into_iter().rev() {
                        stack.push((self.seal(half)?, None));
                    }
                    continue;
                }
                Some((code, _)) if code.is_retriable() && Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                    self.refresh_leaders().await;
                }
                Some((code, message)) => {
                    let action = format!("write to {}-{}", self.topic, batch.partition);
                    return Err(response_error(&action, code, message.as_deref()));
                }
            }
            let attempts = self.start_round(vec![batch]).await?.await;
            stack.extend(self.record(attempts).into_iter().map(|(batch, error)| (batch, Some(error))));
        }
        Ok(())
    }

    /// Keeps the known leaders if the metadata is unavailable, so that the next attempt reports the error.
    async fn refresh_leaders(&mut self) {
        let routes = partitions_of(&mut self.cluster, &BTreeSet::from([self.topic.clone()])).await;
        for (partition_id, route) in routes.unwrap_or_default() {
            self.topic_leaders.id = route.topic;
            self.topic_leaders.leaders.insert(partition_id.partition, route.leader);
        }
    }
}

/// Sends one request, and returns the result of each of its batches.
async fn exchange(
    prepared: Result<(ProduceRequest, Arc<PipelinedConnection>), BatchError>,
    batches: Vec<SealedBatch>,
) -> Vec<Attempt> {
    let response = match prepared {
        Ok((request, connection)) if request.acks == Acks::None as i16 => connection
            .send_one_way(request.into())
            .await
            .map_err(Failure::from)
            .map(|()| None)
            .map_err(|it| network_error(&it)),
        Ok((request, connection)) => connection
            .send(request.into())
            .await
            .map_err(Failure::from)
            .map(Some)
            .map_err(|it| network_error(&it)),
        Err(error) => Err(error),
    };
    let now = Instant::now();
    let mut results = BTreeMap::new();
    if let Ok(Some(ResponseKind::Produce(response))) = &response {
        results.extend(
            response.responses.iter().flat_map(|it| &it.partition_responses).map(|it| (it.index, it)),
        );
    }
    let result = |partition| match (&response, results.get(&partition)) {
        (Err(error), _) => Err(error.clone()),
        (Ok(None), _) => Ok(now),
        (Ok(Some(_)), None) => Err((ErrorCode::UnknownServerError, Some("the response omits it".to_owned()))),
        (Ok(Some(_)), Some(result)) => match ErrorCode::from_code(result.error_code) {
            // A duplicate means that an earlier attempt succeeded and its response was lost.
            ErrorCode::None | ErrorCode::DuplicateSequenceNumber => Ok(now),
            code => Err((code, result.error_message.as_ref().map(ToString::to_string))),
        },
    };
    batches
        .into_iter()
        .map(|batch| (result(batch.partition), batch))
        .map(|(result, batch)| (batch, result))
        .collect()
}

fn network_error(failure: &Failure) -> BatchError {
    (ErrorCode::NetworkException, Some(failure.to_string()))
}

/// Divides a batch that exceeds `max.message.bytes`. The records keep their sequence numbers.
fn split(sealed: &SealedBatch) -> [Batch; 2] {
    let batch = BatchRef::parse(&sealed.bytes).expect("the sender built this batch");
    let records = batch.records(DECOMPRESSED_BYTES_MAX).expect("the sender built this batch");
    let first_count = sealed.count / 2;
    let mut halves = [0, first_count].map(|skipped| {
        let mut half = Batch::new(sealed.partition, sealed.created);
        if let Some(mut producer) = batch.header.producer() {
            producer.base_sequence = sequences::add(producer.base_sequence, skipped);
            half.records = half.records.producer(producer, false);
        }
        half
    });
    for record in records.iter().map(|record| record.expect("the sender built this batch")) {
        let headers: Vec<_> = record.headers.map(|header| (header.key, header.value)).collect();
        let copy = NewRecord {
            timestamp: record.timestamp,
            key: record.key,
            value: record.value,
            headers: &headers,
        };
        halves[usize::from(record.offset_delta >= first_count)].records.push(&copy);
    }
    halves
}
