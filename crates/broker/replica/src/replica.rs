//! The role of this node's replica, and its transitions on metadata updates.
//!
//! Updates arrive in order, but may repeat (a snapshot repeats earlier records). An update with a stale epoch
//! is ignored.

use model::{LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch};

use crate::assignment::PartitionAssignment;
use crate::follower::Follower;
use crate::leader::{Leader, LeaderEffect, LeaderOptions};

/// This node's role for the partition.
#[derive(Debug)]
pub enum ReplicaRole {
    /// Accepts writes and serves follower fetches.
    Leader(Box<Leader>),
    /// Replicates the leader's log.
    Follower(Follower),
    /// The partition has no leader, or this node is not an assigned replica.
    Offline,
}

/// The action that a metadata update requires of the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleTransition {
    /// The update is a duplicate or stale, or does not affect the role.
    None,
    /// Become leader: stop fetching, and start the epoch at the log end offset.
    BecomeLeader {
        /// The new leader epoch.
        epoch: LeaderEpoch,
    },
    /// Remain leader in the same epoch. The ISR or the replicas changed.
    RemainLeader,
    /// Become follower: fetch from this leader.
    BecomeFollower {
        /// The node to fetch from.
        leader: NodeId,
        /// The leader epoch to send in each fetch.
        epoch: LeaderEpoch,
    },
    /// Stop fetching and reject client requests until there is a leader.
    Stop,
}

/// One node's replica of one partition.
#[derive(Debug)]
pub struct Replica {
    node_id: NodeId,
    leader_epoch: Option<LeaderEpoch>,
    partition_epoch: Option<PartitionEpoch>,
    high_watermark: Offset,
    role: ReplicaRole,
}

impl Replica {
    /// Creates an offline replica. `high_watermark` is the checkpointed value, already clamped to the log's
    /// offset range.
    pub fn new(node_id: NodeId, high_watermark: Offset) -> Self {
        Self {
            node_id,
            leader_epoch: None,
            partition_epoch: None,
            high_watermark,
            role: ReplicaRole::Offline,
        }
    }

    /// Applies a metadata update. `log_end` is the current log end offset.
    pub fn assign(
        &mut self,
        now: Millis,
        assignment: &PartitionAssignment,
        log_end: Offset,
        options: LeaderOptions,
        effects: &mut Vec<LeaderEffect>,
    ) -> RoleTransition {
        if self.is_stale(assignment) {
            return RoleTransition::None;
        }
        let same_epoch = self.leader_epoch == Some(assignment.leader_epoch);
        self.high_watermark = self.high_watermark().min(log_end);
        self.leader_epoch = Some(assignment.leader_epoch);
        self.partition_epoch = Some(assignment.partition_epoch);
        match (assignment.leader, &mut self.role) {
            (Some(leader), ReplicaRole::Leader(state)) if leader == self.node_id && same_epoch => {
                state.assign(now, assignment, effects);
                RoleTransition::RemainLeader
            }
            (Some(leader), _) if leader == self.node_id => {
                let mut state = Box::new(Leader::new(
                    self.node_id,
                    now,
                    assignment,
                    log_end,
                    self.high_watermark,
                    options,
                ));
                state.maybe_advance_high_watermark(now, effects);
                self.role = ReplicaRole::Leader(state);
                RoleTransition::BecomeLeader { epoch: assignment.leader_epoch }
            }
            (Some(leader), ReplicaRole::Follower(state)) if same_epoch && state.leader() == leader => {
                RoleTransition::None
            }
            (Some(leader), _) if assignment.replicas.contains(&self.node_id) => {
                let epoch = assignment.leader_epoch;
                self.role = ReplicaRole::Follower(Follower::new(leader, epoch, self.high_watermark));
                RoleTransition::BecomeFollower { leader, epoch }
            }
            _ => self.go_offline(),
        }
    }

    /// Takes the replica offline, because its log failed or the partition moved off this node.
    pub fn go_offline(&mut self) -> RoleTransition {
        self.high_watermark = self.high_watermark();
        self.role = ReplicaRole::Offline;
        RoleTransition::Stop
    }

    /// Returns the current role.
    pub fn role(&self) -> &ReplicaRole {
        &self.role
    }

    /// Returns the leader state, if this node is the leader.
    pub fn leader_mut(&mut self) -> Option<&mut Leader> {
        if let ReplicaRole::Leader(leader) = &mut self.role { Some(leader) } else { None }
    }

