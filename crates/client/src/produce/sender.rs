//! Sends record batches to the leaders of one topic, with pipelining and retries.
//!
//! Each call of [`Sender::send`] is one round, with one request per leader. If a batch fails, the rounds in flight
//! are completed first, and then the failed batches are retried one by one in their original order. With
//! idempotence, a partition therefore gets each batch once and in order.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use model::{ErrorCode, LeaderEpoch, Offset};
use records::batch::{BatchBuilder, BatchRef, DECOMPRESSED_BYTES_MAX, NewRecord};
use records::codec::Codec;
use tokio::time::Instant;
use wire::messages::{MetadataRequest, ProduceRequest, ResponseKind};

use super::request::{self, Acks, BatchError, network_error};
use super::sequences::{self, Sequences, init_producer};
use crate::batch::group_by;
use crate::error::{Error, Resource, Result};
use crate::offsets::partitions_of;
use crate::{
    ClusterClient, PipelinedConnection, PipelinedConnections, RETRY_BACKOFF, RETRY_TIMEOUT, TopicLeaders,
};

/// The time for which the leader may wait for replication.
const ACKS_TIMEOUT_MS: i32 = 25_000;
/// The number of batches per partition whose duplicates a leader recognizes.
const ROUNDS_IN_FLIGHT_MAX: usize = 5;

/// The settings of a [`Sender`].
#[derive(Clone, Copy)]
pub struct SenderOptions {
    pub acks: Acks,
    /// Whether a leader recognizes a retry. Has no effect without [`Acks::All`].
    pub is_idempotent: bool,
    pub codec: Codec,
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
    options: SenderOptions,
    /// The producer id and sequence numbers, if idempotence is enabled.
    sequences: Option<Sequences>,
    connections: PipelinedConnections,
    in_flight: FuturesOrdered<BoxFuture<'static, Vec<Attempt>>>,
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

impl Batch {
    pub fn new(partition: i32, created: Instant) -> Self {
        Self { partition, records: BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1)), created }
    }
}

impl Sender {
    /// Creates a producer, and obtains its id if it is idempotent.
    pub async fn start(
        mut cluster: ClusterClient,
        topic: &str,
        topic_leaders: TopicLeaders,
        options: SenderOptions,
    ) -> Result<Self> {
        let mut sequences = None;
        if options.is_idempotent && options.acks == Acks::All {
            let producer = init_producer(&mut cluster).await?;
            sequences = Some(Sequences::new(producer.id, producer.epoch));
        }
        Ok(Self {
            cluster,
            topic: topic.to_owned(),
            topic_leaders,
            options,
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
    pub async fn send(&mut self, batches: Vec<Batch>) -> Result {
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
    pub async fn run_until(&mut self, event: impl Future<Output = ()>) -> Result {
        let mut event = pin!(event);
        loop {
            let attempts = tokio::select! {
                Some(attempts) = self.in_flight.next() => attempts,
                () = &mut event => return Ok(()),
            };
            self.settle(attempts).await?;
        }
    }

    /// Waits until all batches are acknowledged.
    pub async fn flush(&mut self) -> Result {
        self.wait_for_rounds(0).await
    }

    /// Flushes and, with `acks=0`, waits until the leaders have read all requests. A leader rejects such a request by
    /// closing the connection, which is the only cause of an [`Error::Unavailable`].
    pub async fn finish(&mut self) -> Result {
        self.flush().await?;
        for connection in self.connections.all().filter(|_| self.options.acks == Acks::None) {
            let request = MetadataRequest::default().with_topics(Some(Vec::new()));
            connection.send(request.into()).await.map_err(|error| {
                Error::Unavailable(format!("cannot write to {}: {error}; records may be lost", self.topic))
            })?;
        }
        Ok(())
    }

    /// Returns the batches that were acknowledged since the last call.
    pub fn take_acknowledged(&mut self) -> Vec<Acknowledged> {
        std::mem::take(&mut self.acknowledged)
    }

    fn seal(&self, batch: Batch) -> Result<SealedBatch> {
        let Batch { partition, records, created } = batch;
        let (count, mut bytes) = (records.count(), Vec::with_capacity(records.size_bytes()));
        records.codec(self.options.codec, None).finish(&mut bytes).map_err(|error| {
            Error::Rejected(format!("cannot compress a batch: {error}; try another codec"))
        })?;
        Ok(SealedBatch { partition, count, bytes: bytes.into(), created })
    }

    async fn start_round(&mut self, batches: Vec<SealedBatch>) -> Result<BoxFuture<'static, Vec<Attempt>>> {
        let leader =
            |batch: &SealedBatch| self.topic_leaders.leaders.get(&batch.partition).copied().unwrap_or(-1);
        let by_leader = group_by(batches.into_iter().map(|batch| (leader(&batch), batch)));
        let mut requests = Vec::new();
        for (leader, batches) in by_leader {
            let prepared = match self.connections.get(&mut self.cluster, leader).await {
                Ok(connection) => Ok((self.request(&connection, &batches)?, connection)),
                Err(_) if leader < 0 => Err((ErrorCode::LeaderNotAvailable, None)),
                // The leader may have failed. Retry with the next one.
                Err(error) if error.is_unreachable() => Err(network_error(error)),
                Err(error) => return Err(error),
            };
            requests.push(exchange(prepared, batches));
        }
        Ok(join_all(requests).map(|results| results.into_iter().flatten().collect()).boxed())
    }

    fn request(&self, connection: &PipelinedConnection, batches: &[SealedBatch]) -> Result<ProduceRequest> {
        let version = connection.version(ProduceRequest::default())?;
        let batches = batches.iter().map(|batch| (batch.partition, batch.bytes.clone()));
        Ok(request::build(
            version,
            (&self.topic, self.topic_leaders.id),
            batches,
            self.options.acks,
            ACKS_TIMEOUT_MS,
        ))
    }

    async fn wait_for_rounds(&mut self, left: usize) -> Result {
        while self.in_flight.len() > left {
            let attempts = self.in_flight.next().await.expect("a round is in flight");
            self.settle(attempts).await?;
        }
        Ok(())
    }

    /// Records the results of the oldest round, and retries what has failed.
    async fn settle(&mut self, attempts: Vec<Attempt>) -> Result {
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
            self.retry(batch, error).await?;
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
    async fn retry(&mut self, batch: SealedBatch, error: Option<BatchError>) -> Result {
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
                    let partition = Resource::Partition(self.topic.clone(), batch.partition);
                    return Err(partition.error("write to", code, message.as_deref()));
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
        Ok((request, connection)) if request.acks == Acks::None as i16 => {
            connection.send_one_way(request.into()).await.map(|()| None).map_err(network_error)
        }
        Ok((request, connection)) => connection.send(request.into()).await.map(Some).map_err(network_error),
        Err(error) => Err(error),
    };
    let now = Instant::now();
    let mut results = match &response {
        Ok(Some(ResponseKind::Produce(response))) => request::results(response),
        _ => BTreeMap::new(),
    };
    let attempt = |batch: SealedBatch| {
        let result = match (&response, results.remove(&batch.partition)) {
            (Err(error), _) => Err(error.clone()),
            (Ok(None), _) => Ok(now),
            (Ok(Some(_)), None) => {
                Err((ErrorCode::UnknownServerError, Some("the response omits it".to_owned())))
            }
            (Ok(Some(_)), Some(result)) => result.map(|_| now),
        };
        (batch, result)
    };
    batches.into_iter().map(attempt).collect()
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
