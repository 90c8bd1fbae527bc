//! The faults that were found in one replica, and the offsets at which to look for more.
//!
//! The state is in memory and belongs to the replica, so it ends when the replica is removed or the broker restarts.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use model::{LeaderEpoch, Millis, Offset};
use tiering::RemoteSegment;

use crate::partitions::remote::{Download, DownloadSpan};

/// The number of unreadable remote segments that a replica tracks. An outage affects all of them.
pub const REMOTE_FAULTS_MAX: usize = 8;
/// The number of fetch offsets that a replica tracks. A consumer fetches ahead of the batch at which it stops.
const FETCHES_MAX: usize = 4;
/// The least time between two fetches that count as a repetition. Consumers at the end of a log all fetch the same offsets.
const REPEAT_MIN: Duration = Duration::from_secs(1);
/// The age from which a fetch offset is replaced first.
const FETCH_AGE_MAX: Duration = Duration::from_secs(60);

/// The known faults of a replica.
#[derive(Default)]
pub struct FaultState {
    /// The directory of a log that is too corrupt to be opened, and the error.
    pub unopened: Option<(PathBuf, String)>,
    /// The error of the last compaction, and the log start offset at that time.
    pub cleaner_error: Option<(Offset, String)>,
    /// The reason why the last copy to this broker failed, since a move of the balancer last started or ended.
    pub copy_error: Option<String>,
    /// Whether the last pass was postponed because it could evict trash entries.
    pub is_compaction_postponed: bool,
    /// The reason why the last retention check left expired records in the log.
    pub retention_wait: Option<RetentionWait>,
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
    /// Whether the partition is a copy of trash entries, which has only one source.
    pub is_trash_copy: bool,
    /// Whether its log cannot be created or restored yet, as for lack of disk space.
    pub awaits_retry: bool,
    /// Some offsets from which records were fetched, each with the time of its first fetch or its last repetition.
    fetches: [Option<(Offset, Millis)>; FETCHES_MAX],
}

/// The only cause by which records have expired, while they stay in their log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionWait {
    /// A clock in doubt.
    Clock,
    /// A stricter limit in the config files.
    ConfigFile,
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
    /// Records a fetch that has records. Returns whether it repeats an earlier one, whose reader may have rejected them.
    pub fn record_fetch(&mut self, offset: Offset, now: Millis) -> bool {
        if let Some((_, at)) = self.fetches.iter_mut().flatten().find(|it| it.0 == offset) {
            let is_repeated = now.since(*at) >= REPEAT_MIN;
            if is_repeated {
                *at = now;
            }
            return is_repeated;
        }
        // Readers that advance replace the highest offset, so that of a stuck reader stays.
        let replaced = self.fetches.iter_mut().max_by_key(|slot| {
            (slot.is_none(), slot.map(|(offset, at)| (now.since(at) > FETCH_AGE_MAX, offset)))
        });
        *replaced.expect("the array is not empty") = Some((offset, now));
        false
    }

    /// Returns the offsets at which a reader may have stopped.
    pub fn fetch_offsets(&self) -> impl Iterator<Item = Offset> {
        self.fetches.into_iter().flatten().map(|(offset, _)| offset)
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
