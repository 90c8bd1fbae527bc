//! Access to a partition that this broker leads, for its coordinators, the schema registry and mirrors.
//!
//! A coordinator appends to the partition, reads it from the start and waits for its high watermark, all in
//! one leader epoch. A handle rejects every operation once its epoch has ended, which fences a deposed
//! coordinator.
//!
//! Only [`LeaderHandle::sync`], [`LeaderHandle::read`], [`LeaderHandle::delete_below`],
//! [`LeaderHandle::wait_for_repair`] and [`LeaderHandle::verify_txn`] wait.

mod inherited;
mod mirror;

use std::sync::Arc;
use std::time::Duration;

use log::producers::{AppendOrigin, TransactionEnd, TxnVerification};
use log::{AppendError, Log, LogAppendInfo};
use metadata::Image;
use model::{
    AgreedTime, ErrorCode, LeaderEpoch, MetadataStatus, Millis, NodeId, Offset, PartitionIndex, Timestamp,
    TopicId, TopicPartition,
};
use net::Blocking;
use removal::{Proposal, Reason};
use replica::ReplicaRole;

pub use self::mirror::{MirrorWriteError, MirroredLog};
use crate::partitions::durability;
use crate::partitions::evidence::awaits_agreement;
use crate::partitions::integrity::{CHECKED_BYTES_MAX, WHOLE_LOG};
use crate::partitions::partition::{self, LeaderAppendError, Partition, PartitionError, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::removal_facts;
use crate::partitions::verify::{self, TxnParticipant};
use crate::partitions::waiters::{Waiter, WakeOn};

/// The time between two attempts to read at an unexplained gap.
const GAP_BACKOFF: Duration = Duration::from_millis(100);

/// The interval at which a shard that did not load checks its log.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to a partition's leadership, valid for one leader epoch.
#[derive(Clone)]
pub struct LeaderHandle {
    plane: Arc<PlaneState>,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// Woken on all progress except this handle's own appends.
    waiter: Option<Arc<Waiter>>,
}

/// The offsets of a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsets {
    /// The log start offset.
    pub start: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log end offset.
    pub end: Offset,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderAppendInfo {
    /// The offset of the last record.
    pub last: Offset,
    /// The high watermark after the append.
    pub high_watermark: Offset,
    /// Whether `flush.messages` requires a sync now.
    pub sync_is_due: bool,
}

/// An error of a [`LeaderHandle`] operation.
#[derive(Debug, thiserror::Error)]
pub enum LeaderHandleError {
    /// The leader epoch has ended, or the log is offline.
    #[error("this broker is no longer the leader of the partition: {0}")]
    NotLeader(PartitionError),
    /// The ISR is smaller than `min.insync.replicas`.
    #[error(transparent)]
    NotEnoughReplicas(replica::WriteError),
    /// The batch exceeds `max.message.bytes`.
    #[error("{size} bytes of records, max.message.bytes of the topic allows {allowed}")]
    TooLarge {
        /// The batch's size.
        size: usize,
        /// The limit.
        allowed: usize,
    },
    /// The log rejected the append, or cannot be read.
    #[error(transparent)]
    Log(AppendError),
}

impl LeaderHandleError {
    /// Returns the error code for a WriteTxnMarkers response.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader(_) => ErrorCode::NotLeaderOrFollower,
            Self::NotEnoughReplicas(cause) => cause.code(),
            Self::TooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::Log(error) => error.code(),
        }
    }
}

impl LeaderHandle {
    /// Returns handles to the partitions of `topic` that this broker currently leads.
    pub(crate) fn for_topic(plane: &Arc<PlaneState>, topic: TopicId) -> Vec<Self> {
        let led = plane.partitions_of(topic).into_iter().filter_map(|partition| {
            let epoch = match partition.peek().replica.role() {
                ReplicaRole::Leader(leader) => leader.leader_epoch(),
                _ => return None,
            };
            Some(Self { plane: plane.clone(), partition, epoch, waiter: None })
        });
        led.collect()
    }

    /// Returns the partition index.
    pub fn index(&self) -> PartitionIndex {
        self.partition.key.1
    }

    /// Returns the topic name and partition index.
    pub fn name(&self) -> &TopicPartition {
        &self.partition.name
    }

    /// Records why the coordinator cannot load its shard in this leader epoch, and has the log verified.
    pub fn record_load_failure(&self, error: String) {
        self.partition.peek().faults.shard_error = Some((self.epoch, error));
        self.plane.suspect_range(self.partition.key, WHOLE_LOG);
    }

