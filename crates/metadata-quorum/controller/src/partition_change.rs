//! Builds the record for a change to a partition, like Kafka's `PartitionChangeBuilder`.
//!
//! Every partition change goes through here: broker fencing, ISR changes, reassignments and elections. The
//! steps are always the same: complete a reassignment that has caught up, update the eligible leader replicas
//! (ELR, KIP-966), elect a leader, and write only the fields that changed.
//!
//! Two rules ensure safety. Without ELR, the ISR never becomes empty: its last member stays in it even when
//! it is down, because it is the only replica with every committed record. With ELR, the ISR may become
//! empty, and the ELR tracks those replicas. When both are empty, the [last known ELR](last_known_elr)
//! says which replica to wait for. An unconfirmed replica is no clean choice until [`crate::unclean_recovery`] has
//! compared its log.
//!
//! Replay bumps the partition epoch for every record, and the leader epoch if the record sets a leader.

mod last_known_elr;

use std::collections::BTreeMap;

use metadata::{LeaderRecoveryState, PartitionRegistration};
use model::{DirectoryId, NodeId, PartitionIndex, TopicId};
use record_schemas::metadata::{PartitionChangeRecord, PartitionRestore};

use crate::elect::{Candidates, ElectionResult, ElectionType, elect};
pub use crate::partition_change::last_known_elr::DataLoss;

/// The leader value for a partition without a leader.
const NO_LEADER: i32 = -1;
/// The leader value that leaves the leader and the leader epoch unchanged.
const NO_LEADER_CHANGE: i32 = -2;

/// The settings that apply to a partition change.
#[derive(Clone, Debug)]
pub struct PartitionChangeConfig {
    /// `min.insync.replicas`, capped at the replication factor.
    pub min_insync_replicas: usize,
    /// Whether eligible leader replicas are enabled (KIP-966).
    pub elr_enabled: bool,
    /// The degraded replicas.
    pub degraded: Vec<NodeId>,
    /// The replicas whose brokers verify them for a reassignment. Kafka and releases before 0.5 do not.
    pub verifiable: Vec<NodeId>,
}

/// The target state of a partition, from which a change record is built.
#[derive(Clone, Debug)]
pub struct PartitionChangeBuilder<'a> {
    before: &'a PartitionRegistration,
    rules: PartitionChangeConfig,
    /// The target ISR.
    pub isr: Vec<NodeId>,
    /// The target replicas.
    pub replicas: Vec<NodeId>,
    /// The replicas to remove.
    pub removing: Vec<NodeId>,
    /// The replicas to add.
    pub adding: Vec<NodeId>,
    /// The damaged replicas.
    pub damaged: Vec<NodeId>,
    /// The replicas that are verified for the reassignment that was in progress before this change.
    pub verified: Vec<NodeId>,
    /// Whether the leader is still recovering from an unclean election, or the last complete log is lost.
    pub recovering: bool,
    /// A broker whose replica has lost data and must leave the ELR.
    pub loss: Option<(NodeId, DataLoss)>,
    /// The replicas that may lead only after a comparison of the logs.
    pub unconfirmed: Vec<NodeId>,
    /// The type of election to run.
    pub election: ElectionType,
    /// The changed directory assignments.
    pub directories: BTreeMap<NodeId, DirectoryId>,
}

impl<'a> PartitionChangeBuilder<'a> {
    /// Creates a builder whose target is the current state. Building it may still elect a leader.
    pub fn new(before: &'a PartitionRegistration, rules: PartitionChangeConfig) -> Self {
        Self {
            before,
            rules,
            isr: before.isr.to_vec(),
            replicas: before.replicas.to_vec(),
            removing: before.removing.to_vec(),
            adding: before.adding.to_vec(),
            damaged: before.damaged_replicas().to_vec(),
            verified: before.verified_replicas().to_vec(),
            recovering: is_recovering(before),
            loss: None,
            unconfirmed: before.unconfirmed().to_vec(),
            election: ElectionType::Online,
            directories: BTreeMap::new(),
        }
    }

