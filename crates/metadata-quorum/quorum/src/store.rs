//! The Raft log store: entries, vote and purge point, for openraft and observers.
//!
//! ```text
//! append ──> page cache ──> [flusher: one fsync for all that wait] ──> callbacks
//! vote   ──> waits for the flusher, then replaces `quorum-state`
//! ```
//!
//! Votes and entries become durable in the order in which they were submitted. Entries that Raft has purged
//! may remain in the files for observers and for an older snapshot, but are invisible to Raft. After a failed
//! write or sync, all further writes are rejected.

mod batch;
mod encode;
mod extent;
mod flush;
mod map;
mod open;
mod pending_io;
mod quorum_state;
mod raft_storage;
mod read;
mod recovery_point;
mod scan;
mod segments;
#[cfg(test)]
mod tests;
mod unapplied;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use disk::{Disk, DiskFile};
use locks::{Mutex, MutexGuard};
use metrics::{Histogram, HistogramSnapshot};
use model::{DirectoryId, LeaderEpoch, NodeId, Offset, Timestamp};
use net::Clock;
use tokio::sync::Notify;

use crate::inspect::{PersistedVote, RaftLogInspection};
use crate::options::Blocking;
use crate::raft::types::{Entry, LogId, Payload, Vote, epoch_of, log_id};
pub(crate) use batch::{BatchError, BatchStamp, check as check_batch, read as read_batch, total_length};
pub(crate) use encode::{
    control_pair, decode_control, encode_control, encode_pairs, encode_records, ids_of, record_of_voters,
    voters_in, voters_of_record, voters_records,
};
pub(crate) use extent::{Extent, is_damage};
use flush::FlushWaiter;
pub(crate) use open::{RaftStoreError, RaftStoreOptions, SnapshotAnchor, align_with_snapshot};
use pending_io::PendingIo;
pub(crate) use quorum_state::{
    FILE as VOTE_FILE, advance_epoch, epoch_of as epoch_of_vote, has_vote, read as read_vote,
    verify as verify_vote, voted_for,
};
pub(crate) use raft_storage::decode_entries;
pub(crate) use read::LogRead;
pub(crate) use recovery_point::FILE as RECOVERY_POINT_FILE;
pub(crate) use scan::{ScanEnd, SegmentScan};
pub(crate) use segments::{MetadataSegments, parse_name as segment_offset};
use unapplied::UnappliedBatches;

/// An offset and the entry that ends there, which is `None` at the beginning of the log.
pub(crate) type RaftLogPosition = (Offset, Option<LogId>);

/// A handle to the log; clones share it.
#[derive(Clone)]
pub(crate) struct RaftLogStore {
    shared: Arc<Shared>,
}

struct Shared {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    blocking: Blocking,
    clock: Arc<dyn Clock>,
    node: NodeId,
    directory: DirectoryId,
    state: Mutex<State>,
    pending_io: Mutex<PendingIo>,
    /// Held while `quorum-state` and the vote in memory may differ.
    vote_lock: Arc<tokio::sync::Mutex<()>>,
    verification_requested: Notify,
    /// Sync latencies.
    sync_times: Histogram,
    /// Wakes the flusher. One token covers all waiters.
    wake: tokio::sync::mpsc::Sender<()>,
}

struct State {
    log: MetadataSegments,
    vote: Option<Vote>,
    /// The last purged entry.
    purged: Option<LogId>,
    /// The latest snapshot, after which the log may be reset.
    anchor: Option<SnapshotAnchor>,
    /// Offset before which no snapshot needs the log.
    needed_from: Offset,
    unapplied: UnappliedBatches,
    /// The indexes of Raft's latest failed read.
    failed_read: Option<Range<u64>>,
    /// Files written to since the last sync.
    dirty: Vec<Arc<dyn DiskFile>>,
    waiting: Vec<FlushWaiter>,
    /// Whether a sync is in progress.
    syncing: bool,
    /// The error after which writes are rejected.
    poisoned: Option<String>,
    /// The voters, for the leader change message.
    voters: Vec<NodeId>,
}

