//! The state of a ShareFetch request in progress: its partitions, remaining limits and results.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::RequestContext;
use model::{ErrorCode, LeaderEpoch};
use net::Blocking;
use share_partition::{AcquireRequest, AcquiredRange};
use wire::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use wire::messages::{BrokerId, Bytes, ShareFetchRequest, ShareFetchResponse, from_wire_uuid, text};

use crate::partitions::plane::PlaneState;
use crate::partitions::traffic::TrafficCounter;
use crate::partitions::waiters::{Waiter, WakeOn};
use crate::requests::share::acknowledgements::ErrorWithMessage;
use crate::requests::share::{LeaderHints, authorize_partition};
use crate::share::SharePartitionManager;
use crate::share::batches::AcquiredBatches;
use crate::share::partition::{AcquireOutcome, AcquireParams, SharePartitionRuntime};
use crate::share::sessions::{RequestedPartition, ShareSessionKey};
use crate::share::settings::ShareGroupSettings;

/// The result of one attempt to acquire records from all partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareFetchStep {
    /// The response is ready.
    Done,
    /// No records are available.
    Empty,
    /// The read must be repeated on a thread that may block on disk IO.
    Cold,
}

/// A ShareFetch request in progress.
pub struct ShareFetchContext {
    plane: Arc<PlaneState>,
    shares: Arc<SharePartitionManager>,
    ctx: RequestContext,
    session_key: ShareSessionKey,
    settings: ShareGroupSettings,
    is_strict: bool,
    batch_size: i64,
    /// The number of records that may still be acquired.
    records_left: i64,
    bytes_left: usize,
    bytes_min: usize,
    /// The partitions without a result yet.
    pending: Vec<(RequestedPartition, Arc<SharePartitionRuntime>)>,
    results: BTreeMap<RequestedPartition, Result<AcquiredBatches, ErrorCode>>,
    /// Whether there is a result to return at once.
    has_results: bool,
}

impl ShareFetchContext {
    /// Resolves the share partitions of a member.
    pub fn new(
        (plane, shares): (Arc<PlaneState>, Arc<SharePartitionManager>),
        ctx: RequestContext,
        session_key: ShareSessionKey,
        settings: ShareGroupSettings,
        request: &ShareFetchRequest,
        is_strict: bool,
        mut keys: Vec<RequestedPartition>,
    ) -> Self {
        let number = |number: i32| usize::try_from(number).unwrap_or(0);
        // Rotate the order with each request, so that no partition is always last.
        let rotation = number(request.share_session_epoch).checked_rem(keys.len()).unwrap_or(0);
        keys.rotate_left(rotation);
        let bytes_max = plane.options.config.network.fetch_bytes_max as usize;
        let mut context = Self {
            plane,
            shares,
            ctx,
            session_key,
            settings,
            is_strict,
            batch_size: request.batch_size.into(),
            records_left: request.max_records.into(),
            bytes_left: number(request.max_bytes).min(bytes_max),
            bytes_min: number(request.min_bytes),
            pending: Vec::with_capacity(keys.len()),
            results: BTreeMap::new(),
            has_results: false,
        };
        keys.into_iter().for_each(|keys| context.resolve(keys));
        context
    }

    fn resolve(&mut self, key: RequestedPartition) {
        let versioned = self.plane.options.published.get();
        let image = &versioned.image;
        let topic_partition = (from_wire_uuid(key.0), key.1);
        let result = match authorize_partition(image, &self.ctx, key) {
            Ok(()) => self.shares.get_or_load(&self.plane, image, &self.session_key.group, topic_partition),
            Err(code) => {
                // This error is not transient, so it does not end the wait early.
                self.results.insert(key, Err(code));
                return;
            }
        };
        match result {
            Ok(share_partition) => self.pending.push((key, share_partition)),
            Err(code) => self.add_result(key, Err(code)),
        }
    }

    fn add_result(&mut self, key: RequestedPartition, result: Result<AcquiredBatches, ErrorCode>) {
        self.results.insert(key, result);
        self.has_results = true;
    }

    /// Whether there is no partition to wait for.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether there is a result to return at once.
    pub fn has_results(&self) -> bool {
        self.has_results
    }

    /// Returns the executor for blocking disk work.
    pub fn blocking(&self) -> Blocking {
        self.plane.options.blocking.clone()
    }

    /// Returns a waiter that is woken when records are committed or released.
    pub fn register(&self) -> Arc<Waiter> {
        let waiter = Waiter::new();
        for (_, share_partition) in &self.pending {
            share_partition.waiters().register(&waiter, WakeOn::Commits);
            share_partition.replica().waiters.register(&waiter, WakeOn::Commits);
        }
        waiter
    }

    /// Acquires the available records of every partition. Except on the last attempt, it waits for the
    /// minimum size first.
    pub fn try_acquire(&mut self, is_last: bool) -> ShareFetchStep {
        // A fetch that outlives its session would use up a delivery of records that no consumer processes.
        if self.has_results || !self.shares.sessions.has(&self.session_key) {
            return ShareFetchStep::Done;
        }
        if !is_last && self.bytes_min > 1 {
            let limit = self.bytes_left;
            let readable = self.pending.iter().map(|(_, share_partition)| share_partition.readable(limit));
            if readable.sum::<usize>() < self.bytes_min {
                return ShareFetchStep::Empty;
            }
        }
        self.acquire(false)
    }

    /// Acquires records on a thread that may block on disk IO.
    pub fn acquire_blocking(mut self) -> Self {
        self.acquire(true);
        self
    }