    /// Builds the change record, or returns `None` if nothing changes. A replica can be elected only if
    /// `acceptable` is true for its broker and directory. New replicas are assigned to `default_dir`.
    pub fn build(
        mut self,
        (topic, partition): (TopicId, PartitionIndex),
        acceptable: impl Fn(NodeId, DirectoryId) -> bool,
        default_dir: impl Fn(NodeId) -> DirectoryId,
    ) -> Option<PartitionChangeRecord> {
        self.complete_reassignment();
        self.update_unconfirmed();
        let before = self.before;
        let can_lead = |node| before.directory(node).is_some_and(|dir| acceptable(node, dir));
        let is_replaced = self.replace_lost_isr(&can_lead);
        let awaits_logs = pending_restore(before).is_some();
        // Without ELR, the ISR member of an offline partition is not known to be complete while it is recovering.
        let is_isr_unproven = is_replaced
            || awaits_logs
            || (!self.rules.elr_enabled && self.recovering && before.leader.is_none());
        let mut elr = self.target_elr();
        let last_known_elr = self.target_last_known_elr(&elr, &can_lead);
        let directory = |node| self.directory(node).unwrap_or_else(|| default_dir(node));
        let last_known = last_known_elr.iter().copied().find(|last_known| self.replicas.contains(last_known));
        // A leader that fails in this very change takes precedence over the last known ELR, so wait for it to
        // return.
        let last_known = last_known.filter(|_| before.leader.is_none_or(|leader| self.is_recreated(leader)));
        let isr = &self.confirmed(if is_isr_unproven { &[] } else { &self.isr });
        let (replicas, degraded, damaged) = (&self.replicas, &self.rules.degraded, &self.damaged);
        let eligible = &self.confirmed(if awaits_logs { &[] } else { &elr });
        let candidates =
            Candidates { replicas, isr, elr: eligible, leader: before.leader, last_known, degraded, damaged };
        let elected = elect(&candidates, self.election, |node| acceptable(node, directory(node)));
        let leader_changes = elected.leader != self.before.leader;
        let unclean = leader_changes && elected.unclean;
        if let Some(leader) = elected.leader.filter(|_| leader_changes) {
            if elr.contains(&leader) || unclean {
                self.isr = vec![leader];
                elr.retain(|&node| node != leader);
            }
            self.recovering |= unclean;
        }
        if unclean {
            // The new leader may be the last replica that a reassignment waited for.
            self.complete_reassignment();
        }
        // The last known ELR may now start with a replica that was never complete, so all logs must be compared.
        let has_lost_log =
            self.rules.elr_enabled && self.loss.is_some_and(|(node, _)| self.is_recreated(node));
        self.recovering |= has_lost_log && self.isr.is_empty() && elr.is_empty() && self.replicas.len() > 1;
        self.assert_safe(elected, &elr);
        // A leader from the ELR may meet the min ISR alone, and then commits records that the other members lack.
        if unclean || self.isr.len() >= self.rules.min_insync_replicas {
            elr.clear();
        }
        let no_op =
            PartitionChangeRecord { partition_id: partition.get(), topic_id: topic, ..Default::default() };
        let mut record = no_op.clone();
        record.leader = self.leader_field(elected, leader_changes);
        self.write_isr(&mut record, &elr, unclean);
        self.write_last_known_elr(&mut record, &elr, last_known_elr);
        self.write_unconfirmed(&mut record, elected);
        self.write_assignment(&mut record, default_dir);
        if self.recovering != is_recovering(self.before) {
            record.leader_recovery_state = i8::from(self.recovering);
        }
        (record != no_op).then_some(record)
    }

    /// Updates the unconfirmed replicas before the election.
    fn update_unconfirmed(&mut self) {
        let mut nodes = std::mem::take(&mut self.unconfirmed);
        // Without ELR, nothing else records which replicas the last ISR member can be compared with.
        if !self.rules.elr_enabled && (1..self.rules.min_insync_replicas).contains(&self.isr.len()) {
            nodes.extend(self.before.isr.iter().filter(|node| !self.isr.contains(node)));
        }
        nodes.retain(|node| {
            let has_caught_up = self.before.leader.is_some() && self.isr.contains(node);
            self.replicas.len() > 1
                && self.replicas.contains(node)
                && !has_caught_up
                && !self.is_recreated(*node)
        });
        nodes.sort_unstable();
        nodes.dedup();
        self.unconfirmed = nodes;
    }

