//! Moves replicas off disks that are above the threshold, to another disk of the same broker if one has space.

use super::input::Mobility;
use super::output::{Goal, Reason, UnmetGoal};
use super::planner::Planner;
use crate::assignment::{BrokerIdx, PartitionIdx};

/// Plans the relief of all disks, the fullest first.
pub fn relieve_disks(planner: &mut Planner<'_>) {
    let policy = planner.policy;
    let trigger =
        if policy.started.contains(&Goal::Disk) { policy.disk_relieved() } else { policy.disk_threshold };
    let mut full =
        Vec::from_iter((0..planner.disks.len()).filter(|&at| planner.disks[at].excess(trigger) > 0.0));
    full.sort_by(|&one, &other| {
        planner.disks[other].final_share().total_cmp(&planner.disks[one].final_share())
    });
    for disk in full {
        relieve(planner, disk);
        if planner.disks[disk].excess(policy.disk_threshold) > 0.0 {
            planner.unmet.push(UnmetGoal::Disk(disk));
        }
    }
}

/// Repeatedly moves the replica whose size is closest to the excess.
fn relieve(planner: &mut Planner<'_>, disk: usize) {
    let (policy, node) = (planner.policy, planner.disks[disk].node);
    let from = planner.cluster.layout.brokers.keys().position(|it| *it == node);
    let from = BrokerIdx(from.expect("the layout contains the broker of each disk"));
    let reason = Reason {
        source: planner.disks[disk].used_share(),
        reference: policy.disk_threshold,
        ..Reason::of(Goal::Disk)
    };
    let is_movable = |&index: &PartitionIdx| {
        planner.mobility(index) >= Mobility::Local
            && planner.bytes(index) > 0
            && planner.assignment.partition(index).replicas.contains(&from)
    };
    let partitions = planner.disks[disk].partitions.iter().copied().map(PartitionIdx).filter(is_movable);
    let mut sizes = Vec::from_iter(partitions.map(|index| (planner.bytes(index), index)));
    sizes.sort_unstable();
    while let excess @ 1.. = planner.disks[disk].excess(policy.disk_relieved()).ceil() as u64 {
        let above = sizes.partition_point(|(bytes, _)| *bytes < excess);
        let neighbors = above.saturating_sub(1)..sizes.len().min(above + 1);
        let Some(closest) = neighbors.min_by_key(|&at| sizes[at].0.abs_diff(excess)) else { return };
        let (_, index) = sizes.remove(closest);
        // Below the threshold, it is not worth bringing another disk close to it.
        let is_urgent = planner.disks[disk].excess(policy.disk_threshold) > 0.0;
        let limits = [
            policy.disk_comfortable(),
            if is_urgent { policy.disk_threshold } else { policy.disk_relieved() },
        ];
        if let Some((to, target)) =
            limits.into_iter().find_map(|limit| target(planner, index, (from, disk), limit))
        {
            planner.copy(index, (from, to), target, reason);
        }
    }
}

/// Returns a broker with a disk that stays below the share `limit`.
fn target(
    planner: &Planner<'_>,
    index: PartitionIdx,
    (from, source): (BrokerIdx, usize),
    limit: f64,
) -> Option<(BrokerIdx, usize)> {
    let own = planner.disk_for(index, from, limit).filter(|disk| *disk != source);
    own.map(|disk| (from, disk)).or_else(|| {
        let fits = |to| planner.disk_for(index, to, limit).filter(|_| planner.may_copy(index, (from, to)));
        planner.best_target(index, from, fits).filter(|_| planner.mobility(index) >= Mobility::Relief)
    })
}
