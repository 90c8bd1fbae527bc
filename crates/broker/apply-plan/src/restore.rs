//! Decides one replica's part in a restore from the trash, into a new topic or in place.
//!
//! Invariant: no follower is in the ISR with a log that starts after the restored records, because as a leader it would make the
//! others delete them.

use metadata::{Image, PartitionRegistration};
use model::{LeaderEpoch, NodeId, Offset, TopicId, TrashCause};
use record_schemas::metadata::{PartitionRestore, TopicOrigin};

use crate::view::{BrokerView, PartitionKey};

/// A restore into a new topic, whose replica on this broker may start from a trash entry.
pub struct NewTopicRestore<'a> {
    /// The topic whose entries are restored.
    pub origin: &'a TopicOrigin,
    /// The partition's first leader epoch, if this replica leads in it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Whether the partition may start empty if this broker has no entry.
    pub needs_entry: bool,
    /// Whether another replica leads, or may return with an intact copy. A damaged entry is then not used.
    pub has_other_source: bool,
    /// The offset that an entry must reach back to.
    required_start: Option<Offset>,
    /// Whether an entry may start later, unless the trash has the records before it. The replica was complete, so ordinary
    /// retention has removed them, or they return from the remote storage.
    may_start_later: bool,
    topic: TopicId,
    restore: &'a PartitionRestore,
}

/// A trash entry of the partition on this broker.
#[derive(Clone, Copy, Debug)]
pub struct EntryCandidate<'a> {
    /// Its ID.
    pub id: &'a str,
    /// The cause of the deletion.
    pub cause: TrashCause,
    /// The offset of the first record.
    pub start: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The leader epoch of the last record.
    pub epoch: Option<LeaderEpoch>,
}

/// A restore that moves the start of an existing log back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InPlaceRestore {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch that identifies the restore.
    pub epoch: LeaderEpoch,
    /// The log start offset to return to.
    pub start: Offset,
    /// The way to continue if this broker's trash does not reach back to `start`.
    pub fallback: RestoreFallback,
}

/// The way in which a replica continues without all restored records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreFallback {
    /// It is the leader, and serves the records that it has.
    Lead,
    /// It stays offline until it has left the ISR.
    LeaveIsr,
    /// It keeps its log, because it may be elected, and repeats the restore at the partition's next change.
    Postpone,
    /// It discards its log, and copies the leader's.
    CopyAgain {
        /// The leader epoch of the last unclean election, which may have overlooked the log.
        unclean_epoch: LeaderEpoch,
    },
}

impl<'a> NewTopicRestore<'a> {
    /// Returns the restore that created the partition, unless this broker continues it from remote storage.
    pub fn of(view: BrokerView<'a>, key: PartitionKey) -> Option<Self> {
        let (origin, partition) = (view.image.topic_by_id(key.0)?.origin.as_deref()?, view.partition(key)?);
        let restore =
            partition.restore().filter(|it| it.broker_id >= 0 && remote_end(view, key).is_none())?;
        let is_leader = restore.broker_id == view.node.get();
        let node = view.node.get();
        let deleted =
            view.image.deleted_partition(origin.topic_id, key.1).filter(|_| origin.is_deleted_topic);
        let was_complete =
            restore.awaited.contains(&node) || deleted.is_some_and(|it| it.complete.contains(&node));
        let has_other_holder = match restore.awaited.len() {
            0 => deleted.is_some_and(|deleted| {
                partition.replicas.iter().any(|it| *it != view.node && deleted.is_intact_on(it.get()))
            }),
            count => count > 1,
        };
        // A restore that awaits brokers does not know its start.
        let start = Offset::from_wire(restore.start_offset).or((!was_complete).then_some(Offset::ZERO));
        Some(Self {
            origin,
            has_other_source: match partition.leader {
                Some(leader) => leader != view.node,
                None => !is_leader || has_other_holder,
            },
            required_start: start.filter(|_| !is_leader),
            may_start_later: was_complete
                && (origin.remote_folder.is_empty() || restore.remote_start_offset >= 0),
            leader_epoch: is_leader.then(|| LeaderEpoch::new(restore.leader_epoch)),
            needs_entry: (is_leader && partition.isr.contains(&view.node)) || restore.awaited.contains(&node),
            topic: key.0,
            restore,
        })
    }

