//! One hosted partition: its log and its replication state, under one lock.
//!
//! No method waits. Callers that wait for replication or a sync retry when [`Waiters`] wakes them. The lock
//! is never held across an await, nor during a file sync, except for the log's identity file before its first
//! record.
//!
//! Invariant: a leader's log is never truncated, so it contains its high watermark and the start of its epoch. A
//! follower's high watermark may be above its log after a failed truncation.

mod reads;
mod tiered;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

pub use apply_plan::PartitionKey;
use locks::{Mutex, MutexGuard};
use log::{AppendError, CompletedSync, Log, LogError, LogPrefetcher, PendingSync};
use model::{ErrorCode, LeaderEpoch, Millis, NodeId, Offset, TopicPartition, is_planted};
use record_schemas::metadata::MirrorState;
use replica::{
    EpochEnd, IsrProposal, Leader, LeaderEffect, LeaderInput, PartitionAssignment, Replica, ReplicaRole,
    RoleTransition,
};

pub use self::reads::{FetchingFollower, LogReadResult, ReadParams};
use crate::partitions::batch_traces::{BatchTracer, TraceFlag};
use crate::partitions::codec_set::CodecSet;
use crate::partitions::faults::FaultState;
use crate::partitions::move_state::MoveState;
use crate::partitions::remote::RemoteLog;
use crate::partitions::removal_plan::RetentionPlan;
use crate::partitions::repair_status::RepairStatus;
use crate::partitions::restore_progress::RestoreProgress;
use crate::partitions::traffic::Traffic;
use crate::partitions::waiters::Waiters;
use crate::settings::TopicSettings;
use crate::storage::failed_dirs::FailedDirs;

/// A partition hosted on this broker.
pub struct Partition {
    /// The topic ID and partition index.
    pub key: PartitionKey,
    /// The topic name and partition index.
    pub name: TopicPartition,
    /// Requests that wait for progress.
    pub waiters: Waiters,
    /// Traffic counters.
    pub traffic: Traffic,
    /// Whether any of its batches are traced.
    pub traced: TraceFlag,
    /// The restores that it has completed.
    pub restores: RestoreProgress,
    /// Incremented by [`Partition::write`], but not by [`Partition::peek`].
    version: AtomicU64,
    state: Mutex<PartitionState>,
}

/// The state guarded by the partition lock.
pub struct PartitionState {
    node_id: NodeId,
    /// The log, or `None` if it is offline or being deleted.
    pub log: Option<Log>,
    /// The replication role and state.
    pub replica: Replica,
    /// The topic's settings.
    pub settings: Arc<TopicSettings>,
    /// The tiered storage state.
    pub remote: RemoteLog,
    /// The known faults.
    pub faults: FaultState,
    /// The retention that waits for a confirmation of the metadata.
    pub retention_plan: Option<RetentionPlan>,
    /// The first dirty offset. `None` counts the whole log as dirty.
    pub first_dirty: Option<Offset>,
    /// The size of the tombstones, obsolete markers and empty batches below it, once a pass has measured them.
    pub transient_bytes: Option<u64>,
    /// The codecs of the batches that clients have appended since the start.
    pub produced_codecs: CodecSet,
    /// The repair of its damage.
    pub repair: RepairStatus,
    /// The index of its log directory.
    pub dir: usize,
    /// Receives failures of that directory.
    failed_dirs: FailedDirs,
    /// The leader epoch and the offset of the latest DeleteRecords that bypassed the trash.
    pub purged: Option<(LeaderEpoch, Offset)>,
    /// Whether a sync is in progress.
    pub is_syncing: bool,
    /// The append time of the oldest unsynced record.
    pub dirty_since: Option<Millis>,
    /// The time of the last file access. Idle files are closed.
    pub used_at: Option<Millis>,
    /// The time at which this follower last discarded a fetch response because its disk is full.
    pub discarded_at: Option<Millis>,
    /// Whether this follower has records that may be of another history, because its leader has not confirmed any yet.
    pub is_unverified: bool,
    /// Whether the balancer is about to give the leadership to another broker, which may lack uncommitted records.
    pub is_handing_over: bool,
    /// Its part in a reassignment or in the copy for a replaced disk.
    pub moving: Option<Box<MoveState>>,
}

