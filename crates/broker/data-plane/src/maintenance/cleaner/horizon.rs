//! Tracks the offset below which compaction may remove tombstones and transaction markers.
//!
//! A replica that missed a tombstone would retain the deleted record, and serve it once it leads. So
//! tombstones and markers stay until every replica has synced them, since a power failure loses unsynced
//! data. Kafka removes them after `delete.retention.ms` regardless. A replica that loses synced records, as
//! on a rolled-back disk, detects the removal by [`log::Log::tombstone_end`] and copies the log again.
//!
//! ```text
//!   all replicas in the ISR, with no partition change
//!   ------|---------------------------------|--------------> time
//!         sample: high watermark 500        horizon is 500; next sample
//! ```
//!
//! The interval between samples covers the time in which every replica syncs its log
//! ([`TopicSettings::sync_grace`](crate::settings::TopicSettings::sync_grace)), plus the time for which a
//! dead replica may still appear alive. It uses the monotonic clock, because wall clocks jump.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metadata::PartitionRegistration;
use model::{Millis, Offset, PartitionEpoch, is_planted};

use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;

/// The horizons of the compacted partitions whose replicas are all in the ISR.
#[derive(Default)]
pub struct TombstoneHorizons {
    by_partition: BTreeMap<PartitionKey, TombstoneHorizon>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TombstoneHorizon {
    /// Changes with the replicas and the ISR.
    epoch: PartitionEpoch,
    /// The sampled high watermark and its time.
    sample: (Offset, Millis),
    /// Every replica has synced the records below this offset.
    horizon: Offset,
}

impl TombstoneHorizon {
    /// Merges a new observation. A sample becomes the horizon after `wait` without a partition change.
    fn advance(self, observed: Self, wait: Duration) -> Self {
        let (committed, at) = self.sample;
        match self.epoch == observed.epoch {
            false => observed,
            true if observed.sample.1.since(at) < wait => self,
            true => Self { horizon: committed, ..observed },
        }
    }
}

impl TombstoneHorizons {
    /// Updates the horizons of the compacted partitions.
    pub fn update<'a>(
        &mut self,
        plane: &PlaneState,
        now: Millis,
        partitions: impl Iterator<Item = &'a Arc<Partition>>,
    ) {
        let mut before = std::mem::take(&mut self.by_partition);
        // A ZooKeeper client takes most of a session timeout to notice that it is disconnected.
        let on_zookeeper =
            plane.options.published.get().zookeeper.as_ref().map(|view| 2 * view.session_timeout);
        let session = on_zookeeper.unwrap_or(plane.options.config.session.heartbeat_timeout);
        // Without contact to the controller, this broker would not learn that a replica died.
        if !plane.options.broker.is_recently_unfenced(session) {
            return;
        }
        let image = &plane.options.published.get().image;
        for partition in partitions {
            let (topic, index) = partition.key;
            let Some(registration) = image.partition(topic, index) else { continue };
            if has_incomplete_copy(plane, registration, partition.key) {
                continue;
            }
            let (committed, grace) = {
                let state = partition.peek();
                (state.replica.high_watermark(), state.settings.sync_grace())
            };
            // One session timeout to expire, and one for the controller to publish the change.
            let wait = grace + 2 * session;
            let observed = TombstoneHorizon {
                epoch: registration.partition_epoch,
                sample: (committed, now),
                horizon: Offset::ZERO,
            };
            let tracked =
                before.remove(&partition.key).map_or(observed, |tracked| tracked.advance(observed, wait));
            self.by_partition.insert(partition.key, tracked);
        }
    }

    /// Returns the offset below which every replica has synced all tombstones and markers.
    pub fn horizon(&self, key: PartitionKey) -> Offset {
        if is_planted!(DeletionsForgotten) {
            return Offset::new(i64::MAX);
        }
        self.by_partition.get(&key).map_or(Offset::ZERO, |tracked| tracked.horizon)
    }
}

/// Whether a replica outside the ISR, or the future log of a move between log directories, may lack tombstones.
pub(super) fn has_incomplete_copy(
    plane: &PlaneState,
    registration: &PartitionRegistration,
    key: PartitionKey,
) -> bool {
    registration.replicas.iter().any(|replica| !registration.isr.contains(replica))
        || plane.moves.contains(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Harness, TOPIC, disk, partition, run, topic};

    #[test]
    fn tombstones_stay_during_a_move_between_log_directories() {
        run(async {
            let mut harness = Harness::open(&disk(), true).await;
            harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
            let plane = &harness.data.plane;
            let (replica, published) = (plane.partitions().remove(0), plane.options.published.get());
            let registration = published.image.partition(TOPIC, replica.key.1).expect("it exists");
            assert!(!has_incomplete_copy(plane, registration, replica.key));
            plane.moves.request(replica.key, replica.name.clone(), 1);
            assert!(has_incomplete_copy(plane, registration, replica.key));
        });
    }

    fn observed(epoch: i32, committed: i64, at: u64) -> TombstoneHorizon {
        let sample = (Offset::new(committed), Millis::new(at));
        TombstoneHorizon { epoch: PartitionEpoch::new(epoch), sample, horizon: Offset::ZERO }
    }

    #[test]
    fn the_horizon_advances_after_the_wait_unless_the_partition_changes() {
        let wait = Duration::from_millis(100);
        let first = observed(1, 10, 0);
        assert_eq!(first.advance(observed(1, 20, 99), wait), first);
        let second = first.advance(observed(1, 30, 100), wait);
        assert_eq!(second, TombstoneHorizon { horizon: Offset::new(10), ..observed(1, 30, 100) });
        assert_eq!(second.advance(observed(1, 40, 199), wait), second);
        assert_eq!(second.advance(observed(1, 50, 200), wait).horizon, Offset::new(30));
        assert_eq!(second.advance(observed(2, 50, 200), wait), observed(2, 50, 200));
    }
}
