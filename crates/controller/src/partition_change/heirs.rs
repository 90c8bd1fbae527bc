//! Who leads once nobody has all that was committed for certain.
//!
//! The heirs stand in Kafka's `LastKnownElr`, and only the first of them may lead: who led last, then whoever restarted
//! without proof that it kept all, as long as nothing was committed since. A replica that lost its log inherits nothing
//! while there is another one, however far behind: that would follow it, and delete all that it has.

use model::NodeId;

use super::PartitionChange;

/// What a replica has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Whatever was not flushed, perhaps: it cannot prove how its last run ended.
    Tail,
    /// Its directory, and its broker does not say whether the new one has a copy.
    Directory,
    /// Its log: it begins empty.
    Log,
}

impl PartitionChange<'_> {
    /// The heirs after the change, the best first. `elr` is who is eligible then; `serves` says who could lead now.
    pub(super) fn heirs(&self, elr: &[NodeId], serves: &dyn Fn(NodeId) -> bool) -> Vec<NodeId> {
        let mut heirs = self.before.last_known_elr.to_vec();
        let Some((node, loss)) = self.loss.filter(|_| self.rules.elr_enabled) else { return heirs };
        if self.isr.len() < self.rules.min_insync_replicas {
            if self.before.isr.contains(&node) || self.before.elr.contains(&node) {
                self.promote(&mut heirs, node);
            }
            if loss == Loss::Log {
                // All others are noted now. When the next of them loses its log, this one comes behind them.
                heirs.retain(|&heir| heir != node);
                self.isr.iter().chain(elr).rev().for_each(|&sure| self.promote(&mut heirs, sure));
                let mut behind = self.others(node, serves);
                behind.retain(|other| !heirs.contains(other));
                heirs.extend(behind.into_iter().chain([node]));
            }
        }
        // Where nobody else is known to have more, an empty log is better than none.
        if loss != Loss::Tail && self.isr.iter().chain(elr).chain(&heirs).any(|&other| other != node) {
            heirs.retain(|&heir| heir != node);
        }
        heirs
    }

    /// Without eligible leader replicas there are no heirs, and only the in-sync set can say who is waited for. Takes it
    /// from a replica that was alone in it and lost its log; says who is to lead instead.
    pub(super) fn pass_on(&mut self, serves: &dyn Fn(NodeId) -> bool) -> Option<NodeId> {
        let (node, Loss::Log) = self.loss? else { return None };
        if self.rules.elr_enabled || *self.before.isr != [node] {
            return None;
        }
        let heir = *self.others(node, serves).first()?;
        self.isr = if serves(heir) { Vec::new() } else { vec![heir] };
        Some(heir)
    }

    /// Whether `node` may have none of its records left.
    pub(super) fn is_remade(&self, node: NodeId) -> bool {
        self.loss.is_some_and(|(lost, loss)| lost == node && loss != Loss::Tail)
    }

    /// Puts a replica that had all that was committed before all heirs but the last leader.
    fn promote(&self, heirs: &mut Vec<NodeId>, node: NodeId) {
        let last_leader = self.before.last_known_elr.first().filter(|_| self.before.leader.is_none());
        heirs.retain(|&heir| heir != node);
        heirs.insert(usize::from(last_leader.is_some() && heirs.first() == last_leader), node);
    }

    /// The replicas but `node`: those that have only begun to copy last, those that are there first.
    fn others(&self, node: NodeId, serves: &dyn Fn(NodeId) -> bool) -> Vec<NodeId> {
        let mut others: Vec<NodeId> = self.replicas.iter().copied().filter(|&other| other != node).collect();
        others.sort_by_key(|&other| (self.adding.contains(&other), !serves(other)));
        others
    }
}
