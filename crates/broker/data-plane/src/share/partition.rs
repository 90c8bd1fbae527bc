//! The runtime of one share partition: one group's view of a partition that this broker leads.
//!
//! ```text
//!   Loading --> Serving --> Closed        the group's last member has left
//!      |           +-----> Failed         leadership was lost, or the state was reset or deleted
//!      +-----------------> Failed         the state cannot be loaded
//! ```
//!
//! It reads the log and calls the share coordinator. The state of each record is decided by
//! [`SharePartition`]. State changes are persisted by at most one task at a time (`persist`), and records
//! that the group gives up on go to its dead-letter queue, if it has one (`dlq`).
//!
//! No lock is held while waiting for the coordinator or for the disk.

mod dlq;
mod load;
mod persist;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use locks::{Mutex, MutexGuard};
use log::LogError;
use model::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use net::faults::caught;
use share_partition::{
    AcknowledgeError, Acknowledgement, AcquireRequest, AcquiredRange, DeliveryCounts, SharePartition,
    ShareWriteId,
};
use tokio::sync::oneshot;

use crate::partitions::partition::{Partition, PartitionError, ReadParams};
use crate::partitions::plane::PlaneState;
use crate::partitions::traffic::TrafficCounter;
use crate::partitions::waiters::{Waiter, Waiters, WakeOn};
use crate::share::batches::{AcquiredBatches, ReadBatches};
use crate::share::dlq::DlqWriter;
use crate::share::persister::{ShareKey, StatePersister};
use crate::share::settings::ShareGroupSettings;
use crate::share::stats::{ShareCounter, ShareGroupMetrics, ShareMetrics};

/// Bounds of one log read. Records beyond the member's limits are read again later, and a read that is too
/// small is repeated.
const READ_BYTES_MAX: usize = 1 << 20;
const READ_BYTES_MIN: usize = 64 << 10;
/// Maximum reads in one attempt, for stretches of the log without deliverable records.
const READS_MAX: usize = 64;

/// The limits of one acquisition.
#[derive(Clone, Debug)]
pub struct AcquireParams {
    /// The member, lock deadline and record limits.
    pub request: AcquireRequest,
    /// The approximate size limit.
    pub bytes_max: usize,
}

/// The result of an attempt to acquire records.
#[derive(Debug, PartialEq, Eq)]
pub enum AcquireOutcome {
    /// The member acquired these records.
    Acquired(AcquiredBatches),
    /// No records are available.
    Empty,
    /// The records at this offset may not be in memory. Retry on a thread that may block on disk IO.
    Cold(Offset),
    /// The share partition is closed, and must be loaded again.
    Closed,
    /// The share partition cannot be read.
    Failed(ErrorCode),
}

/// Completes with the result of a write to the share coordinator.
pub type PendingWrite = oneshot::Receiver<Result<(), ErrorCode>>;

/// The result of acknowledgements: an error, immediate success, or a write to wait for.
pub type AckResult = Result<Option<PendingWrite>, ShareAckError>;

/// The reason why acknowledgements were rejected.
#[derive(Debug, thiserror::Error)]
pub enum ShareAckError {
    /// The share partition is not loaded on this broker.
    #[error("no records of this partition were delivered by this broker")]
    NotLoaded,
    /// This broker is no longer the leader.
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// The group does not allow renewing acquisition locks.
    #[error("lock renewal is disabled for the group (share.renew.acknowledge.enable=false)")]
    RenewDisabled,
    /// The acknowledgement is invalid in the records' state.
    #[error(transparent)]
    Invalid(#[from] AcknowledgeError),
}

impl ShareAckError {
    /// Returns the error code for the member.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLoaded => ErrorCode::UnknownTopicOrPartition,
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::Invalid(AcknowledgeError::NotDelivered(_)) => ErrorCode::InvalidRequest,
            Self::RenewDisabled | Self::Invalid(AcknowledgeError::NotAcquired(_)) => {
                ErrorCode::InvalidRecordState
            }
        }
    }
}

