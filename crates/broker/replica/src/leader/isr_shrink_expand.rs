//! Shrinks and expands the ISR of a partition that this node leads.
//!
//! A timer tick removes lagging followers, and a fetch adds a follower that has caught up. Both are only
//! proposed to the controller with AlterPartition (KIP-497), and at most one proposal is pending at a time.

use std::collections::BTreeSet;

use model::{Millis, NodeId, is_planted};

use super::{
    AlterPartitionResult, FollowerProgress, IsrMember, IsrProposal, Leader, LeaderEffect, PendingIsrChange,
};

impl Leader {
    /// Proposes the current ISR, which makes the controller complete a reassignment that has caught up.
    pub fn confirm_isr(&mut self, effects: &mut Vec<LeaderEffect>) {
        if self.pending.is_none() {
            self.propose_isr(self.isr.clone(), effects);
        }
    }

    /// Proposes adding an eligible follower that has reached both the high watermark and the start of this
    /// leader epoch.
    pub(super) fn maybe_expand_isr(&mut self, from: NodeId, effects: &mut Vec<LeaderEffect>) {
        if self.pending.is_some() || self.isr.contains(&from) {
            return;
        }
        let required_end = self.high_watermark.max(self.epoch_start);
        let ready = |progress: &FollowerProgress| {
            progress.eligible && progress.end.is_some_and(|end| end >= required_end)
        };
        if self.followers.get(&from).is_some_and(ready) {
            let mut isr = self.isr.clone();
            isr.insert(from);
            self.propose_isr(isr, effects);
        }
    }

    /// Proposes removing the followers that have not caught up within `replica.lag.time.max.ms`.
    pub(super) fn maybe_shrink_isr(&mut self, now: Millis, effects: &mut Vec<LeaderEffect>) {
        if self.pending.is_some() {
            return;
        }
        let is_out_of_sync = |node: &NodeId| {
            self.followers.get(node).is_some_and(|progress| !self.is_caught_up(progress, now))
        };
        let isr: BTreeSet<NodeId> = self.isr.iter().copied().filter(|node| !is_out_of_sync(node)).collect();
        if isr.len() < self.isr.len() {
            self.propose_isr(isr, effects);
        }
    }

    fn propose_isr(&mut self, isr: BTreeSet<NodeId>, effects: &mut Vec<LeaderEffect>) {
        effects.push(LeaderEffect::ProposeIsr(self.proposal(&isr)));
        if is_planted!(IsrCountedBeforeCommitted) {
            self.isr = isr.clone();
        }
        self.pending = Some(PendingIsrChange { isr, needs_retry: false });
    }

    /// Sends the pending proposal again if its outcome is unknown.
    pub(super) fn retry_isr_change(&mut self, effects: &mut Vec<LeaderEffect>) {
        if let Some(pending) = self.pending.take_if(|pending| pending.needs_retry) {
            self.propose_isr(pending.isr, effects);
        }
    }

    fn proposal(&self, isr: &BTreeSet<NodeId>) -> IsrProposal {
        let broker_epoch = |node| self.followers.get(node).and_then(|progress| progress.broker_epoch);
        let members = isr.iter().map(|node| IsrMember { node: *node, broker_epoch: broker_epoch(node) });
        IsrProposal {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: members.collect(),
        }
    }

    /// Applies the result of an AlterPartition request.
    pub(super) fn on_alter_partition_result(&mut self, result: AlterPartitionResult) {
        match result {
            // An ISR without this node belongs to a later leader. The metadata will deliver that change.
            AlterPartitionResult::Committed { isr, .. } if !isr.contains(&self.node_id) => {}
            AlterPartitionResult::Committed { isr, partition_epoch }
                if partition_epoch > self.partition_epoch =>
            {
                self.partition_epoch = partition_epoch;
                self.isr = isr.into_iter().collect();
                self.pending = None;
            }
            // The metadata already delivered this state or a newer one. A proposal without a change gets no new epoch.
            AlterPartitionResult::Committed { .. } => {
                self.pending.take_if(|pending| pending.isr == self.isr);
            }
            AlterPartitionResult::Rejected => self.pending = None,
            AlterPartitionResult::Unknown => {
                if let Some(pending) = &mut self.pending {
                    pending.needs_retry = true;
                }
            }
        }
    }
}
