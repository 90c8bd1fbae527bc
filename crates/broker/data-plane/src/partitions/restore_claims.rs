//! Finds the restores in the published metadata that this broker has not completed.

use std::collections::BTreeMap;

use log::trash::{Entry, Trash};
use metadata::Image;
use model::{LeaderEpoch, MetadataStatus, Offset, Timestamp, TopicId, TrashCause};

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

    /// Holds the logs of deleted topics whose restored partition has started empty, as when their log directory was missing.
    /// Blocks on the file system.
    pub fn hold_overlooked(&self, image: &Image, trash: &Trash) {
        let is_deleted_log = |it: &Entry| it.reason.cause == TrashCause::TopicDeleted && it.start < it.end;
        if !trash.has(is_deleted_log) {
            return;
        }
        let restored_as = BTreeMap::from_iter(image.topics().filter_map(|topic| {
            Some((topic.origin.as_ref().filter(|it| it.is_deleted_topic)?.topic_id, topic.id))
        }));
        let target = |entry: &Entry| {
            let source = entry.topic_id?;
            let target = restored_as.get(&source).copied().unwrap_or_else(|| image.last_successor(source));
            (target != source).then_some((target, entry.partition.partition))
        };
        for entry in trash.entries(|it| is_deleted_log(it) && target(it).is_some()) {
            if target(&entry).is_some_and(|key| has_started_empty(self, image, key)) {
                trash.hold_as_stray(&entry, "its topic was restored without it");
            }
        }
    }
}

/// Returns the time of the last deletion, if `entry` is the log of a topic that was restored and deleted again, and can still
/// be restored. A broker that missed the restore has no other copy.
pub fn later_deletion(image: &Image, entry: &Entry) -> Option<Timestamp> {
    let source = entry.topic_id.filter(|_| entry.reason.cause == TrashCause::TopicDeleted)?;
    let last = image.deleted_topic(image.last_successor(source))?;
    (last.topic_id != source && last.is_restorable()).then(|| Timestamp::new(last.time))
}

/// Whether this broker's replica of a restored partition is in the ISR, and has no record from before the restore.
fn has_started_empty(plane: &PlaneState, image: &Image, key: PartitionKey) -> bool {
    let registration = image.partition(key.0, key.1).filter(|it| it.isr.contains(&plane.options.node));
    let Some((restore, partition)) = registration.and_then(|it| it.restore()).zip(plane.partition(key))
    else {
        return false;
    };
    let first_epoch = LeaderEpoch::new(restore.first_leader_epoch);
    partition.peek().log.as_ref().filter(|log| log.start_offset() == Offset::ZERO).is_some_and(|log| {
        log.end_offset() == Offset::ZERO || log.epoch_at(Offset::ZERO) >= Some(first_epoch)
    })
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
        !targets.any(|topic| is_claimed(plane, image, topic, entry))
    });
}

/// Whether this broker's replica of `target` has yet to complete a restore that may read `entry`.
fn is_claimed(plane: &PlaneState, image: &Image, target: TopicId, entry: &Entry) -> bool {
    let (node, index) = (plane.options.node, entry.partition.partition);
    let Some(registration) = image.partition(target, index) else { return false };
    let Some(restore) = registration.restore() else { return false };
    let Some(partition) = plane.partition((target, index)) else {
        return registration.replicas.contains(&node);
    };
    let is_own = entry.topic_id == Some(target);
    if restore.broker_id < 0 {
        return is_own && partition.restores.epoch() < Some(LeaderEpoch::new(restore.leader_epoch));
    }
    if is_own || partition.restores.was_opened {
        return false;
    }
    // The replica may stay offline for long, while a topic that still exists adds entries. Release 0.4 stores no end.
    let end = restore.end_offset;
    let has_restored_records =
        || end <= 0 || entry.start.get() < end || entry.first_base_offset(plane.dirs.disk.as_ref()) < end;
    let origin = image.topic_by_id(target).and_then(|it| it.origin.as_ref());
    origin.is_some_and(|it| it.is_deleted_topic)
        || (restore.broker_id == node.get() && has_restored_records())
}