/// An error of an operation on a partition.
#[derive(Debug, thiserror::Error)]
pub enum PartitionError {
    /// This broker is not the leader.
    #[error(
        "For requests intended only for the leader, this error indicates that the broker is not the current leader."
    )]
    NotLeader,
    /// The request's leader epoch is older than the broker's.
    #[error("The leader epoch in the request is older than the epoch on the broker.")]
    FencedEpoch,
    /// The request's leader epoch is newer than the broker's.
    #[error("The leader epoch in the request is newer than the epoch on the broker.")]
    UnknownEpoch,
    /// The log is offline.
    #[error("Disk error when trying to access log file on the disk.")]
    Offline,
    /// The records are in the remote storage, which is unavailable.
    #[error("The remote storage is unavailable.")]
    RemoteStorageUnavailable,
    /// The log returned an error.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl PartitionError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::FencedEpoch => ErrorCode::FencedLeaderEpoch,
            Self::UnknownEpoch => ErrorCode::UnknownLeaderEpoch,
            Self::Offline | Self::RemoteStorageUnavailable => ErrorCode::KafkaStorageError,
            Self::Log(error) => error.code(),
        }
    }
}

/// An error of an append as the leader.
#[derive(Debug, thiserror::Error)]
pub enum LeaderAppendError {
    /// This broker is not the leader in that epoch.
    #[error(transparent)]
    Partition(#[from] PartitionError),
    /// The ISR is too small.
    #[error(transparent)]
    NotEnoughReplicas(#[from] replica::WriteError),
    /// The log rejected the batch.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The topic is read-only.
    #[error(
        "The topic is read-only, because mirror '{0}' copies it from another cluster. See `kastle mirrors promote`."
    )]
    Mirrored(String),
    /// The topic is about to become writable.
    #[error("The topic is being promoted.")]
    Promoting,
}

impl LeaderAppendError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Partition(error) => error.code(),
            Self::NotEnoughReplicas(error) => error.code(),
            Self::Append(error) => error.code(),
            Self::Mirrored(_) => ErrorCode::PolicyViolation,
            // Every client retries it, and knows that the batch was not appended.
            Self::Promoting => ErrorCode::NotEnoughReplicas,
        }
    }
}

/// Actions to run after a replication step, outside the partition lock.
#[derive(Debug, Default)]
pub struct PartitionActions {
    /// An ISR change to send to the controller.
    pub proposal: Option<IsrProposal>,
    /// Whether to wake all waiters.
    pub wake: bool,
    /// Whether the log grew, which wakes the waiters for appends.
    pub has_grown: bool,
    /// Whether the high watermark advanced, which wakes the waiters for commits.
    pub has_committed: bool,
}

impl PartitionActions {
    /// Collects the actions that `effects` require.
    pub fn from_effects(effects: Vec<LeaderEffect>) -> Self {
        let mut actions = Self::default();
        for effect in effects {
            match effect {
                LeaderEffect::ProposeIsr(proposal) => actions.proposal = Some(proposal),
                LeaderEffect::HighWatermark(_) => actions.has_committed = true,
            }
        }
        actions
    }
}

impl Partition {
    /// Creates a partition without a role.
    pub fn new(key: PartitionKey, name: TopicPartition, state: PartitionState) -> Arc<Self> {
        Arc::new(Self {
            key,
            name,
            waiters: Waiters::default(),
            traffic: Traffic::default(),
            traced: TraceFlag::default(),
            restores: RestoreProgress::new(state.log.is_some()),
            version: AtomicU64::new(0),
            state: Mutex::new(state),
        })
    }

    /// Locks the state for modification.
    pub fn write(&self) -> MutexGuard<'_, PartitionState> {
        let state = self.peek();
        // Incremented under the lock, so a reader that sees the new version waits for the change.
        self.version.fetch_add(1, Ordering::Relaxed);
        state
    }

    /// Returns a counter that increases whenever the state may have changed. Fetch sessions compare it to
    /// skip idle partitions.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }

    /// Runs `find` on an outline of the log without the lock, so that a slow disk blocks no other request.
    /// The same lookup under the lock is then served from memory.
    pub fn prefetch(&self, find: impl FnOnce(&mut LogPrefetcher)) {
        let Some(mut outline) = self.peek().log.as_ref().map(Log::prefetcher) else { return };
        find(&mut outline);
        if let Some(log) = &mut self.peek().log {
            log.take_indexes(outline);
        }
    }

    /// Records the commit of any traced batches. Must not be called under the lock.
    pub fn trace_commits(&self, tracer: &BatchTracer) {
        if self.traced.is_set() {
            let high_watermark = self.peek().replica.high_watermark();
            tracer.record_commit((self.key, &self.traced), high_watermark);
        }
    }

    /// Locks the state without incrementing the version.
    pub fn peek(&self) -> MutexGuard<'_, PartitionState> {
        // A panic under the lock has been logged, and the log protects itself against partial writes.
        locks::lock_cooperatively(&self.state).unwrap_or_else(PoisonError::into_inner)
    }

    /// Like `peek`, but returns `None` once `gives_up` is true for the time waited.
    pub fn peek_unless(&self, gives_up: impl Fn(Duration) -> bool) -> Option<MutexGuard<'_, PartitionState>> {
        locks::lock_unless(|| self.state.try_lock(), gives_up)
    }
}