impl RaftLogStore {
    fn lock(&self) -> MutexGuard<'_, State> {
        locks::lock_cooperatively(&self.shared.state).expect("the lock is not poisoned")
    }

    /// Runs `work` on the state in the blocking executor, and poisons the store if it fails.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.clone();
        self.run_io(move || {
            let mut state = store.lock();
            state.check_not_poisoned()?;
            let done = work(&mut state);
            match &done {
                Ok(_) => state.check_invariants(),
                Err(error) => state.poison(error),
            }
            done
        })
        .await
    }

    /// Returns the log start and end offsets.
    pub(crate) fn bounds(&self) -> (Offset, Offset) {
        let state = self.lock();
        (state.log.map.start_offset(), state.log.map.end_offset())
    }

    /// Whether the first batch on disk has Raft index 0.
    pub(crate) fn is_numbered_from_zero(&self) -> bool {
        self.lock().log.map.first_index() == 0
    }

    /// Describes the error that poisoned the store, if any.
    pub(crate) fn failure(&self) -> Option<String> {
        self.lock().poisoned.as_ref().map(|reason| failure_message(&self.shared.dir, reason))
    }

    /// Returns the current vote and log bounds.
    pub(crate) fn inspect(&self) -> RaftLogInspection {
        Self::inspect_state(&self.lock())
    }

    /// Like `inspect`, but returns `None` if a write holds the lock for `timeout`.
    pub(crate) fn inspect_within(&self, timeout: Duration) -> Option<RaftLogInspection> {
        let state = locks::lock_unless(|| self.shared.state.try_lock(), |waited| waited >= timeout)?;
        Some(Self::inspect_state(&state))
    }

    fn inspect_state(state: &State) -> RaftLogInspection {
        let last = state.last_id();
        let vote = state.vote.as_ref().map(|vote| PersistedVote {
            epoch: epoch_of_vote(vote),
            node: voted_for(vote),
            elected: vote.is_committed(),
        });
        RaftLogInspection {
            vote,
            last_index: last.as_ref().map(LogId::index),
            last_epoch: last.as_ref().map(epoch_of),
            start: state.log.map.start_offset(),
            end: state.log.map.end_offset(),
            snapshot: None,
            catching_up: false,
            votes: false,
            voters_index: None,
        }
    }

    /// Returns the histogram of sync latencies.
    pub(crate) fn sync_times(&self) -> HistogramSnapshot {
        self.shared.sync_times.snapshot()
    }

    /// The last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.lock().last_id()
    }

    /// Returns the log end offset and the last entry.
    pub(crate) fn tail(&self) -> RaftLogPosition {
        let state = self.lock();
        (state.log.map.end_offset(), state.last_id())
    }

    /// Returns the position up to which this log matches the leader's. `epoch` is the leader's largest epoch
    /// not above the last local one, and ends at `end`.
    pub(crate) fn common_prefix(&self, epoch: LeaderEpoch, end: Offset) -> RaftLogPosition {
        let state = self.lock();
        let map = &state.log.map;
        let to = match map.end_of_epoch(epoch) {
            Some((local_epoch, local_end)) if local_epoch == epoch => local_end.min(end),
            Some((_, local_end)) => local_end,
            None => map.start_offset(),
        };
        match map.index_ending_at(to).and_then(|index| Some((index, map.get(index)?))) {
            Some((index, slot)) => (to, Some(log_id(slot.epoch, index))),
            None => (map.start_offset(), state.purged),
        }
    }

    /// See [`MetadataSegments::extents`].
    pub(crate) fn extents(&self) -> Vec<Extent> {
        self.lock().log.extents()
    }

    /// Starts a verification of the files before it is due.
    pub(crate) fn request_verification(&self) {
        self.shared.verification_requested.notify_one();
    }

    /// Waits for [`Self::request_verification`].
    pub(crate) async fn verification_requested(&self) {
        self.shared.verification_requested.notified().await;
    }

    /// Starts a new segment, so that all current entries can be deleted. Returns the log end.
    pub(crate) async fn roll(&self) -> io::Result<RaftLogPosition> {
        self.run_blocking(|state| {
            state.log.roll()?;
            Ok((state.log.map.end_offset(), state.last_id()))
        })
        .await
    }

    /// Deletes the segments that neither Raft nor a snapshot needs.
    pub(crate) async fn delete_purged(&self) -> io::Result<()> {
        self.run_blocking(|state| {
            let purged_to = state.purged.and_then(|purged| state.log.map.end_of(purged.index()));
            state.log.delete_before(state.needed_from.min(purged_to.unwrap_or(Offset::ZERO)))
        })
        .await
    }

    /// Writes `quorum-state` again from memory.
    pub(crate) async fn rewrite_vote(&self) -> io::Result<()> {
        let (guard, store) = (self.shared.vote_lock.clone().lock_owned().await, self.clone());
        self.lock().check_not_poisoned()?;
        let vote = self.lock().vote;
        self.run_io(move || {
            let written = vote.map_or(Ok(()), |vote| store.write_vote(&vote));
            drop(guard);
            written
        })
        .await
    }

    fn write_vote(&self, vote: &Vote) -> io::Result<()> {
        let shared = &self.shared;
        // The directory of another voter is not known here; Kafka allows it to be zero.
        let directory = if voted_for(vote) == shared.node { shared.directory } else { DirectoryId::ZERO };
        quorum_state::write(shared.disk.as_ref(), &shared.dir, vote, directory).map_err(io::Error::other)
    }

    /// Whether there is no vote on disk.
    pub(crate) fn never_voted(&self) -> bool {
        self.lock().vote.is_none()
    }

    /// Offset after entry `index`, when it is in the log or directly before it.
    pub(crate) fn end_of(&self, index: u64) -> Option<Offset> {
        let state = self.lock();
        let map = &state.log.map;
        map.end_of(index).or_else(|| (index + 1 == map.first_index()).then(|| map.start_offset()))
    }

    /// Records a snapshot that covers everything up to `anchor`. The log is still needed from `needed_from`,
    /// the end of the oldest retained snapshot.
    pub(crate) fn record_snapshot(&self, anchor: SnapshotAnchor, needed_from: Offset) {
        let mut state = self.lock();
        if state
            .anchor
            .is_none_or(|current| (current.epoch, current.end_offset) < (anchor.epoch, anchor.end_offset))
        {
            state.anchor = Some(anchor);
        }
        state.needed_from = needed_from;
    }

    /// Updates the voters.
    pub(crate) fn set_voters(&self, voters: Vec<NodeId>) {
        self.lock().voters = voters;
    }
}

