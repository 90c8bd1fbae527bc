//! An observer's local log, snapshots and state machine.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use disk::{DiskFile, is_full};
use model::recovery::is_metadata_gap;
use model::{LeaderEpoch, Offset, Timestamp};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::ObserverOptions;
use crate::applier::decode_batch;
use crate::backup::back_up_replaced;
use crate::damage::{ExpectedFiles, VERIFY_INTERVAL, check_marker, open_error, set_aside};
use crate::errors::OpenError;
use crate::format::log_dir;
use crate::history::{CommitCheckpoint, CommittedBatchId, Lineage, read_commit_checkpoint};
use crate::machine::{LoadedSnapshot, StateMachine};
use crate::metadata_version::MetadataVersionTracker;
use crate::options::Blocking;
use crate::raft::runtime;
use crate::raft::types::epoch_of;
use crate::snapshot::{
    SnapshotDirectory, SnapshotError, SnapshotFile, SnapshotHead, SnapshotPosition, SnapshotSchedule,
};
use crate::snapshot_id::SnapshotId;
use crate::store::{
    MetadataSegments, advance_epoch, align_with_snapshot, check_batch, decode_control, has_vote, read_batch,
    total_length, voters_in,
};
use crate::voters::Voters;

/// The number of bytes read at a time for applying.
const CHUNK_BYTES: usize = 1 << 20;

/// The voters, and the epoch and index of their membership entry.
type LoggedVoters = (Voters, Option<(LeaderEpoch, u64)>);

/// Writes a snapshot into a directory.
type SnapshotWrite = Box<dyn FnOnce(&SnapshotDirectory) -> Result<SnapshotFile, SnapshotError> + Send>;

/// The local replica of the metadata log.
pub(super) struct ObserverReplica {
    options: ObserverOptions,
    blocking: Blocking,
    dir: PathBuf,
    /// The highest epoch that `quorum-state` is known to have reached.
    recorded_epoch: LeaderEpoch,
    log: MetadataSegments,
    pub(super) directory: Arc<SnapshotDirectory>,
    checkpoint: CommitCheckpoint,
    machine: Box<dyn StateMachine>,
    level: Arc<MetadataVersionTracker>,
    /// The next offset to apply.
    applied: Offset,
    applied_epoch: LeaderEpoch,
    timestamp: Timestamp,
    voters: Option<LoggedVoters>,
    /// Whether the Raft indexes of batches are known. They are not after a snapshot that Kafka wrote.
    has_raft_indexes: bool,
    bytes_since_snapshot: u64,
    snapshots: SnapshotSchedule,
    building: Option<JoinHandle<Result<SnapshotFile, SnapshotError>>>,
    /// The verification in progress, which returns the damage.
    verifying: Option<JoinHandle<Option<String>>>,
    verified_at: Instant,
}

impl ObserverReplica {
    /// Opens the log and snapshots, and restores the latest snapshot.
    pub(super) async fn open(
        options: &ObserverOptions,
        machine: Box<dyn StateMachine>,
    ) -> Result<Self, OpenError> {
        let dir = log_dir(&options.log_dir);
        let io = |source| OpenError::Io { path: dir.clone(), source };
        options.disk.create_dir_all(&dir).map_err(io)?;
        options.disk.sync_dir(&options.log_dir).map_err(io)?;
        let (directory, log) = match open_files(options) {
            Err(OpenError::Damaged { cause, .. }) => {
                set_aside(options.disk.as_ref(), &options.log_dir, &cause).map_err(io)?;
                open_files(options)?
            }
            opened => opened?,
        };
        let damaged = |cause: String| OpenError::Log { dir: dir.clone(), cause };
        let newest = directory.newest();
        let checkpoint = CommitCheckpoint::open(options.disk.clone(), &dir, newest.as_ref(), |from| {
            log.batches_from(from)
        });
        let mut replica = Self {
            checkpoint,
            dir: dir.clone(),
            recorded_epoch: LeaderEpoch::new(0),
            blocking: options.blocking.clone(),
            log,
            directory,
            machine,
            level: Arc::default(),
            applied: Offset::ZERO,
            applied_epoch: LeaderEpoch::new(0),
            timestamp: Timestamp::default(),
            voters: None,
            has_raft_indexes: true,
            bytes_since_snapshot: 0,
            snapshots: SnapshotSchedule::new(&options.tuning),
            building: None,
            verifying: None,
            verified_at: Instant::now(),
            options: options.clone(),
        };
        if let Some(newest) = newest {
            replica.restore(&newest).map_err(|error| damaged(error.to_string()))?;
        }
        replica.record_epoch(replica.last_epoch());
        Ok(replica)
    }

