//! What becomes of partitions when a broker comes, goes, or loses data.
//!
//! A broker that goes (fenced, stopping, unregistered) leaves every in-sync set it
//! is in, and what it led is led by another. One that lost what it had not flushed
//! is no longer eligible either, nor is one for a log that it lacks. One that comes back takes up what nobody leads.
//!
//! Fencing is always safe: a fenced broker that lives on only registers again.
//!
//! These decisions have a record per partition, so they may span several batches. In every prefix a fenced
//! broker leads nothing: it is fenced after its partitions move, and unfenced before it is elected. A record
//! that ends a decision is written again when its cause is seen again; [`resume`] completes the others.

use std::collections::BTreeSet;

use metadata::{Partition, Topic};
use model::{BrokerEpoch, DirectoryId, NodeId, Offset, TopicId};
use proto::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};

use crate::decision::Decision;
use crate::elect::Election;
use crate::partition_change::{Loss, PartitionChange, Rules};
use crate::sessions::Contact;
use crate::view::{Place, View};

/// Marks a field of a registration change as changed to "yes".
const SET: i8 = 1;
/// Marks a field of a registration change as changed to "no".
const CLEARED: i8 = -1;

/// What happens to a broker, as far as partitions care.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It leads nothing and is in sync nowhere.
    Leaves(NodeId),
    /// It may lead what has no leader.
    Returns(NodeId),
    /// It leaves, and has lost that much.
    Lost(NodeId, Loss),
}

impl Fate {
    fn gone(self) -> Option<NodeId> {
        match self {
            Self::Leaves(node) | Self::Lost(node, _) => Some(node),
            Self::Returns(_) => None,
        }
    }
}

/// Moves leaderships away from a broker that leaves, or to one that returns.
pub fn move_partitions(
    view: &View<'_>,
    fate: Fate,
    partitions: impl IntoIterator<Item = Place>,
    records: &mut Vec<MetadataRecord>,
) {
    let gone = fate.gone();
    let acceptable = |node: NodeId, directory: DirectoryId| match fate {
        Fate::Returns(returning) if returning == node => {
            view.image.broker(node).is_some_and(|broker| broker.has_online(directory))
        }
        _ => Some(node) != gone && view.can_lead(node, directory),
    };
    // Partitions of one topic come together: its configs are looked up once.
    let mut last: Option<(TopicId, TopicRules)> = None;
    for (id, index) in partitions {
        let Some(topic) = view.image.topic_by_id(id) else { continue };
        let Some(partition) = topic.partition(index) else { continue };
        let rules = match last {
            Some((known, rules)) if known == id => rules,
            _ => TopicRules::of(view, topic),
        };
        last = Some((id, rules));
        let mut change = PartitionChange::new(partition, rules.for_partition(partition));
        change.isr.retain(|node| Some(*node) != gone);
        if rules.unclean_allowed {
            change.election = Election::Unclean;
        }
        if let Fate::Lost(node, loss) = fate {
            change.loss = Some((node, loss));
        }
        let record = change.build((id, index), acceptable, |node| view.default_dir(node));
        records.extend(record.map(MetadataRecord::from));
    }
}

/// What a topic's configs mean to its elections.
#[derive(Clone, Copy, Debug)]
pub struct TopicRules {
    min_insync_replicas: usize,
    elr_enabled: bool,
    /// `unclean.leader.election.enable`.
    pub unclean_allowed: bool,
}

impl TopicRules {
    /// Those of that topic.
    pub fn of(view: &View<'_>, topic: &Topic) -> Self {
        let name = topic.name.as_str();
        Self {
            min_insync_replicas: view.min_insync_replicas(name),
            elr_enabled: view.elr_enabled(),
            unclean_allowed: view.unclean_allowed(name),
        }
    }

    /// A minimum above the number of replicas could never be reached.
    pub fn for_partition(&self, partition: &Partition) -> Rules {
        Rules {
            min_insync_replicas: self.min_insync_replicas.min(partition.replicas.len()),
            elr_enabled: self.elr_enabled,
        }
    }
}

/// Takes a broker out of all partitions, and says that it is fenced.
pub fn fence(view: &View<'_>, node: NodeId, records: &mut Vec<MetadataRecord>) {
    let Some(broker) = view.image.broker(node).filter(|broker| !broker.fenced) else { return };
    move_partitions(view, Fate::Leaves(node), view.in_sync_on(node), records);
    records.push(registration_change(node, broker.epoch.get(), |record| record.fenced = SET));
}

/// Lets a broker lead and be in sync again; it takes up what has no leader.
pub fn unfence(view: &View<'_>, node: NodeId, records: &mut Vec<MetadataRecord>) {
    let Some(broker) = view.image.broker(node) else { return };
    records.push(registration_change(node, broker.epoch.get(), |record| record.fenced = CLEARED));
    move_partitions(view, Fate::Returns(node), view.leaderless_on(node), records);
}

