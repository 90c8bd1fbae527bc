//! The fetch session cache, which lets readers send only changed partitions (KIP-227).
//!
//! A full fetch opens a session, and the response carries its ID. Later requests send the ID, an epoch, and
//! the added, changed and removed partitions. Their responses omit unchanged partitions. A request with an
//! unknown ID or a wrong epoch is rejected, and the reader sends a full fetch.
//!
//! The cache is bounded and evicts by Kafka's rules. A new session replaces one that was unused for two
//! minutes, or a less valuable one: followers rank above clients, and large sessions above small ones, but a
//! session younger than two minutes is not evicted for size. A reader that gets no session is served with
//! full fetches.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::{Mutex, MutexGuard};
use metadata::Image;
use model::{ErrorCode, Millis};

use crate::partitions::plane::PlaneState;
use crate::partitions::waiters::Waiter;
use crate::requests::fetch::cached_partition::{CachedPartition, CachedPartitionKey};

/// The epoch of a request that opens a session.
const INITIAL: i32 = 0;
/// The epoch of a request that closes its session or has none.
const FINAL: i32 = -1;
/// A session that is idle for this long can always be evicted. A younger one is not evicted by its own kind.
const EVICTION: Duration = Duration::from_secs(120);
/// Interval at which a follower's unchanged positions are updated. Otherwise it would appear to lag at the
/// next append.
const FULL_UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// The partitions of a session. The request in progress takes them out of the cache.
pub(super) struct SessionPartitions {
    pub(super) entries: Vec<CachedPartition>,
    indexes: BTreeMap<CachedPartitionKey, usize>,
    /// Subscribed to every partition of the session.
    pub(super) waiter: Arc<Waiter>,
    /// The index at which the next read starts: after the last partition with records, so that none starves.
    pub(super) first: usize,
    /// The last time at which all positions of the follower were updated.
    updated_at: Millis,
}

struct FetchSession {
    is_follower: bool,
    uses_ids: bool,
    epoch: i32,
    created_at: Millis,
    used_at: Millis,
    size: usize,
    /// `None` while a request is in progress, or after one that was abandoned.
    partitions: Option<SessionPartitions>,
}

/// The fetch sessions of this broker.
pub struct FetchSessionCache {
    capacity: usize,
    state: Mutex<CacheState>,
}

struct CacheState {
    sessions: BTreeMap<i32, FetchSession>,
    rng: fastrand::Rng,
}

/// The session of a request.
pub(super) enum SessionLookup {
    /// A full fetch without a session.
    Sessionless,
    /// A full fetch that requests a new session.
    Full,
    /// An incremental fetch in an existing session.
    Incremental(SessionLease, SessionPartitions),
}

/// The right of a request to return its partitions to the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SessionLease {
    pub(super) id: i32,
    /// The epoch that the next request must send.
    next_epoch: i32,
}

/// The session fields of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionFields {
    pub(super) id: i32,
    pub(super) epoch: i32,
    pub(super) uses_ids: bool,
}

impl SessionPartitions {
    pub(super) fn new(entries: Vec<CachedPartition>, now: Millis) -> Self {
        let indexes = entries.iter().enumerate().map(|(index, fetched)| (fetched.key(), index)).collect();
        Self { entries, indexes, waiter: Waiter::new(), first: 0, updated_at: now }
    }

    /// Holds the partitions of a sessionless request, which needs no index.
    pub(super) fn sessionless(entries: Vec<CachedPartition>, now: Millis) -> Self {
        Self { entries, indexes: BTreeMap::new(), waiter: Waiter::new(), first: 0, updated_at: now }
    }

    /// Looks up again the partitions that were missing or had an error.
    pub(super) fn refresh(&mut self, plane: &PlaneState, image: &Image) {
        for fetched in self.entries.iter_mut().filter(|fetched| fetched.sent.is_none()) {
            fetched.resolve(plane, image);
        }
    }

    /// Adds a partition, or updates its position.
    pub(super) fn put(&mut self, fetched: CachedPartition) {
        match self.indexes.get(&fetched.key()) {
            Some(&index) => self.entries[index].update(fetched),
            None => {
                self.indexes.insert(fetched.key(), self.entries.len());
                self.entries.push(fetched);
            }
        }
    }