impl PartitionState {
    /// Creates the state of a replica whose log was just opened, or failed to open.
    pub fn new(
        node_id: NodeId,
        log: Option<Log>,
        high_watermark: Offset,
        settings: Arc<TopicSettings>,
        remote: RemoteLog,
        (dir, failed_dirs): (usize, FailedDirs),
    ) -> Self {
        let replica = Replica::new(node_id, high_watermark);
        let (faults, is_syncing, dirty_since, used_at) = (FaultState::default(), false, None, None);
        Self {
            node_id,
            log,
            replica,
            settings,
            remote,
            faults,
            dir,
            failed_dirs,
            retention_plan: None,
            first_dirty: None,
            transient_bytes: None,
            produced_codecs: CodecSet::default(),
            repair: RepairStatus::default(),
            purged: None,
            is_syncing,
            dirty_since,
            used_at,
            discarded_at: None,
            is_unverified: false,
            is_handing_over: false,
            moving: None,
        }
    }

    /// Applies the partition's assignment from the metadata. A replica without a log stays offline.
    pub fn assign(
        &mut self,
        now: Millis,
        assignment: &PartitionAssignment,
    ) -> (RoleTransition, PartitionActions) {
        let Some(log) = &mut self.log else {
            return (self.replica.go_offline(), PartitionActions::default());
        };
        let mut effects = Vec::new();
        let leader = self.settings.leader;
        let transition = self.replica.assign(now, assignment, log.end_offset(), leader, &mut effects);
        match transition {
            RoleTransition::BecomeLeader { epoch } => log.begin_epoch(epoch),
            RoleTransition::BecomeFollower { .. } if is_planted!(TruncatedByWatermark) => {
                let _ = log.truncate_to(self.replica.high_watermark());
            }
            RoleTransition::BecomeFollower { epoch, .. } => {
                let committed = self.replica.high_watermark();
                let truncate_to = (!assignment.isr.contains(&self.node_id)).then_some(committed);
                let truncated = log.truncate_suspect().and_then(|()| log.become_follower(epoch, truncate_to));
                if let Some(follower) = self.replica.follower_mut() {
                    follower.update_high_watermark(committed, log.end_offset());
                }
                if let Err(error) = truncated {
                    tracing::error!(dir = %log.dir().display(), %error, "cannot truncate the log");
                    // A removed directory is recreated if its log is in use.
                    self.used_at = Some(now);
                    if !error.is_exhausted() && !log.is_dir_missing() {
                        self.fail();
                        return (RoleTransition::Stop, PartitionActions::from_effects(effects));
                    } else if log.trusted_end_offset() < log.end_offset() {
                        // With a gap it must not join the ISR. The next assignment retries.
                        self.replica.go_offline();
                        return (RoleTransition::Stop, PartitionActions::from_effects(effects));
                    }
                }
            }
            _ => {}
        }
        let synced = log.recovery_point();
        if synced < log.end_offset() {
            // After a crash, the age of the unsynced records is unknown.
            self.dirty_since.get_or_insert(now);
        }
        if let Some(leader) = self.replica.leader_mut() {
            leader.step(now, LeaderInput::Synced { end: synced }, &mut effects);
        }
        self.check_invariants();
        (transition, PartitionActions::from_effects(effects))
    }