    /// Returns the log start and end offsets.
    pub(super) fn bounds(&self) -> (Offset, Offset) {
        (self.log.map.start_offset(), self.log.map.end_offset())
    }

    /// The next offset to apply.
    pub(super) fn applied(&self) -> Offset {
        self.applied
    }

    /// The last batch that is known to be committed, also from before a restart.
    pub(super) fn committed(&self) -> Option<CommittedBatchId> {
        self.checkpoint.get()
    }

    /// Returns the voters in the log, if any.
    pub(super) fn voters(&self) -> Option<&Voters> {
        self.voters.as_ref().map(|(voters, _)| voters)
    }

    /// Returns the epoch of the last local record.
    pub(super) fn last_epoch(&self) -> LeaderEpoch {
        self.log.map.last().map_or(self.applied_epoch, |slot| slot.epoch)
    }

    /// Appends and syncs whole batches. A partial batch at the end is fetched again.
    pub(super) async fn append(&mut self, bytes: &Bytes) -> io::Result<()> {
        let mut rest = &bytes[..];
        let mut dirty: Vec<Arc<dyn DiskFile>> = Vec::new();
        while let Ok(length) = total_length(rest) {
            let Some(batch) = rest.get(..length) else { break };
            let header = check_batch(batch).map_err(io::Error::other)?;
            if header.base_offset != self.log.map.end_offset() {
                let (got, end) = (header.base_offset, self.log.map.end_offset());
                return Err(io::Error::other(format!(
                    "the leader sent offset {got}, but the local log ends at {end}"
                )));
            }
            self.record_epoch(header.epoch);
            let file = self.log.append(batch, &header)?;
            if !dirty.last().is_some_and(|last| Arc::ptr_eq(last, &file)) {
                dirty.push(file);
            }
            rest = &rest[length..];
        }
        self.blocking.run(move || dirty.iter().try_for_each(|file| file.sync())).await
    }

    /// Advances the `quorum-state` that Kafka or a voter left here. A controller refuses to start if its log has
    /// a later epoch than that file.
    fn record_epoch(&mut self, epoch: LeaderEpoch) {
        if epoch <= self.recorded_epoch {
            return;
        }
        self.recorded_epoch = epoch;
        let disk = self.directory.disk.as_ref();
        // An observer does not need the file, so an invalid one is left for a controller to report.
        if has_vote(disk, &self.dir).unwrap_or(false)
            && let Err(error) = advance_epoch(disk, &self.dir, epoch)
        {
            tracing::debug!(%error, "cannot advance the epoch in quorum-state");
        }
    }

    /// Applies all local batches below `high_watermark`.
    pub(super) fn apply_below(&mut self, high_watermark: Offset) -> io::Result<()> {
        let upper = self.log.map.index_of(high_watermark).unwrap_or(self.log.map.next_index());
        if high_watermark <= self.applied {
            return Ok(());
        }
        let before = self.applied;
        while let Some(next) = self.log.map.index_of(self.applied).filter(|next| *next < upper) {
            let Some((extent, after)) = self.log.extent(next, upper, CHUNK_BYTES) else { break };
            assert!(
                self.log.map.end_of(after - 1) <= Some(high_watermark),
                "an observer applies uncommitted metadata"
            );
            let mut rest = extent.read()?;
            while !rest.is_empty() {
                let length = total_length(&rest).map_err(io::Error::other)?;
                let batch = rest.split_to(length.min(rest.len()));
                self.apply(&batch)?;
            }
        }
        if self.applied > before {
            self.record_committed(CommittedBatchId {
                end: self.applied,
                epoch: self.applied_epoch,
                timestamp: Some(self.timestamp),
            });
        }
        Ok(())
    }

    fn record_committed(&mut self, batch: CommittedBatchId) {
        if let Some(write) = self.checkpoint.advance(batch) {
            write();
        }
    }

    fn apply(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (batch, length) = decode_batch(bytes, self.applied)?;
        let at = self.log.map.index_of(self.applied).map(|index| (batch.epoch, index));
        let header = read_batch(bytes, |key, value| {
            if key.is_some()
                && let Some(voters) = voters_in(decode_control(key, value)?)?
            {
                self.voters = Some((voters, at));
            }
            Ok(())
        });
        header.map_err(io::Error::other)?;
        self.level.apply(&batch.records);
        self.machine.apply(&batch);
        self.applied = batch.last_offset.next();
        self.applied_epoch = batch.epoch;
        self.timestamp = batch.timestamp;
        self.bytes_since_snapshot += length;
        Ok(())
    }

