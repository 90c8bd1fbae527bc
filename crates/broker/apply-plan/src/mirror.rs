//! Decides when a mirrored log loses the records that an operator has given up, because its source has other ones.
//!
//! A replica removes them before it leads in the truncation's leader epoch or a later one, so no leader's log is truncated.
//! Followers then find the divergence as after any election.

use model::{LeaderEpoch, Offset};

use crate::view::{BrokerView, PartitionKey};

/// The truncation of a partition whose leader is this broker.
#[derive(Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The partition.
    pub key: PartitionKey,
    /// The first offset to remove.
    pub offset: Offset,
    /// The partition's current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The first leader epoch whose records were copied after the truncation.
    truncation_epoch: LeaderEpoch,
}

/// A mirrored replica that has a log.
pub struct MirroredReplica {
    /// The log end offset.
    pub end: Offset,
    /// The leader epoch of the last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether it already leads in the current leader epoch.
    pub is_leading: bool,
}

impl Truncation {
    pub(crate) fn of(view: BrokerView<'_>, key: PartitionKey) -> Option<Self> {
        let mirrors = view.image.mirrors();
        let stored = mirrors.topic(key.0).map(|_| mirrors.partition(key.0, key.1))?;
        Some(Self {
            key,
            offset: Offset::new(stored.pending_truncation()?),
            leader_epoch: view.partition(key).filter(|it| it.leader == Some(view.node))?.leader_epoch,
            truncation_epoch: LeaderEpoch::new(stored.truncation_epoch),
        })
    }

    /// Whether the replica is about to lead, and still has the records.
    pub fn is_pending(&self, replica: &MirroredReplica) -> bool {
        replica.end > self.offset && replica.last_epoch < Some(self.truncation_epoch) && !replica.is_leading
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;

    #[test]
    fn only_a_future_leader_with_the_old_records_truncates() {
        for (case, replicas, truncation_epoch, end, last_epoch, is_leading, expected) in [
            ("old records", [1, 2], 4, 11, 3, false, Some(10)),
            ("a follower", [2, 1], 4, 11, 3, false, None),
            ("no pending truncation", [1, 2], 0, 11, -1, false, None),
            ("a short log", [1, 2], 4, 10, 3, false, None),
            ("new records", [1, 2], 4, 11, 4, false, None),
            ("a leader", [1, 2], 4, 11, 3, true, None),
        ] {
            let mut image = image_with(partition(&replicas));
            replay(&mut image, &mirrored(truncation_epoch));
            let replica = MirroredReplica {
                end: Offset::new(end),
                last_epoch: LeaderEpoch::from_wire(last_epoch),
                is_leading,
            };
            let pending = Truncation::of(view(&image), KEY).filter(|it| it.is_pending(&replica));
            assert_eq!(pending.map(|it| it.offset.get()), expected, "{case}");
        }
    }
}
