//! Marks the complete replicas of a broker that returns without the proof of a clean shutdown.
//!
//! A disk that is rolled back to a snapshot of the previous run looks like that of a killed broker. So a replica that
//! could lead without catching up becomes unconfirmed, and [`crate::unclean_recovery`] compares its log first. With a
//! min ISR of 1 no other replica is known to be complete. The log end is then stored, so that a replica with more
//! records reports them even if it never fetches again.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeId, Offset, PartitionIndex, is_planted};
use record_schemas::metadata::{MetadataRecord, PartitionChangeRecord, RestartedLog};
use wire::inventory;
use wire::messages::BrokerRegistrationRequest;

use crate::fence::LostTails;
use crate::partition_change::ids;
use crate::view::{ControllerView, TopicIdPartition};

/// Adds the marks to `records`, which remove the previous incarnation of `node`. `missing` lists the logs that it lacks.
pub(super) fn mark_replicas(
    view: &ControllerView<'_>,
    node: NodeId,
    request: &BrokerRegistrationRequest,
    lost_tails: &LostTails,
    missing: &BTreeSet<TopicIdPartition>,
    records: &mut Vec<MetadataRecord>,
) {
    // The comparison would hide the other two bugs.
    if is_planted!(RolledBackReplicaLeads)
        || is_planted!(CleanShutdownClaimed)
        || is_planted!(MissingLogLeads)
    {
        return;
    }
    let outdated = match lost_tails {
        LostTails::All(outdated) => outdated,
        LostTails::Only(_) if inventory::is_unclean_stop(request) => &BTreeSet::new(),
        LostTails::Only(_) => return,
    };
    let mut ends: BTreeMap<TopicIdPartition, Offset> = BTreeMap::new();
    let reports_ends = inventory::read_ends(request, |name, log| {
        ends.extend(view.image.topic(name).map(|topic| ((topic.id, log.partition), log.offset)));
    });
    // A broker that reports no log ends cannot be compared, and one that was just migrated has no previous run.
    if reports_ends.is_none() || view.image.broker(node).is_none() {
        return;
    }
    let mut changes = BTreeMap::new();
    for record in &mut *records {
        if let MetadataRecord::PartitionChange(change) = record {
            changes.insert((change.topic_id, PartitionIndex::new(change.partition_id)), change);
        }
    }
    let mut added = Vec::new();
    for (topic, index, partition) in view.image.partitions_on(node) {
        let id = (topic.id, index);
        let was_complete = partition.isr.contains(&node) || partition.elr.contains(&node);
        if !was_complete || partition.replicas.len() == 1 || missing.contains(&id) || outdated.contains(&id) {
            continue;
        }
        let min_isr = view.min_insync_replicas(topic.name.as_str()).min(partition.replicas.len());
        if partition.isr.iter().filter(|it| **it != node).count() >= min_isr {
            continue;
        }
        let is_alone =
            min_isr == 1 && partition.unconfirmed().is_empty() && partition.elr.iter().all(|it| *it == node);
        let mark = |change: &mut PartitionChangeRecord| {
            if is_alone {
                let leader_epoch = partition.leader_epoch.get();
                change.restarted_log =
                    ends.get(&id).map(|end| RestartedLog { leader_epoch, end_offset: end.get() });
            } else {
                let nodes = change.unconfirmed_replicas.get_or_insert_with(|| ids(partition.unconfirmed()));
                nodes.push(node.get());
                nodes.sort_unstable();
                nodes.dedup();
            }
        };
        if let Some(change) = changes.remove(&id) {
            mark(change);
        } else {
            let mut change =
                PartitionChangeRecord { partition_id: index.get(), topic_id: topic.id, ..Default::default() };
            mark(&mut change);
            added.push(MetadataRecord::from(change));
        }
    }
    records.extend(added);
}
