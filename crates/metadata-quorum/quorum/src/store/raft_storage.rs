//! Implements openraft's storage traits for the store.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use model::{Offset, is_planted};
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};

use super::flush::FlushWaiter;
use super::{RaftLogStore, batch, encode, quorum_state};
use crate::raft::types::{Entry, LogId, Payload, Types, Vote, log_id};

/// The size of one replication request or apply step: enough to keep a disk and a connection busy, but small
/// enough that a lagging follower delays no heartbeat.
const CHUNK_BYTES: usize = 1 << 20;

impl RaftLogReader<Types> for RaftLogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (from, to) = self.visible(range);
        let mut entries = Vec::new();
        let mut next = from;
        while next < to {
            let (more, after) = self.read_entries(next, to, usize::MAX)?;
            entries.extend(more);
            next = after;
        }
        Ok(entries)
    }

    /// Reads entries for a follower.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let (from, to) = self.visible(start..end);
        if from >= to {
            return Ok(Vec::new());
        }
        match self.read_entries(from, to, CHUNK_BYTES) {
            Ok((entries, _)) => Ok(entries),
            Err(error) => self.entry_without_batch(from).map(|entry| vec![entry]).ok_or(error),
        }
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl futures_util::Stream<Item = Result<Entry, io::Error>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (from, to) = self.visible(range);
        let store = self.clone();
        // Read in chunks, because the range to apply can be the whole log.
        let chunks = (store, from, to, Vec::new().into_iter());
        Box::pin(futures_util::stream::unfold(chunks, |(store, next, to, mut ready)| async move {
            if let Some(entry) = ready.next() {
                return Some((Ok(entry), (store, next, to, ready)));
            }
            if next >= to {
                return None;
            }
            match store.read_entries(next, to, CHUNK_BYTES) {
                Ok((entries, after)) => {
                    store.lock().unapplied.remove_before(after);
                    let mut ready = entries.into_iter();
                    let entry = ready.next()?;
                    Some((Ok(entry), (store, after, to, ready)))
                }
                Err(error) => Some((Err(error), (store, to, to, ready))),
            }
        }))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.lock().vote)
    }
}

impl RaftLogStorage<Types> for RaftLogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let state = self.lock();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last_id() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.pending_io().vote_epoch = quorum_state::epoch_of(vote);
        self.barrier().await?;
        self.lock().check_not_poisoned()?;
        let _guard = self.shared.vote_lock.lock().await;
        let (vote, store) = (*vote, self.clone());
        // Write without holding the state's lock, which every task on the quorum's thread needs.
        let write = move || if is_planted!(VoteNotPersisted) { Ok(()) } else { store.write_vote(&vote) };
        let written = self.run_io(write).await;
        let mut state = self.lock();
        match written {
            Ok(()) => {
                state.vote = Some(vote);
                Ok(())
            }
            Err(error) => {
                state.poison(&error);
                Err(error)
            }
        }
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let now = self.shared.clock.wall();
        {
            let _pending = self.begin_io();
            let mut state = self.lock();
            state.check_not_poisoned()?;
            // This only writes to the page cache, so it runs inline. The flusher waits for the disk.
            if let Err(error) = state.append(entries.into_iter().collect(), self.shared.node, now) {
                state.poison(&error);
                return Err(error);
            }
            state.waiting.push(FlushWaiter::Append(callback));
        }
        self.wake_flusher();
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index() + 1);
        self.run_blocking(move |state| {
            assert!(
                from >= state.purged.map_or(0, |purged| purged.index() + 1),
                "a purged entry was truncated"
            );
            state.unapplied.truncate_from(from);
            state.log.truncate_from(from)
        })
        .await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.run_blocking(move |state| {
            if upto.index() >= state.log.map.next_index() {
                // A snapshot was installed beyond the log end, so reset the log to start after it.
                let installed = state.anchor.filter(|anchor| anchor.index == upto.index());
                let offset = installed.map_or(state.log.map.end_offset(), |anchor| anchor.end_offset);
                if is_planted!(LastPurgedDropped) {
                    return Ok(());
                }
                state.log.reset_to(upto.index() + 1, offset)?;
            } else {
                // Raft may replicate any entry that it has not purged, even one that a snapshot covers.
                let purged_to = state.log.map.end_of(upto.index()).unwrap_or(Offset::ZERO);
                state.log.delete_before(state.needed_from.min(purged_to))?;
            }
            state.unapplied.remove_before(upto.index() + 1);
            state.purged = state.purged.max(Some(upto));
            Ok(())
        })
        .await
    }
}

impl RaftLogStore {
    /// Returns the substitute for an applied entry that cannot be read.
    ///
    /// A read error stops openraft, and a read that waits prevents the purge. The transport fails to send this entry
    /// instead, so openraft retries until it can send the snapshot.
    fn entry_without_batch(&self, index: u64) -> Option<Entry> {
        let epoch = self.lock().log.map.get(index)?.epoch;
        Some(Entry { id: log_id(epoch, index), payload: Payload::Blank, batch: None })
    }

    /// Repeats the latest failed read, and describes its error. Unlike a verification, it uses the page cache.
    pub(crate) fn repeat_failed_read(&self) -> Option<String> {
        let failed = self.lock().failed_read.clone()?;
        let (from, to) = Some(self.visible(failed)).filter(|(from, to)| from < to)?;
        self.read_stored(from, to, CHUNK_BYTES).err().map(|error| error.to_string())
    }

    /// The part of `range` that Raft can see.
    fn visible(&self, range: impl RangeBounds<u64>) -> (u64, u64) {
        let from = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(&index) => index + 1,
            Bound::Excluded(&index) => index,
            Bound::Unbounded => u64::MAX,
        };
        let state = self.lock();
        (from.max(state.first_visible()), to.min(state.log.map.next_index()))
    }

    /// Reads entries from `from` on, up to `bytes_max` but at least one. Also returns the index after them.
    ///
    /// A failed read requests a repair, and returns unapplied entries from memory.
    fn read_entries(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<(Vec<Entry>, u64)> {
        self.read_stored(from, to, bytes_max).or_else(|error| {
            let mut state = self.lock();
            state.failed_read = Some(from..to);
            self.request_verification();
            let entries = decode_entries(from, &state.unapplied.read(from..to, bytes_max).ok_or(error)?)?;
            let after = from + entries.len() as u64;
            Ok((entries, after))
        })
    }

    fn read_stored(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<(Vec<Entry>, u64)> {
        let extent = self.lock().log.extent(from, to, bytes_max);
        let Some((extent, after)) = extent else {
            return Err(io::Error::other(format!("entry {from} is not in the log")));
        };
        let bytes = extent.read()?;
        let entries = decode_entries(from, &bytes)?;
        if entries.len() as u64 != after - from {
            let got = entries.len();
            return Err(io::Error::other(format!("expected entries {from}..{after}, read {got}")));
        }
        Ok((entries, after))
    }
}

/// Decodes the whole batches in `bytes` into entries, the first with index `index`.
pub(crate) fn decode_entries(mut index: u64, bytes: &Bytes) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut rest = bytes.clone();
    while !rest.is_empty() {
        let length = batch::total_length(&rest).map_err(io::Error::other)?;
        if length > rest.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let batch = rest.split_to(length);
        entries.push(encode::decode_entry(index, batch).map_err(io::Error::other)?);
        index += 1;
    }
    Ok(entries)
}
