//! Finds the restores in the published metadata that this broker has not completed.

use std::collections::BTreeMap;

use log::trash::{Entry, Trash};
use metadata::{Image, Topic};
use model::{LeaderEpoch, MetadataStatus, Offset, Timestamp, TopicId, TrashCause};

use crate::partitions::plane::PlaneState;
use crate::trash::claims::RestoreClaims;

impl RestoreClaims for PlaneState {
    fn may_be_incomplete(&self) -> bool {
        // A broker that has only lost its controller must continue to accept writes.
        self.metadata_status(None) == MetadataStatus::Stale
    }

    fn remove_claimed(&self, entries: &mut Vec<Entry>) {
        remove_claimed(self, &self.options.published.get().image, entries);
    }
}

impl PlaneState {
    /// Removes the entries that neither expire nor are purged: the claimed ones, and those of a [`later_deletion`].
    pub fn remove_needed(&self, entries: &mut Vec<Entry>) {
        // All checks use one image, because each deletion or restore moves an entry from one to another.
        let published = self.options.published.get();
        remove_claimed(self, &published.image, entries);
        entries.retain(|it| later_deletion(&published.image, it).is_none());
    }

    /// Holds the records that the restore of their topic may lack, as when their log directory was missing. Blocks on the
    /// file system.
    pub fn hold_unrestored(&self, trash: &Trash) {
        if !trash.has(|it| matches!(it.reason.cause, TrashCause::TopicDeleted | TrashCause::Truncated)) {
            return;
        }
        let published = self.options.published.get();
        let restores = Restores::of(self, &published.image);
        let entries = trash.entries(|it| restores.may_lack(it));
        for entry in entries.iter().filter(|it| !restores.will_read(it)) {
            trash.hold_as_stray(entry, "its topic was restored without it");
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

/// Removes the entries that a restore will read, or that are about to be held.
fn remove_claimed(plane: &PlaneState, image: &Image, entries: &mut Vec<Entry>) {
    let restores = Restores::of(plane, image);
    entries.retain(|it| !restores.will_read(it) && !restores.may_lack(it));
}

/// The restores in one image.
struct Restores<'a> {
    plane: &'a PlaneState,
    image: &'a Image,
    /// The new topics, by the topic whose entries they started from.
    targets: BTreeMap<TopicId, Vec<&'a Topic>>,
}

impl<'a> Restores<'a> {
    fn of(plane: &'a PlaneState, image: &'a Image) -> Self {
        let mut targets: BTreeMap<TopicId, Vec<&Topic>> = BTreeMap::new();
        for topic in image.topics() {
            let Some(origin) = &topic.origin else { continue };
            // The entries of a topic follow it through its deletion and restore.
            let later = image.successors(origin.topic_id).filter(|_| !origin.is_deleted_topic);
            for source in later.chain([origin.topic_id]) {
                targets.entry(source).or_default().push(topic);
            }
        }
        Self { plane, image, targets }
    }

    fn will_read(&self, entry: &Entry) -> bool {
        let source = entry.topic_id.unwrap_or_default();
        let new_topics = self.targets.get(&source).into_iter().flatten().map(|it| it.id);
        // A topic that still exists is its own last successor, which covers a restore in place.
        let mut targets = new_topics.chain([self.image.last_successor(source)]);
        targets.any(|topic| is_claimed(self.plane, self.image, topic, entry))
    }

    /// Whether `entry` has records of a restored topic, and the metadata does not show that its leader has them.
    fn may_lack(&self, entry: &Entry) -> bool {
        let Some(topic) = entry.topic_id.filter(|_| entry.start < entry.end) else { return false };
        match entry.reason.cause {
            TrashCause::TopicDeleted => self.may_lack_log(topic, entry),
            TrashCause::Truncated => self.may_lack_truncated(topic, entry),
            _ => false,
        }
    }

    fn may_lack_truncated(&self, topic: TopicId, entry: &Entry) -> bool {
        let Some(partition) = self.image.partition(topic, entry.partition.partition) else { return false };
        let Some(restore) = partition.restore() else { return false };
        let first_epoch = LeaderEpoch::new(restore.first_leader_epoch);
        // A restore starts in an unclean epoch, and leaves it if the leader's log has the planned end.
        let is_confirmed = partition.unclean_epoch() < first_epoch;
        let is_planned = Offset::from_wire(restore.end_offset).is_none_or(|end| entry.start < end);
        // The source of a new topic appends transaction markers in the first epoch.
        !is_confirmed && is_planned && entry.epoch <= Some(first_epoch)
    }

    fn may_lack_log(&self, source: TopicId, entry: &Entry) -> bool {
        let (image, index) = (self.image, entry.partition.partition);
        let mut targets = self.targets.get(&source).into_iter().flatten();
        let Some(target) = targets.find(|it| it.origin.as_ref().is_some_and(|it| it.is_deleted_topic)) else {
            // The metadata describes only the last of several restores.
            let last = image.last_successor(source);
            return last != source && image.topic_by_id(last).is_some();
        };
        let Some(restore) = target.partition(index).and_then(|it| it.restore()) else { return true };
        // A restore without an intact copy clears the complete replicas.
        let had_intact_copy =
            image.deleted_partition(source, index).is_some_and(|it| !it.complete.is_empty());
        let was_chosen = restore.broker_id == self.plane.options.node.get() && restore.entry_id == entry.id;
        let is_unclean =
            target.partition(index).is_some_and(|it| it.unclean_epoch().get() > restore.first_leader_epoch);
        !had_intact_copy || was_chosen || is_unclean || restore.end_offset < entry.end.get()
    }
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
    // A copy that the replica did not use may be needed if the source never leads.
    if is_own || (partition.restores.was_opened && registration.leader.is_some()) {
        return false;
    }
    // The replica may stay offline for long, while a topic that still exists adds entries. Release 0.4 stores no end.
    let end = restore.end_offset;
    let has_restored_records =
        || end <= 0 || entry.start.get() < end || entry.first_base_offset(plane.dirs.disk.as_ref()) < end;
    let origin = image.topic_by_id(target).and_then(|it| it.origin.as_ref());
    origin.is_some_and(|it| it.is_deleted_topic)
        || ((restore.broker_id == node.get() || registration.leader.is_none()) && has_restored_records())
}
