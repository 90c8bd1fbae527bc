//! Checks the balancer's moves in the committed metadata.
//!
//! Two successive images may be several records apart. A rule about one change applies only if the partition's epoch shows
//! that there was no other, and a rule about the cluster only if both images break it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use checker::coverage::{Coverage, Event};
use config::BalancerMode;
use metadata::{Image, PartitionRegistration};
use model::NodeId;
use record_schemas::metadata::{BalancerMove, MoveKind};
use server::VersionedImage;
use tokio::time::sleep;

use super::mode_of;
use crate::cluster::SimCluster;
use crate::monitor::RunMonitor;

const INTERVAL: Duration = Duration::from_millis(10);

/// Compares each new image with the one before, until it is aborted.
pub(super) async fn watch(cluster: Rc<SimCluster>, monitor: Rc<RefCell<RunMonitor>>) {
    let mut last: Option<Arc<VersionedImage>> = None;
    loop {
        sleep(INTERVAL).await;
        let is_newer =
            |new: &Arc<VersionedImage>| last.as_ref().is_none_or(|last| last.end_offset < new.end_offset);
        let Some(new) = cluster.newest_metadata().filter(is_newer) else { continue };
        let Some(old) = last.replace(new.clone()) else { continue };
        let (images, mut coverage) = ([&old.image, &new.image], Coverage::default());
        for topic in new.image.topics() {
            for (index, after) in topic.partitions() {
                let before = old
                    .image
                    .partition(topic.id, index)
                    .filter(|it| it.partition_epoch != after.partition_epoch);
                if let Some(rule) =
                    before.and_then(|before| broken_rule(images, [before, after], &mut coverage))
                {
                    monitor.borrow_mut().report(format!(
                        "balancer: {rule}: {}-{index} {before:?} became {after:?}",
                        topic.name
                    ));
                }
            }
        }
        monitor.borrow_mut().add_coverage(&coverage);
    }
}

fn broken_rule(
    images: [&Image; 2],
    [before, after]: [&PartitionRegistration; 2],
    coverage: &mut Coverage,
) -> Option<&'static str> {
    let last = after.balancer_move()?;
    let is_new = before.balancer_move().is_none_or(|it| it.time != last.time);
    let (from, to) = (NodeId::new(last.from), NodeId::new(last.to));
    let is_replica = last.kind() == Some(MoveKind::Replica);
    let is_single = after.partition_epoch.get() == before.partition_epoch.get() + 1;
    if is_new {
        count(last, coverage);
    } else if before.running_move().is_none() || last.is_running {
        return None;
    } else if is_replica && !after.replicas.contains(&to) {
        coverage.count(Event::MoveCanceled);
    }
    // The target is an additional member of the ISR until the remaining members have verified their logs. So the
    // record that removes a failed, unverified member can also complete the move.
    let has_failed = |node: &NodeId| {
        before.isr.contains(&to)
            && !after.replicas.contains(&from)
            && after.replicas.contains(node)
            && !after.isr.contains(node)
            && !before.verified_replicas().contains(node)
    };
    if is_single
        && is_replica
        && after.isr.len() < before.isr.iter().filter(|node| **node != to && !has_failed(node)).count()
        && after.leader_recovery_state == before.leader_recovery_state
    {
        Some("a move made the ISR smaller")
    } else if !is_new {
        None
    } else if images.iter().all(|image| mode_of(image) != BalancerMode::Automatic.name()) {
        Some("a move started outside of automatic mode")
    } else if images.iter().all(|image| missing_brokers(image) > 1) {
        Some("a move started while several brokers were down")
    } else if is_single
        && is_replica
        && last.goal != BalancerMove::REPAIR_GOAL
        && racks(images[1], before, Some((from, to))) < racks(images[1], before, None)
    {
        Some("a move left a partition in fewer racks")
    } else {
        None
    }
}

fn count(started: &BalancerMove, coverage: &mut Coverage) {
    coverage.count(match started.kind() {
        Some(MoveKind::Leader) => Event::LeaderMoved,
        Some(MoveKind::Directory) => Event::DirectoryMoved,
        _ => Event::ReplicaMoved,
    });
    coverage.count_many(Event::ReplicaRepaired, u64::from(started.goal == BalancerMove::REPAIR_GOAL));
}

fn missing_brokers(image: &Image) -> usize {
    image.brokers().filter(|it| it.fenced && image.partition_count_on(it.id) > 0).count()
}

/// Returns the number of racks of a partition, after one replica is `replaced` by another.
fn racks(image: &Image, partition: &PartitionRegistration, replaced: Option<(NodeId, NodeId)>) -> usize {
    let replicas =
        partition.replicas.iter().map(|&node| replaced.filter(|it| it.0 == node).map_or(node, |it| it.1));
    BTreeSet::from_iter(replicas.filter_map(|node| Some(&image.broker(node)?.rack))).len()
}
