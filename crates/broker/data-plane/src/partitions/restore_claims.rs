//! Finds the restores in the published metadata that this broker has not completed.

use std::collections::BTreeMap;

use log::trash::{Entry, Trash};
use metadata::Image;
use model::{LeaderEpoch, MetadataStatus, NodeId, Timestamp, TopicId, TrashCause};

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
    /// Removes the entries that neither expire nor are purged: the claimed ones, those of a [`later_deletion`], and those
    /// that are about to be held.
    pub fn remove_needed(&self, entries: &mut Vec<Entry>) {
        // All checks use one image, because each deletion or restore moves an entry from one to another.
        let published = self.options.published.get();
        remove_pending(self, &published.image, entries);
        let may_be_overlooked = may_be_overlooked(&published.image, self.options.node);
        entries.retain(|it| later_deletion(&published.image, it).is_none() && !may_be_overlooked(it));
    }

    /// Holds the logs that the restore of their topic may lack, as when their log directory was missing. Blocks on the
    /// file system.
    pub fn hold_overlooked(&self, trash: &Trash) {
        if !trash.has(|it| it.reason.cause == TrashCause::TopicDeleted) {
            return;
        }
        let published = self.options.published.get();
        let mut entries = trash.entries(may_be_overlooked(&published.image, self.options.node));
        remove_pending(self, &published.image, &mut entries);
        for entry in entries {
            trash.hold_as_stray(&entry, "its topic was restored without it");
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

/// Returns a test for the logs of restored topics whose records the metadata does not show to be restored from another copy.
fn may_be_overlooked(image: &Image, node: NodeId) -> impl Fn(&Entry) -> bool {
    let restored_as = BTreeMap::from_iter(image.topics().filter_map(|topic| {
        Some((topic.origin.as_ref().filter(|it| it.is_deleted_topic)?.topic_id, topic.id))
    }));
    move |entry| {
        let is_deleted_log = entry.reason.cause == TrashCause::TopicDeleted && entry.start < entry.end;
        let Some(source) = entry.topic_id.filter(|_| is_deleted_log) else { return false };
        let Some(target) = restored_as.get(&source) else {
            // The metadata describes only the last of several restores.
            let last = image.last_successor(source);
            return last != source && image.topic_by_id(last).is_some();
        };
        let restore = image.partition(*target, entry.partition.partition).and_then(|it| it.restore());
        restore.is_none_or(|it| {
            it.end_offset < entry.end.get() || (it.broker_id == node.get() && it.entry_id == entry.id)
        })
    }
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
