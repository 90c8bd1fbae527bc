//! Tracks the requested moves of replicas between log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use locks::{Mutex, MutexGuard};
use model::{Offset, TopicPartition};
use tokio::sync::Notify;

use crate::partitions::partition::PartitionKey;

/// The pending moves.
#[derive(Default)]
pub struct DirMoves {
    state: Mutex<MovesState>,
    has_requests: Notify,
}

#[derive(Default)]
struct MovesState {
    pending: BTreeMap<PartitionKey, DirMove>,
    /// The source and destination directories of the moves completed since the last `take_completed`.
    completed: Vec<(usize, usize)>,
}

/// A pending move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirMove {
    /// The partition.
    pub name: TopicPartition,
    /// The index of the destination log directory.
    pub to: usize,
    /// The log end offset of the future replica.
    pub end: Offset,
    /// The size of the future replica.
    pub bytes: u64,
}

impl DirMoves {
    /// Requests a move to directory `to`, replacing any earlier destination.
    pub fn request(&self, key: PartitionKey, name: TopicPartition, to: usize) {
        let mut state = self.lock();
        if state.pending.get(&key).is_none_or(|pending| pending.to != to) {
            state.pending.insert(key, DirMove { name, to, end: Offset::ZERO, bytes: 0 });
        }
        self.has_requests.notify_one();
    }

    /// Cancels a pending move.
    pub fn cancel(&self, key: PartitionKey) {
        self.lock().pending.remove(&key);
    }

    /// Waits until a move is requested.
    pub async fn wait_for_request(&self) {
        self.has_requests.notified().await;
    }

    /// Returns the pending moves.
    pub fn all(&self) -> Vec<(PartitionKey, DirMove)> {
        self.lock().pending.iter().map(|(key, pending)| (*key, pending.clone())).collect()
    }

    /// Takes the source and destination directories of the moves completed since the last call.
    pub fn take_completed(&self) -> Vec<(usize, usize)> {
        std::mem::take(&mut self.lock().completed)
    }

    /// Returns the next pending move that is not `skipped`, and its destination.
    pub fn first(&self, skipped: &BTreeSet<PartitionKey>) -> Option<(PartitionKey, usize)> {
        self.lock()
            .pending
            .iter()
            .map(|(key, pending)| (*key, pending.to))
            .find(|(key, _)| !skipped.contains(key))
    }

    /// Whether the move to `to` is still pending.
    pub fn is_pending(&self, key: PartitionKey, to: usize) -> bool {
        self.lock().pending.get(&key).is_some_and(|pending| pending.to == to)
    }

    /// Whether a move to any directory is pending.
    pub fn contains(&self, key: PartitionKey) -> bool {
        self.lock().pending.contains_key(&key)
    }

    /// Records the progress of a move.
    pub fn record_progress(&self, key: PartitionKey, end: Offset, bytes: u64) {
        if let Some(pending) = self.lock().pending.get_mut(&key) {
            (pending.end, pending.bytes) = (end, bytes);
        }
    }

    /// Ends a move. `completed` has its source and destination directories if it succeeded.
    pub fn finish(&self, key: PartitionKey, to: usize, completed: Option<(usize, usize)>) {
        let mut state = self.lock();
        if state.pending.get(&key).is_some_and(|pending| pending.to == to) {
            state.pending.remove(&key);
        }
        state.completed.extend(completed);
    }

    fn lock(&self) -> MutexGuard<'_, MovesState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
