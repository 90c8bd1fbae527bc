//! The cache of remote records, and the read-ahead that fills it.
//!
//! A segment's index is downloaded first and locates its chunks. Each lookup also queues the chunks that follow, across
//! segment boundaries. The read-ahead window starts small and doubles while a consumer reads on, as in a page cache.
//!
//! Invariants: cached pieces take at most the capacity, or one piece if that is larger. Read-ahead stops while unread
//! pieces take two thirds of the capacity, and read pieces are evicted first, so read-ahead does not evict itself.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use locks::{Mutex, MutexGuard};
use model::{Millis, Offset, PartitionIndex, TopicId};
use tiering::names::SegmentId;
use tiering::{CHUNK_BYTES, RemoteSegment, RemoteSegmentIndex};
use tokio::sync::Notify;

/// The window after a cache miss, in chunks. A consumer that seeks for one record wastes little.
const WINDOW_MIN: usize = 2;
/// Sustains 200 MB/s when a request takes 150 ms.
const WINDOW_MAX: usize = 32;
/// Chunks in one request. Its transfer then takes about as long as S3's first byte.
const REQUEST_CHUNKS_MAX: usize = 4;
/// A smaller piece counts as this size, which bounds the number of entries.
const PIECE_BYTES_MIN: usize = 4 << 10;
/// Backoff before a failed download is retried.
const RETRY: Duration = Duration::from_secs(1);
/// Read-ahead that no lookup has touched for this long has lost its consumer.
const ABANDONED: Duration = Duration::from_secs(5);
/// Pieces that are unused for this long are dropped.
const IDLE: Duration = Duration::from_secs(60);

type Key = (TopicId, PartitionIndex);
type PieceKey = (Key, SegmentId, PieceId);

/// The cache of one broker.
pub struct RemoteCache {
    inner: Mutex<Inner>,
    /// Signals that a download was queued.
    pub has_downloads: Notify,
}

/// One request to the store.
#[derive(Clone, Debug)]
pub struct Download {
    /// The partition.
    pub key: Key,
    /// The object.
    pub segment: RemoteSegment,
    /// The part of the object.
    pub span: DownloadSpan,
}

/// The part of a segment that one request reads.
#[derive(Clone, Debug)]
pub enum DownloadSpan {
    /// The index.
    Index,
    /// Consecutive chunks of this index.
    Chunks(Arc<RemoteSegmentIndex>, Range<usize>),
}

/// A unit of caching.
#[derive(Clone)]
pub enum CachedPiece {
    /// The index of a segment.
    Index(Arc<RemoteSegmentIndex>),
    /// Batches.
    Chunk(Bytes),
}

/// The result of a lookup.
pub(super) enum CacheLookup {
    Hit {
        chunk: Bytes,
        content: Arc<RemoteSegmentIndex>,
    },
    Pending,
    /// The segment has no record from that offset on.
    PastEnd,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PieceId {
    Index,
    Chunk(usize),
}

struct CacheEntry {
    state: EntryState,
    bytes: usize,
    used: Millis,
    /// A consumer is expected to read it.
    is_unread: bool,
    /// Chunks to read ahead when a consumer reaches it.
    window: usize,
}

enum EntryState {
    Pending,
    Cached(CachedPiece),
    Failed { until: Millis },
}

#[derive(Default)]
struct Inner {
    capacity: usize,
    entries: BTreeMap<PieceKey, CacheEntry>,
    /// Downloads that a consumer waits for come first.
    queue: VecDeque<Download>,
    cached_bytes: usize,
    /// Includes pending entries.
    unread_bytes: usize,
    /// The last lookup of each partition that is being read. They share the read-ahead equally.
    readers: BTreeMap<Key, Millis>,
    expired: Millis,
}

impl Download {
    /// Returns the size of the response.
    pub fn bytes(&self) -> usize {
        self.pieces().iter().map(|(_, bytes)| bytes).sum()
    }

    fn pieces(&self) -> Vec<(PieceKey, usize)> {
        let name = |part| (self.key, self.segment.id, part);
        match &self.span {
            DownloadSpan::Index => vec![(name(PieceId::Index), self.segment.index_bytes as usize)],
            DownloadSpan::Chunks(content, indexes) => {
                let len = |range: Range<u64>| (range.end - range.start) as usize;
                indexes
                    .clone()
                    .map(|index| (name(PieceId::Chunk(index)), len(content.range(index))))
                    .collect()
            }
        }
    }

    fn covers(&self, (key, id, part): PieceKey) -> bool {
        let has_part = match (&self.span, part) {
            (DownloadSpan::Index, PieceId::Index) => true,
            (DownloadSpan::Chunks(_, indexes), PieceId::Chunk(index)) => indexes.contains(&index),
            _ => false,
        };
        has_part && self.key == key && self.segment.id == id
    }
}

impl RemoteCache {
    /// Creates a cache of `capacity` bytes.
    pub fn new(capacity: usize) -> Self {
        Self { inner: Mutex::new(Inner { capacity, ..Inner::default() }), has_downloads: Notify::new() }
    }