    /// Returns the position of the entry to start from.
    pub fn choose<'e>(&self, entries: impl IntoIterator<Item = EntryCandidate<'e>>) -> Option<usize> {
        let entries = Vec::from_iter(entries);
        let is_in_trash =
            |start: Offset| entries.iter().any(|it| it.cause.advances_start() && start < it.end);
        let required_start = self.required_start.filter(|it| !self.may_start_later || is_in_trash(*it));
        let usable = entries.iter().enumerate().filter(|(_, entry)| self.is_usable(entry, required_start));
        usable.max_by_key(|(_, entry)| (entry.epoch, entry.end)).map(|(position, _)| position)
    }

    /// Returns the topics that may have the entry. If the origin was deleted and restored since, its entries have followed it.
    pub fn sources(&self, image: &'a Image) -> Vec<(&'a str, TopicId)> {
        let mut sources = vec![(self.origin.topic.as_str(), self.origin.topic_id)];
        if !self.origin.is_deleted_topic {
            let name = |id| match image.topic_by_id(id) {
                Some(live) => Some(live.name.as_str()),
                None => image.deleted_topic(id).map(|it| it.name.as_str()),
            };
            sources.extend(image.successors(self.origin.topic_id).filter_map(|id| Some((name(id)?, id))));
        }
        sources
    }

    /// Returns the topics to search if the origin has no usable entry, since this broker may have missed an earlier restore.
    pub fn predecessors<'i>(&self, image: &'i Image) -> Vec<(&'i str, TopicId)> {
        if !self.origin.is_deleted_topic {
            return Vec::new();
        }
        let earlier = image.deleted_topics().filter(|it| image.last_successor(it.topic_id) == self.topic);
        earlier.map(|it| (it.name.as_str(), it.topic_id)).collect()
    }

    /// Returns the start offset of a log whose entry starts at `entry_start`.
    pub fn log_start(&self, entry_start: Offset) -> Offset {
        if self.origin.is_deleted_topic { entry_start } else { Offset::new(self.restore.start_offset.max(0)) }
    }

    fn is_usable(&self, entry: &EntryCandidate<'_>, required_start: Option<Offset>) -> bool {
        if !self.origin.is_deleted_topic {
            return self.leader_epoch.is_some() && entry.id == self.restore.entry_id;
        }
        // A copy that starts later, as after a missed restore in place, would delete records once it leads.
        let lacks_start = required_start.is_some_and(|it| it < entry.start);
        entry.cause == TrashCause::TopicDeleted && !lacks_start
    }
}

/// Returns the offset at which this broker continues a restored tiered partition that has only its remote records.
pub fn remote_end(view: BrokerView<'_>, key: PartitionKey) -> Option<Offset> {
    let restore = view.partition(key)?.restore()?;
    let is_remote_only = restore.entry_id.is_empty() && restore.remote_start_offset >= 0;
    Offset::from_wire(restore.start_offset).filter(|_| is_remote_only && restore.broker_id == view.node.get())
}

/// Returns the end of the restored records, if the partition is a copy of trash entries.
pub fn copied_end(view: BrokerView<'_>, key: PartitionKey) -> Option<Offset> {
    let origin = view.image.topic_by_id(key.0)?.origin.as_ref()?;
    Offset::from_wire(view.partition(key)?.restore()?.end_offset).filter(|_| !origin.is_deleted_topic)
}

impl InPlaceRestore {
    pub(crate) fn of(view: BrokerView<'_>, key: PartitionKey) -> Option<Self> {
        let partition = view.partition(key)?;
        let restore = partition.restore().filter(|it| it.broker_id < 0)?;
        Some(Self {
            key,
            epoch: LeaderEpoch::new(restore.leader_epoch),
            start: Offset::new(restore.start_offset),
            fallback: fallback(partition, view.node),
        })
    }

    /// Whether a log whose last restore was in `restored_epoch` lacks this one.
    pub fn is_pending(&self, restored_epoch: Option<LeaderEpoch>) -> bool {
        restored_epoch < Some(self.epoch)
    }
}

fn fallback(partition: &PartitionRegistration, node: NodeId) -> RestoreFallback {
    if partition.leader == Some(node) {
        RestoreFallback::Lead
    } else if partition.isr.contains(&node) {
        RestoreFallback::LeaveIsr
    } else if partition.leader.is_none() || partition.elr.contains(&node) {
        RestoreFallback::Postpone
    } else {
        RestoreFallback::CopyAgain { unclean_epoch: partition.unclean_epoch() }
    }
}

#[cfg(test)]
mod tests {
    use record_schemas::metadata::{DeletedPartition, DeletedTopic, PartitionRecord, deleted_state};

    use super::*;
    use crate::testing::*;

    fn restored(is_deleted_topic: bool, restore: PartitionRestore) -> Image {
        let partition = PartitionRecord { restore: Some(restore), ..partition(&[1, 2]) };
        image_of(&[restored_topic(is_deleted_topic), partition.into()])
    }