    /// Truncates the log to where it matches the leader's, in which `epoch` ends at `end_offset`.
    pub(super) fn truncate(&mut self, epoch: LeaderEpoch, end_offset: Offset) -> io::Result<()> {
        let to = match self.log.map.end_of_epoch(epoch) {
            Some((local_epoch, end)) if local_epoch == epoch => end.min(end_offset),
            Some((_, end)) => end,
            None => self.log.map.start_offset(),
        };
        if to < self.applied {
            let applied = self.applied;
            return Err(io::Error::other(format!(
                "the leader's log diverges at offset {to}, but the local log is committed up to {applied}: \
                 one of the two nodes belongs to another cluster or lost its disk"
            )));
        }
        let Some(index) = self.log.map.index_of(to) else { return Ok(()) };
        assert!(
            self.log.map.index_ending_at(self.applied) < Some(index),
            "an observer truncates applied metadata"
        );
        self.log.truncate_from(index)
    }

    /// Checks the snapshot that was fetched to `path`.
    pub(super) async fn open_received(&mut self, id: SnapshotId, path: PathBuf) -> io::Result<SnapshotFile> {
        let directory = self.directory.clone();
        self.blocking.run(move || directory.open_file(id, path)).await.map_err(io::Error::other)
    }

    /// Checks that the leader's `snapshot` can descend from this copy. The inner error says why it cannot.
    pub(super) fn check_lineage(&self, snapshot: &SnapshotFile) -> io::Result<Result<(), &'static str>> {
        let end = self.committed().map_or(Offset::ZERO, |committed| committed.end);
        let read = |from| self.log.batches_from(from);
        Lineage::from_local_log(self.directory.newest(), self.voters().cloned(), end, read)?.check(snapshot)
    }

    /// Replaces the state and the log with the leader's snapshot.
    pub(super) async fn install(&mut self, received: SnapshotFile) -> io::Result<()> {
        if is_metadata_gap(self.log.map.end_offset(), received.id.end_offset) {
            let (disk, mut dir) = (self.directory.disk.clone(), self.dir.clone());
            dir.pop();
            self.blocking.run(move || back_up_replaced(disk.as_ref(), &dir)).await?;
        }
        let directory = self.directory.clone();
        let file = self.blocking.run(move || directory.adopt(&received)).await.map_err(io::Error::other)?;
        self.record_committed(CommittedBatchId::from_snapshot(&file));
        self.record_epoch(file.id.epoch);
        // Even a full disk is fatal here, because only a restart completes the reset.
        self.log.reset_to(file.anchor.index + 1, file.id.end_offset).map_err(io::Error::other)?;
        self.restore(&file).map_err(io::Error::other)
    }

    fn restore(&mut self, file: &SnapshotFile) -> Result<(), SnapshotError> {
        let content = file.load()?;
        self.level.apply(&content.records);
        self.applied = file.id.end_offset;
        self.applied_epoch = file.id.epoch;
        self.timestamp = file.timestamp;
        self.has_raft_indexes = file.has_raft_position;
        let at = file.meta.last_membership.log_id().as_ref().map(|at| (epoch_of(at), at.index()));
        self.voters = content.head.voters.map(|voters| (voters, at));
        self.bytes_since_snapshot = 0;
        let (id, timestamp) = (content.head.id, content.head.timestamp);
        self.machine.restore(&LoadedSnapshot { id, timestamp, records: content.records });
        Ok(())
    }

    /// Starts a snapshot if one is due, and deletes the segments that a finished snapshot covers.
    pub(super) async fn snapshot_when_due(&mut self) -> io::Result<()> {
        if self.building.as_ref().is_some_and(JoinHandle::is_finished) {
            match futures_util::future::OptionFuture::from(self.building.take()).await {
                Some(Ok(Err(SnapshotError::Io { path, source }))) if is_full(&source) => {
                    tracing::warn!(path = %path.display(), "no disk space for a metadata snapshot; retrying later");
                    return Ok(());
                }
                Some(Ok(Err(error))) => return Err(io::Error::other(error)),
                _ => {}
            }
            self.log.delete_before(self.directory.log_needed_from())?;
        }
        if self.building.is_some() || !self.snapshots.is_due(self.bytes_since_snapshot) {
            return Ok(());
        }
        let (write, directory) = (self.prepare_snapshot(), self.directory.clone());
        self.building = Some(runtime::spawn_local(self.blocking.run(move || write(&directory))));
        Ok(())
    }

    /// Copies the applied state, and returns the function that writes it.
    fn prepare_snapshot(&mut self) -> SnapshotWrite {
        self.bytes_since_snapshot = 0;
        let next = self.log.map.index_of(self.applied).unwrap_or(self.log.map.next_index());
        let index = next.checked_sub(1).filter(|_| self.has_raft_indexes);
        let voters_at = self.voters.as_ref().and_then(|(_, at)| *at);
        let head = SnapshotHead {
            id: SnapshotId { end_offset: self.applied, epoch: self.applied_epoch },
            timestamp: self.timestamp,
            position: index.map(|index| SnapshotPosition { index, voters: voters_at }),
            voters: self.voters.as_ref().map(|(voters, _)| voters.clone()),
        };
        let (copy, level) = (self.machine.snapshot(), self.level.clone());
        Box::new(move |directory: &SnapshotDirectory| {
            let records = copy();
            let level = level.for_snapshot(&records);
            directory.write(&head, &records, level)
        })
    }

    /// Starts a verification if one is due, and repairs the damage that a finished one has found.
    pub(super) async fn verify_when_due(&mut self) -> io::Result<()> {
        // A new snapshot deletes an old one, which the second verification must not see.
        if self.building.is_some() || self.applied == Offset::ZERO {
            return Ok(());
        }
        if let Some(finished) = self.verifying.take_if(|task| task.is_finished())
            && matches!(finished.await, Ok(Some(_)))
        {
            let files = self.expected_files();
            if let Some(cause) = self.blocking.run(move || files.find_damage()).await {
                // Even a full disk is fatal here, because only a restart completes the repair.
                self.repair(cause).await.map_err(|error| io::Error::other(error.to_string()))?;
            }
        }
        if self.verifying.is_none() && self.verified_at.elapsed() >= VERIFY_INTERVAL {
            let files = self.expected_files();
            self.verified_at = Instant::now();
            self.verifying = Some(runtime::spawn_local(self.blocking.run(move || files.find_damage())));
        }
        Ok(())
    }

    fn expected_files(&self) -> ExpectedFiles {
        let (disk, dir) = (self.options.disk.clone(), self.dir.clone());
        ExpectedFiles {
            disk,
            dir,
            extents: self.log.extents(),
            snapshots: self.directory.ids(),
            has_vote: false,
        }
    }

    /// Sets the files aside, and continues from a snapshot of the state in memory.
    async fn repair(&mut self, cause: String) -> io::Result<()> {
        let (write, options) = (self.prepare_snapshot(), self.options.clone());
        let replace = move || {
            set_aside(options.disk.as_ref(), &options.log_dir, &cause)?;
            let (directory, _) = open_files(&options).map_err(io::Error::other)?;
            write(&directory).map_err(io::Error::other)?;
            open_files(&options).map_err(io::Error::other)
        };
        (self.directory, self.log) = self.blocking.run(replace).await?;
        if self.log.map.end_offset() != self.applied {
            return Err(io::Error::other("the snapshot that replaces the damaged log is unreadable"));
        }
        Ok(())
    }
}

fn open_files(options: &ObserverOptions) -> Result<(Arc<SnapshotDirectory>, MetadataSegments), OpenError> {
    let (disk, dir) = (&options.disk, log_dir(&options.log_dir));
    check_marker(disk.as_ref(), &dir)?;
    let directory = SnapshotDirectory::open(disk.clone(), &dir, options.blocking.clone(), false)
        .map_err(|source| OpenError::Io { path: dir.clone(), source })?;
    let newest = directory.newest().map(|file| file.anchor);
    // A batch is synced before it is recorded as committed, unless it came in a snapshot.
    let committed = read_commit_checkpoint(disk.as_ref(), &dir).map(|batch| batch.end);
    let synced =
        committed.filter(|end| newest.is_none_or(|anchor| anchor.end_offset < *end)).unwrap_or(Offset::ZERO);
    let mut log = MetadataSegments::open(disk.clone(), &dir, options.tuning.segment_bytes, synced)
        .map_err(|error| open_error(&dir, error))?;
    align_with_snapshot(&mut log, newest, &dir).map_err(|error| open_error(&dir, error))?;
    Ok((Arc::new(directory.with_retention(options.tuning.retention)), log))
}
