//! Computes the disk space that the replicas of a new topic need for its restored records.

use std::collections::BTreeMap;

use metadata::Image;
use model::{NodeId, PartitionIndex, TopicId};
use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashEntry, TrashListing};

use crate::{advances_start, by_partition, overlaps};

/// The largest size of the one segment that a source may copy.
const SEGMENT_BYTES_MAX: i64 = i32::MAX as i64;

/// Returns the bytes that each reachable follower will write, by the verified `listing`. A broker that is only a source
/// checks its own space. In a restored topic or in place, each replica gets its own copy back.
pub fn replicated_bytes(image: &Image, listing: &TrashListing, plan: &RestorePlan) -> BTreeMap<NodeId, i64> {
    if plan.is_deleted_topic || plan.is_in_place {
        return BTreeMap::new();
    }
    let entries =
        by_partition(listing.entries.iter().filter(|it| it.topic_id == plan.topic_id && !it.is_remote));
    let (mut fetched, mut copied) = (BTreeMap::<NodeId, i64>::new(), BTreeMap::<NodeId, i64>::new());
    for log in &plan.partitions {
        let bytes = entries.get(&log.partition).map_or(0, |it| local_bytes(log, it));
        let source = NodeId::new(log.holders[0]);
        *copied.entry(source).or_default() += bytes.min(SEGMENT_BYTES_MAX);
        let replicas = possible_replicas(image, plan.topic_id, PartitionIndex::new(log.partition));
        for follower in replicas.into_iter().filter(|it| *it != source) {
            *fetched.entry(follower).or_default() += bytes;
        }
    }
    fetched.retain(|broker, bytes| *bytes > 0 && !listing.unreachable.contains(&broker.get()));
    fetched.into_iter().map(|(broker, bytes)| (broker, bytes + copied.get(&broker).unwrap_or(&0))).collect()
}

/// Returns the size of the records that `log` takes from the partition's `entries`.
fn local_bytes(log: &RestoredPartition, entries: &[&TrashEntry]) -> i64 {
    let Some(last) = entries.iter().find(|it| it.id == log.entry_id) else { return 0 };
    let leads_up = |it: &TrashEntry| {
        it.broker_id == last.broker_id && advances_start(last) && advances_start(it) && overlaps(log, it)
    };
    let used = entries.iter().filter(|it| it.id == last.id || leads_up(it));
    // Release 0.4 verifies nothing.
    used.map(|it| if it.verified_bytes > 0 { it.verified_bytes + it.unverified_bytes } else { it.bytes })
        .sum()
}

/// Returns the replicas of the original partition, which the new one gets, or all brokers if they are unknown.
fn possible_replicas(image: &Image, topic: TopicId, index: PartitionIndex) -> Vec<NodeId> {
    if let Some(live) = image.partition(topic, index) {
        return live.replicas.to_vec();
    }
    match image.deleted_partition(topic, index).filter(|it| !it.replicas.is_empty()) {
        Some(deleted) => deleted.replicas.iter().copied().map(NodeId::new).collect(),
        None => image.brokers().map(|it| it.id).collect(),
    }
}
