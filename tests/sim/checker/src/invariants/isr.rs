//! Invariants of the ISR: a leader uses the committed one, and the high watermark respects
//! `min.insync.replicas`.
//!
//! At the same partition epoch, the leader and the metadata have the same ISR, which is a subset of the
//! replicas. A leader that used an uncommitted ISR could acknowledge records that the next leader lacks. The
//! high watermark must not advance while the ISR is smaller than `min.insync.replicas`, capped at the
//! replication factor. A fenced broker never joins the ISR, except in ZooKeeper mode.

use std::collections::{BTreeMap, BTreeSet};

use model::{LeaderEpoch, NodeId, Offset, PartitionEpoch};

use super::{CheckContext, Rule};
use crate::view::{AssignmentView, NodeView, PartitionId, PartitionView, RoleView};

#[derive(Debug)]
struct CommittedIsr {
    isr: BTreeSet<NodeId>,
    replicas: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct LeaderSnapshot {
    epoch: Option<LeaderEpoch>,
    partition_epoch: Option<PartitionEpoch>,
    high_watermark: Offset,
    isr_size: usize,
    min_isr: usize,
}

#[derive(Debug, Default)]
pub(super) struct IsrChecker {
    committed: BTreeMap<(PartitionId, PartitionEpoch), CommittedIsr>,
    leaders: BTreeMap<(NodeId, PartitionId), LeaderSnapshot>,
}

impl IsrChecker {
    pub(super) fn observe(&mut self, view: &NodeView, ctx: &mut CheckContext) {
        for key in &view.changes.assignments {
            let Some(assignment) = view.metadata.assignments.get(key) else { continue };
            let version = (*key, assignment.partition_epoch);
            let set = CommittedIsr {
                isr: assignment.isr.iter().copied().collect(),
                replicas: assignment.replicas.iter().copied().collect(),
            };
            if !set.isr.is_subset(&set.replicas) {
                let description = format!(
                    "{}: the ISR {:?} is not a subset of the replicas {:?}",
                    assignment.name,
                    ids(&set.isr),
                    ids(&set.replicas)
                );
                ctx.report(Rule::IsrIsCommitted, Some(*key), description);
            }
            if !view.metadata.is_from_zookeeper {
                self.check_joiners(*key, assignment, view, ctx);
            }
            self.committed.entry(version).or_insert(set);
        }
        for key in &view.changes.partitions {
            match view.partitions.get(key).filter(|replica| replica.role == RoleView::Leader) {
                Some(replica) => self.check_leader(view.node, *key, replica, ctx),
                None => drop(self.leaders.remove(&(view.node, *key))),
            }
        }
    }

    /// Checks that no fenced broker joins the ISR (KIP-841). This needs the previous partition epoch, so it
    /// is skipped if that was not observed.
    fn check_joiners(
        &self,
        key: PartitionId,
        assignment: &AssignmentView,
        view: &NodeView,
        ctx: &mut CheckContext,
    ) {
        let before = assignment.partition_epoch.get().checked_sub(1).map(PartitionEpoch::new);
        let Some(before) = before.and_then(|before| self.committed.get(&(key, before))) else { return };
        for joiner in assignment.isr.iter().filter(|node| !before.isr.contains(node)) {
            let broker = view.metadata.brokers.get(joiner);
            let led_alone = assignment.isr.len() == 1;
            if !led_alone && broker.is_none_or(|broker| broker.fenced) {
                let description = format!("{}: the fenced node {joiner} joined the ISR", assignment.name);
                ctx.report(Rule::IsrIsCommitted, Some(key), description);
            }
        }
    }

    fn check_leader(
        &mut self,
        node: NodeId,
        key: PartitionId,
        replica: &PartitionView,
        ctx: &mut CheckContext,
    ) {
        let isr: BTreeSet<NodeId> = replica.isr.iter().copied().collect();
        let set = replica.partition_epoch.and_then(|epoch| self.committed.get(&(key, epoch)));
        if let Some(set) = set.filter(|set| set.isr != isr) {
            let epoch = replica.partition_epoch.unwrap_or_default();
            let description = format!(
                "{}: the leader's ISR is {:?} at partition epoch {epoch}, but the committed one is {:?}",
                replica.name,
                ids(&isr),
                ids(&set.isr)
            );
            ctx.report(Rule::IsrIsCommitted, Some(key), description);
        }
        let min = set.map_or(replica.min_isr, |set| replica.min_isr.min(set.replicas.len()));
        let current = LeaderSnapshot {
            epoch: replica.leader_epoch,
            partition_epoch: replica.partition_epoch,
            high_watermark: replica.high_watermark,
            isr_size: isr.len(),
            min_isr: min,
        };
        let Some(previous) = self
            .leaders
            .insert((node, key), current)
            .filter(|previous| previous.epoch == replica.leader_epoch)
        else {
            return;
        };
        // The ISR may have shrunk in the same step, after the high watermark advanced. If the step applied
        // several changes, it may also have expanded before it shrank.
        let max_isr_size = previous.isr_size.max(isr.len());
        // Likewise, the minimum may have been raised.
        let min = min.min(previous.min_isr);
        let steps = |epoch: Option<PartitionEpoch>| epoch.map_or(0, PartitionEpoch::get);
        let skipped_epochs = steps(replica.partition_epoch) > steps(previous.partition_epoch) + 1;
        if replica.high_watermark > previous.high_watermark && max_isr_size < min && !skipped_epochs {
            let description = format!(
                "{}: the high watermark advanced from {} to {} with an ISR of {max_isr_size}, but the minimum is \
                 {min}",
                replica.name, previous.high_watermark, replica.high_watermark
            );
            ctx.report(Rule::MinIsrRespected, Some(key), description);
        }
    }

    pub(super) fn restarted(&mut self, node: NodeId) {
        self.leaders.retain(|(owner, _), _| *owner != node);
    }
}

fn ids(nodes: &BTreeSet<NodeId>) -> Vec<i32> {
    nodes.iter().map(|node| node.get()).collect()
}