/// The external services of a share partition.
#[derive(Clone)]
pub struct ShareServices {
    /// The client of the share coordinators.
    pub persister: Arc<dyn StatePersister>,
    /// The writer of dead-letter queues.
    pub dlq_writer: Arc<DlqWriter>,
}

/// One share group's state on one partition.
pub struct SharePartitionRuntime {
    plane: Arc<PlaneState>,
    services: ShareServices,
    metrics: Arc<ShareMetrics>,
    /// The metrics of its group.
    group_metrics: Arc<ShareGroupMetrics>,
    key: ShareKey,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// Fetches that wait for records acquired by other members.
    waiters: Waiters,
    phase: Mutex<SharePhase>,
}

/// The lifecycle state.
enum SharePhase {
    Loading,
    Serving(Box<ServingState>),
    Closed,
    Failed(ErrorCode),
}

impl SharePhase {
    /// Closes the share partition once the last member has left and all work is done.
    fn close_if_done(&mut self) {
        if matches!(self, Self::Serving(serving) if serving.is_closing && serving.records.is_settled()) {
            *self = Self::Closed;
        }
    }
}

/// The state of a loaded share partition.
struct ServingState {
    records: SharePartition,
    state_epoch: i32,
    /// The requests that wait for each write.
    waiting: BTreeMap<ShareWriteId, Vec<oneshot::Sender<Result<(), ErrorCode>>>>,
    /// Whether the last member has left. The share partition closes once everything is persisted.
    is_closing: bool,
    /// The size of the next log read.
    read_bytes: usize,
}

impl ServingState {
    fn new(records: SharePartition, state_epoch: i32) -> Box<Self> {
        let waiting = BTreeMap::new();
        Box::new(Self { records, state_epoch, waiting, is_closing: false, read_bytes: READ_BYTES_MIN })
    }

    fn wait_for(&mut self, write_id: ShareWriteId) -> PendingWrite {
        let (sender, written) = oneshot::channel();
        self.waiting.entry(write_id).or_default().push(sender);
        written
    }
}

impl SharePartitionRuntime {
    /// Creates the share partition, and starts loading its state from the coordinator.
    pub fn start(
        plane: &Arc<PlaneState>,
        (services, metrics): (ShareServices, Arc<ShareMetrics>),
        key: ShareKey,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Arc<Self> {
        let group_metrics = metrics.for_group(&key.group);
        let (plane, waiters, phase) = (plane.clone(), Waiters::default(), Mutex::new(SharePhase::Loading));
        let this =
            Arc::new(Self { plane, services, metrics, group_metrics, key, partition, epoch, waiters, phase });
        this.spawn(load::load(this.clone()));
        this
    }

    /// Runs `work` in its own task, and contains panics.
    ///
    /// Client requests and log contents drive this work, and the next leader would get the same input. A
    /// broken invariant must not crash one node after another, so the share partition fails and is reloaded
    /// instead.
    fn spawn(self: &Arc<Self>, work: impl Future<Output = ()> + Send + 'static) {
        let this = self.clone();
        self.plane.tasks.spawn("a share partition", async move {
            let Err(panic) = caught(work).await else { return };
            let (group, partition) = (&this.key.group, &this.partition.name);
            tracing::error!(group, %partition, %panic, "an invariant of a share partition is broken; reloading it");
            *this.phase() = SharePhase::Failed(ErrorCode::UnknownServerError);
            this.waiters.wake();
        });
    }

    fn phase(&self) -> MutexGuard<'_, SharePhase> {
        self.phase.lock().unwrap_or_else(|poisoned| {
            // A panic may have left a partial update.
            self.phase.clear_poison();
            let mut phase = poisoned.into_inner();
            *phase = SharePhase::Failed(ErrorCode::UnknownServerError);
            phase
        })
    }

