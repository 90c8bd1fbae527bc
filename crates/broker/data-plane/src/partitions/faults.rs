//! The faults that were found in one replica, and the offsets at which to look for more.
//!
//! The state is in memory and belongs to the replica, so it ends when the replica is removed or the broker restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use model::{LeaderEpoch, Offset};
use tiering::RemoteSegment;

use crate::partitions::remote::{Download, DownloadSpan};

/// The number of unreadable remote segments that a replica tracks. An outage affects all of them.
pub const REMOTE_FAULTS_MAX: usize = 8;
/// The number of fetch offsets that a replica tracks. A consumer fetches ahead of the batch at which it stops.
const FETCHES_MAX: usize = 4;

/// The known faults of a replica.
#[derive(Default)]
pub struct FaultState {
    /// The corrupt batches that were found, by offset.
    pub corruptions: BTreeMap<Offset, Corruption>,
    /// The directory of a log that is too corrupt to be opened, and the error.
    pub unopened: Option<(PathBuf, String)>,
    /// The offset at which the cleaner found corruption.
    pub suspect: Option<Offset>,
    /// The error of the last compaction, and the log start offset at that time.
    pub cleaner_error: Option<(Offset, String)>,
    /// Whether the last pass was postponed because it could evict trash entries.
    pub is_compaction_postponed: bool,
    /// The reason why the coordinator shard did not load, and the leader epoch of the attempt.
    pub shard_error: Option<(LeaderEpoch, String)>,
    /// The unreadable remote segments, by base offset.
    pub remote: BTreeMap<Offset, RemoteFault>,
    /// Whether the records before the log were deleted as a tiered topic's, although the topic has no such config.
    pub is_tiering_unset: bool,
    /// Whether it is the only replica, and the log that it last served is missing.
    pub is_superseded: bool,
    /// Whether a restored log lacks records, because the broker had no trash entry or a damaged one. Following a leader
    /// with another source clears it.
    pub lacks_restored_records: bool,
    /// Whether its trash entry cannot be restored yet, as for lack of disk space.
    pub awaits_restore_retry: bool,
    /// The offsets of the batches that follow a gap.
    pub gap_ends: BTreeSet<Offset>,
    /// Whether the log has more gaps than missing segments would explain.
    pub was_compacted: bool,
    /// The end of the records that were restored from another topic, which may have been compacted.
    pub copied_end: Option<Offset>,
    /// The last distinct offsets from which consumers fetched records, oldest first.
    fetches: [Offset; FETCHES_MAX],
}

/// A local batch that cannot be read.
#[derive(Clone)]
pub struct Corruption {
    /// The offset whose read fails.
    pub offset: Offset,
    /// The offset after the batch, if its header is plausible.
    pub next: Option<Offset>,
    /// The error.
    pub error: String,
}

/// A remote segment that cannot be read.
#[derive(Clone)]
pub struct RemoteFault {
    /// The segment.
    pub segment: RemoteSegment,
    /// The chunk that failed, or `None` for the index.
    pub chunk: Option<usize>,
    /// The error.
    pub error: String,
}

impl FaultState {
    /// Records a consumer's fetch, unless the consumer has caught up.
    pub fn record_fetch(&mut self, offset: Offset, high_watermark: Offset) {
        if offset < high_watermark && !self.fetches.contains(&offset) {
            self.fetches.copy_within(1.., 0);
            self.fetches[FETCHES_MAX - 1] = offset;
        }
    }

    /// Returns the offsets at which a reader may have stopped.
    pub fn suspects(&self) -> impl Iterator<Item = Offset> {
        self.suspect.into_iter().chain(self.fetches)
    }

    /// Records the result of each piece of a download.
    pub fn record_download<T>(&mut self, download: &Download, results: &[io::Result<T>]) {
        for (position, result) in results.iter().enumerate() {
            let chunk = match &download.span {
                DownloadSpan::Index => None,
                DownloadSpan::Chunks(_, chunks) => Some(chunks.start + position),
            };
            self.record_remote_read(download.segment, chunk, result.as_ref().err());
        }
    }

    /// Records the result of reading a chunk of a remote segment, or its index.
    pub fn record_remote_read(
        &mut self,
        segment: RemoteSegment,
        chunk: Option<usize>,
        error: Option<&io::Error>,
    ) {
        let base = segment.base();
        if let Some(error) = error {
            self.remote.insert(base, RemoteFault { segment, chunk, error: error.to_string() });
            if self.remote.len() > REMOTE_FAULTS_MAX {
                self.remote.pop_first();
            }
        } else if self.remote.get(&base).is_some_and(|fault| fault.chunk == chunk) {
            self.remote.remove(&base);
        }
    }
}
