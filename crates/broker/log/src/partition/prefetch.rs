//! Warms the page cache and the indexes for a read, without holding the log's lock.
//!
//! A lookup needs exclusive access to the log, so one that waits for the disk would block producers and tail
//! readers. Such a lookup is first run on a blocking thread against a read-only copy of the segment list. The
//! real lookup then finds its data in memory, and the log takes over the indexes that the copy loaded.

use model::{Offset, Timestamp};

use crate::partition::Log;
use crate::partition::read::FileSlice;

/// A read-only copy of a log's segment list, used for prefetching.
pub struct LogPrefetcher(Log);

impl Log {
    /// Whether locating a read needs no disk access, estimated from samples. With `read_committed`, the
    /// transaction indexes must be loaded too.
    pub fn is_cached(&self, from: Offset, bytes_max: usize, read_committed: bool) -> bool {
        let index = self.segment_index(from);
        let has_txn_indexes = || self.segments[index..].iter().all(|segment| segment.txn_index.is_loaded());
        self.segments[index].is_cached(self.disk.as_ref(), &self.dir, from, bytes_max)
            && (!read_committed || has_txn_indexes())
    }

    /// Creates a prefetcher for the current segments.
    pub fn prefetcher(&self) -> LogPrefetcher {
        let mut log = Self::empty(self.disk.clone(), self.dir.clone(), self.config.clone(), self.topic_id);
        log.segments = self.segments.clone();
        (log.start_offset, log.end_offset, log.truncations) =
            (self.start_offset, self.end_offset, self.truncations);
        // Poisoning the copy prevents all writes, including those of rebuilt indexes.
        log.poisoned = true;
        LogPrefetcher(log)
    }

    /// Takes over the indexes that `prefetcher` loaded, for the segments that are unchanged.
    pub fn take_indexes(&mut self, prefetcher: LogPrefetcher) {
        let LogPrefetcher(copy) = prefetcher;
        if copy.truncations != self.truncations {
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
    /// Loads up to `bytes_max` from offset `from` into the page cache. Errors are ignored here and surface at
    /// the actual read.
    pub fn prefetch(&mut self, from: Offset, bytes_max: usize, read_committed: bool) {
        let Self(log) = self;
        let result = match read_committed {
            true => log
                .read_committed(from, bytes_max, log.end_offset, true)
                .map(|result| result.map(|(slice, _)| slice)),
            false => log.read(from, bytes_max, log.end_offset, true),
        };
        if let Ok(Some(FileSlice { file, position, len, .. })) = result {
            file.load(position, len);
        }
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
