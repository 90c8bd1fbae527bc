//! The shared state of verification: the reported damage, the queue of suspect ranges, and the counters.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::PoisonError;

use apply_plan::PartitionKey;
use locks::{Mutex, MutexGuard, watch};
use log::integrity::Damage;
use model::{Offset, Timestamp};
use tokio_util::sync::CancellationToken;

/// The verification state of a broker. Take no partition lock while holding one of its locks.
#[derive(Default)]
pub struct IntegrityState {
    /// The ranges to verify. The first one stays until its result is recorded.
    pub suspects: watch::Sender<VecDeque<(PartitionKey, Range<Offset>)>>,
    /// The verifications for moves that have not started, each with the token that cancels it.
    pub moves: watch::Sender<BTreeMap<PartitionKey, CancellationToken>>,
    reported: Mutex<BTreeMap<PartitionKey, Vec<Damage>>>,
    stats: Mutex<IntegrityInspection>,
}

/// A snapshot of a broker's damage and verifications. Counters start with the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IntegrityInspection {
    /// The replicas that have damage now.
    pub damaged_replicas: usize,
    /// The size of that damage, as far as it is known.
    pub damaged_bytes: u64,
    /// The number of times that an intact replica was found damaged.
    pub detections: u64,
    /// The number of comparisons in which an intact replica differed from another.
    pub differences: u64,
    /// The bytes that all verifications have read.
    pub verified_bytes: u64,
    /// The part of them that the scrub has read.
    pub scrubbed_bytes: u64,
    /// The number of logs that the scrub could not verify.
    pub scrub_failures: u64,
    /// The replicas that the running scrub has yet to complete.
    pub scrub_remaining_replicas: usize,
    /// The end of the last scrub that verified every online log, also before a restart.
    pub scrub_completed_at: Option<Timestamp>,
}

impl IntegrityState {
    /// Locks the damage of the replicas that heartbeats report.
    pub fn reported(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, Vec<Damage>>> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the counters.
    pub fn stats(&self) -> MutexGuard<'_, IntegrityInspection> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a snapshot.
    pub fn inspect(&self) -> IntegrityInspection {
        let stats = *self.stats();
        let reported = self.reported();
        let damaged_bytes = reported.values().flatten().map(Damage::bytes).sum();
        IntegrityInspection { damaged_replicas: reported.len(), damaged_bytes, ..stats }
    }

    /// Waits until no range of a partition is queued.
    pub async fn wait_until_verified(&self, key: PartitionKey) {
        let mut suspects = self.suspects.subscribe();
        let _ = suspects.wait_for(|queue| queue.iter().all(|(it, _)| *it != key)).await;
    }
}
