//! What is done with the store of tiered topics, as it is counted.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use metrics::Counter;
use model::Timestamp;
use remote::{Backlog, Manifest};

/// What was done since the node's start, and how things stood at the last look at all logs.
#[derive(Debug, Default)]
pub struct RemoteCounts {
    /// Bytes of records that were copied.
    pub copied: Counter,
    /// Segments that were.
    pub copies: Counter,
    /// Bytes that were read for consumers.
    pub read: Counter,
    /// Reads.
    pub reads: Counter,
    /// Reads that failed.
    pub read_failures: Counter,
    /// Segments that were deleted.
    pub deletions: Counter,
    standing: Mutex<Standing>,
}

/// Partitions that this node leads, all together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// What waits for its copy.
    pub backlog: Backlog,
    /// Segments in the store.
    pub segments: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl Standing {
    /// Takes in one partition.
    pub fn add(&mut self, backlog: Backlog, manifest: Option<&Manifest>) {
        self.backlog = self.backlog.plus(backlog);
        self.segments += manifest.map_or(0, |manifest| manifest.segments().len() as u64);
        self.bytes += manifest.map_or(0, Manifest::bytes);
    }
}

/// What is to be seen of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteInspection {
    /// Bytes of records that were copied.
    pub copied: u64,
    /// Segments that were.
    pub copies: u64,
    /// Copies, looks and deletions that failed.
    pub failures: u64,
    /// Bytes that were read for consumers.
    pub read: u64,
    /// Reads.
    pub reads: u64,
    /// Reads that failed.
    pub read_failures: u64,
    /// Segments that were deleted.
    pub deletions: u64,
    /// Bytes that are held in memory for readers.
    pub held: u64,
    /// Partitions whose uploads are stalled.
    pub stalled: u64,
    /// Whether the last check of the location and the credentials failed.
    pub is_location_failing: bool,
    /// How things stand.
    pub standing: Standing,
    /// The age of the oldest record that waits for its copy.
    pub waits: Duration,
}

impl RemoteCounts {
    /// All logs were looked at.
    pub fn note(&self, standing: Standing) {
        *self.standing.lock().unwrap_or_else(PoisonError::into_inner) = standing;
    }

    /// A copy.
    pub fn inspect(&self, wall: Timestamp, held: usize) -> RemoteInspection {
        let standing = *self.standing.lock().unwrap_or_else(PoisonError::into_inner);
        let waits = standing.backlog.oldest.map_or(0, |oldest| wall.get().saturating_sub(oldest.get()));
        RemoteInspection {
            copied: self.copied.get(),
            copies: self.copies.get(),
            read: self.read.get(),
            reads: self.reads.get(),
            read_failures: self.read_failures.get(),
            deletions: self.deletions.get(),
            held: held as u64,
            standing,
            waits: Duration::from_millis(u64::try_from(waits).unwrap_or(0)),
            ..RemoteInspection::default()
        }
    }
}
