//! The last known ELR: the replica to wait for when the ISR and the ELR are both empty.
//!
//! Kafka's `LastKnownElr` field holds an ordered list of candidates. The last leader comes first, followed by
//! replicas that restarted uncleanly with no commits since. Once the first is available,
//! [`crate::unclean_recovery`] compares the logs and elects a leader.
//!
//! A replica that lost its log is not a candidate while any other replica is, however far behind. That
//! replica would otherwise follow the empty leader and truncate its whole log. Brokers report their logs when
//! they register, because a shutdown marker says nothing about what happened to the files afterwards.

use model::NodeId;

use super::PartitionChangeBuilder;

/// The extent of a replica's data loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataLoss {
    /// Unflushed records may be lost, because the broker cannot prove a clean shutdown.
    Tail,
    /// The log may be an old copy, such as one from a backup, so any number of records may be lost.
    Outdated,
    /// The replica's directory was lost, and the broker did not report a copy in the new one.
    Directory,
    /// The log is missing, so the replica starts empty.
    Log,
}

impl PartitionChangeBuilder<'_> {
    /// Returns the last known ELR after the change, best candidate first. `elr` is the new ELR, and
    /// `can_lead` tells which replicas are available now.
    pub(super) fn target_last_known_elr(
        &self,
        elr: &[NodeId],
        can_lead: &dyn Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let mut candidates = self.before.last_known_elr.to_vec();
        let Some((node, loss)) = self.loss.filter(|_| self.rules.elr_enabled) else { return candidates };
        if self.isr.len() < self.rules.min_insync_replicas {
            if self.before.isr.contains(&node) || self.before.elr.contains(&node) {
                self.promote(&mut candidates, node);
            }
            if loss == DataLoss::Log {
                // List all other replicas now, so that the next one to lose its log is ranked after this one.
                candidates.retain(|&candidate| candidate != node);
                self.isr
                    .iter()
                    .chain(elr)
                    .rev()
                    .for_each(|&complete| self.promote(&mut candidates, complete));
                let mut lagging = self.other_replicas(node, can_lead);
                lagging.retain(|other| !candidates.contains(other));
                candidates.extend(lagging.into_iter().chain([node]));
            }
        }
        if loss == DataLoss::Outdated {
            // It may have the best log or the worst. Without a candidate, the election waits for all replicas.
            if candidates.first() == Some(&node) && self.replicas.len() > 1 {
                candidates.clear();
            }
            return candidates;
        }
        // Drop the empty replica unless it is the only candidate, since an empty log is better than an
        // offline partition.
        if loss != DataLoss::Tail && self.isr.iter().chain(elr).chain(&candidates).any(|&other| other != node)
        {
            candidates.retain(|&candidate| candidate != node);
        }
        candidates
    }

    /// Without ELR, only the ISR can record which replica to wait for. If its sole member lost its log, or all its
    /// members are removed, puts another replica in their place and marks it as recovering. A sole member with an old
    /// copy or a recreated log is marked too, so that the logs are compared. Returns whether the ISR was marked.
    pub(super) fn replace_lost_isr(&mut self, can_lead: &dyn Fn(NodeId) -> bool) -> bool {
        let Some(&member) = self.before.isr.first().filter(|_| !self.rules.elr_enabled) else { return false };
        let has_lost = |loss| self.before.isr.len() == 1 && self.loss == Some((member, loss));
        if has_lost(DataLoss::Directory) && self.before.leader.is_none() {
            self.recovering = true;
            return true;
        }
        let (is_emptied, is_outdated) = (has_lost(DataLoss::Log), has_lost(DataLoss::Outdated));
        let is_removed = self.isr.is_empty() && !self.before.isr.iter().any(|it| self.replicas.contains(it));
        if !is_emptied && !is_outdated && !is_removed {
            return false;
        }
        let Some(&candidate) = self.other_replicas(member, can_lead).first() else { return false };
        (self.isr, self.recovering) = (vec![if is_outdated { member } else { candidate }], true);
        true
    }

    /// Whether the replica on `node` may have lost all its records.
    pub(super) fn is_recreated(&self, node: NodeId) -> bool {
        self.loss.is_some_and(|(lost, loss)| lost == node && loss != DataLoss::Tail)
    }

    /// Moves a replica that had every committed record ahead of all candidates except the last leader.
    fn promote(&self, candidates: &mut Vec<NodeId>, node: NodeId) {
        let last_leader = self.before.last_known_elr.first().filter(|_| self.before.leader.is_none());
        candidates.retain(|&candidate| candidate != node);
        candidates.insert(usize::from(last_leader.is_some() && candidates.first() == last_leader), node);
    }

    /// Returns the replicas other than `node`. Available ones come first, and those that a reassignment is
    /// adding come last.
    fn other_replicas(&self, node: NodeId, can_lead: &dyn Fn(NodeId) -> bool) -> Vec<NodeId> {
        let mut replicas: Vec<NodeId> =
            self.replicas.iter().copied().filter(|&other| other != node).collect();
        replicas.sort_by_key(|&other| (self.adding.contains(&other), !can_lead(other)));
        replicas
    }
}
