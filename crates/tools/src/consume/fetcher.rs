//! Fetches from the leaders of a set of partitions, with one request in flight per leader, and iterates over the
//! fetched records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use model::ErrorCode;
use records::batch::{BatchError, Batches, Record};
use tokio::time::Instant;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::{BrokerId, FetchRequest, ResponseKind, WireUuid, topic};

use crate::consume::aborted::AbortedTransactions;
use crate::failure::{CommandResult, Failure, FailureKind};
use crate::legacy::{expect_response, response_error};
use client::offsets::NamedPartition;
use client::offsets::{PartitionRoute, partitions_of};
use client::{ClusterClient, PipelinedConnections, RETRY_BACKOFF, RETRY_TIMEOUT};

/// The size limits of a Fetch response and of one partition in it.
const FETCH_BYTES: i32 = 8 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
/// The time for which a leader may wait for new records, and for which a poll waits for a response.
const FETCH_WAIT: Duration = Duration::from_millis(250);
/// The largest batch that is decompressed.
const RECORDS_BYTES_MAX: usize = 1 << 30;
/// The first Fetch version that identifies topics by id.
const FIRST_TOPIC_ID_VERSION: i16 = 13;

/// The positions of a consumer, and its requests in flight.
#[derive(Default)]
pub struct Fetcher {
    is_read_committed: bool,
    partitions: BTreeMap<NamedPartition, PartitionState>,
    connections: PipelinedConnections,
    in_flight: FuturesUnordered<LocalBoxFuture<'static, Exchange>>,
    busy_leaders: BTreeSet<i32>,
    /// The last partition with records in each leader's response. The next request starts after it, so that a
    /// full response does not starve the later partitions.
    last_served: BTreeMap<i32, NamedPartition>,
    has_stale_routes: bool,
}

struct PartitionState {
    route: PartitionRoute,
    position: i64,
    /// The time of the first of the current run of errors.
    failing_since: Option<Instant>,
}

/// A request's leader, partitions and offsets, and its response.
struct Exchange {
    leader: i32,
    requested: Vec<(NamedPartition, WireUuid, i64)>,
    latency: Duration,
    response: CommandResult<ResponseKind>,
}

/// The result of one request.
#[derive(Default)]
pub struct FetchResult {
    /// The partitions that returned records from their current position.
    pub partitions: Vec<(NamedPartition, PartitionData)>,
    /// The partitions whose position is outside the log. The caller must move or remove them.
    pub out_of_range: Vec<NamedPartition>,
    pub latency: Duration,
}

impl Fetcher {
    pub fn new(is_read_committed: bool) -> Self {
        Self { is_read_committed, ..Self::default() }
    }

    pub fn assign(&mut self, partition_id: NamedPartition, route: PartitionRoute, position: i64) {
        self.partitions.insert(partition_id, PartitionState { route, position, failing_since: None });
    }

    /// Keeps the partitions for which `keep` accepts the position.
    pub fn retain(&mut self, mut keep: impl FnMut(&NamedPartition, i64) -> bool) {
        self.partitions.retain(|partition_id, state| keep(partition_id, state.position));
    }

    pub fn seek(&mut self, partition_id: &NamedPartition, position: i64) {
        if let Some(state) = self.partitions.get_mut(partition_id) {
            state.position = position;
        }
    }

    pub fn position(&self, partition_id: &NamedPartition) -> i64 {
        self.partitions[partition_id].position
    }

