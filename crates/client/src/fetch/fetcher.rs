//! Fetches from the leaders of a set of partitions, with one request in flight per leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use model::ErrorCode;
use records::batch::Record;
use tokio::time::Instant;
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchRequest, ResponseKind, WireUuid};

use super::batches::{CorruptBatch, for_each_record};
use super::epochs::FetchedEpochs;
use super::request::{self, PartitionRequest, Responses};
use crate::error::{Error, Result};
use crate::offsets::{self, NamedPartition, Offsets, PartitionRoute, partitions_of};
use crate::{ClusterClient, PipelinedConnections, RETRY_BACKOFF, RETRY_TIMEOUT};

/// The size limit of one partition in a response.
const PARTITION_BYTES: i32 = 1 << 20;
/// The time for which a leader may wait for new records, and for which a poll waits for a response.
const FETCH_WAIT: Duration = Duration::from_millis(250);

/// The positions of a consumer, and its requests in flight.
#[derive(Default)]
pub struct Fetcher {
    is_read_committed: bool,
    partitions: BTreeMap<NamedPartition, PartitionState>,
    connections: PipelinedConnections,
    in_flight: FuturesUnordered<BoxFuture<'static, Exchange>>,
    busy_leaders: BTreeSet<i32>,
    /// The last partition with records in each leader's response. The next request starts after it, so that a
    /// full response does not starve the later partitions.
    last_served: BTreeMap<i32, NamedPartition>,
    has_stale_routes: bool,
}

struct PartitionState {
    route: PartitionRoute,
    position: i64,
    epochs: FetchedEpochs,
    /// The time of the first of the current run of errors.
    failing_since: Option<Instant>,
}

/// A request's leader, partitions and offsets, and its response.
struct Exchange {
    leader: i32,
    requested: Vec<(NamedPartition, WireUuid, i64)>,
    latency: Duration,
    response: Result<ResponseKind>,
}

/// The result of one request.
#[derive(Default)]
pub struct FetchResult {
    /// The partitions that returned records from their current position.
    pub partitions: Vec<(NamedPartition, PartitionData)>,
    /// The partitions whose position is outside the log. The caller must move or remove them.
    pub out_of_range: Vec<NamedPartition>,
    /// The partitions whose position has moved back after a truncation, each with its previous position.
    pub truncated: Vec<(NamedPartition, i64)>,
    pub latency: Duration,
}

impl Fetcher {
    pub fn new(is_read_committed: bool) -> Self {
        Self { is_read_committed, ..Self::default() }
    }

    /// Assigns all partitions of a topic at their offsets for [`offsets::EARLIEST`] or [`offsets::LATEST`]. The isolation
    /// level is `read_uncommitted`.
    pub async fn for_topic(cluster: &mut ClusterClient, topic: &str, start: i64) -> Result<Self> {
        let routes = partitions_of(cluster, &BTreeSet::from([topic.to_owned()])).await?;
        let mut fetcher = Self::new(false);
        for (partition_id, position) in offsets::list(cluster, routes.keys().cloned(), start, false).await? {
            fetcher.assign(partition_id.clone(), routes[&partition_id], position);
        }
        Ok(fetcher)
    }

    pub fn assign(&mut self, partition_id: NamedPartition, route: PartitionRoute, position: i64) {
        let epochs = FetchedEpochs::default();
        self.partitions.insert(partition_id, PartitionState { route, position, epochs, failing_since: None });
    }

    /// Keeps the partitions that `keep` accepts.
    pub fn retain(&mut self, mut keep: impl FnMut(&NamedPartition) -> bool) {
        self.partitions.retain(|partition_id, _| keep(partition_id));
    }