    /// Looks up the chunk with `offset` in the first of `segments`, and queues what is missing there and after it.
    pub(super) fn lookup(
        &self,
        now: Millis,
        key: Key,
        segments: &[RemoteSegment],
        offset: Offset,
    ) -> CacheLookup {
        let mut inner = self.lock();
        if now.since(inner.expired) >= ABANDONED {
            inner.expire(now);
        }
        inner.readers.insert(key, now);
        let queued = inner.queue.len();
        let lookup = inner.lookup(now, key, segments, offset).unwrap_or_else(|missing| missing);
        if inner.queue.len() > queued {
            self.has_downloads.notify_one();
        }
        lookup
    }

    /// Takes the most urgent download. It must be completed.
    pub fn next_download(&self) -> Option<Download> {
        self.lock().queue.pop_front()
    }

    /// Stores the pieces of a download, in order. Those that are `None` or missing have failed.
    pub fn complete(&self, now: Millis, download: &Download, pieces: Vec<Option<CachedPiece>>) {
        let inner = &mut *self.lock();
        let mut pieces = pieces.into_iter();
        for (name, _) in download.pieces() {
            let entry = inner.entries.get_mut(&name).expect("pending entries are never removed");
            assert!(matches!(entry.state, EntryState::Pending), "a piece was downloaded twice");
            entry.used = now;
            let Some(piece) = pieces.next().flatten() else {
                entry.state = EntryState::Failed { until: now.after(RETRY) };
                entry.release(&mut inner.unread_bytes);
                continue;
            };
            entry.state = EntryState::Cached(piece);
            inner.cached_bytes += entry.bytes;
            while inner.cached_bytes > inner.capacity && inner.evict(now, name) {}
        }
    }

    /// Drops the pieces that have been idle.
    pub fn expire(&self, now: Millis) {
        self.lock().expire(now);
    }