    /// Updates the metrics, and starts any pending state write and DLQ write.
    fn flush_pending(self: &Arc<Self>) {
        if let SharePhase::Serving(serving) = &mut *self.phase() {
            let DeliveryCounts { timed_out, limit_reached: used_up } = serving.records.take_counts();
            self.group_metrics.add(ShareCounter::TimedOut, timed_out);
            self.group_metrics.add(ShareCounter::DeliveryLimitReached, used_up);
        }
        persist::start_if_needed(self);
        dlq::start_if_needed(self);
    }

    /// Returns the group's current settings.
    pub fn settings(&self) -> ShareGroupSettings {
        let options = &self.plane.options;
        let versioned = options.published.get();
        ShareGroupSettings::for_group(&versioned.image, options.node, &options.config, &self.key.group)
    }

    /// Whether it is open, and belongs to this replica and leader epoch.
    pub fn is_current(&self, partition: &Arc<Partition>, epoch: LeaderEpoch) -> bool {
        let is_closed = matches!(*self.phase(), SharePhase::Closed | SharePhase::Failed(_));
        !is_closed && Arc::ptr_eq(&self.partition, partition) && self.epoch == epoch
    }

    /// Returns the underlying partition.
    pub fn replica(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Returns a waiter for progress of the underlying partition. Call it before checking that partition's
    /// state.
    fn wait_for_replica(&self) -> Arc<Waiter> {
        let waiter = Waiter::new();
        self.partition.waiters.register(&waiter, WakeOn::Commits);
        waiter
    }

    /// Returns the fetches that wait for records acquired by other members.
    pub fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// Returns the group, the partition and the number of in-flight records, if it is loaded.
    pub fn in_flight(&self) -> Option<(String, TopicPartition, i64)> {
        match &*self.phase() {
            SharePhase::Serving(serving) => {
                Some((self.key.group.clone(), self.partition.name.clone(), serving.records.in_flight()))
            }
            _ => None,
        }
    }

    /// Estimates the bytes available to a member, reading up to `bytes_max`. They may include undeliverable
    /// records.
    pub fn readable(&self, bytes_max: usize) -> usize {
        let settings = self.settings();
        let mut phase = self.phase();
        let SharePhase::Serving(serving) = &mut *phase else { return 0 };
        let Some(at) = serving.records.next_fetch_offset(&settings.limits) else { return 0 };
        let at = self.read_params(at, bytes_max, &settings, false);
        let read = self.partition.peek().read_as_consumer(self.plane.options.clock.now(), &at, false);
        // Report enough data if the acquisition must run, to load the records or to return the error.
        let result = read.ok().filter(|result| !result.is_cold);
        result.map_or(bytes_max, |result| result.records.map_or(0, |slice| slice.len))
    }

    /// Checks and reads a slice, because the group archives records that it passes. After a failure, the log is verified.
    fn read_batches(
        &self,
        from: Offset,
        slice: &log::FileSlice,
        aborted: &[log::transactions::AbortedTxn],
    ) -> Option<ReadBatches> {
        if !self.plane.may_serve(&self.partition, from, slice.len) {
            return None;
        }
        let read = match slice.read() {
            Ok(bytes) => ReadBatches::new(from, Bytes::from(bytes), aborted).map_err(|it| it.to_string()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = &read {
            tracing::warn!(partition = %self.partition.name, %error, "cannot read the log for a share group");
            self.plane.suspect(self.partition.key, from);
        }
        read.ok()
    }

    fn read_params(
        &self,
        offset: Offset,
        bytes_max: usize,
        settings: &ShareGroupSettings,
        may_block: bool,
    ) -> ReadParams {
        ReadParams {
            is_read_committed: settings.reads_committed,
            may_block,
            ..ReadParams::for_leader(self.epoch, offset, bytes_max)
        }
    }

    /// Acquires records for a member. Data that may not be in memory is read only if `may_block`.
    pub fn acquire(
        self: &Arc<Self>,
        params: &AcquireParams,
        settings: &ShareGroupSettings,
        may_block: bool,
    ) -> AcquireOutcome {
        let attempt = |prefetched| match &mut *self.phase() {
            SharePhase::Loading => AcquireOutcome::Empty,
            SharePhase::Serving(serving) if serving.is_closing => AcquireOutcome::Empty,
            SharePhase::Serving(serving) => self.try_acquire(serving, params, settings, prefetched),
            SharePhase::Closed => AcquireOutcome::Closed,
            SharePhase::Failed(code) => AcquireOutcome::Failed(*code),
        };
        let mut outcome = attempt(None);
        for _ in (0..READS_MAX).take_while(|_| may_block) {
            let AcquireOutcome::Cold(from) = outcome else { break };
            let bytes_max = params.bytes_max.min(READ_BYTES_MAX);
            self.partition.prefetch(|log| log.prefetch(from, bytes_max, settings.reads_committed));
            outcome = attempt(Some(from));
        }
        if let AcquireOutcome::Acquired(delivered) = &outcome {
            for AcquiredRange { range, delivery_count: deliveries } in &delivered.acquired {
                let count = range.end.since(range.start);
                self.group_metrics.add(ShareCounter::Delivered, count);
                self.group_metrics.add(ShareCounter::Redelivered, if *deliveries > 1 { count } else { 0 });
            }
        }
        // Locks may have expired.
        self.flush_pending();
        outcome
    }

    /// Reads only what is in memory, and the records at the offset that was just `prefetched`.
    fn try_acquire(
        &self,
        serving: &mut ServingState,
        params: &AcquireParams,
        settings: &ShareGroupSettings,
        prefetched: Option<Offset>,
    ) -> AcquireOutcome {
        let (now, limits) = (self.plane.options.clock.now(), &settings.limits);
        serving.records.expire(now, limits);
        let limit = params.bytes_max.min(READ_BYTES_MAX);
        for _ in 0..READS_MAX {
            let Some(from) = serving.records.next_fetch_offset(limits) else { return AcquireOutcome::Empty };
            let (bytes_max, may_block) = (serving.read_bytes.min(limit), prefetched == Some(from));
            let at = self.read_params(from, bytes_max, settings, may_block);
            let (read, log_start) = {
                let mut replica = self.partition.peek();
                (replica.read_as_consumer(now, &at, false), replica.known_log_start_offset())
            };
            let result = match read {
                Ok(result) => result,
                Err(PartitionError::Log(LogError::OutOfRange { start, .. })) if from < start => {
                    serving.records.update_log_start(start);
                    continue;
                }
                Err(PartitionError::Log(LogError::OutOfRange { .. })) => return AcquireOutcome::Empty,
                Err(error @ PartitionError::Log(_)) => {
                    return AcquireOutcome::Failed(self.plane.handle_read_error(
                        &self.partition,
                        from,
                        &error,
                    ));
                }
                Err(error) => return AcquireOutcome::Failed(error_for_member(&error)),
            };
            log_start.into_iter().for_each(|start| serving.records.update_log_start(start));
            let slice = match result.records {
                _ if result.is_cold => return AcquireOutcome::Cold(from),
                None => return AcquireOutcome::Empty,
                Some(slice) if !may_block && !slice.file.is_cached(slice.position, slice.len) => {
                    return AcquireOutcome::Cold(from);
                }
                Some(slice) => slice,
            };
            let Some(batched) = self.read_batches(from, &slice, &result.aborted) else {
                return AcquireOutcome::Failed(ErrorCode::KafkaStorageError);
            };
            let has_more = slice.has_more && bytes_max < limit;
            if has_more && !serving.records.is_satisfied_by(&params.request, &batched.read, limits) {
                serving.read_bytes = limit;
                continue;
            }
            let acquired = serving.records.acquire(&params.request, &batched.read, limits);
            let delivered = batched.select(acquired);
            serving.read_bytes = next_read_size(slice.len, delivered.bytes.len());
            if !delivered.acquired.is_empty() {
                return AcquireOutcome::Acquired(delivered);
            }
        }
        AcquireOutcome::Empty
    }

    /// Applies a member's acknowledgements.
    pub fn acknowledge(
        self: &Arc<Self>,
        member_id: &str,
        acks: &[Acknowledgement],
        settings: &ShareGroupSettings,
    ) -> AckResult {
        let traffic = &self.partition.traffic;
        traffic.add(TrafficCounter::ShareAcknowledged, 1);
        let outcome = self.apply_acknowledgements(member_id, acks, settings);
        outcome.inspect_err(|_| traffic.add(TrafficCounter::ShareAcknowledgeFailed, 1))
    }

    fn apply_acknowledgements(
        self: &Arc<Self>,
        member_id: &str,
        acks: &[Acknowledgement],
        settings: &ShareGroupSettings,
    ) -> AckResult {
        if !self.partition.peek().is_leader_in(self.epoch) {
            return Err(ShareAckError::NotLeader);
        }
        let waiting = {
            let mut phase = self.phase();
            let SharePhase::Serving(serving) = &mut *phase else { return Err(ShareAckError::NotLoaded) };
            let now = self.plane.options.clock.now();
            let renewed = now.after(settings.lock_duration);
            let write_id = serving.records.acknowledge(now, member_id, acks, renewed, &settings.limits)?;
            self.group_metrics.record_acknowledgements(acks);
            write_id.map(|write_id| serving.wait_for(write_id))
        };
        self.flush_pending();
        Ok(waiting)
    }

    /// Releases the records of a member whose share session has ended. The receiver, if it had any, completes when their
    /// delivery counts are written.
    pub fn release(self: &Arc<Self>, member: &str) -> Option<PendingWrite> {
        let limits = self.settings().limits;
        let written = match &mut *self.phase() {
            SharePhase::Serving(serving) => {
                serving.records.release(member, &limits).map(|it| serving.wait_for(it))
            }
            _ => None,
        }?;
        self.flush_pending();
        self.waiters.wake();
        Some(written)
    }

    /// Starts closing after the last member has left. The next member reloads the state, because the group's
    /// offsets may have been reset.
    pub fn close(self: &Arc<Self>) {
        let limits = self.settings().limits;
        {
            let mut phase = self.phase();
            match &mut *phase {
                SharePhase::Serving(serving) => {
                    serving.is_closing = true;
                    serving.records.release_all(&limits);
                }
                SharePhase::Loading => *phase = SharePhase::Closed,
                SharePhase::Closed | SharePhase::Failed(_) => {}
            }
            phase.close_if_done();
        }
        self.flush_pending();
    }

    /// Expires acquisition locks. Returns false if the share partition is closed or has failed.
    pub fn tick(self: &Arc<Self>) -> bool {
        let is_leader = self.partition.peek().is_leader_in(self.epoch);
        let now = self.plane.options.clock.now();
        let expired = {
            let mut phase = self.phase();
            match &mut *phase {
                SharePhase::Closed | SharePhase::Failed(_) => return false,
                _ if !is_leader => {
                    *phase = SharePhase::Failed(ErrorCode::NotLeaderOrFollower);
                    true
                }
                SharePhase::Loading => false,
                SharePhase::Serving(serving) => {
                    let is_due = serving.records.next_expiry().is_some_and(|first| first <= now);
                    is_due && serving.records.expire(now, &self.settings().limits)
                }
            }
        };
        if expired {
            self.flush_pending();
            self.waiters.wake();
        }
        is_leader
    }
}

/// Maps a read error to the member's error code. Share consumers send no leader epoch, so they get no epoch
/// errors.
fn error_for_member(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::NotLeader | PartitionError::FencedEpoch | PartitionError::UnknownEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        PartitionError::Offline | PartitionError::RemoteStorageUnavailable | PartitionError::Log(_) => {
            error.code()
        }
    }
}

/// Returns the next read size: twice the bytes delivered, so that little is wasted and the size grows with
/// demand.
fn next_read_size(read: usize, delivered: usize) -> usize {
    let is_used_up = delivered >= read;
    (if is_used_up { read * 2 } else { delivered * 2 }).clamp(READ_BYTES_MIN, READ_BYTES_MAX)
}
