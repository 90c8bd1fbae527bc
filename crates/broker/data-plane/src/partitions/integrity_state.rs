//! The shared state of verification: the reported damage, the queue of suspect ranges, and the counters.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use apply_plan::PartitionKey;
use locks::{Mutex, MutexGuard, watch};
use log::integrity::Damage;
use model::{Millis, Offset, Timestamp, TopicPartition};
use private_rpc::diagnosis::DamageFinding;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The number of findings that a broker retains. Its log names the earlier partitions.
const FINDINGS_MAX: usize = 200;
/// The rate at which a broker checks cached reads. Checking all would forfeit the gain of `sendfile`.
const CHECKED_BYTES_PER_MS: u64 = 16 << 10;
const CHECKED_BURST_BYTES: u64 = 16 << 20;
/// The cost of the system call for a small read.
const CHECKED_BYTES_MIN: u64 = 8 << 10;

/// The state of a log that may have unexplained gaps.
#[derive(Default)]
pub struct GapWait {
    /// The time at which a read or a verification first reached one.
    pub since: Option<Instant>,
    /// The time of the first failed read.
    first_read: Option<Instant>,
    /// Whether a read has failed since the last attempt.
    pub has_reader: bool,
}

/// The verification state of a broker. Take no partition lock while holding one of its locks.
#[derive(Default)]
pub struct IntegrityState {
    /// The ranges to verify. The first one stays until its result is recorded.
    pub suspects: watch::Sender<VecDeque<(PartitionKey, Range<Offset>)>>,
    /// The verifications for moves that have not started, each with the token that cancels it.
    pub moves: watch::Sender<BTreeMap<PartitionKey, CancellationToken>>,
    /// The logs whose gaps are to be decided.
    pub gaps: watch::Sender<BTreeMap<PartitionKey, GapWait>>,
    /// The used budget for the checks of cached reads, in bytes since the origin of the clock.
    checked_bytes: AtomicU64,
    reported: Mutex<BTreeMap<PartitionKey, Vec<Damage>>>,
    stats: Mutex<IntegrityInspection>,
    findings: Mutex<VecDeque<(PartitionKey, Instant, DamageFinding)>>,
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
    /// The time since then, or since `started_at` if no scrub has completed.
    pub scrub_age: Duration,
    /// The start of the scrub's task.
    pub started_at: Option<Instant>,
}

impl IntegrityState {
    /// Whether the budget allows the check of a cached read of `bytes`. If so, charges it.
    pub fn admits_read_check(&self, now: Millis, bytes: usize) -> bool {
        let earned = now.get().saturating_mul(CHECKED_BYTES_PER_MS);
        let cost = (bytes as u64).max(CHECKED_BYTES_MIN);
        let is_admitted =
            self.checked_bytes.load(Ordering::Relaxed).saturating_sub(earned) < CHECKED_BURST_BYTES;
        if is_admitted {
            self.checked_bytes.fetch_max(earned, Ordering::Relaxed);
            self.checked_bytes.fetch_add(cost, Ordering::Relaxed);
        }
        is_admitted
    }

    /// Queues a log with an unexplained gap, and returns the time for which it, or its readers, have waited.
    pub fn queue_gap(&self, key: PartitionKey, has_reader: bool) -> Duration {
        let mut waited = Duration::ZERO;
        self.gaps.send_modify(|gaps| {
            let wait = gaps.entry(key).or_default();
            wait.has_reader |= has_reader;
            waited = wait.since.get_or_insert_with(Instant::now).elapsed();
            if has_reader {
                waited = wait.first_read.get_or_insert_with(Instant::now).elapsed();
            }
        });
        waited
    }

    /// Forgets the time for which the readers of a log have waited at a gap. Returns false if there were none.
    pub fn restart_read_wait(&self, key: PartitionKey) -> bool {
        self.gaps.send_if_modified(|gaps| gaps.get_mut(&key).is_some_and(|it| it.first_read.take().is_some()))
    }

    /// Locks the damage of the replicas that heartbeats report.
    pub fn reported(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, Vec<Damage>>> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the counters.
    pub fn stats(&self) -> MutexGuard<'_, IntegrityInspection> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records new damage, so that it can be reported after its repair.
    pub fn record_finding(&self, key: PartitionKey, name: &TopicPartition, damage: &Damage) {
        let mut findings = self.findings.lock().unwrap_or_else(PoisonError::into_inner);
        let finding = DamageFinding {
            number: findings.back().map_or(1, |(.., last)| last.number + 1),
            topic: name.topic.to_string(),
            partition: name.partition.get(),
            start: damage.offsets.start.get(),
            end: damage.offsets.end.get(),
            cause: damage.cause.name().to_owned(),
            ..DamageFinding::default()
        };
        if findings.len() == FINDINGS_MAX {
            findings.pop_front();
        }
        findings.push_back((key, Instant::now(), finding));
    }

    /// Returns the last findings, oldest first.
    pub fn findings(&self) -> Vec<DamageFinding> {
        let findings = self.findings.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let reported = self.reported();
        let findings = findings.into_iter().map(|(key, time, finding)| {
            let mut ranges = reported.get(&key).into_iter().flatten().map(|it| &it.offsets);
            let is_resolved = !ranges.any(|it| it.start.get() < finding.end && finding.start < it.end.get());
            let age_ms = i64::try_from(time.elapsed().as_millis()).unwrap_or(i64::MAX);
            DamageFinding { age_ms, is_resolved, ..finding }
        });
        findings.collect()
    }

    /// Returns a snapshot.
    pub fn inspect(&self, now: Timestamp) -> IntegrityInspection {
        let stats = *self.stats();
        let reported = self.reported();
        let damaged_bytes = reported.values().flatten().map(Damage::bytes).sum();
        let scrub_age = match stats.scrub_completed_at {
            Some(end) => Duration::from_millis(now.get().saturating_sub(end.get()).max(0).unsigned_abs()),
            None => stats.started_at.map_or(Duration::ZERO, |it| it.elapsed()),
        };
        IntegrityInspection { damaged_replicas: reported.len(), damaged_bytes, scrub_age, ..stats }
    }

    /// Waits until no range of a partition is queued.
    pub async fn wait_until_verified(&self, key: PartitionKey) {
        let mut suspects = self.suspects.subscribe();
        let _ = suspects.wait_for(|queue| queue.iter().all(|(it, _)| *it != key)).await;
    }
}