    /// Returns a number that changes when batches are removed or replaced, or `None` while the log is damaged.
    pub fn intact_revision(&self) -> Option<u64> {
        self.partition.peek().log.as_ref().filter(|it| !it.is_damaged()).map(Log::revision)
    }

    /// Waits until a load that failed at an [`Self::intact_revision`] may succeed. Returns false if the epoch has ended.
    pub async fn wait_for_repair(&self, failed: Option<u64>) -> bool {
        while self.offsets().is_some() {
            if self.intact_revision().is_some_and(|it| Some(it) != failed) {
                self.partition.peek().faults.shard_error.take_if(|(epoch, _)| *epoch == self.epoch);
                return true;
            }
            tokio::time::sleep(REPAIR_INTERVAL).await;
        }
        false
    }

    /// Returns the leader epoch of this handle.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Whether both handles are for the same partition and leader epoch.
    pub fn is_same_leadership(&self, other: &Self) -> bool {
        self.partition.key == other.partition.key && self.epoch == other.epoch
    }

    /// Returns the monotonic and the agreed time.
    pub fn clocks(&self) -> (Millis, AgreedTime) {
        (self.plane.options.clock.now(), self.plane.options.clock.agreed())
    }

    /// Returns the time by which state with this `retention` expires.
    pub fn expiry_time(&self, retention: Duration) -> Timestamp {
        self.plane.options.clock.agreed_for(retention).confirmed
    }

    /// Whether a controller has recently confirmed the broker's metadata, and is not still waiting for agreed settings.
    pub fn has_current_settings(&self) -> bool {
        let image = &self.plane.options.published.get().image;
        self.plane.metadata_status(None) == MetadataStatus::Current
            && !awaits_agreement(image, self.plane.options.node)
    }

    /// Returns the monotonic time, and the timestamp for an append.
    pub fn now(&self) -> (Millis, Timestamp) {
        (self.plane.options.clock.now(), self.plane.options.clock.agreed().stamp)
    }

    /// Returns the executor for blocking disk work.
    pub fn blocking(&self) -> &Blocking {
        &self.plane.options.blocking
    }

    /// Returns the bytes that the log can grow by before trash entries are evicted. Blocks on the file system.
    pub(crate) fn appendable_bytes(&self) -> u64 {
        let dir = self.partition.peek().dir;
        self.plane.dirs.appendable_bytes(dir, &self.plane.trash)
    }

    /// Returns the log's offsets, or `None` if the epoch has ended.
    pub fn offsets(&self) -> Option<LogOffsets> {
        let state = self.partition.peek();
        let (ReplicaRole::Leader(leader), Some(log)) = (state.replica.role(), &state.log) else {
            return None;
        };
        let offsets = LogOffsets {
            start: log.start_offset(),
            high_watermark: leader.high_watermark(),
            end: log.end_offset(),
        };
        (leader.leader_epoch() == self.epoch).then_some(offsets)
    }

    /// Appends one batch with the ISR check of `acks=all`. A transactional batch needs the result of
    /// [`LeaderHandle::verify_txn`].
    pub fn append(
        &self,
        batch: Vec<u8>,
        verification: Option<TxnVerification>,
    ) -> Result<LeaderAppendInfo, LeaderHandleError> {
        let (_, wall) = self.now();
        let rules = self.partition.peek().settings.rules(wall);
        let (size, allowed) = (batch.len(), rules.batch.batch_bytes_max);
        let origin = verification
            .map_or(AppendOrigin::Client(TxnVerification::Required(None)), AppendOrigin::Coordinator);
        self.write(false, |log, epoch| log.append_from(origin, &batch, epoch, wall, &rules))
            .map_err(|error| self.convert_error(error, size, allowed))
    }

    /// Like [`LeaderHandle::append`], but only if the log ends at `expected`. Returns the new log end offset.
    pub fn append_at(&self, expected: Offset, batch: &[u8]) -> Result<Option<Offset>, LeaderHandleError> {
        let (now, wall) = self.now();
        let mut state = self.partition.write();
        let rules = state.settings.rules(wall);
        let origin = AppendOrigin::Client(TxnVerification::Required(None));
        let result = state.append_with(now, Some(self.epoch), true, |log, epoch| {
            (log.end_offset() == expected)
                .then(|| log.append_from(origin, batch, epoch, wall, &rules))
                .transpose()
        });
        drop(state);
        let (appended, _, actions) = result.map_err(|error| {
            self.partition.waiters.wake();
            self.convert_error(error, batch.len(), rules.batch.batch_bytes_max)
        })?;
        self.plane.run_actions(&self.partition, partition::PartitionActions { has_grown: true, ..actions });
        Ok(appended.map(|it| it.last_offset.next()))
    }

