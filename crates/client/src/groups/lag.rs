//! A group's position in one partition, and the lag that follows from it.
//!
//! Invariant: a lag that is not known is `None`, never zero.

use crate::offsets::NamedPartition;

/// A group's position in one partition. The log's offsets are `None` if the leader did not return them.
#[derive(Clone, Debug)]
pub struct PartitionLag {
    pub id: NamedPartition,
    /// The committed offset, or the start offset of a share-partition.
    pub committed: Option<i64>,
    /// The lag that the broker reports for a share group, which excludes acknowledged records.
    pub share_lag: Option<i64>,
    pub start: Option<i64>,
    /// The high watermark.
    pub end: Option<i64>,
    /// The last stable offset.
    pub stable: Option<i64>,
    pub is_offline: bool,
    /// The indexes of the assigned members. Only a share group has more than one.
    pub owners: Vec<usize>,
    pub first_record: FirstRecord,
    /// The time since which records have waited at this committed offset. Set by a caller that compares observations.
    pub waiting_since_ms: Option<i64>,
}

/// The first record that a group has not consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstRecord {
    Unknown,
    /// It has this timestamp.
    At(i64),
    /// The log has only transaction markers up to this offset.
    NoneBefore(i64),
}

/// The relation of a committed offset to its partition's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetStatus {
    InRange,
    NeverCommitted,
    BeforeStart,
    AfterEnd,
    Offline,
    Unknown,
}

/// The lag of several partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TotalLag {
    /// The sum over the partitions whose lag is known.
    pub records: Option<i64>,
    /// Whether the sum lacks a partition that has a committed offset.
    pub is_partial: bool,
}

impl PartitionLag {
    pub fn new(id: NamedPartition) -> Self {
        Self {
            id,
            committed: None,
            share_lag: None,
            start: None,
            end: None,
            stable: None,
            is_offline: false,
            owners: Vec::new(),
            first_record: FirstRecord::Unknown,
            waiting_since_ms: None,
        }
    }

    /// Returns the lag up to the high watermark.
    pub fn records(&self) -> Option<i64> {
        let distance = self.end?.saturating_sub(self.committed?).max(0);
        Some(self.share_lag.unwrap_or(distance))
    }

    /// Returns the lag up to the last stable offset.
    pub fn stable_records(&self) -> Option<i64> {
        if self.share_lag.is_some() {
            // The broker does not report how many of the acknowledged records are beyond the last stable
            // offset.
            return self.share_lag.filter(|_| self.stable == self.end);
        }
        Some(self.stable?.saturating_sub(self.committed?).max(0))
    }

    /// Whether the lag is known and positive.
    pub fn has_lag(&self) -> bool {
        self.records().is_some_and(|records| records > 0)
    }

    /// Whether the lag consists only of offsets that no application receives.
    pub fn has_only_markers(&self) -> bool {
        self.has_lag() && self.end.is_some_and(|end| self.first_record == FirstRecord::NoneBefore(end))
    }

    /// Returns the age of the first unconsumed record, or zero if there is none.
    pub fn age_ms(&self, now_ms: i64) -> Option<i64> {
        match (self.records()?, self.first_record) {
            (0, _) => Some(0),
            // Producers set the timestamps, so they may be in the future.
            (_, FirstRecord::At(timestamp)) => Some(now_ms.saturating_sub(timestamp).max(0)),
            _ => (self.has_only_markers() || self.start == self.end).then_some(0),
        }
    }

    pub fn status(&self) -> OffsetStatus {
        match (self.committed, self.end) {
            _ if self.is_offline => OffsetStatus::Offline,
            (_, None) => OffsetStatus::Unknown,
            (None, _) => OffsetStatus::NeverCommitted,
            (Some(committed), Some(end)) if committed > end => OffsetStatus::AfterEnd,
            (Some(committed), _) if self.start.is_some_and(|start| committed < start) => {
                OffsetStatus::BeforeStart
            }
            _ => OffsetStatus::InRange,
        }
    }
}

impl TotalLag {
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionLag>) -> Self {
        let mut total = Self::default();
        for partition in partitions {
            match partition.records() {
                Some(records) => total.records = Some(total.records.unwrap_or(0).saturating_add(records)),
                None => total.is_partial |= partition.committed.is_some(),
            }
        }
        total
    }
}

/// Returns the age of the oldest unconsumed record, unless no partition with a lag has a known age.
pub fn oldest_ms<'a>(partitions: impl IntoIterator<Item = &'a PartitionLag>, now_ms: i64) -> Option<i64> {
    let (mut oldest, mut has_unknown) = (None, false);
    for partition in partitions {
        let age = partition.age_ms(now_ms);
        oldest = oldest.max(age);
        has_unknown |= age.is_none() && partition.committed.is_some();
    }
    oldest.filter(|age| *age > 0 || !has_unknown)
}

#[cfg(test)]
mod tests {
    use super::{FirstRecord, NamedPartition, PartitionLag};

    fn lag(committed: Option<i64>, end: Option<i64>, stable: Option<i64>) -> PartitionLag {
        PartitionLag { committed, end, stable, ..PartitionLag::new(NamedPartition::new("t", 0)) }
    }

    #[test]
    fn lag_is_measured_to_high_watermark_and_last_stable_offset() {
        let check = |lag: PartitionLag, expected: (Option<i64>, Option<i64>)| {
            assert_eq!((lag.records(), lag.stable_records()), expected, "{lag:?}");
        };
        check(lag(Some(4), Some(10), Some(7)), (Some(6), Some(3)));
        check(lag(Some(10), Some(10), Some(7)), (Some(0), Some(0)));
        check(lag(None, Some(10), Some(10)), (None, None));
        check(lag(Some(4), None, None), (None, None));
    }

    #[test]
    fn share_group_uses_the_reported_lag() {
        let left =
            |left, stable| PartitionLag { share_lag: Some(left), ..lag(Some(4), Some(10), Some(stable)) };
        assert_eq!((left(2, 10).records(), left(2, 10).stable_records()), (Some(2), Some(2)));
        assert_eq!((left(2, 7).records(), left(2, 7).stable_records()), (Some(2), None));
    }

    #[test]
    fn age_is_zero_only_if_no_record_waits() {
        let check = |start, committed, first_record, expected| {
            let lag =
                PartitionLag { start: Some(start), first_record, ..lag(Some(committed), Some(10), None) };
            assert_eq!(lag.age_ms(500), expected, "{lag:?}");
        };
        check(0, 4, FirstRecord::At(200), Some(300));
        check(0, 4, FirstRecord::At(900), Some(0));
        check(0, 4, FirstRecord::Unknown, None);
        check(0, 10, FirstRecord::Unknown, Some(0));
        check(10, 4, FirstRecord::Unknown, Some(0));
        check(0, 9, FirstRecord::NoneBefore(10), Some(0));
        check(0, 8, FirstRecord::NoneBefore(9), None);
    }
}