    /// Applies new topic settings. They take effect now if `are_new`; otherwise they date from before the
    /// startup.
    pub fn set_settings(&mut self, settings: Arc<TopicSettings>, are_new: bool) {
        if let Some(log) = &mut self.log {
            log.set_config(settings.log.clone());
        }
        if let Some(leader) = self.replica.leader_mut() {
            leader.set_options(settings.leader);
        }
        let is_tiered = settings.topic.remote.is_enabled;
        if self.settings.topic.remote.is_enabled != is_tiered {
            let start = self.log.as_ref().filter(|_| are_new).map_or(Offset::ZERO, Log::start_offset);
            if is_tiered {
                let is_leader = matches!(self.replica.role(), ReplicaRole::Leader(_));
                self.remote.enable(start, self.replica.leader_epoch().filter(|_| is_leader && are_new));
            } else {
                self.remote.disable((are_new && settings.topic.remote.deletes_on_disable).then_some(start));
            }
        }
        self.settings = settings;
    }

    /// Takes the log and its directory offline until the next restart.
    pub fn fail(&mut self) {
        self.failed_dirs.report(self.dir);
        self.log = None;
        self.is_syncing = false;
        self.dirty_since = None;
        self.replica.go_offline();
    }

    /// Records why the log cannot be compacted.
    pub fn record_uncleanable(&mut self, error: &dyn std::error::Error) {
        self.faults.cleaner_error = self.log.as_ref().map(|log| (log.start_offset(), error.to_string()));
    }

    /// Takes the partition offline if a failed write left its log in an unknown state.
    pub fn fail_if_poisoned(&mut self) {
        if self.log.as_ref().is_some_and(Log::is_poisoned) {
            self.fail();
        }
    }

    /// Updates a follower's high watermark from the leader's, limited to the local log.
    pub fn update_follower_high_watermark(&mut self, high_watermark: Option<Offset>) {
        let (start, end) = self
            .log
            .as_ref()
            .map_or((Offset::ZERO, Offset::ZERO), |log| (log.start_offset(), log.end_offset()));
        if let Some(follower) = self.replica.follower_mut() {
            // Records below the leader's log start offset were committed.
            follower.update_high_watermark(high_watermark.unwrap_or(Offset::ZERO).max(start), end);
        }
    }

    /// Returns the log and the leader state, if this broker is the leader and the log is online.
    pub fn as_leader(&mut self) -> Result<(&mut Log, &mut Leader), PartitionError> {
        let log = self.log.as_mut().ok_or(PartitionError::Offline)?;
        let leader = self.replica.leader_mut().ok_or(PartitionError::NotLeader)?;
        Ok((log, leader))
    }

    /// Like `as_leader`, but also validates the request's leader epoch.
    pub fn as_leader_in(
        &mut self,
        epoch: Option<LeaderEpoch>,
    ) -> Result<(&mut Log, &mut Leader), PartitionError> {
        self.check_epoch(epoch)?;
        self.as_leader()
    }

    fn check_epoch(&self, epoch: Option<LeaderEpoch>) -> Result<(), PartitionError> {
        match (epoch, self.replica.leader_epoch()) {
            (Some(requested), Some(current)) if requested < current => Err(PartitionError::FencedEpoch),
            (Some(requested), Some(current)) if requested > current => Err(PartitionError::UnknownEpoch),
            _ => Ok(()),
        }
    }

    /// Checks that a client may append now. The append repeats the check.
    pub fn check_append(&mut self, is_acks_all: bool) -> Result<(), LeaderAppendError> {
        self.check_writable()?;
        let (_, leader) = self.as_leader()?;
        if is_acks_all {
            leader.check_min_isr()?;
        }
        Ok(())
    }

    /// Fails if only a mirror may change the log.
    pub fn check_writable(&self) -> Result<(), LeaderAppendError> {
        match &self.settings.mirror {
            None => Ok(()),
            Some(mirror) if mirror.state == MirrorState::Promoting => Err(LeaderAppendError::Promoting),
            Some(mirror) => Err(LeaderAppendError::Mirrored(mirror.name.clone())),
        }
    }

    /// Runs `write` as the leader, in `epoch` if given. For `acks=all`, the ISR must be large enough.
    pub fn append_with<T>(
        &mut self,
        now: Millis,
        epoch: Option<LeaderEpoch>,
        is_acks_all: bool,
        write: impl FnOnce(&mut Log, LeaderEpoch) -> Result<T, AppendError>,
    ) -> Result<(T, LeaderEpoch, PartitionActions), LeaderAppendError> {
        self.check_writable()?;
        self.append_unchecked(now, epoch, is_acks_all, write)
    }