    /// Returns the follower state, if this node is a follower.
    pub fn follower_mut(&mut self) -> Option<&mut Follower> {
        if let ReplicaRole::Follower(follower) = &mut self.role { Some(follower) } else { None }
    }

    /// Returns the latest leader epoch in the metadata.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.leader_epoch
    }

    /// Returns the latest known partition epoch. A leader may receive it in an AlterPartition response before
    /// the metadata has it.
    pub fn partition_epoch(&self) -> Option<PartitionEpoch> {
        match &self.role {
            ReplicaRole::Leader(leader) => Some(leader.partition_epoch()),
            ReplicaRole::Follower(_) | ReplicaRole::Offline => self.partition_epoch,
        }
    }

    /// Returns this node's high watermark.
    pub fn high_watermark(&self) -> Offset {
        match &self.role {
            ReplicaRole::Leader(leader) => leader.high_watermark(),
            ReplicaRole::Follower(follower) => follower.high_watermark(),
            ReplicaRole::Offline => self.high_watermark,
        }
    }

    fn is_stale(&self, assignment: &PartitionAssignment) -> bool {
        let older =
            |current: Option<LeaderEpoch>| current.is_some_and(|current| assignment.leader_epoch < current);
        let is_applied = |current: Option<PartitionEpoch>| {
            current.is_some_and(|current| assignment.partition_epoch <= current)
        };
        let is_offline = matches!(self.role, ReplicaRole::Offline);
        older(self.leader_epoch) || (is_applied(self.partition_epoch) && !is_offline)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch};

    use super::{PartitionAssignment, Replica, RoleTransition};
    use crate::leader::LeaderOptions;

    const OPTIONS: LeaderOptions =
        LeaderOptions { lag_max: Duration::from_secs(30), min_isr: 1, waits_for_sync: false };

    fn assignment(leader: i32, leader_epoch: i32, partition_epoch: i32) -> PartitionAssignment {
        let nodes = || [1, 2, 3].map(NodeId::new).to_vec();
        PartitionAssignment {
            replicas: nodes(),
            isr: nodes(),
            leader: NodeId::from_wire(leader),
            leader_epoch: LeaderEpoch::new(leader_epoch),
            partition_epoch: PartitionEpoch::new(partition_epoch),
        }
    }

    /// Applies each (leader, leader epoch, partition epoch) to node 1 and checks the transitions.
    fn check(steps: &[(i32, i32, i32)], outcome: &[&str]) {
        let mut replica = Replica::new(NodeId::new(1), Offset::ZERO);
        let actual: Vec<String> = steps
            .iter()
            .map(|&(leader, leader_epoch, partition_epoch)| {
                let state = assignment(leader, leader_epoch, partition_epoch);
                let mut effects = Vec::new();
                match replica.assign(Millis::new(0), &state, Offset::ZERO, OPTIONS, &mut effects) {
                    RoleTransition::None => "nothing".to_owned(),
                    RoleTransition::BecomeLeader { epoch } => format!("lead in {epoch}"),
                    RoleTransition::RemainLeader => "still leading".to_owned(),
                    RoleTransition::BecomeFollower { leader, epoch } => format!("follow {leader} in {epoch}"),
                    RoleTransition::Stop => "stop".to_owned(),
                }
            })
            .collect();
        assert_eq!(actual, outcome);
    }

    #[test]
    fn role_follows_metadata() {
        check(
            &[(1, 0, 0), (2, 1, 1), (-1, 2, 2), (1, 3, 3)],
            &["lead in 0", "follow 2 in 1", "stop", "lead in 3"],
        );
    }

    #[test]
    fn isr_change_does_not_change_role() {
        check(&[(1, 0, 0), (1, 0, 1)], &["lead in 0", "still leading"]);
    }

    #[test]
    fn duplicate_or_stale_update_is_ignored() {
        check(&[(2, 4, 7), (2, 4, 7), (1, 3, 6)], &["follow 2 in 4", "nothing", "nothing"]);
    }

    #[test]
    fn reelected_leader_starts_new_epoch() {
        check(&[(1, 0, 0), (1, 1, 1)], &["lead in 0", "lead in 1"]);
    }

    #[test]
    fn non_replica_stays_offline() {
        let mut replica = Replica::new(NodeId::new(9), Offset::ZERO);
        let mut effects = Vec::new();
        let actual =
            replica.assign(Millis::new(0), &assignment(1, 0, 0), Offset::ZERO, OPTIONS, &mut effects);
        assert_eq!(actual, RoleTransition::Stop);
    }
}