/// Formats a fatal metadata log error for operators.
pub(crate) fn failure_message(dir: &Path, reason: &str) -> String {
    format!("the metadata log in {} failed: {reason}", dir.display())
}

impl State {
    fn check_not_poisoned(&self) -> io::Result<()> {
        match &self.poisoned {
            None => Ok(()),
            Some(reason) => Err(io::Error::other(format!(
                "the metadata log accepts no more writes after an error: {reason}"
            ))),
        }
    }

    fn poison(&mut self, error: &io::Error) {
        self.poisoned.get_or_insert_with(|| error.to_string());
    }

    /// Asserts the invariants that hold between writes.
    fn check_invariants(&self) {
        assert!(self.first_visible() <= self.log.map.next_index(), "the purge point is above the log end");
    }

    /// Index of the first entry that Raft sees.
    fn first_visible(&self) -> u64 {
        let after_purged = self.purged.as_ref().map_or(0, |purged| purged.index() + 1);
        after_purged.max(self.log.map.first_index())
    }

    fn last_id(&self) -> Option<LogId> {
        let map = &self.log.map;
        if map.next_index() <= self.first_visible() {
            return self.purged;
        }
        let slot = map.last()?;
        Some(log_id(slot.epoch, map.next_index() - 1))
    }

    /// Writes `entries` at the log end. The flusher syncs them and reports completion.
    fn append(&mut self, entries: Vec<Entry>, node: NodeId, now: Timestamp) -> io::Result<()> {
        assert!(self.poisoned.is_none(), "a poisoned metadata log is written to");
        for entry in entries {
            let bytes = self.batch_of(&entry, node, now)?;
            let header = batch::check(&bytes).map_err(io::Error::other)?;
            let map = &mut self.log.map;
            if map.is_empty() && self.purged.is_none() {
                map.renumber(entry.id.index());
            }
            if entry.id.index() != map.next_index()
                || header.base_offset != map.end_offset()
                || header.epoch != epoch_of(&entry.id)
            {
                return Err(io::Error::other(format!(
                    "entry {} has a batch with offset {} and epoch {}, but the log ends at index {} and \
                     offset {}. If only some voters were restored from a backup, stop every node, and run \
                     `kastle quorum recover`",
                    entry.id,
                    header.base_offset,
                    header.epoch,
                    map.next_index(),
                    map.end_offset()
                )));
            }
            let file = self.log.append(&bytes, &header)?;
            self.unapplied.insert(entry.id.index(), bytes);
            if let Payload::Voters(membership) = &entry.payload {
                // In Raft, a voter set takes effect when it is appended, even before it is committed.
                self.voters = ids_of(membership);
            }
            if !self.dirty.last().is_some_and(|last| Arc::ptr_eq(last, &file)) {
                self.dirty.push(file);
            }
        }
        self.check_invariants();
        Ok(())
    }

    fn batch_of(&self, entry: &Entry, node: NodeId, now: Timestamp) -> io::Result<Bytes> {
        match &entry.batch {
            Some(bytes) => Ok(bytes.clone()),
            None => encode::encode_entry(entry, self.log.map.end_offset(), node, &self.voters, now),
        }
    }
}