    /// Keeps the partitions that have not reached their offset in `ends`. Returns the number of offsets up to there.
    pub fn retain_before(&mut self, ends: &Offsets) -> u64 {
        self.partitions.retain(|id, state| ends.get(id).is_some_and(|end| state.position < *end));
        self.positions().map(|(id, position)| ends[id].abs_diff(position)).sum()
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
    pub async fn poll(&mut self, cluster: &mut ClusterClient) -> Result<FetchResult> {
        if std::mem::take(&mut self.has_stale_routes) {
            self.refresh_routes(cluster).await;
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

    /// Passes the records of a poll to `accept`, and moves the positions past them. A partition stops at its offset in
    /// `ends`, if it has one, or at a record for which `accept` returns `false`.
    pub fn advance(
        &mut self,
        fetched: &FetchResult,
        ends: &Offsets,
        mut accept: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<(), CorruptBatch> {
        for (id, data) in &fetched.partitions {
            let end = ends.get(id).copied().unwrap_or(i64::MAX);
            let next =
                for_each_record(id, data, self.position(id), |it| it.offset.get() < end && accept(it))?;
            self.seek(id, next);
        }
        Ok(())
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

    async fn send(&mut self, cluster: &mut ClusterClient, leader: i32) -> Result {
        let led = self.partitions.iter().filter(|(_, state)| state.route.leader == leader);
        let mut requested: Vec<_> =
            led.map(|(id, state)| (id.clone(), state.route.topic, state.position)).collect();
        let served =
            self.last_served.get(&leader).map_or(0, |last| requested.partition_point(|it| it.0 <= *last));
        requested.rotate_left(served);
        let sending = match self.connections.get(cluster, leader).await {
            Ok(connection) => {
                let version = connection.version(FetchRequest::default())?;
                let partitions = requested.iter().map(|(id, topic_id, offset)| PartitionRequest {
                    topic: (&id.topic, *topic_id),
                    partition: id.partition,
                    offset: *offset,
                    last_epoch: self.partitions[id].epochs.before(*offset),
                    max_bytes: PARTITION_BYTES,
                });
                let partitions: Vec<_> = partitions.collect();
                Ok((connection, request::build(version, &partitions, FETCH_WAIT, self.is_read_committed)))
            }
            Err(error) => Err(error),
        };
        self.busy_leaders.insert(leader);
        let exchange = async move {
            let start = Instant::now();
            let response = match sending {
                Ok((connection, request)) => connection.send(request.into()).await,
                Err(error) => Err(error),
            };
            Exchange { leader, requested, latency: start.elapsed(), response }
        };
        self.in_flight.push(exchange.boxed());
        Ok(())
    }

    fn receive(&mut self, exchange: Exchange) -> Result<FetchResult> {
        let Exchange { leader, requested, latency, response } = exchange;
        self.busy_leaders.remove(&leader);
        let (mut responses, mut request_error) = (Responses::default(), (ErrorCode::None, None));
        match response {
            Ok(ResponseKind::Fetch(response)) => {
                request_error.0 = ErrorCode::from_code(response.error_code);
                responses = Responses::new(response);
            }
            Ok(_) => return Err(Error::unexpected_response()),
            Err(_) if leader < 0 => request_error.0 = ErrorCode::LeaderNotAvailable,
            Err(error) if error.is_unreachable() => {
                request_error = (ErrorCode::NetworkException, Some(error.to_string()));
            }
            Err(error) => return Err(error),
        }
        let mut result = FetchResult { latency, ..FetchResult::default() };
        for (partition_id, topic_id, position) in requested {
            let is_current = |it: &&mut PartitionState| it.position == position && it.route.topic == topic_id;
            let Some(state) = self.partitions.get_mut(&partition_id).filter(is_current) else { continue };
            let data = responses.take(&partition_id, topic_id);
            let failing_since = state.failing_since.take().unwrap_or_else(Instant::now);
            match data.as_ref().map_or(request_error.0, |data| ErrorCode::from_code(data.error_code)) {
                ErrorCode::None => {
                    let Some(data) = data else { continue };
                    let diverging = &data.diverging_epoch;
                    if diverging.end_offset >= 0 {
                        state.position =
                            state.epochs.truncate(position, diverging.epoch, diverging.end_offset);
                        result
                            .truncated
                            .extend((state.position < position).then_some((partition_id, position)));
                    } else if data.records.as_ref().is_some_and(|it| !it.is_empty()) {
                        state.epochs.add(&data, position);
                        self.last_served.insert(leader, partition_id.clone());
                        result.partitions.push((partition_id, data));
                    }
                }
                ErrorCode::OffsetOutOfRange => {
                    state.epochs = FetchedEpochs::default();
                    result.out_of_range.push(partition_id);
                }
                code if code.is_retriable() && failing_since.elapsed() < RETRY_TIMEOUT => {
                    (state.failing_since, self.has_stale_routes) = (Some(failing_since), true);
                }
                code => {
                    return Err(partition_id.error("read", code, request_error.1.as_deref()));
                }
            }
        }
        Ok(result)
    }
}
