//! Tracks the `metadata.version` level, which determines how records are encoded.
//!
//! This is the only record content that the quorum interprets for encoding. A batch is encoded at the level
//! that it sets itself. Failing that, it uses the level set by an earlier batch of the same leader, committed
//! or in flight, and otherwise the applied level.

use std::sync::PoisonError;

use locks::{Mutex, MutexGuard};
use model::LeaderEpoch;
use record_schemas::metadata::MetadataRecord;

/// The feature's name.
const METADATA_VERSION: &str = "metadata.version";
/// The level until a record sets one: 3.3-IV3, the lowest that Kafka 4 supports.
const LEVEL_MIN: i16 = 7;

/// The current `metadata.version` level.
#[derive(Debug)]
pub(crate) struct MetadataVersionTracker(Mutex<TrackedLevels>);

#[derive(Debug)]
struct TrackedLevels {
    applied: i16,
    /// The level that a leader proposed, and its epoch. It applies to that leader's later batches, which
    /// either follow it in the log or are discarded with it.
    proposed: Option<(LeaderEpoch, i16)>,
}

impl Default for MetadataVersionTracker {
    fn default() -> Self {
        Self(Mutex::new(TrackedLevels { applied: LEVEL_MIN, proposed: None }))
    }
}

impl MetadataVersionTracker {
    /// The level of a snapshot with `records`.
    pub(crate) fn for_snapshot(&self, records: &[MetadataRecord]) -> i16 {
        level_set_by(records).unwrap_or_else(|| self.levels().applied)
    }

    /// The level at which the leader of `epoch` writes `records`.
    pub(crate) fn for_append(&self, epoch: LeaderEpoch, records: &[MetadataRecord]) -> i16 {
        let levels = self.levels();
        let proposed = levels.proposed.filter(|(proposed_in, _)| *proposed_in == epoch);
        level_set_by(records).or(proposed.map(|(_, level)| level)).unwrap_or(levels.applied)
    }

    /// Records that the leader of `epoch` proposed `records`.
    pub(crate) fn propose(&self, epoch: LeaderEpoch, records: &[MetadataRecord]) {
        if let Some(level) = level_set_by(records) {
            self.levels().proposed = Some((epoch, level));
        }
    }

    /// Discards the level proposed in `epoch`, because it may never be committed.
    pub(crate) fn forget_proposed(&self, epoch: LeaderEpoch) {
        let mut levels = self.levels();
        levels.proposed = levels.proposed.filter(|(proposed_in, _)| *proposed_in != epoch);
    }

    /// Updates the applied level from `records`.
    pub(crate) fn apply(&self, records: &[MetadataRecord]) {
        if let Some(level) = level_set_by(records) {
            self.levels().applied = level;
        }
    }

    fn levels(&self) -> MutexGuard<'_, TrackedLevels> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn level_set_by(records: &[MetadataRecord]) -> Option<i16> {
    records.iter().rev().find_map(|record| match record {
        MetadataRecord::FeatureLevel(feature) if feature.name == METADATA_VERSION => {
            Some(feature.feature_level)
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use model::LeaderEpoch;
    use record_schemas::metadata::{FeatureLevelRecord, MetadataRecord};

    use super::{LEVEL_MIN, MetadataVersionTracker};

    fn setting(level: i16) -> [MetadataRecord; 1] {
        let name = "metadata.version".to_owned();
        [MetadataRecord::FeatureLevel(FeatureLevelRecord { name, feature_level: level })]
    }

    #[test]
    fn proposed_level_applies_only_to_the_same_epoch() {
        let (level, epoch) = (MetadataVersionTracker::default(), LeaderEpoch::new(2));
        assert_eq!(level.for_append(epoch, &setting(30)), 30);
        level.propose(epoch, &setting(30));
        assert_eq!(level.for_append(epoch, &[]), 30);
        assert_eq!(
            level.for_append(epoch.next(), &[]),
            LEVEL_MIN,
            "the proposal may be lost with its leader"
        );
        level.forget_proposed(epoch);
        assert_eq!(level.for_append(epoch, &[]), LEVEL_MIN, "the proposal was rejected");
        level.apply(&setting(30));
        assert_eq!(level.for_append(epoch.next(), &[]), 30);
    }
}