/// Begins a controlled shutdown: the broker stays in touch but leads nothing from now on.
pub fn shut_down(view: &View<'_>, node: NodeId, records: &mut Vec<MetadataRecord>) {
    let Some(broker) = view.image.broker(node) else { return };
    records.push(registration_change(node, broker.epoch.get(), |record| record.in_controlled_shutdown = SET));
    move_partitions(view, Fate::Leaves(node), view.in_sync_on(node), records);
}

/// The offset up to which a broker must have replayed the metadata before it may be unfenced: that of
/// its registration.
pub fn registered_at(epoch: BrokerEpoch) -> Offset {
    Offset::new(epoch.get())
}

/// What a broker's previous run leaves behind when a new one begins, or the broker is forgotten. Of the partitions that
/// are `missing` the new run has no logs.
pub fn clean_up(
    view: &View<'_>,
    node: NodeId,
    clean: bool,
    missing: &BTreeSet<Place>,
    records: &mut Vec<MetadataRecord>,
) {
    let fate = if clean { Fate::Leaves(node) } else { Fate::Lost(node, Loss::Tail) };
    let eligible = if clean { Vec::new() } else { view.eligible_on(node) };
    let kept = view.in_sync_on(node).into_iter().chain(eligible).filter(|place| !missing.contains(place));
    move_partitions(view, fate, kept, records);
    move_partitions(view, Fate::Lost(node, Loss::Log), missing.iter().copied(), records);
}

/// Log directories of a broker failed: their partitions go elsewhere.
pub fn lose_directories(
    view: &View<'_>,
    node: NodeId,
    offline: &[DirectoryId],
    records: &mut Vec<MetadataRecord>,
) {
    let Some(broker) = view.image.broker(node) else { return };
    let (lost, left): (Vec<DirectoryId>, Vec<DirectoryId>) =
        broker.log_dirs.iter().copied().partition(|dir| offline.contains(dir));
    if lost.is_empty() {
        return;
    }
    let hit = |&(topic, index): &Place| {
        let directory = view.image.partition(topic, index).and_then(|partition| partition.directory(node));
        directory.is_some_and(|directory| lost.contains(&directory))
    };
    let partitions: Vec<Place> = view.in_sync_on(node).into_iter().filter(hit).collect();
    move_partitions(view, Fate::Leaves(node), partitions, records);
    records.push(registration_change(node, broker.epoch.get(), |record| record.log_dirs = left));
}

/// A change to that registration.
pub fn registration_change(
    node: NodeId,
    epoch: i64,
    set: impl FnOnce(&mut BrokerRegistrationChangeRecord),
) -> MetadataRecord {
    let mut record = BrokerRegistrationChangeRecord {
        broker_id: node.get(),
        broker_epoch: epoch,
        ..BrokerRegistrationChangeRecord::default()
    };
    set(&mut record);
    record.into()
}

/// A broker's process is known to be gone or silent: it is fenced at once, and its id is free for the next.
pub fn gone(view: &View<'_>, node: NodeId, epoch: BrokerEpoch) -> Decision<()> {
    let mut records = Vec::new();
    if view.image.broker(node).is_none_or(|broker| broker.epoch != epoch) {
        return Decision::answer(());
    }
    fence(view, node, &mut records);
    // The last of them says that it is fenced; one that was fenced before has no more to hear.
    let fenced_at = match i64::try_from(records.len()).expect("a batch of records is small") {
        0 => registered_at(epoch),
        count => view.next_offset.plus(count - 1),
    };
    Decision::new(records, ()).divisible().with_contact(Contact::Gone { broker: node, epoch, fenced_at })
}

/// Completes what the previous controller may have committed only in part for this broker: its controlled shutdown, or
/// the elections for partitions that it can lead. Decides nothing if every decision was committed whole.
pub fn resume(view: &View<'_>, node: NodeId) -> Decision<()> {
    let mut records = Vec::new();
    match view.image.broker(node).filter(|broker| !broker.fenced) {
        Some(broker) if broker.in_controlled_shutdown => {
            move_partitions(view, Fate::Leaves(node), view.in_sync_on(node), &mut records);
        }
        Some(_) => move_partitions(view, Fate::Returns(node), view.leaderless_on(node), &mut records),
        None => {}
    }
    Decision::new(records, ()).divisible()
}

/// Fences one broker whose session expired. To be asked again, on the image that follows, until it
/// decides nothing.
pub fn expire_one(view: &View<'_>) -> Decision<()> {
    let timeout = view.settings.session_timeout;
    let expired = view.image.brokers().find(|broker| {
        !broker.fenced && view.sessions.expires_at(broker.id, broker.epoch, timeout) <= view.now
    });
    expired.map_or_else(|| Decision::answer(()), |broker| gone(view, broker.id, broker.epoch))
}

#[cfg(test)]
mod tests;
