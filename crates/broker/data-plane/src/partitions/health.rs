//! The inputs and the result of the health monitor. No lock here is held during IO.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use apply_plan::health::{Degradation, DegradedCause};
use apply_plan::slow_disk::RECORDED_MIN;
use locks::{Mutex, MutexGuard, watch};
use tokio::time::Instant;

use crate::partitions::partition::{Partition, PartitionState};

/// The longest wait of a report for a partition's lock. A hung disk is detected sooner.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(15);

/// The health of this broker.
#[derive(Default)]
pub struct BrokerHealth {
    /// Set by each piece of work that the applier completes.
    pub applier: ProgressFlag,
    /// Set by each fetch of a follower.
    pub followers: ProgressFlag,
    degradation: watch::Sender<Option<Degradation>>,
    /// A copy of [`Degradation::is_replaced`], which every request reads.
    is_replaced: AtomicBool,
    /// A copy of [`Degradation::may_be_deposed`], which Produce requests read.
    may_be_deposed: AtomicBool,
    checked_at: watch::Sender<Option<Instant>>,
    /// The slowest write to each directory since the last check.
    slowest_writes: Mutex<BTreeMap<usize, Duration>>,
}

/// Records that something happened since the last check.
#[derive(Default)]
pub struct ProgressFlag(AtomicBool);

impl BrokerHealth {
    /// Publishes the result of a check.
    pub fn publish(&self, degradation: Option<Degradation>) {
        self.is_replaced.store(degradation.as_ref().is_some_and(|it| it.is_replaced), Ordering::Relaxed);
        self.may_be_deposed
            .store(degradation.as_ref().is_some_and(|it| it.may_be_deposed), Ordering::Relaxed);
        self.checked_at.send_replace(Some(Instant::now()));
        self.degradation.send_replace(degradation);
    }

    /// Records the latency of a write to `dir` that has just completed. A fast one takes no lock.
    pub fn record_write(&self, dir: usize, started: Instant) {
        let latency = started.elapsed();
        if latency >= RECORDED_MIN {
            let mut writes = self.slowest_writes.lock().unwrap_or_else(PoisonError::into_inner);
            let slowest = writes.entry(dir).or_default();
            *slowest = latency.max(*slowest);
        }
    }

    /// Returns the latency of the slowest write to `dir` since the last call.
    pub fn take_slowest_write(&self, dir: usize) -> Duration {
        self.slowest_writes.lock().unwrap_or_else(PoisonError::into_inner).remove(&dir).unwrap_or_default()
    }

    /// Returns the time since the last check.
    pub fn since_last_check(&self) -> Duration {
        self.checked_at.borrow().map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Whether this broker may have been demoted without learning of it.
    pub fn may_be_deposed(&self) -> bool {
        self.may_be_deposed.load(Ordering::Relaxed)
    }

    /// Whether the broker is degraded in a way that satisfies `predicate`.
    pub fn is_degraded(&self, predicate: impl FnOnce(&Degradation) -> bool) -> bool {
        self.degradation.borrow().as_ref().is_some_and(predicate)
    }

    /// Whether a disk or the metadata is stalled, or was until recently.
    pub fn is_stalled(&self) -> bool {
        self.is_degraded(|it| it.cause.is_stall())
    }

    /// Whether a disk hangs, or did until recently.
    pub fn has_hung_dir(&self) -> bool {
        self.is_degraded(|it| matches!(it.cause, DegradedCause::HungDir(_) | DegradedCause::ThreadBlocked))
    }

    /// Whether other brokers seem to have taken over, and this one cannot learn of it.
    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }

    /// Locks a partition for a report. Returns `None` if the holder of the lock seems to wait for a hung disk.
    pub fn peek<'a>(&self, partition: &'a Partition) -> Option<MutexGuard<'a, PartitionState>> {
        partition.peek_unless(|waited| waited >= REPORT_WAIT_MAX || self.has_hung_dir())
    }
}

impl ProgressFlag {
    /// Notes progress. It writes only once per check, so that threads do not contend for the cache line.
    pub fn set(&self) {
        if !self.0.load(Ordering::Relaxed) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether there was progress since the last call.
    pub fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}