    pub fn positions(&self) -> impl Iterator<Item = (&NamedPartition, i64)> {
        self.partitions.iter().map(|(partition_id, state)| (partition_id, state.position))
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Sends requests to the idle leaders, and waits briefly for a response. Fails on an error that is not
    /// retriable, or that lasts for the retry timeout.
    pub async fn poll(&mut self, cluster: &mut ClusterClient) -> CommandResult<FetchResult> {
        if std::mem::take(&mut self.has_stale_routes) {
            Box::pin(self.refresh_routes(cluster)).await;
        }
        let leaders: BTreeSet<i32> = self.partitions.values().map(|state| state.route.leader).collect();
        for leader in &leaders - &self.busy_leaders {
            self.send(cluster, leader).await?;
        }
        match tokio::time::timeout(FETCH_WAIT, self.in_flight.next()).await {
            Ok(Some(exchange)) => return self.receive(exchange),
            Ok(None) => tokio::time::sleep(FETCH_WAIT).await,
            Err(_) => {}
        }
        Ok(FetchResult::default())
    }

    /// Keeps the known leaders if the metadata is unavailable, so that the next request reports the error.
    async fn refresh_routes(&mut self, cluster: &mut ClusterClient) {
        tokio::time::sleep(RETRY_BACKOFF).await;
        let topics = self.partitions.keys().map(|partition_id| partition_id.topic.clone()).collect();
        for (partition_id, route) in partitions_of(cluster, &topics).await.unwrap_or_default() {
            // The position means nothing in a recreated topic.
            if let Some(state) =
                self.partitions.get_mut(&partition_id).filter(|it| it.route.topic == route.topic)
            {
                state.route = route;
            }
        }
    }

    async fn send(&mut self, cluster: &mut ClusterClient, leader: i32) -> CommandResult {
        let led = self.partitions.iter().filter(|(_, state)| state.route.leader == leader);
        let mut requested: Vec<_> =
            led.map(|(id, state)| (id.clone(), state.route.topic, state.position)).collect();
        let served =
            self.last_served.get(&leader).map_or(0, |last| requested.partition_point(|it| it.0 <= *last));
        requested.rotate_left(served);
        let sending = match self.connections.get(cluster, leader).await {
            Ok(connection) => {
                let uses_ids = connection.version(FetchRequest::default())? >= FIRST_TOPIC_ID_VERSION;
                Ok((connection, self.request(&requested, uses_ids)))
            }
            Err(failure) => Err(failure),
        };
        self.busy_leaders.insert(leader);
        let exchange = async move {
            let start = Instant::now();
            let response = match sending {
                Ok((connection, request)) => connection.send(request.into()).await,
                Err(failure) => Err(failure),
            };
            Exchange {
                leader,
                requested,
                latency: start.elapsed(),
                response: response.map_err(Failure::from),
            }
        };
        self.in_flight.push(exchange.boxed_local());
        Ok(())
    }

    fn request(&self, requested: &[(NamedPartition, WireUuid, i64)], uses_ids: bool) -> FetchRequest {
        let topics = requested.chunk_by(|one, next| one.0.topic == next.0.topic).map(|chunk| {
            let partitions = chunk.iter().map(|(partition_id, _, position)| {
                FetchPartition::default()
                    .with_partition(partition_id.partition)
                    .with_current_leader_epoch(-1)
                    .with_fetch_offset(*position)
                    .with_partition_max_bytes(PARTITION_BYTES)
            });
            let fetch_topic = FetchTopic::default().with_partitions(partitions.collect());
            let (partition_id, topic_id, _) = &chunk[0];
            if uses_ids {
                fetch_topic.with_topic_id(*topic_id)
            } else {
                fetch_topic.with_topic(topic(&partition_id.topic))
            }
        });
        FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(FETCH_WAIT.as_millis() as i32)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_isolation_level(i8::from(self.is_read_committed))
            .with_session_epoch(-1)
            .with_topics(topics.collect())
    }

    fn receive(&mut self, exchange: Exchange) -> CommandResult<FetchResult> {
        let Exchange { leader, requested, latency, response } = exchange;
        self.busy_leaders.remove(&leader);
        let (mut responses, mut request_error) = (BTreeMap::new(), (ErrorCode::None, None));
        match response {
            Ok(response) => {
                let response = expect_response!(Fetch, response);
                request_error.0 = ErrorCode::from_code(response.error_code);
                for it in response.responses {
                    let key = |index| (it.topic_id, it.topic.to_string(), index);
                    responses
                        .extend(it.partitions.iter().map(|data| (key(data.partition_index), data.clone())));
                }
            }
            Err(_) if leader < 0 => request_error.0 = ErrorCode::LeaderNotAvailable,
            Err(failure) if failure.kind == FailureKind::Unreachable => {
                request_error = (ErrorCode::NetworkException, Some(failure.to_string()));
            }
            Err(failure) => return Err(failure),
        }
        let mut result = FetchResult { latency, ..FetchResult::default() };
        for (partition_id, topic_id, position) in requested {
            let is_current = |it: &&mut PartitionState| it.position == position && it.route.topic == topic_id;
            let Some(state) = self.partitions.get_mut(&partition_id).filter(is_current) else { continue };
            let data = responses.remove(&(topic_id, String::new(), partition_id.partition));
            let data = data.or_else(|| {
                responses.remove(&(WireUuid::nil(), partition_id.topic.clone(), partition_id.partition))
            });
            let failing_since = state.failing_since.take().unwrap_or_else(Instant::now);
            match data.as_ref().map_or(request_error.0, |data| ErrorCode::from_code(data.error_code)) {
                ErrorCode::None => {
                    if let Some(data) = data.filter(|it| it.records.as_ref().is_some_and(|it| !it.is_empty()))
                    {
                        self.last_served.insert(leader, partition_id.clone());
                        result.partitions.push((partition_id, data));
                    }
                }
                ErrorCode::OffsetOutOfRange => result.out_of_range.push(partition_id),
                code if code.is_retriable() && failing_since.elapsed() < RETRY_TIMEOUT => {
                    (state.failing_since, self.has_stale_routes) = (Some(failing_since), true);
                }
                code => {
                    return Err(response_error(
                        &format!("read {partition_id}"),
                        code,
                        request_error.1.as_deref(),
                    ));
                }
            }
        }
        Ok(result)
    }
}

/// Passes the records from offset `from` on to `take`, except for markers and aborted ones, until it returns `false`.
/// Returns the offset of the record that was not taken, or else the offset after the last batch.
pub fn for_each_record(
    partition_id: &NamedPartition,
    data: &PartitionData,
    from: i64,
    take: &mut dyn FnMut(&Record<'_>) -> bool,
) -> CommandResult<i64> {
    let corrupt = |cause: String| {
        Failure::rejected(format!(
            "cannot read {partition_id}: {cause}; inspect the segment with `kastle log dump`"
        ))
    };
    let mut aborted = AbortedTransactions::new(data);
    let mut next = from;
    for batch in Batches::new(data.records.as_deref().unwrap_or_default()) {
        let batch = match batch {
            Ok(batch) => batch,
            // A response may end with a partial batch. The next fetch returns all of it.
            Err(BatchError::Partial { .. }) => break,
            Err(error) => return Err(corrupt(error.to_string())),
        };
        let (header, end) = (&batch.header, batch.header.next_offset().get());
        let is_aborted =
            header.is_transactional() && aborted.is_aborted(header.producer_id, end, header.is_control());
        if end <= from {
            continue;
        }
        batch.check_crc().map_err(|error| corrupt(error.to_string()))?;
        if !header.is_control() && !is_aborted {
            let records = batch.records(RECORDS_BYTES_MAX).map_err(|error| corrupt(error.to_string()))?;
            for record in records.iter() {
                let record = record.map_err(|error| corrupt(error.to_string()))?;
                if record.offset.get() >= from && !take(&record) {
                    return Ok(record.offset.get());
                }
            }
        }
        next = end;
    }
    Ok(next)
}