    pub(super) fn remove(&mut self, key: &CachedPartitionKey) {
        let Some(index) = self.indexes.remove(key) else { return };
        self.entries.swap_remove(index);
        if let Some(moved) = self.entries.get(index) {
            self.indexes.insert(moved.key(), index);
        }
    }

    /// Whether a follower's unchanged positions are due for an update.
    pub(super) fn is_full_update_due(&mut self, now: Millis) -> bool {
        let is_due = now.since(self.updated_at) >= FULL_UPDATE_INTERVAL;
        if is_due {
            self.updated_at = now;
        }
        is_due
    }
}

impl FetchSessionCache {
    /// Creates a cache of at most `capacity` sessions, with random IDs from `seed`.
    pub fn new(capacity: usize, seed: u64) -> Self {
        let rng = fastrand::Rng::with_seed(seed ^ 0x7365_7373_696f_6e73);
        Self { capacity, state: Mutex::new(CacheState { sessions: BTreeMap::new(), rng }) }
    }

    /// Looks up a request's session and takes its partitions.
    pub(super) fn open(&self, now: Millis, fields: SessionFields) -> Result<SessionLookup, ErrorCode> {
        let mut state = self.lock();
        if fields.epoch == INITIAL || fields.epoch == FINAL {
            state.sessions.remove(&fields.id);
            return Ok(if fields.epoch == FINAL { SessionLookup::Sessionless } else { SessionLookup::Full });
        }
        let session = state.sessions.get_mut(&fields.id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.uses_ids != fields.uses_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        if session.epoch != fields.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        let Some(partitions) = session.partitions.take() else {
            // The last request got no response, so the reader's state may differ from the session's.
            state.sessions.remove(&fields.id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        };
        session.epoch = next_epoch(fields.epoch);
        session.used_at = now;
        Ok(SessionLookup::Incremental(SessionLease { id: fields.id, next_epoch: session.epoch }, partitions))
    }

    /// Opens a session after a full fetch and returns its ID, or 0 if the cache is full.
    pub(super) fn create(
        &self,
        now: Millis,
        is_follower: bool,
        uses_ids: bool,
        partitions: SessionPartitions,
    ) -> i32 {
        let size = partitions.entries.len();
        let mut state = self.lock();
        if size == 0 || (state.sessions.len() >= self.capacity && !state.evict(now, is_follower, size)) {
            return 0;
        }
        let id = loop {
            let id = state.rng.i32(1..i32::MAX);
            if !state.sessions.contains_key(&id) {
                break id;
            }
        };
        let (epoch, partitions) = (next_epoch(INITIAL), Some(partitions));
        let session =
            FetchSession { is_follower, uses_ids, epoch, created_at: now, used_at: now, size, partitions };
        state.sessions.insert(id, session);
        id
    }

    /// Returns the partitions to their session. Returns false if it was closed in the meantime.
    pub(super) fn put_back(&self, lease: SessionLease, partitions: SessionPartitions) -> bool {
        let mut state = self.lock();
        match state.sessions.get_mut(&lease.id).filter(|session| session.epoch == lease.next_epoch) {
            Some(_) if partitions.entries.is_empty() => {
                state.sessions.remove(&lease.id);
                false
            }
            Some(session) => {
                session.size = partitions.entries.len();
                session.partitions = Some(partitions);
                true
            }
            None => false,
        }
    }

    fn lock(&self) -> MutexGuard<'_, CacheState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CacheState {
    /// Evicts a stale or less valuable session in favor of a new one. Returns whether it did.
    fn evict(&mut self, now: Millis, is_follower: bool, size: usize) -> bool {
        let oldest = self.sessions.iter().min_by_key(|(id, session)| (session.used_at, **id));
        let stale = oldest.filter(|(_, session)| now.since(session.used_at) > EVICTION);
        let victim = stale.map(|(id, _)| *id).or_else(|| {
            let is_old = |session: &FetchSession| session.used_at.since(session.created_at) > EVICTION;
            let evictable = |session: &FetchSession| is_old(session) || (is_follower && !session.is_follower);
            let others = self.sessions.iter().filter(|(_, session)| evictable(session));
            let lowest = others.map(|(id, session)| (session.is_follower, session.size, *id)).min()?;
            ((is_follower, size, 0) > lowest).then_some(lowest.2)
        });
        victim.is_some_and(|id| self.sessions.remove(&id).is_some())
    }
}

/// Increments an epoch, skipping the special values 0 and -1 on overflow.
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