    fn acquire(&mut self, may_block: bool) -> ShareFetchStep {
        let mut is_cold = false;
        let pending = std::mem::take(&mut self.pending);
        let mut partitions = pending.len();
        for (key, share_partition) in pending {
            let acquire_params = self.acquire_params(partitions);
            partitions -= 1;
            let outcome = match self.records_left > 0 && self.bytes_left > 0 {
                true => share_partition.acquire(&acquire_params, &self.settings, may_block),
                false => AcquireOutcome::Empty,
            };
            match outcome {
                AcquireOutcome::Acquired(records) => {
                    let count = records.acquired.iter().map(|it| it.range.end.since(it.range.start));
                    self.records_left -= count.sum::<i64>();
                    self.bytes_left = self.bytes_left.saturating_sub(records.bytes.len());
                    share_partition.replica().traffic.add(TrafficCounter::BytesOut, records.bytes.len());
                    share_partition.replica().traffic.add(TrafficCounter::ShareFetched, 1);
                    self.add_result(key, Ok(records));
                }
                AcquireOutcome::Failed(code) => {
                    share_partition.replica().traffic.add(TrafficCounter::ShareFetched, 1);
                    share_partition.replica().traffic.add(TrafficCounter::ShareFetchFailed, 1);
                    self.add_result(key, Err(code));
                }
                AcquireOutcome::Closed => self.resolve(key),
                AcquireOutcome::Empty => self.pending.push((key, share_partition)),
                AcquireOutcome::Cold(_) => {
                    is_cold = true;
                    self.pending.push((key, share_partition));
                }
            }
        }
        match (self.has_results, is_cold) {
            (true, _) => ShareFetchStep::Done,
            (false, true) => ShareFetchStep::Cold,
            (false, false) => ShareFetchStep::Empty,
        }
    }

    /// Returns the limits for one of the remaining `partitions`.
    fn acquire_params(&self, partitions: usize) -> AcquireParams {
        let pick = AcquireRequest {
            member_id: self.session_key.member.clone(),
            lock_expires_at: self.plane.options.clock.now().after(self.settings.lock_duration),
            records_max: self.records_left,
            is_strict: self.is_strict,
            batch_size: self.batch_size,
        };
        AcquireParams { request: pick, bytes_max: self.bytes_left / partitions.max(1) }
    }

    /// Builds the response, including the results of the acknowledgements.
    pub fn respond(
        self,
        acknowledgements: Vec<(RequestedPartition, ErrorWithMessage)>,
    ) -> ShareFetchResponse {
        self.pending.iter().for_each(|(_, share_partition)| {
            share_partition.replica().traffic.add(TrafficCounter::ShareFetched, 1)
        });
        let versioned = self.plane.options.published.get();
        let mut leaders = LeaderHints::default();
        let mut partitions: BTreeMap<RequestedPartition, PartitionData> = BTreeMap::new();
        for (key, result) in self.results {
            let partition = partitions.entry(key).or_insert_with(|| partition(key));
            let error = result.as_ref().err().map_or(ErrorCode::None, |code| error_for_consumer(*code));
            partition.error_code = error.code();
            if let Some(leader) = leaders.hint(&versioned.image, key, error) {
                let epoch = LeaderEpoch::get(leader.epoch);
                partition.current_leader =
                    LeaderIdAndEpoch::default().with_leader_id(leader.node.get()).with_leader_epoch(epoch);
            }
            let records = result.unwrap_or_default();
            partition.records = Some(records.bytes);
            partition.acquired_records = records.acquired.iter().map(acquired).collect();
        }
        for (key, (error, message)) in acknowledgements {
            let partition = partitions.entry(key).or_insert_with(|| partition(key));
            partition.acknowledge_error_code = error.code();
            partition.acknowledge_error_message = message;
        }
        let mut topics: Vec<ShareFetchableTopicResponse> = Vec::new();
        for ((topic, _), partition) in partitions {
            match topics.last_mut().filter(|last| last.topic_id == topic) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(
                    ShareFetchableTopicResponse::default()
                        .with_topic_id(topic)
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let endpoints = leaders.endpoints(&versioned.image, &self.ctx).map(|endpoint| {
            NodeEndpoint::default()
                .with_node_id(BrokerId(endpoint.node.get()))
                .with_host(text(endpoint.host))
                .with_port(endpoint.port.into())
                .with_rack(endpoint.rack.map(text))
        });
        ShareFetchResponse::default()
            .with_acquisition_lock_timeout_ms(
                i32::try_from(self.settings.lock_duration.as_millis()).unwrap_or(i32::MAX),
            )
            .with_responses(topics)
            .with_node_endpoints(endpoints.collect())
    }
}

/// Maps other errors to UNKNOWN_SERVER_ERROR, because the Java consumer fails on codes that it does not
/// expect.
fn error_for_consumer(code: ErrorCode) -> ErrorCode {
    use ErrorCode as E;
    let is_known = matches!(
        code,
        E::NotLeaderOrFollower
            | E::UnknownTopicId
            | E::UnknownTopicOrPartition
            | E::TopicAuthorizationFailed
            | E::KafkaStorageError
    );
    if is_known { code } else { E::UnknownServerError }
}

fn partition((_, index): RequestedPartition) -> PartitionData {
    PartitionData::default().with_partition_index(index).with_records(Some(Bytes::new()))
}

fn acquired(acquired: &AcquiredRange) -> AcquiredRecords {
    AcquiredRecords::default()
        .with_first_offset(acquired.range.start.get())
        .with_last_offset(acquired.range.end.get() - 1)
        .with_delivery_count(acquired.delivery_count)
}