    /// Returns the leader epoch of the record before `offset`.
    pub fn epoch_before(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.partition.peek().log.as_ref().filter(|_| offset > Offset::ZERO)?.epoch_at(offset.plus(-1))
    }

    /// Returns the offset at which this epoch starts, and the followers that a clean election can choose.
    pub fn epoch_start_and_successors(&self) -> (Offset, Vec<NodeId>) {
        match self.partition.peek().replica.role() {
            ReplicaRole::Leader(leader) => (leader.epoch_start(), leader.possible_successors().collect()),
            _ => Default::default(),
        }
    }

    /// Appends a transaction marker.
    pub fn end_transaction(&self, end: &TransactionEnd) -> Result<LeaderAppendInfo, LeaderHandleError> {
        let (_, wall) = self.now();
        self.write(true, |log, epoch| log.append_marker(end, epoch, wall))
            .map_err(|error| self.convert_error(error, 0, usize::MAX))
    }

    /// Verifies that offsets may be appended here as part of a producer's transaction, contacting its
    /// coordinator if necessary. Pass the result to [`LeaderHandle::append`].
    pub async fn verify_txn(
        &self,
        image: &Image,
        participant: TxnParticipant,
    ) -> Result<TxnVerification, ErrorCode> {
        verify::verify_offset_commit(&self.plane, image, &self.partition, self.epoch, participant).await
    }

    fn write(
        &self,
        is_marker: bool,
        write: impl FnOnce(&mut Log, LeaderEpoch) -> Result<LogAppendInfo, AppendError>,
    ) -> Result<LeaderAppendInfo, LeaderAppendError> {
        let (now, _) = self.now();
        let mut state = self.partition.write();
        let (appended, outcome) = match state.append_with(now, Some(self.epoch), true, write) {
            Ok((appended, _, outcome)) => (appended, outcome),
            Err(error) => {
                drop(state);
                self.partition.waiters.wake();
                return Err(error);
            }
        };
        let high_watermark = match state.replica.role() {
            ReplicaRole::Leader(leader) => leader.high_watermark(),
            _ => Offset::ZERO,
        };
        let sync_is_due = state.is_sync_due();
        drop(state);
        // Followers wait for any append, and `read_committed` consumers for the end of a transaction.
        let outcome =
            partition::PartitionActions { wake: outcome.wake || is_marker, has_grown: true, ..outcome };
        self.plane.run_actions_for(&self.partition, outcome, self.waiter.as_ref());
        Ok(LeaderAppendInfo { last: appended.last_offset, high_watermark, sync_is_due })
    }

    /// Waits while another replica may have records below the log start offset that this log has lost. Returns `None`
    /// if the leadership ends.
    pub async fn wait_for_start(&self) -> Option<()> {
        while self.partition.peek().as_leader_in(Some(self.epoch)).ok()?.0.check_start_decided().is_err() {
            self.plane.handle_gap(&self.partition);
            self.plane.stop.run_until_cancelled(tokio::time::sleep(GAP_BACKOFF)).await?;
        }
        Some(())
    }

    /// Reads whole batches from the one that contains `from`: about `bytes_max` bytes, but at least one
    /// batch. Returns `None` at the log end, and waits at an unexplained gap.
    pub async fn read(&self, from: Offset, bytes_max: usize) -> Result<Option<Vec<u8>>, LeaderHandleError> {
        let bytes_max = bytes_max.min(CHECKED_BYTES_MAX);
        loop {
            self.check_batches(from, bytes_max).await?;
            let this = self.clone();
            let read = self.blocking().run(move || this.read_blocking(from, bytes_max)).await;
            let is_at_gap = matches!(
                read,
                Err(LeaderHandleError::Log(AppendError::Log(log::LogError::UnexplainedGap { .. })))
            );
            if !is_at_gap || self.plane.stop.is_cancelled() {
                return read;
            }
            self.plane.handle_gap(&self.partition);
            tokio::time::sleep(GAP_BACKOFF).await;
        }
    }

