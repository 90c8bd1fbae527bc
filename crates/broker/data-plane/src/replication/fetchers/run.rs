//! The fetch loop of one replica fetcher, like Kafka's `ReplicaFetcherThread`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::RequestVersions;
use log::checkpoint::{HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use model::{ErrorCode, Millis, Offset};
use net::{ConnectOptions, Connection};
use wire::api::ApiKey;
use wire::list_offsets::{EARLIEST, LATEST};
use wire::messages::{FetchResponse, ListOffsetsResponse, ResponseKind};

use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;
use crate::partitions::{checkpoint, durability};
use crate::replication::fetchers::request::{
    FetchBatch, FetchLimits, FetchPosition, FollowerSession, list_offsets,
};
use crate::replication::fetchers::response::{self, ProcessedResponse};
use crate::replication::fetchers::{FollowedPartition, ReplicaFetcher, restore, throttle};

/// Version 12, of Kafka 2.7, is the first in which the leader reports a diverging epoch.
const FETCH_VERSIONS: RequestVersions = RequestVersions::new(ApiKey::Fetch, 12..=17);
const LIST_OFFSETS_VERSIONS: RequestVersions = RequestVersions::new(ApiKey::ListOffsets, 4..=9);
/// Partitions are added in bursts. The fetcher waits this long for the rest of a burst.
const BURST_WAIT: Duration = Duration::from_millis(2);
/// The fetch wait time while partitions are still being added.
const SETTLING_WAIT: Duration = Duration::from_millis(20);
/// Initial backoff for an unreachable leader. It doubles up to `replica.fetch.backoff.ms`.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(20);
/// Backoff for a partition whose leader has not applied the leader change yet.
const STALE_METADATA_BACKOFF: Duration = Duration::from_millis(50);
/// Minimum time for a response after the fetch wait time, regardless of `replica.socket.timeout.ms`.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);
/// Larger responses are processed on a blocking thread.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// The state of one fetcher task.
struct FetcherTask {
    plane: Arc<PlaneState>,
    fetcher: Arc<ReplicaFetcher>,
    connection: Option<Connection>,
    /// The Fetch version for `connection`.
    version: i16,
    session: FollowerSession,
    /// The first partition of the next full fetch.
    first: Option<PartitionKey>,
    /// Whether partitions were added during the last request.
    is_settling: bool,
    backoff: Duration,
}

/// Runs a fetcher until the node stops.
pub(super) async fn run(plane: Arc<PlaneState>, fetcher: Arc<ReplicaFetcher>) {
    let stop = plane.stop.clone();
    let mut task = FetcherTask {
        plane,
        fetcher,
        connection: None,
        version: FETCH_VERSIONS.newest(),
        session: FollowerSession::default(),
        first: None,
        is_settling: true,
        backoff: RECONNECT_BACKOFF,
    };
    tokio::select! {
        () = task.run() => {}
        () = stop.cancelled() => {}
    }
}

impl FetcherTask {
    async fn run(&mut self) {
        loop {
            let now = self.plane.options.clock.now();
            let config = &self.plane.options.config.replication;
            let partition_bytes_max = i32::try_from(config.fetch_bytes_max).unwrap_or(i32::MAX);
            let plane = &self.plane;
            let delays = throttle::ThrottleDelays::current(plane, now);
            let delayed_until =
                |followed: &FollowedPartition| throttle::delayed_until(plane, delays, followed);
            let batch = self.session.collect_partitions(
                &self.fetcher,
                self.first,
                now,
                partition_bytes_max,
                delayed_until,
            );
            if batch.partitions == 0 {
                self.session.restart();
                self.idle(now, batch.next).await;
                continue;
            }
            if !self.connect().await {
                self.session.restart();
                continue;
            }
            let Some(response) = self.fetch(batch).await else { continue };
            self.process_response(response).await;
        }
    }

    /// Waits until there is a partition to fetch.
    async fn idle(&mut self, now: Millis, next: Option<Millis>) {
        let changed = self.fetcher.changed.notified();
        match next {
            Some(next) => {
                let _ = tokio::time::timeout(next.since(now), changed).await;
            }
            None => {
                self.connection = None;
                changed.await;
            }
        }
        self.is_settling = true;
    }

    /// Connects to the leader if necessary. Returns false if the session must be restarted; after a failure,
    /// backs off first.
    async fn connect(&mut self) -> bool {
        if self.connection.as_ref().is_some_and(|open| !open.is_closed()) {
            return true;
        }
        self.connection = None;
        if let Some((connection, version)) = self.dial().await {
            self.connection = Some(connection);
            if std::mem::replace(&mut self.version, version) != version {
                // A session cannot change its version, so the caller must collect the partitions again.
                return false;
            }
            self.backoff = RECONNECT_BACKOFF;
            return true;
        }
        let _ = tokio::time::timeout(self.backoff, self.fetcher.changed.notified()).await;
        let backoff_max = self.plane.options.config.replication.fetch_backoff.max(RECONNECT_BACKOFF);
        self.backoff = (self.backoff * 2).min(backoff_max);
        false
    }

    /// Opens a connection, and chooses its Fetch version.
    async fn dial(&self) -> Option<(Connection, i16)> {
        let options = &self.plane.options;
        let versioned = options.published.get();
        let broker = versioned.image.broker(self.fetcher.id.leader)?;
        let endpoint = broker.listener(&options.config.inter_broker_listener)?;
        let connect = ConnectOptions {
            client_id: format!(
                "kastle-{}-follows-{}-{}",
                options.node, self.fetcher.id.leader, self.fetcher.id.fetcher
            ),
            connect_timeout: options.config.replication.socket_timeout,
            ..ConnectOptions::default()
        };
        match Connection::connect(options.network.as_ref(), &endpoint.host, endpoint.port, &connect).await {
            Ok(connection) => {
                let timeout = connect.connect_timeout.max(RESPONSE_MARGIN);
                let version = FETCH_VERSIONS.for_cluster(&versioned.image).choose(&connection, timeout).await;
                Some((connection, version.map_err(|error| self.log_failure(Err(error.to_string()))).ok()?))
            }
            Err(error) => {
                tracing::debug!(node = %options.node, leader = %self.fetcher.id.leader, %error, "cannot connect to the leader");
                None
            }
        }
    }

    /// Sends one fetch. Returns `None` if it failed or was abandoned.
    async fn fetch(&mut self, batch: FetchBatch) -> Option<FetchResponse> {
        let options = &self.plane.options;
        let config = &options.config.replication;
        let wait =
            if self.is_settling { SETTLING_WAIT.min(config.fetch_wait_max) } else { config.fetch_wait_max };
        let limits = FetchLimits {
            wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            bytes_min: i32::try_from(config.fetch_bytes_min).unwrap_or(i32::MAX),
            bytes_max: i32::try_from(config.fetch_response_bytes_max).unwrap_or(i32::MAX),
        };
        let request = self.session.request(batch, options.node, options.broker.get().epoch, limits);
        let request = self.session.convert_request(request, self.version)?;
        let connection = self.connection.as_ref()?;
        let timeout = config.socket_timeout.max(wait + RESPONSE_MARGIN);
        let sent = connection.send(self.version, request, timeout);
        let changed = self.fetcher.changed.notified();
        let response = if self.is_settling {
            let response = sent.await;
            // If partitions were added in the meantime, more may follow.
            tokio::pin!(changed);
            self.is_settling = futures_util::poll!(changed.as_mut()).is_ready();
            response
        } else {
            tokio::select! {
                response = sent => response,
                () = changed => {
                    self.disconnect();
                    self.is_settling = true;
                    tokio::time::sleep(BURST_WAIT).await;
                    return None;
                }
            }
        };
        match response {
            Ok(ResponseKind::Fetch(response)) if self.session.handle_response(&response) => {
                Some(self.session.convert_response(response, self.version))
            }
            Ok(ResponseKind::Fetch(response)) if is_session_lost(&response) => {
                tracing::debug!(node = %options.node, leader = %self.fetcher.id.leader, "the leader rejected the fetch session; opening a new one");
                None
            }
            other => {
                self.log_failure(other.map(|_| ()).map_err(|error| error.to_string()));
                self.disconnect();
                tokio::time::sleep(RECONNECT_BACKOFF).await;
                None
            }
        }
    }

    /// Closes the connection, discarding any response in flight.
    fn disconnect(&mut self) {
        self.connection = None;
        self.session.restart();
    }

    fn log_failure(&self, result: Result<(), String>) {
        let reason = result.err().unwrap_or_else(|| "the leader returned an error".to_owned());
        tracing::info!(node = %self.plane.options.node, leader = %self.fetcher.id.leader, reason, "a fetch from a leader failed");
    }

    async fn process_response(&mut self, response: FetchResponse) {
        let positions = self.session.requested_positions(&response);
        throttle::record_fetched(&self.plane, response::bytes_by_partition(&response, &positions));
        let bytes = response::record_bytes(&response);
        self.first = response::last_with_records(&response).or(self.first);
        let truncates = response::needs_truncation(&response, &positions);
        let may_block =
            bytes > INLINE_BYTES_MAX || truncates || response::advances_many_starts(&response, &positions);
        let (plane, leader) = (self.plane.clone(), self.fetcher.id.leader);
        let work = move || response::process_all(&plane, leader, &positions, response);
        let processed = if may_block { self.plane.options.blocking.run(work).await } else { work() };
        let ProcessedResponse { failed, stale, out_of_range, to_sync, needs_start_checkpoint: deletes } =
            processed;
        if truncates {
            self.lower_checkpoints().await;
        } else if deletes {
            // The next fetch reports the new log start offset to the leader, so a crash must not undo it.
            checkpoint::rewrite_invalid(&self.plane, LOG_START).await;
        }
        // Required by `flush.messages`, and for new replicas: the next fetch acknowledges these records to the leader.
        for (partition, end) in to_sync {
            if let Err(error) = durability::sync_to(&self.plane, &partition, end).await {
                tracing::error!(partition = %partition.name, %error, "cannot sync a follower's log");
            }
        }
        if !out_of_range.is_empty() {
            self.handle_out_of_range(out_of_range).await;
        }
        let later = self.plane.options.clock.now().after(self.plane.options.config.replication.fetch_backoff);
        for positions in failed {
            self.fetcher.delay(positions.partition.key, positions.epoch, later);
        }
        let soon = self.plane.options.clock.now().after(STALE_METADATA_BACKOFF);
        for positions in stale {
            self.fetcher.delay(positions.partition.key, positions.epoch, soon);
        }
    }

    /// Lowers the checkpoints after a truncation, before the log grows again. Otherwise, after a crash, new
    /// records at the same offsets would be treated as synced, committed or deleted.
    async fn lower_checkpoints(&self) {
        checkpoint::rewrite_invalid(&self.plane, LOG_START).await;
        checkpoint::rewrite_invalid(&self.plane, RECOVERY_POINT).await;
        checkpoint::rewrite_invalid(&self.plane, HIGH_WATERMARK).await;
    }

    /// Handles OFFSET_OUT_OF_RANGE: lists the leader's offsets, and moves the logs into that range.
    async fn handle_out_of_range(&mut self, out_of_range: Vec<(FetchPosition, Option<Offset>)>) {
        let (out_of_range, deleted_ends): (Vec<FetchPosition>, Vec<Option<Offset>>) =
            out_of_range.into_iter().unzip();
        let latest = self.list_offsets(&out_of_range, LATEST).await;
        let earliest = self.list_offsets(&out_of_range, EARLIEST).await;
        let later = self.plane.options.clock.now().after(self.plane.options.config.replication.fetch_backoff);
        let plane = self.plane.clone();
        let leader = self.fetcher.id.leader;
        let offset_of = |offsets: &BTreeMap<(String, i32), Offset>, position: &FetchPosition| {
            let name = position.partition.name.topic.as_str().to_owned();
            offsets.get(&(name, position.partition.key.1.get())).copied()
        };
        let starts = out_of_range
            .iter()
            .filter_map(|position| Some((position.partition.clone(), offset_of(&earliest, position)?)));
        let mut restored = restore::producer_snapshots(&plane, starts.collect()).await;
        for (position, deleted_end) in out_of_range.iter().zip(deleted_ends) {
            let is_resolved = match (offset_of(&earliest, position), offset_of(&latest, position)) {
                (Some(earliest), Some(latest)) => {
                    let producers = restored.remove(&position.partition.key);
                    let (plane, position) = (plane.clone(), position.clone());
                    let work = move || {
                        response::relocate(
                            &plane,
                            leader,
                            &position,
                            earliest..latest,
                            producers,
                            deleted_end,
                        )
                    };
                    let moved = self.plane.options.blocking.run(work).await;
                    self.lower_checkpoints().await;
                    moved
                }
                _ => false,
            };
            if !is_resolved {
                self.fetcher.delay(position.partition.key, position.epoch, later);
            }
        }
    }

    async fn list_offsets(
        &mut self,
        out_of_range: &[FetchPosition],
        timestamp: i64,
    ) -> BTreeMap<(String, i32), Offset> {
        let request = list_offsets(self.plane.options.node, out_of_range, timestamp);
        let Some(connection) = &self.connection else { return BTreeMap::new() };
        let timeout = self.plane.options.config.replication.socket_timeout.max(RESPONSE_MARGIN);
        let versions = LIST_OFFSETS_VERSIONS.for_cluster(&self.plane.options.published.get().image);
        let sent = match versions.choose(connection, timeout).await {
            Ok(version) => connection.send(version, request, timeout).await,
            Err(error) => Err(error),
        };
        match sent {
            Ok(ResponseKind::ListOffsets(response)) => offsets(response),
            Ok(_) => BTreeMap::new(),
            Err(error) => {
                self.log_failure(Err(error.to_string()));
                BTreeMap::new()
            }
        }
    }
}

fn is_session_lost(response: &FetchResponse) -> bool {
    let code = ErrorCode::from_code(response.error_code);
    matches!(
        code,
        ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError
    )
}

fn offsets(response: ListOffsetsResponse) -> BTreeMap<(String, i32), Offset> {
    let mut offsets = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions.iter().filter(|it| it.error_code == ErrorCode::None.code()) {
            if let Some(offset) = Offset::from_wire(partition.offset) {
                offsets.insert((topic.name.to_string(), partition.partition_index), offset);
            }
        }
    }
    offsets
}
