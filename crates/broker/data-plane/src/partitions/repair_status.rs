//! The state of repairs that other tasks and requests use. It is held only in memory.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;

use apply_plan::PartitionKey;
use locks::{Mutex, MutexGuard};
use model::{Millis, Offset};
use replica::repair::OffsetSet;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// Also the longest time until a repair notices a returned replica, or free disk space.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The time between two verifications of an unreadable segment that cannot be repaired.
const REREAD_INTERVAL: Duration = Duration::from_secs(60);
/// The time after a step of a copy for which compaction stays paused.
const PAUSE_PER_STEP: Duration = Duration::from_secs(15);
/// The longest pause between two cleaner passes, so that a repair that never ends fills no disk.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// The repair of one replica. It is boxed, because few replicas are ever damaged.
#[derive(Default)]
pub struct RepairStatus(Option<Box<RepairProgress>>);

/// The state of a repair that has begun.
#[derive(Default)]
pub struct RepairProgress {
    /// The progress, or the reason for a wait.
    pub description: String,
    /// The damaged ranges with offsets that every source has reported to lack.
    pub without_copy: OffsetSet,
    /// The damaged offsets whose loss a user has accepted.
    pub accepted: OffsetSet,
    /// The reason why offsets were removed from `accepted` although they are still damaged.
    pub loss_error: Option<String>,
    /// The time of the last verification of each damaged segment, by its first offset.
    pub verified_at: BTreeMap<Offset, Millis>,
    /// The first and the last request for a pause since the last cleaner pass.
    paused_at: Option<(Millis, Millis)>,
}

/// The repairs of a broker since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairCounts {
    /// The replacements of a segment, or of the compacted part of a log.
    pub completed: u64,
    /// The attempts that were abandoned.
    pub failed: u64,
    /// The bytes fetched from other replicas and the remote storage.
    pub bytes_copied: u64,
}

/// The damaged replicas of a broker, each with the time of its next repair.
#[derive(Default)]
pub struct RepairQueue {
    entries: Mutex<BTreeMap<PartitionKey, QueuedRepair>>,
    changed: Notify,
}

struct QueuedRepair {
    due: Instant,
    backoff: Duration,
    /// If false, the entry remains only until the replica's status is reset.
    is_damaged: bool,
}

impl RepairStatus {
    /// Whether `offset` is in a damaged range that the other copies cannot fill.
    pub fn has_no_intact_copy(&self, offset: Offset) -> bool {
        self.0.as_ref().is_some_and(|it| it.without_copy.contains(offset))
    }

    /// Whether to read the unreadable segment at `start` again, because the error may have ended.
    pub fn is_reread_due(&self, start: Offset, now: Millis) -> bool {
        self.0
            .as_ref()
            .and_then(|it| it.verified_at.get(&start))
            .is_none_or(|at| now.since(*at) >= REREAD_INTERVAL)
    }

    /// Whether a user has accepted a loss that is not stored yet.
    pub fn has_accepted_loss(&self) -> bool {
        self.0.as_ref().is_some_and(|it| !it.accepted.is_empty())
    }

    /// Returns the progress, or the reason for a wait.
    pub fn describe(&self) -> String {
        let description = self.0.as_ref().map(|it| it.description.as_str()).filter(|it| !it.is_empty());
        description.unwrap_or("the repair is queued").to_owned()
    }

    /// Notes that a repair needs the log unchanged: it copies from or to it, or another replica is damaged.
    pub fn pause_compaction(&mut self, now: Millis) {
        self.progress().paused_at.get_or_insert((now, now)).1 = now;
    }

    /// Whether the cleaner must not change the log.
    pub fn is_compaction_paused(&self, now: Millis) -> bool {
        let paused_at = self.0.as_ref().and_then(|it| it.paused_at);
        paused_at.is_some_and(|(first, last)| now < first.after(PAUSE_MAX).min(last.after(PAUSE_PER_STEP)))
    }

    /// Notes that a cleaner pass is complete or none is due, which allows another pause.
    pub fn record_compaction(&mut self) {
        if let Some(progress) = &mut self.0 {
            progress.paused_at = None;
        }
    }

    /// Returns the state for modification.
    pub fn progress(&mut self) -> &mut RepairProgress {
        self.0.get_or_insert_default()
    }
}

impl RepairQueue {
    /// Notes the state of a replica. Only a change ends its backoff.
    pub fn set_damaged(&self, key: PartitionKey, is_damaged: bool) {
        let mut entries = self.lock();
        if entries.get(&key).is_some_and(|it| it.is_damaged) != is_damaged {
            entries.insert(key, QueuedRepair { due: Instant::now(), backoff: BACKOFF_MIN, is_damaged });
            self.changed.notify_one();
        }
    }

    /// Ends the backoff of a replica.
    pub fn retry_now(&self, key: PartitionKey) {
        if let Some(entry) = self.lock().get_mut(&key) {
            (entry.due, entry.backoff) = (Instant::now(), BACKOFF_MIN);
        }
        self.changed.notify_one();
    }

    /// Waits until replicas are due, and returns them.
    pub async fn wait_for_due(&self) -> Vec<PartitionKey> {
        loop {
            let (now, first) = (Instant::now(), self.lock().values().map(|it| it.due).min());
            match first {
                Some(due) if due <= now => {
                    return self.lock().iter().filter(|(_, it)| it.due <= now).map(|(key, _)| *key).collect();
                }
                Some(due) => timeout_at(due, self.changed.notified()).await.unwrap_or_default(),
                None => self.changed.notified().await,
            }
        }
    }

    /// Ends a pass over a replica that began at `started`. Backs off if the replica is still damaged.
    pub fn complete(&self, key: PartitionKey, started: Instant) {
        let mut entries = self.lock();
        let Some(entry) = entries.get_mut(&key).filter(|it| it.due <= started) else { return };
        (entry.due, entry.backoff) = (Instant::now() + entry.backoff, BACKOFF_MAX.min(entry.backoff * 2));
        if !entry.is_damaged {
            entries.remove(&key);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, QueuedRepair>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