    /// Returns the size of the cached pieces.
    pub fn bytes(&self) -> usize {
        self.lock().cached_bytes
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CacheEntry {
    /// Stops counting it as unread.
    fn release(&mut self, unread_bytes: &mut usize) {
        if std::mem::take(&mut self.is_unread) {
            *unread_bytes -= self.bytes;
        }
    }
}

impl Inner {
    fn lookup(
        &mut self,
        now: Millis,
        key: Key,
        segments: &[RemoteSegment],
        offset: Offset,
    ) -> Result<CacheLookup, CacheLookup> {
        let segment = segments[0];
        let index = Download { key, segment, span: DownloadSpan::Index };
        let CachedPiece::Index(content) = self.demand(now, PieceId::Index, index)? else {
            unreachable!("an index is cached under its own key")
        };
        let first = content.chunk_of(offset).ok_or(CacheLookup::PastEnd)?;
        let download =
            Download { key, segment, span: DownloadSpan::Chunks(content.clone(), first..first + 1) };
        let cached = self.demand(now, PieceId::Chunk(first), download);
        if !matches!(cached, Err(CacheLookup::Failed)) {
            let window = self.entries[&(key, segment.id, PieceId::Chunk(first))].window;
            self.read_ahead(now, key, segments, first + 1, window);
        }
        let CachedPiece::Chunk(chunk) = cached? else { unreachable!("a chunk is cached under its own key") };
        Ok(CacheLookup::Hit { chunk, content })
    }

    /// Returns a piece that a consumer needs now, or puts its download at the front of the queue.
    fn demand(&mut self, now: Millis, part: PieceId, download: Download) -> Result<CachedPiece, CacheLookup> {
        let name = (download.key, download.segment.id, part);
        if let Some(entry) = self.entries.get_mut(&name) {
            entry.used = now;
            match &entry.state {
                EntryState::Cached(piece) => {
                    let piece = piece.clone();
                    entry.release(&mut self.unread_bytes);
                    return Ok(piece);
                }
                EntryState::Pending => {
                    let position = self.queue.iter().position(|queued| queued.covers(name));
                    if let Some(urgent) = position.and_then(|position| self.queue.remove(position)) {
                        self.queue.push_front(urgent);
                    }
                    return Err(CacheLookup::Pending);
                }
                EntryState::Failed { until } if now < *until => return Err(CacheLookup::Failed),
                EntryState::Failed { .. } => {}
            }
        }
        self.reserve(now, &download, WINDOW_MIN);
        self.queue.push_front(download);
        Err(CacheLookup::Pending)
    }

    /// Queues the missing pieces among the `window` chunks from chunk `next` of the first segment on.
    fn read_ahead(
        &mut self,
        now: Millis,
        key: Key,
        segments: &[RemoteSegment],
        mut next: usize,
        window: usize,
    ) {
        let share = self.unread_bytes_max() / CHUNK_BYTES / self.readers.len();
        let window = window.min(share).max(1);
        let mut left = window;
        for &segment in segments {
            let index = Download { key, segment, span: DownloadSpan::Index };
            let content = match self.touch(now, (key, segment.id, PieceId::Index)) {
                Some(EntryState::Cached(CachedPiece::Index(content))) => Some(content.clone()),
                Some(_) => None,
                None => {
                    self.prefetch(now, index.clone(), window);
                    None
                }
            };
            let estimate = (segment.bytes as usize).div_ceil(CHUNK_BYTES);
            let count = content.as_ref().map_or(estimate, |content| content.chunks().len());
            if let Some(content) = content {
                self.prefetch_chunks(now, &index, &content, next..count.min(next + left), window);
            }
            if count >= next + left {
                return;
            }
            (left, next) = (next + left - count, 0);
        }
    }

    /// Queues the missing chunks in `wanted` of the segment of `index`, several in each request.
    fn prefetch_chunks(
        &mut self,
        now: Millis,
        index: &Download,
        content: &Arc<RemoteSegmentIndex>,
        chunks: Range<usize>,
        window: usize,
    ) {
        let name = |chunk| (index.key, index.segment.id, PieceId::Chunk(chunk));
        let request_chunks = (window / 2).clamp(1, REQUEST_CHUNKS_MAX);
        for start in chunks.clone() {
            if self.touch(now, name(start)).is_some() {
                continue;
            }
            let following = (start..content.chunks().len()).take(request_chunks);
            let end = start + following.take_while(|&chunk| !self.entries.contains_key(&name(chunk))).count();
            let download = Download { span: DownloadSpan::Chunks(content.clone(), start..end), ..*index };
            // A request that reaches past the window waits until the window has moved.
            if end > chunks.end || !self.prefetch(now, download, window) {
                return;
            }
        }
    }

    /// Marks an entry as recently used, and returns its state.
    fn touch(&mut self, now: Millis, name: PieceKey) -> Option<&EntryState> {
        let entry = self.entries.get_mut(&name)?;
        entry.used = now;
        Some(&entry.state)
    }

    /// Queues a download that no consumer waits for yet, unless the read-ahead memory is used up.
    fn prefetch(&mut self, now: Millis, download: Download, window: usize) -> bool {
        let fits = self.unread_bytes + download.bytes() <= self.unread_bytes_max();
        if fits {
            self.reserve(now, &download, WINDOW_MAX.min(2 * window));
            self.queue.push_back(download);
        }
        fits
    }

    fn reserve(&mut self, now: Millis, download: &Download, window: usize) {
        for (name, bytes) in download.pieces() {
            let bytes = bytes.max(PIECE_BYTES_MIN);
            self.unread_bytes += bytes;
            let entry = CacheEntry { state: EntryState::Pending, bytes, used: now, is_unread: true, window };
            let replaced = self.entries.insert(name, entry);
            assert!(
                replaced.is_none_or(|it| matches!(it.state, EntryState::Failed { .. })),
                "a piece was queued twice"
            );
        }
    }

    fn unread_bytes_max(&self) -> usize {
        self.capacity / 3 * 2
    }

    /// Evicts the least recently used piece but `newest`, a read one if possible. Returns false if there is none.
    fn evict(&mut self, now: Millis, newest: PieceKey) -> bool {
        let cached = self.entries.iter().filter(|(_, entry)| matches!(entry.state, EntryState::Cached(_)));
        // An index in use goes last: without it, none of its segment's chunks can be found.
        let rank = |name: &PieceKey, entry: &CacheEntry| {
            (name.2 == PieceId::Index && now.since(entry.used) < ABANDONED, entry.is_unread, entry.used)
        };
        let oldest =
            cached.filter(|(name, _)| **name != newest).min_by_key(|(name, entry)| rank(name, entry));
        let Some((&name, _)) = oldest else { return false };
        let mut entry = self.entries.remove(&name).expect("it was just found");
        entry.release(&mut self.unread_bytes);
        self.cached_bytes -= entry.bytes;
        true
    }

    fn expire(&mut self, now: Millis) {
        self.expired = now;
        self.readers.retain(|_, last| now.since(*last) < ABANDONED);
        self.entries.retain(|_, entry| match entry.state {
            EntryState::Pending => true,
            EntryState::Failed { until } => now < until,
            EntryState::Cached(_) => {
                let unused = now.since(entry.used);
                if unused >= ABANDONED {
                    entry.release(&mut self.unread_bytes);
                }
                if unused >= IDLE {
                    self.cached_bytes -= entry.bytes;
                }
                unused < IDLE
            }
        });
    }
}

#[cfg(test)]
mod tests;
