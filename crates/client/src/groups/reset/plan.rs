//! Computes the offset that a reset strategy selects for one partition.

use crate::offsets::{NamedPartition, Offsets};

/// An offset reset strategy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResetStrategy {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// The first record at or after this timestamp.
    Time(i64),
    PerPartition(Offsets),
}

/// The offsets of a partition that a strategy can refer to.
#[derive(Clone, Copy, Debug)]
pub struct PartitionOffsets {
    pub start: i64,
    pub end: i64,
    pub committed: Option<i64>,
    /// The offset for the requested timestamp, if any record is that recent.
    pub at_time: Option<i64>,
}

/// The result of applying a strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedOffset {
    pub offset: i64,
    /// Differs from `offset` if it is outside the log's range.
    pub requested: i64,
}

impl ResetStrategy {
    /// Returns the timestamp whose offsets the strategy needs.
    pub fn time(&self) -> Option<i64> {
        if let Self::Time(time) = self { Some(*time) } else { None }
    }

    /// Returns the new offset of a partition, or `None` if the strategy refers to an offset that the partition lacks.
    pub fn offset(&self, partition_id: &NamedPartition, current: PartitionOffsets) -> Option<PlannedOffset> {
        let requested = match self {
            Self::Earliest => current.start,
            Self::Latest => current.end,
            // As in Kafka, the committed offset is kept even if it is below the log start offset.
            Self::Current => {
                let offset = current.committed.unwrap_or(current.end);
                return Some(PlannedOffset { offset, requested: offset });
            }
            Self::Offset(offset) => *offset,
            Self::ShiftBy(by) => current.committed?.saturating_add(*by),
            Self::Time(_) => current.at_time.unwrap_or(current.end),
            Self::PerPartition(offsets) => *offsets.get(partition_id)?,
        };
        let offset = requested.max(current.start).min(current.end);
        Some(PlannedOffset { offset, requested })
    }
}

#[cfg(test)]
mod tests {
    use super::{NamedPartition, PartitionOffsets, ResetStrategy};

    /// Checks a strategy against a log with offsets 10 to 90.
    fn check(strategy: ResetStrategy, committed: Option<i64>, at_time: Option<i64>, expected: Option<i64>) {
        let current = PartitionOffsets { start: 10, end: 90, committed, at_time };
        let planned = strategy.offset(&NamedPartition::new("t", 0), current);
        assert_eq!(planned.map(|it| it.offset), expected, "{strategy:?}");
    }

    #[test]
    fn each_strategy_selects_the_expected_offset() {
        check(ResetStrategy::Earliest, Some(40), None, Some(10));
        check(ResetStrategy::Latest, Some(40), None, Some(90));
        check(ResetStrategy::Current, Some(40), None, Some(40));
        check(ResetStrategy::Current, None, None, Some(90));
        check(ResetStrategy::Offset(55), None, None, Some(55));
        check(ResetStrategy::ShiftBy(-5), Some(40), None, Some(35));
        check(ResetStrategy::ShiftBy(5), None, None, None);
        check(ResetStrategy::Time(7), None, Some(33), Some(33));
        check(ResetStrategy::Time(7), None, None, Some(90));
        check(ResetStrategy::PerPartition([(NamedPartition::new("t", 0), 12)].into()), None, None, Some(12));
        check(ResetStrategy::PerPartition([(NamedPartition::new("t", 1), 12)].into()), None, None, None);
    }

    #[test]
    fn out_of_range_offset_is_clamped() {
        check(ResetStrategy::Offset(5), None, None, Some(10));
        check(ResetStrategy::Offset(500), None, None, Some(90));
        check(ResetStrategy::ShiftBy(i64::MAX), Some(40), None, Some(90));
        check(ResetStrategy::ShiftBy(i64::MIN), Some(40), None, Some(10));
        check(ResetStrategy::Current, Some(5), None, Some(5));
    }
}
