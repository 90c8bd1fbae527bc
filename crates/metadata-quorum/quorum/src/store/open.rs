//! Opens the store and aligns the log with the snapshot that it continues.
//!
//! The log does not store Raft indexes. The latest snapshot has the index of the batch that ends where it
//! ends, and all others follow by counting. So a purge is just the deletion of segments, a single step, and
//! there is no second file that could be inconsistent.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use locks::Mutex;
use metrics::Histogram;
use model::{DirectoryId, LeaderEpoch, NodeId, Offset};
use net::Clock;
use tokio::sync::Notify;

use super::extent::is_damage;
use super::quorum_state::{self, QuorumStateError};
use super::segments::{MetadataSegments, SegmentsError};
use super::unapplied::UnappliedBatches;
use super::{RaftLogStore, Shared, State};
use crate::options::Blocking;
use crate::raft::types::{LogId, log_id};

/// The position of a snapshot in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotAnchor {
    /// The snapshot's end offset.
    pub(crate) end_offset: Offset,
    /// Epoch of the last entry in it.
    pub(crate) epoch: LeaderEpoch,
    /// Raft index of the last entry in it.
    pub(crate) index: u64,
}

impl SnapshotAnchor {
    pub(crate) fn log_id(&self) -> LogId {
        log_id(self.epoch, self.index)
    }
}

/// An error while opening the store.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RaftStoreError {
    #[error(transparent)]
    Segments(#[from] SegmentsError),
    #[error(transparent)]
    QuorumState(#[from] QuorumStateError),
    #[error(transparent)]
    Read(io::Error),
    #[error("cannot write to {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "the log in {path} starts at offset {log_start}, but no readable snapshot reaches up to it (the \
         newest ends at {})",
        .snapshot_end.map_or_else(|| "none".to_owned(), |end| end.to_string())
    )]
    SnapshotMissing { path: PathBuf, log_start: Offset, snapshot_end: Option<Offset> },
}

impl RaftStoreError {
    /// Whether the disk has lost data. A failed write or a missing permission is no reason to replace the log.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Io { .. } | Self::Segments(SegmentsError::Io { .. }) => false,
            Self::Read(source) | Self::QuorumState(QuorumStateError::Io { source, .. }) => is_damage(source),
            Self::Segments(_) | Self::QuorumState(_) | Self::SnapshotMissing { .. } => true,
        }
    }
}

/// The parameters of [`RaftLogStore::open`].
pub(crate) struct RaftStoreOptions {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) blocking: Blocking,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) node: NodeId,
    pub(crate) directory: DirectoryId,
    pub(crate) segment_bytes: u64,
    /// Whether each epoch begins with a leader change, as in every log that Raft has written.
    pub(crate) has_leader_changes: bool,
}

impl RaftLogStore {
    /// Opens the log in the existing directory `options.dir`. `newest` is the snapshot that will be restored,
    /// and `needed_from` the end of the oldest retained one. Spawns the flusher, so it must be called inside
    /// a `LocalSet`.
    pub(crate) fn open(
        options: RaftStoreOptions,
        newest: Option<SnapshotAnchor>,
        needed_from: Offset,
    ) -> Result<Self, RaftStoreError> {
        let RaftStoreOptions { disk, dir, blocking, clock, node, directory, segment_bytes, .. } = options;
        let mut log = MetadataSegments::open_for_voter(disk.clone(), &dir, segment_bytes)?;
        if options.has_leader_changes {
            log.check_leader_changes()?;
        }
        let purged = align_with_snapshot(&mut log, newest, &dir)?;
        let vote = quorum_state::read(disk.as_ref(), &dir)?;
        if let Some(vote) = &vote {
            log.check_epoch(quorum_state::epoch_of(vote))?;
        }
        let first_unapplied = newest.map_or(log.map.first_index(), |anchor| anchor.index + 1);
        let unapplied = UnappliedBatches::load(&log, first_unapplied).map_err(RaftStoreError::Read)?;
        let state = State {
            log,
            vote,
            purged,
            anchor: newest,
            needed_from,
            unapplied,
            failed_read: None,
            dirty: Vec::new(),
            waiting: Vec::new(),
            syncing: false,
            poisoned: None,
            voters: Vec::new(),
        };
        let (wake, wakes) = tokio::sync::mpsc::channel(1);
        let (state, sync_times) = (Mutex::new(state), Histogram::default());
        let (pending_io, vote_lock) = (Mutex::default(), Arc::default());
        let shared = Shared {
            disk,
            dir,
            blocking,
            clock,
            node,
            directory,
            state,
            pending_io,
            vote_lock,
            verification_requested: Notify::new(),
            sync_times,
            wake,
        };
        let store = Self { shared: Arc::new(shared) };
        store.spawn_flusher(wakes);
        Ok(store)
    }
}

/// Assigns Raft indexes to the log's batches based on the snapshot. Returns the last purged log ID.
pub(crate) fn align_with_snapshot(
    log: &mut MetadataSegments,
    newest: Option<SnapshotAnchor>,
    dir: &Path,
) -> Result<Option<LogId>, RaftStoreError> {
    let log_start = log.map.start_offset();
    let missing =
        |snapshot_end| RaftStoreError::SnapshotMissing { path: dir.to_owned(), log_start, snapshot_end };
    let Some(anchor) = newest else {
        return if log_start == Offset::ZERO { Ok(None) } else { Err(missing(None)) };
    };
    if anchor.end_offset == log_start {
        log.map.renumber(anchor.index + 1);
        return Ok(Some(anchor.log_id()));
    }
    if anchor.end_offset < log_start {
        return Err(missing(Some(anchor.end_offset)));
    }
    let joint = log.map.index_ending_at(anchor.end_offset).and_then(|at| Some((at, log.map.get(at)?)));
    match joint {
        Some((at, slot)) if slot.epoch == anchor.epoch && anchor.index >= at - log.map.first_index() => {
            let first_index = anchor.index - (at - log.map.first_index());
            log.map.renumber(first_index);
            // The epoch of the entry before the first batch is unknown, so report the first batch itself as
            // purged.
            let first = log.map.get(first_index).filter(|_| first_index > 0);
            Ok(first.map(|slot| log_id(slot.epoch, first_index)))
        }
        // The snapshot came from the leader, and this log is shorter or diverges. The node crashed between
        // renaming the snapshot and resetting the log, so reset it now.
        _ => {
            tracing::info!(snapshot_end = %anchor.end_offset, log_end = %log.map.end_offset(),
                "the metadata log does not reach the installed snapshot; resetting the log to its end offset");
            log.reset_to(anchor.index + 1, anchor.end_offset)
                .map_err(|source| RaftStoreError::Io { path: dir.to_owned(), source })?;
            Ok(Some(anchor.log_id()))
        }
    }
}
