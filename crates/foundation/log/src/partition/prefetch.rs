//! Warms the page cache and the indexes for a read, without holding the log's lock.
//!
//! A lookup needs exclusive access to the log, so one that waits for the disk would block producers and tail
//! readers. Such a lookup is first run on a blocking thread against a read-only copy of the segment list. The
//! real lookup then finds its data in memory, and the log takes over the indexes that the copy loaded.

use std::ops::Range;

use model::{Offset, Timestamp};

use crate::error::LogError;
use crate::partition::Log;
use crate::segment::CURSOR_BUFFER_BYTES;
use crate::summary::Digest;

/// A read-only copy of a log's segment list, used for prefetching.
pub struct LogPrefetcher(Log);

impl Log {
    /// Whether a read needs no disk access, and has no bytes that came from the disk, estimated from samples. With
    /// `read_committed`, the transaction indexes must be loaded too.
    pub fn is_cached(&mut self, from: Offset, bytes_max: usize, read_committed: bool) -> bool {
        let index = self.segment_index(from);
        self.segments[index].is_cached(self.disk.as_ref(), &self.dir, from, bytes_max)
            && (!read_committed || self.segments[index..].iter().all(|segment| segment.txn_index.is_loaded()))
    }

    /// Creates a prefetcher for the current segments.
    pub fn prefetcher(&self) -> LogPrefetcher {
        let mut log = Self::empty(self.disk.clone(), self.dir.clone(), self.config.clone(), self.topic_id);
        log.segments = self.segments.clone();
        (log.start_offset, log.end_offset, log.truncations) =
            (self.start_offset, self.end_offset, self.truncations);
        log.holds_inner_gaps = self.holds_inner_gaps;
        // Poisoning the copy prevents all writes, including those of rebuilt indexes.
        log.poisoned = true;
        LogPrefetcher(log)
    }

    /// Takes over the indexes that `prefetcher` loaded, for the segments that are unchanged.
    pub fn take_indexes(&mut self, prefetcher: LogPrefetcher) {
        let LogPrefetcher(copy) = prefetcher;
        // The log must record that an index was rebuilt across damage, so it does that itself.
        if copy.truncations != self.truncations || copy.manifest.is_dirty {
            return;
        }
        for loaded in copy.segments {
            let index = self.segment_index(loaded.base_offset);
            let segment = &mut self.segments[index];
            if (segment.base_offset, segment.size) == (loaded.base_offset, loaded.size) {
                segment.take_indexes(loaded);
            }
        }
        self.repairs.extend(copy.repairs);
    }
}

impl LogPrefetcher {
    /// See [`Log::digest`].
    pub fn digest(&mut self, offsets: Range<Offset>) -> Result<Digest, LogError> {
        self.0.digest(offsets)
    }

    /// Loads up to `bytes_max` from offset `from` into the page cache. Errors are ignored here and surface at
    /// the actual read.
    pub fn prefetch(&mut self, from: Offset, bytes_max: usize, read_committed: bool) {
        let Self(log) = self;
        // Load the range before looking for its end. Small reads in it would start the kernel's own readahead.
        let index = log.segment_index(from);
        if let Ok((Some(first), file)) = log.find_batch(index, from) {
            let len = bytes_max.max(first.header.size_bytes).saturating_add(CURSOR_BUFFER_BYTES);
            file.load(first.position.into(), len.min((log.segments[index].size - first.position) as usize));
        }
        if log.segments[index..].iter().take(2).any(|it| it.summary.is_some_and(|it| from < it.gaps_end)) {
            // The first check among gaps scans a whole segment, and that for a follower holds the lock.
            let _ = log.read_checked(from, 1, log.end_offset, true);
        }
        let _ = match read_committed {
            true => log.read_committed(from, bytes_max, log.end_offset, true).map(drop),
            false => log.read(from, bytes_max, log.end_offset, true).map(drop),
        };
    }

    /// Prefetches for a timestamp lookup. `None` stands for the max timestamp.
    pub fn prefetch_timestamp(&mut self, timestamp: Option<Timestamp>) {
        let Self(log) = self;
        let _ = match timestamp {
            Some(timestamp) => log.find_timestamp(timestamp),
            None => log.find_max_timestamp(),
        };
    }
}