    fn confirmed(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.iter().copied().filter(|node| !self.unconfirmed.contains(node)).collect()
    }

    /// Like the ELR, the list ends once a leader can commit records without its members.
    fn write_unconfirmed(&self, record: &mut PartitionChangeRecord, elected: ElectionResult) {
        let can_commit = elected.leader.is_some() && self.isr.len() >= self.rules.min_insync_replicas;
        let nodes: &[NodeId] = if can_commit || elected.unclean { &[] } else { &self.unconfirmed };
        record.unconfirmed_replicas = (nodes != self.before.unconfirmed()).then(|| ids(nodes));
    }

    /// Asserts that, except in an unclean election, the leader has every committed record.
    fn assert_safe(&self, elected: ElectionResult, elr: &[NodeId]) {
        let has_committed = |node: &NodeId| self.isr.contains(node) || elr.contains(node);
        assert!(
            elected.unclean || elected.leader.iter().all(has_committed),
            "the leader may be missing committed records: {self:?}"
        );
    }

    /// Completes the reassignment if all adding replicas are in the ISR and the new ISR is not empty. No replica is
    /// removed while a remaining one is damaged, or is in the ISR and unverified, because a repair may need it.
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let remains = |node: &&NodeId| !self.removing.contains(node);
        let isr: Vec<NodeId> = self.isr.iter().filter(remains).copied().collect();
        let replicas: Vec<NodeId> = self.replicas.iter().filter(remains).copied().collect();
        let caught_up = self.adding.iter().all(|node| isr.contains(node));
        // When the replication factor decreases, all remaining replicas must be in sync before the others are
        // removed.
        let shrinks = self.adding.len() < self.removing.len();
        let all_in_sync = !shrinks || replicas.iter().all(|node| isr.contains(node));
        let is_same = *self.adding == *self.before.adding && *self.removing == *self.before.removing;
        let verified: &[NodeId] = if is_same { &self.verified } else { &[] };
        let is_unverified = |node: &NodeId| self.rules.verifiable.contains(node) && !verified.contains(node);
        let may_need_repair = !self.removing.is_empty()
            && (replicas.iter().any(|node| self.damaged.contains(node)) || isr.iter().any(is_unverified));
        if isr.is_empty() || replicas.is_empty() || !caught_up || !all_in_sync || may_need_repair {
            return;
        }
        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// Returns the ELR after the ISR change and before the election.
    fn target_elr(&self) -> Vec<NodeId> {
        if !self.rules.elr_enabled || self.isr.len() >= self.rules.min_insync_replicas {
            return Vec::new();
        }
        // The high watermark cannot advance below the min ISR, so former ISR members have every committed
        // record.
        let mut elr: Vec<NodeId> = self.before.elr.iter().chain(&self.before.isr).copied().collect();
        // A replica that this change removes can no longer be elected.
        elr.retain(|node| self.replicas.contains(node));
        elr.retain(|node| !self.isr.contains(node) && self.loss.is_none_or(|(lost, _)| lost != *node));
        elr.sort_unstable();
        elr.dedup();
        elr
    }

    /// Returns the directory of the replica on `node` after the change, or `None` for a new replica.
    fn directory(&self, node: NodeId) -> Option<DirectoryId> {
        self.directories.get(&node).copied().or_else(|| self.before.directory(node))
    }

    /// Returns the record's leader field. Removing a replica bumps the leader epoch even if the leader is
    /// unchanged, so that the removed replica notices. A restored partition keeps its epoch until it has a leader.
    fn leader_field(&self, elected: ElectionResult, leader_changes: bool) -> i32 {
        let replica_leaves = self.before.replicas.iter().any(|node| !self.replicas.contains(node));
        if leader_changes {
            elected.leader.map_or(NO_LEADER, NodeId::get)
        } else if replica_leaves && self.before.leaderless_restore().is_none() {
            self.before.leader.map_or(NO_LEADER, NodeId::get)
        } else {
            NO_LEADER_CHANGE
        }
    }

