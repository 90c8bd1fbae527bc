//! Ranks trash entries for eviction, and remembers the evictions of possibly only copies for `kastle doctor`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use locks::MutexGuard;
use log::trash::Entry;
use model::{AgreedTime, Millis, Timestamp, TopicPartition};
use removal::{DetailFlag, EvictionEvidence, EvictionRank, TrashedRecords};

use crate::trash::{BrokerTrash, reported};

/// The time of the last eviction, by partition and by whether the entry was reported.
pub(super) type Evictions = BTreeMap<(TopicPartition, bool), Millis>;

impl BrokerTrash {
    /// Sets the partitions whose unconfirmed uploads the cluster's remote storage may lack, according to a current report.
    pub fn set_doubted_uploads(&self, partitions: BTreeSet<TopicPartition>) {
        *self.doubted_uploads.lock().unwrap_or_else(PoisonError::into_inner) = partitions;
    }

    /// Whether this broker reports `entry` to `kastle doctor`. Takes no partition lock.
    pub fn is_reported(&self, entry: &Entry) -> bool {
        if entry.reason.detail.flag == Some(DetailFlag::UploadUnknown) {
            return self
                .doubted_uploads
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .contains(&entry.partition);
        }
        let current = entry.topic_id.and_then(|id| self.history.limits(id));
        reported::is_reported(
            entry.partition.topic.as_str(),
            entry.reason.cause,
            &entry.reason.detail,
            current,
        )
    }

    /// Returns the position of `records` of `entry` in the order of eviction, unless a restore claims them.
    pub fn eviction_order(&self, entry: &Entry, records: TrashedRecords) -> (EvictionRank, Timestamp) {
        let reason = &entry.reason;
        let time = match self.clock.agreed_for(reason.kept_by.and_then(|it| it.age).unwrap_or_default()) {
            // After a downtime, records that have most likely expired must not displace a deleted topic.
            time if self.clock.has_majority() => AgreedTime::exact(time.presumed),
            time => time,
        };
        let evidence =
            EvictionEvidence { reason, removed: entry.time, is_reported: self.is_reported(entry), time };
        evidence.order(records)
    }

    /// Remembers those of the `evicted` entries that were reported, or that a command caused.
    pub fn note_evicted(&self, evicted: &[Entry]) {
        let (now, mut noted) = (self.clock.now(), Evictions::new());
        for entry in evicted {
            if self.eviction_order(entry, TrashedRecords::default()).0.may_be_only_copy() {
                noted.insert((entry.partition.clone(), self.is_reported(entry)), now);
            }
        }
        self.recent_evictions().extend(noted);
    }

    /// Returns the partitions with an eviction within the trash's retention, and whether the entry was reported.
    pub fn evicted_partitions(&self) -> Vec<(TopicPartition, bool)> {
        self.recent_evictions().keys().cloned().collect()
    }

    fn recent_evictions(&self) -> MutexGuard<'_, Evictions> {
        let now = self.clock.now();
        let mut evictions = self.evictions.lock().unwrap_or_else(PoisonError::into_inner);
        evictions.retain(|_, time| now.since(*time) < self.retention());
        evictions
    }
}