    fn whole_log(start: i64, end: i64, epoch: i32) -> EntryCandidate<'static> {
        let (start, end, epoch) = (Offset::new(start), Offset::new(end), Some(LeaderEpoch::new(epoch)));
        EntryCandidate { id: "other", cause: TrashCause::TopicDeleted, start, end, epoch }
    }

    #[test]
    fn a_new_replica_starts_from_the_latest_entry_that_is_safe_for_it() {
        let chosen = EntryCandidate { id: "chosen", cause: TrashCause::Truncated, ..whole_log(0, 20, 1) };
        // The result is the position of the entry, and the log start offset.
        for (is_deleted_topic, leader, entries, expected) in [
            (true, 1, vec![whole_log(0, 30, 1), whole_log(0, 20, 1)], Some((0, 0))),
            (true, 1, vec![whole_log(0, 30, 1), whole_log(0, 20, 2)], Some((1, 0))),
            (true, 1, vec![chosen], None),
            (true, 1, vec![whole_log(11, 20, 1)], Some((0, 11))),
            (true, 2, vec![whole_log(11, 20, 1)], None),
            (true, 2, vec![whole_log(10, 20, 1)], Some((0, 10))),
            (false, 1, vec![chosen, whole_log(0, 30, 2)], Some((0, 10))),
            (false, 2, vec![chosen], None),
        ] {
            let image = restored(is_deleted_topic, restore_on(leader));
            let restore = NewTopicRestore::of(view(&image), KEY).expect("the topic is restored");
            let source =
                restore.choose(entries.clone()).map(|at| (at, restore.log_start(entries[at].start).get()));
            assert_eq!(source, expected, "leader {leader}, {entries:?}");
            assert_eq!(restore.needs_entry, leader == 1);
        }
    }

    #[test]
    fn a_complete_replica_uses_a_copy_that_only_ordinary_retention_has_shortened() {
        let mut image = restored(true, restore_on(2));
        let partitions = vec![DeletedPartition { complete: vec![1, 2], ..DeletedPartition::default() }];
        replay(
            &mut image,
            &[DeletedTopic { partitions, ..deleted_topic(OLD_TOPIC, deleted_state::RESTORED) }.into()],
        );
        let restore = NewTopicRestore::of(view(&image), KEY).expect("the topic is restored");
        let deleted = |end| EntryCandidate { cause: TrashCause::RecordsDeleted, ..whole_log(0, end, 1) };
        assert_eq!(restore.choose([whole_log(15, 20, 1), deleted(10)]), Some(0));
        assert_eq!(restore.choose([whole_log(15, 20, 1), deleted(15)]), None);
    }

    #[test]
    fn the_predecessors_of_a_topic_are_those_that_were_restored_as_it() {
        let (first, unrelated) = (TopicId::from_u128(555), TopicId::from_u128(444));
        for (is_deleted_topic, expected) in
            [(true, vec![("old", first), ("old", OLD_TOPIC)]), (false, vec![])]
        {
            let mut image = restored(is_deleted_topic, restore_on(1));
            for (id, restored_as) in [(first, OLD_TOPIC), (OLD_TOPIC, TOPIC), (unrelated, TopicId::ZERO)] {
                let deleted = DeletedTopic { restored_as, ..deleted_topic(id, deleted_state::RESTORABLE) };
                replay(&mut image, &[deleted.into()]);
            }
            assert_eq!(
                NewTopicRestore::of(view(&image), KEY).map(|it| it.predecessors(&image)),
                Some(expected)
            );
        }
    }

    #[test]
    fn a_restore_is_from_an_entry_or_from_remote_storage_or_in_place() {
        let tiered = |broker| PartitionRestore { remote_start_offset: 0, ..restore_on(broker) };
        let remote_only = |broker| PartitionRestore { entry_id: String::new(), ..tiered(broker) };
        for (restore, expected) in [
            (tiered(1), (true, None, false)),
            (remote_only(1), (false, Some(Offset::new(10)), false)),
            (remote_only(2), (true, None, false)),
            (restore_on(-1), (false, None, true)),
        ] {
            let image = restored(true, restore);
            let view = view(&image);
            let (new, in_place) = (NewTopicRestore::of(view, KEY), InPlaceRestore::of(view, KEY));
            assert_eq!((new.is_some(), remote_end(view, KEY), in_place.is_some()), expected);
        }
    }

    #[test]
    fn only_a_replica_that_cannot_be_elected_discards_its_log() {
        for (leader, isr, elr, expected) in [
            (1, vec![1], vec![], RestoreFallback::Lead),
            (2, vec![2, 1], vec![], RestoreFallback::LeaveIsr),
            (2, vec![2], vec![1], RestoreFallback::Postpone),
            (-1, vec![2], vec![], RestoreFallback::Postpone),
            (2, vec![2], vec![], RestoreFallback::CopyAgain { unclean_epoch: LeaderEpoch::new(3) }),
        ] {
            let record =
                PartitionRecord { restore: Some(restore_on(-1)), unclean_epoch: 3, ..partition(&[1, 2]) };
            let image =
                image_with(PartitionRecord { leader, isr, eligible_leader_replicas: Some(elr), ..record });
            assert_eq!(InPlaceRestore::of(view(&image), KEY).map(|it| it.fallback), Some(expected));
        }
    }

    #[test]
    fn a_restore_in_place_applies_once() {
        let restore =
            InPlaceRestore::of(view(&restored(false, restore_on(-1))), KEY).expect("it is in place");
        assert_eq!(
            [-1, 4, 5, 6].map(|it| restore.is_pending(LeaderEpoch::from_wire(it))),
            [true, true, false, false]
        );
    }
}
