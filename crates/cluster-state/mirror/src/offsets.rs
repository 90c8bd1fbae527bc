//! Decides when the committed offsets of the source's groups may be applied.
//!
//! A snapshot has the groups' offsets, and the high watermarks that the source had afterwards. Once every local last stable
//! offset has reached those, the mirror has all that the groups consumed, and all that they produced from it. So no failover
//! skips a record, or the output of one.

use std::collections::BTreeMap;

use model::is_planted;

/// A topic's name and a partition.
pub type Partition = (String, i32);
/// An offset for each partition.
pub type Offsets = BTreeMap<Partition, i64>;

/// The offsets of one group, each with its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupOffsets {
    pub is_share: bool,
    pub offsets: BTreeMap<Partition, (i64, String)>,
}

/// The groups of the source at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSnapshot {
    groups: BTreeMap<String, GroupOffsets>,
    high_watermarks: Offsets,
    /// The time before the offsets were read.
    pub time: i64,
}

impl OffsetSnapshot {
    /// `high_watermarks` must have been read after `groups`, for all partitions that are being copied.
    pub fn new(groups: BTreeMap<String, GroupOffsets>, high_watermarks: Offsets, time: i64) -> Self {
        Self { groups, high_watermarks, time }
    }

    /// Leaves out the partitions that are no longer copied, because they would never catch up.
    pub fn retain(&mut self, is_copied: impl Fn(&Partition) -> bool) {
        self.high_watermarks.retain(|partition, _| is_copied(partition));
    }

    /// Returns the offsets to commit, or else a partition whose last stable offset is too low.
    pub fn applicable(&self, last_stable: &Offsets) -> Result<BTreeMap<String, GroupOffsets>, &Partition> {
        if let Some((lagging, _)) =
            self.high_watermarks.iter().find(|(it, end)| last_stable.get(*it) < Some(*end))
            && !is_planted!(OffsetsSyncedEarly)
        {
            return Err(lagging);
        }
        let mut groups = self.groups.clone();
        for group in groups.values_mut() {
            // Kafka accepts any offset. One beyond the end would skip the records that are produced after a promotion.
            group.offsets.retain(|partition, (offset, _)| {
                self.high_watermarks.get(partition).inspect(|end| *offset = (*offset).min(**end)).is_some()
            });
        }
        groups.retain(|_, group| !group.offsets.is_empty());
        Ok(groups)
    }
}

#[cfg(test)]
mod tests {
    use super::{GroupOffsets, OffsetSnapshot, Offsets};

    fn offsets(pairs: &[(&str, i64)]) -> Offsets {
        pairs.iter().map(|(topic, offset)| (((*topic).to_owned(), 0), *offset)).collect()
    }

    fn snapshot(committed: &[(&str, i64)], ends: &[(&str, i64)]) -> OffsetSnapshot {
        let committed =
            offsets(committed).into_iter().map(|(it, offset)| (it, (offset, String::new()))).collect();
        OffsetSnapshot::new(
            [("g".to_owned(), GroupOffsets { is_share: false, offsets: committed })].into(),
            offsets(ends),
            0,
        )
    }

    fn applied(snapshot: &OffsetSnapshot, last_stable: &[(&str, i64)]) -> String {
        match snapshot.applicable(&offsets(last_stable)) {
            Ok(groups) => groups["g"]
                .offsets
                .iter()
                .map(|((topic, _), (offset, _))| format!("{topic}={offset} "))
                .collect(),
            Err((topic, _)) => format!("waits for {topic}"),
        }
    }

    #[test]
    fn an_input_offset_waits_for_the_output_that_was_produced_before_it() {
        let mut snapshot = snapshot(&[("in", 5)], &[("in", 9), ("out", 5)]);
        assert_eq!(applied(&snapshot, &[("in", 9), ("out", 4)]), "waits for out");
        assert_eq!(applied(&snapshot, &[("in", 9)]), "waits for out");
        assert_eq!(applied(&snapshot, &[("in", 12), ("out", 5)]), "in=5 ");
        snapshot.retain(|(topic, _)| topic == "in");
        assert_eq!(applied(&snapshot, &[("in", 9)]), "in=5 ");
    }

    #[test]
    fn no_offset_is_beyond_the_end_or_for_a_partition_that_is_not_copied() {
        assert_eq!(applied(&snapshot(&[("in", 100), ("other", 1)], &[("in", 9)]), &[("in", 20)]), "in=9 ");
    }
}
