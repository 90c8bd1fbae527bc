//! Share group metrics since startup: counters by group, and the load time of share partitions.
//!
//! The number of groups is unbounded, so groups beyond a limit share one set of counters.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use locks::Mutex;
use metrics::{Counter, Histogram, HistogramSnapshot};
use model::TopicPartition;
use share_partition::{AcknowledgeType, Acknowledgement};

/// Maximum number of groups with their own counters.
const GROUPS_MAX: usize = 1_000;
/// The name under which all further groups are counted.
const OTHERS: &str = "(others)";

/// A counter of a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareCounter {
    /// Records delivered.
    Delivered,
    /// Records redelivered, a subset of the above.
    Redelivered,
    /// Records accepted.
    Accepted,
    /// Records released.
    Released,
    /// Records rejected.
    Rejected,
    /// Offsets acknowledged as gaps.
    Gaps,
    /// Records whose locks were renewed.
    Renewed,
    /// Records whose locks expired.
    TimedOut,
    /// Records that reached the delivery count limit.
    DeliveryLimitReached,
    /// Records written to a dead-letter queue.
    DlqWritten,
    /// Failed writes to a dead-letter queue.
    DlqFailed,
}

impl ShareCounter {
    /// All counters.
    pub const ALL: [Self; 11] = [
        Self::Delivered,
        Self::Redelivered,
        Self::Accepted,
        Self::Released,
        Self::Rejected,
        Self::Gaps,
        Self::Renewed,
        Self::TimedOut,
        Self::DeliveryLimitReached,
        Self::DlqWritten,
        Self::DlqFailed,
    ];
}

/// The counters of one group.
#[derive(Debug, Default)]
pub struct ShareGroupMetrics([Counter; ShareCounter::ALL.len()]);

impl ShareGroupMetrics {
    /// Increments a counter. A negative `count` is ignored.
    pub fn add(&self, counter: ShareCounter, count: i64) {
        self.0[counter as usize].add(u64::try_from(count).unwrap_or(0));
    }

    /// Counts a member's acknowledgements.
    pub fn record_acknowledgements(&self, acks: &[Acknowledgement]) {
        for Acknowledgement { range, ack_type: verdict } in acks {
            let counter = match verdict {
                AcknowledgeType::Gap => ShareCounter::Gaps,
                AcknowledgeType::Accept => ShareCounter::Accepted,
                AcknowledgeType::Release => ShareCounter::Released,
                AcknowledgeType::Reject => ShareCounter::Rejected,
                AcknowledgeType::Renew => ShareCounter::Renewed,
            };
            self.add(counter, range.end.since(range.start));
        }
    }
}

/// The counter values of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareCounts([u64; ShareCounter::ALL.len()]);

impl ShareCounts {
    /// Returns the value of a counter.
    pub fn get(&self, counter: ShareCounter) -> u64 {
        self.0[counter as usize]
    }
}

/// The metrics of all groups.
#[derive(Debug, Default)]
pub struct ShareMetrics {
    groups: Mutex<BTreeMap<String, Arc<ShareGroupMetrics>>>,
    /// The load time of share partitions.
    pub loads: Histogram,
}

impl ShareMetrics {
    /// Returns the counters of `group`.
    pub fn for_group(&self, group: &str) -> Arc<ShareGroupMetrics> {
        let mut groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(existing) = groups.get(group) {
            return existing.clone();
        }
        let name = if groups.len() < GROUPS_MAX { group } else { OTHERS };
        groups.entry(name.to_owned()).or_default().clone()
    }

    /// Returns a snapshot of all counters.
    pub fn counts(&self) -> BTreeMap<String, ShareCounts> {
        let groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        let each = groups.iter();
        each.map(|(group, group_metrics)| {
            (group.clone(), ShareCounts(group_metrics.0.each_ref().map(Counter::get)))
        })
        .collect()
    }
}

/// A snapshot of a broker's share group metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SharesInspection {
    /// The counters of each group since startup.
    pub groups: BTreeMap<String, ShareCounts>,
    /// The number of in-flight records, by group and partition.
    pub in_flight: Vec<(String, TopicPartition, i64)>,
    /// The number of share sessions.
    pub sessions: usize,
    /// Sessions rejected at the limit since startup.
    pub sessions_rejected: u64,
    /// The load time of share partitions.
    pub loads: HistogramSnapshot,
}

impl SharesInspection {
    /// Returns the total under an empty name, followed by each group's counters.
    pub fn counts(&self) -> impl Iterator<Item = (&str, ShareCounts)> + Clone {
        let mut all = ShareCounts::default();
        for counts in self.groups.values() {
            all.0.iter_mut().zip(counts.0).for_each(|(sum, count)| *sum += count);
        }
        let each = self.groups.iter().map(|(group, counts)| (group.as_str(), *counts));
        std::iter::once(("", all)).chain(each)
    }
}

#[cfg(test)]
mod tests {
    use super::{GROUPS_MAX, OTHERS, ShareCounter, ShareMetrics};

    #[test]
    fn groups_beyond_the_limit_share_counters() {
        let metrics = ShareMetrics::default();
        for number in 0..GROUPS_MAX + 5 {
            metrics.for_group(&format!("g{number}")).add(ShareCounter::Accepted, 2);
        }
        metrics.for_group("g7").add(ShareCounter::Accepted, -1);
        let counts = metrics.counts();
        assert_eq!(counts.len(), GROUPS_MAX + 1);
        assert_eq!(
            (counts["g7"].get(ShareCounter::Accepted), counts[OTHERS].get(ShareCounter::Accepted)),
            (2, 10)
        );
    }
}