    /// Has suspect batches verified, so that their read fails if they are damaged.
    async fn check_batches(&self, from: Offset, bytes_max: usize) -> Result<(), LeaderHandleError> {
        loop {
            let partition = self.partition.clone();
            let check = move || partition.check_replay(from, bytes_max);
            let Some(suspect) = self.blocking().run(check).await else { return Ok(()) };
            self.plane.suspect_range(self.partition.key, suspect);
            tokio::time::sleep(REPAIR_INTERVAL).await;
            if self.offsets().is_none() || self.plane.stop.is_cancelled() {
                return Err(LeaderHandleError::NotLeader(PartitionError::NotLeader));
            }
        }
    }

    fn read_blocking(&self, from: Offset, bytes_max: usize) -> Result<Option<Vec<u8>>, LeaderHandleError> {
        let slice = {
            let mut state = self.partition.write();
            state.used_at = Some(self.plane.options.clock.now());
            let (log, _) = state.as_leader_in(Some(self.epoch)).map_err(LeaderHandleError::NotLeader)?;
            let end = log.end_offset();
            log.read(from, bytes_max, end, true).map_err(|error| {
                self.plane.suspect_error(self.partition.key, &error);
                LeaderHandleError::Log(error.into())
            })?
        };
        let Some(slice) = slice else { return Ok(None) };
        slice.read().map(Some).map_err(|source| {
            let path = self.partition.name.to_string().into();
            LeaderHandleError::Log(log::LogError::Io { action: "read", path, source }.into())
        })
    }

    /// Deletes the records below `offset`, which must be committed. Followers delete them after their next
    /// fetch.
    pub async fn delete_below(&self, offset: Offset) -> Result<(), LeaderHandleError> {
        let this = self.clone();
        self.blocking().run(move || this.delete_blocking(offset)).await
    }

    fn delete_blocking(&self, offset: Offset) -> Result<(), LeaderHandleError> {
        let mut state = self.partition.write();
        state.used_at = Some(self.plane.options.clock.now());
        let (log, leader) = state.as_leader_in(Some(self.epoch)).map_err(LeaderHandleError::NotLeader)?;
        assert!(offset <= leader.high_watermark(), "a coordinator deletes uncommitted records");
        let reason = &Reason::new(model::TrashCause::RecordsDeleted, "");
        let disposal =
            Proposal::DeleteRecords { topic: self.partition.name.topic.as_str(), reason }.disposal();
        if let Err(error) = log.advance_start_offset(offset, &disposal) {
            state.fail_if_poisoned();
            return Err(LeaderHandleError::Log(error.into()));
        }
        removal_facts::note_purge(&mut state, offset, &disposal);
        self.plane.schedule_deletes(&mut state);
        drop(state);
        // Complete the followers' waiting fetches, so that they learn the new log start offset.
        self.partition.waiters.wake();
        Ok(())
    }

    /// Returns a waiter that is woken on all progress of the partition, except this handle's appends: those
    /// return the new high watermark themselves.
    pub fn subscribe(&mut self) -> Arc<Waiter> {
        let waiter = Waiter::new();
        self.partition.waiters.subscribe(&waiter, WakeOn::Commits);
        self.waiter = Some(waiter.clone());
        waiter
    }

    /// Waits until all appended records are synced to disk, or the sync has failed.
    pub async fn sync(&self) {
        let Some(offsets) = self.offsets() else { return };
        if let Err(error) = durability::sync_to(&self.plane, &self.partition, offsets.end).await {
            tracing::error!(partition = %self.partition.name, %error, "cannot sync a coordinator's records");
        }
    }

    fn convert_error(&self, error: LeaderAppendError, size: usize, allowed: usize) -> LeaderHandleError {
        match error {
            LeaderAppendError::Partition(cause) => LeaderHandleError::NotLeader(cause),
            LeaderAppendError::NotEnoughReplicas(cause) => LeaderHandleError::NotEnoughReplicas(cause),
            LeaderAppendError::Mirrored(_) | LeaderAppendError::Promoting => {
                LeaderHandleError::NotLeader(PartitionError::NotLeader)
            }
            LeaderAppendError::Append(_) if size > allowed => LeaderHandleError::TooLarge { size, allowed },
            // A producer state error is the client's fault, so it is not logged.
            LeaderAppendError::Append(error @ AppendError::Producer(_)) => LeaderHandleError::Log(error),
            LeaderAppendError::Append(error) => {
                tracing::error!(partition = %self.partition.name, %error, "cannot append a coordinator's records");
                LeaderHandleError::Log(error)
            }
        }
    }
}

impl PartitionState {
    /// Whether the number of unsynced records has reached `flush.messages`.
    pub(crate) fn is_sync_due(&self) -> bool {
        self.settings.flush_records().is_some_and(|limit| self.unsynced_records() >= limit)
    }
}