    /// Like [`Self::append_with`], but also for a read-only topic.
    pub fn append_unchecked<T>(
        &mut self,
        now: Millis,
        epoch: Option<LeaderEpoch>,
        is_acks_all: bool,
        write: impl FnOnce(&mut Log, LeaderEpoch) -> Result<T, AppendError>,
    ) -> Result<(T, LeaderEpoch, PartitionActions), LeaderAppendError> {
        let (log, leader) = self.as_leader_in(epoch)?;
        if is_acks_all {
            leader.check_min_isr()?;
        }
        let epoch = leader.leader_epoch();
        let appended = match write(log, epoch) {
            Ok(appended) => appended,
            Err(error) => {
                // The files of used logs are checked for their existence.
                self.used_at = Some(now);
                self.fail_if_poisoned();
                return Err(error.into());
            }
        };
        let end = log.end_offset();
        self.used_at = Some(now);
        self.dirty_since.get_or_insert(now);
        let actions = self.step(now, LeaderInput::Appended { end });
        Ok((appended, epoch, actions))
    }

    /// Whether this broker is the leader in `epoch`.
    pub fn is_leader_in(&self, epoch: LeaderEpoch) -> bool {
        matches!(self.replica.role(), ReplicaRole::Leader(leader) if leader.leader_epoch() == epoch)
    }

    /// Passes one input to the leader state machine. Has no effect on a follower.
    pub fn step(&mut self, now: Millis, input: LeaderInput) -> PartitionActions {
        let Some(leader) = self.replica.leader_mut() else { return PartitionActions::default() };
        let mut effects = Vec::new();
        leader.step(now, input, &mut effects);
        self.check_invariants();
        PartitionActions::from_effects(effects)
    }

    /// Asserts that the leader state agrees with the log.
    fn check_invariants(&self) {
        let (ReplicaRole::Leader(leader), Some(log)) = (self.replica.role(), &self.log) else { return };
        let (dir, end) = (log.dir().display(), log.end_offset());
        assert!(leader.high_watermark() <= end, "{dir}: the high watermark is above the log end offset");
        assert!(leader.epoch_start() <= end, "{dir}: the leader epoch starts above the log end offset");
    }

    /// Returns the largest epoch not above `epoch`, and its end offset.
    pub fn epoch_end(log: &mut Log, epoch: LeaderEpoch) -> Option<EpochEnd> {
        log.end_offset_for_epoch(epoch).map(|(epoch, end)| EpochEnd { epoch, end })
    }

    /// Starts a sync of the records below `end`, unless they are synced or a sync is in progress.
    pub fn begin_sync(&mut self, end: Offset) -> Result<SyncStart, PartitionError> {
        let log = self.log.as_mut().ok_or(PartitionError::Offline)?;
        if log.recovery_point() >= end {
            return Ok(SyncStart::Done);
        }
        if self.is_syncing {
            return Ok(SyncStart::Wait);
        }
        match log.prepare_sync() {
            Ok(None) => Ok(SyncStart::Done),
            Ok(Some(unsynced)) => {
                self.is_syncing = true;
                Ok(SyncStart::Begin(unsynced))
            }
            Err(error) => {
                self.fail_if_poisoned();
                Err(error.into())
            }
        }
    }

    /// Completes the sync that [`PartitionState::begin_sync`] started.
    pub fn end_sync(
        &mut self,
        now: Millis,
        synced: std::io::Result<CompletedSync>,
    ) -> Result<(), PartitionError> {
        self.is_syncing = false;
        let log = self.log.as_mut().ok_or(PartitionError::Offline)?;
        if let Err(error) = log.complete_sync(synced) {
            self.fail_if_poisoned();
            return Err(error.into());
        }
        if log.recovery_point() >= log.end_offset() {
            self.dirty_since = None;
        }
        let end = log.recovery_point();
        // Waiters for the high watermark are woken after every sync anyway.
        self.step(now, LeaderInput::Synced { end });
        Ok(())
    }

    /// Returns the number of records that are not synced to disk.
    pub fn unsynced_records(&self) -> u64 {
        let Some(log) = &self.log else { return 0 };
        u64::try_from(log.end_offset().since(log.recovery_point())).unwrap_or(0)
    }
}

/// The result of [`PartitionState::begin_sync`].
pub enum SyncStart {
    /// The records are already synced.
    Done,
    /// Another sync is in progress. Retry when it ends.
    Wait,
    /// The caller must sync these files, and then call [`PartitionState::end_sync`].
    Begin(PendingSync),
}
