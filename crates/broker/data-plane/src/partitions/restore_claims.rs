//! Finds the restores in the published metadata that this broker has not completed.

use std::collections::BTreeMap;

use log::trash::Entry;
use metadata::Image;
use model::{LeaderEpoch, MetadataStatus, Timestamp, TopicId, TrashCause};

use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;
use crate::trash::claims::RestoreClaims;

impl RestoreClaims for PlaneState {
    fn may_be_incomplete(&self) -> bool {
        // A broker that has only lost its controller must continue to accept writes.
        self.metadata_status(None) == MetadataStatus::Stale
    }

    fn remove_claimed(&self, entries: &mut Vec<Entry>) {
        remove_pending(self, &self.options.published.get().image, entries);
    }
}

impl PlaneState {
    /// Removes the entries that neither expire nor are purged: the claimed ones, and those of a [`later_deletion`].
    pub fn remove_needed(&self, entries: &mut Vec<Entry>) {
        // Both checks use one image, because each deletion or restore moves an entry from one to the other.
        let published = self.options.published.get();
        remove_pending(self, &published.image, entries);
        entries.retain(|it| later_deletion(&published.image, it).is_none());
    }
}

/// Returns the time of the last deletion, if `entry` is the log of a topic that was restored and deleted again, and can still
/// be restored. A broker that missed the restore has no other copy.
pub fn later_deletion(image: &Image, entry: &Entry) -> Option<Timestamp> {
    let source = entry.topic_id.filter(|_| entry.reason.cause == TrashCause::TopicDeleted)?;
    let last = image.deleted_topic(image.last_successor(source))?;
    (last.topic_id != source && last.is_restorable()).then(|| Timestamp::new(last.time))
}

fn remove_pending(plane: &PlaneState, image: &Image, entries: &mut Vec<Entry>) {
    let mut restored_as: BTreeMap<TopicId, Vec<TopicId>> = BTreeMap::new();
    for topic in image.topics() {
        if let Some(origin) = &topic.origin {
            restored_as.entry(origin.topic_id).or_default().push(topic.id);
        }
    }
    entries.retain(|entry| {
        let source = entry.topic_id.unwrap_or_default();
        // A topic that still exists is its own last successor, which covers a restore in place.
        let mut targets =
            restored_as.get(&source).into_iter().flatten().copied().chain([image.last_successor(source)]);
        !targets.any(|topic| is_restore_pending(plane, image, (topic, entry.partition.partition)))
    });
}

fn is_restore_pending(plane: &PlaneState, image: &Image, key: PartitionKey) -> bool {
    let Some(registration) = image.partition(key.0, key.1) else { return false };
    let Some(restore) = registration.restore() else { return false };
    let Some(partition) = plane.partition(key) else {
        return registration.replicas.contains(&plane.options.node);
    };
    let (state, is_in_place) = (partition.peek(), restore.broker_id < 0);
    state.log.is_none()
        || (is_in_place && state.restored_epoch < Some(LeaderEpoch::new(restore.leader_epoch)))
}