    fn write_isr(&self, record: &mut PartitionChangeRecord, elr: &[NodeId], unclean: bool) {
        let is_valid_isr = !self.isr.is_empty() || self.rules.elr_enabled;
        if unclean || (is_valid_isr && *self.isr != *self.before.isr) {
            record.isr = Some(ids(&self.isr));
        }
        if *elr != *self.before.elr {
            record.eligible_leader_replicas = Some(ids(elr));
        }
    }

    /// Updates the last known ELR. The previous leader goes first when the partition goes offline. The list
    /// is cleared once the ISR reaches the min ISR. Until then it is retained, because the new leader may
    /// also fail and lose its disk while other replicas still have the committed records.
    fn write_last_known_elr(
        &self,
        record: &mut PartitionChangeRecord,
        elr: &[NodeId],
        mut last_known_elr: Vec<NodeId>,
    ) {
        if !self.rules.elr_enabled {
            return;
        }
        match (record.leader, self.before.leader) {
            (NO_LEADER, Some(leader)) if !self.is_recreated(leader) => {
                last_known_elr.retain(|node| *node != leader);
                last_known_elr.insert(0, leader);
            }
            (0.., _) | (NO_LEADER_CHANGE, Some(_)) if self.isr.len() >= self.rules.min_insync_replicas => {
                last_known_elr.clear();
            }
            (0.., _) => last_known_elr.retain(|node| !self.isr.contains(node) && !elr.contains(node)),
            _ => {}
        }
        if *last_known_elr != *self.before.last_known_elr {
            record.last_known_elr = Some(ids(&last_known_elr));
        }
    }

    fn write_assignment(
        &self,
        record: &mut PartitionChangeRecord,
        default_dir: impl Fn(NodeId) -> DirectoryId,
    ) {
        let before = self.before;
        let directory = |node: &NodeId| self.directory(*node).unwrap_or_else(|| default_dir(*node));
        if !self.directories.is_empty() || *self.replicas != *before.replicas {
            let directories: Vec<DirectoryId> = self.replicas.iter().map(directory).collect();
            record.directories = (*directories != *before.directories).then_some(directories);
        }
        let if_changed = |after: &[NodeId], before: &[NodeId]| (after != before).then(|| ids(after));
        record.replicas = if_changed(&self.replicas, &before.replicas);
        record.removing_replicas = if_changed(&self.removing, &before.removing);
        record.adding_replicas = if_changed(&self.adding, &before.adding);
        record.damaged_replicas = if_changed(&self.damaged, before.damaged_replicas());
        record.verified_replicas = if_changed(&self.verified, before.verified_replicas());
    }
}

pub(crate) fn is_recovering(partition: &PartitionRegistration) -> bool {
    partition.leader_recovery_state == LeaderRecoveryState::Recovering
}

/// Returns the partition's restore, if its first leader is still to be elected by the logs. Release 0.4 stores no end offset.
pub(crate) fn pending_restore(partition: &PartitionRegistration) -> Option<&PartitionRestore> {
    partition.leaderless_restore().filter(|it| it.end_offset != 0 && is_recovering(partition))
}

/// Returns the change that leaves only the `holders` of restored records eligible, and elects the first one.
pub(crate) fn restored_change(
    (topic_id, index): (TopicId, PartitionIndex),
    partition: &PartitionRegistration,
    holders: &[NodeId],
    restore: PartitionRestore,
) -> PartitionChangeRecord {
    let cleared = |list: &[NodeId]| (!list.is_empty()).then(Vec::new);
    PartitionChangeRecord {
        partition_id: index.get(),
        topic_id,
        leader: holders[0].get(),
        isr: Some(ids(holders)),
        eligible_leader_replicas: cleared(&partition.elr),
        last_known_elr: cleared(&partition.last_known_elr),
        unconfirmed_replicas: cleared(partition.unconfirmed()),
        restore: Some(restore),
        ..PartitionChangeRecord::default()
    }
}

/// Converts node ids to their record representation.
pub fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.get()).collect()
}

#[cfg(test)]
mod tests;
