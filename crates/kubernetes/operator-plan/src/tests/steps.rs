//! Executes steps in the model, and checks each one against the true state instead of the observed one.

use model::NodeId;
use reassignment::PartitionMove;

use super::world::World;
use crate::{MemberPhase, Membership, PodPhase, Step, VolumeState, Workload};

/// The description of a step that did harm.
pub(super) type Violation = String;

macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}

impl World {
    /// If `is_killed`, the operator stops after the first write of a step that has several.
    pub(super) fn execute(&mut self, step: &Step, is_killed: bool) -> Result<(), Violation> {
        let some = |nodes: &[NodeId]| nodes[..if is_killed { 1 } else { nodes.len() }].to_vec();
        let mut saved: Option<&Membership> = None;
        match step {
            Step::Save(membership) => self.membership = membership.clone(),
            Step::CreateVolumes(nodes) => {
                some(nodes).into_iter().for_each(|node| self.node(node).volume = Some(VolumeState::Pending));
            }
            Step::GrowVolume(node, _) => self.node(*node).volume = Some(VolumeState::Bound),
            Step::DeleteVolume(node, _) => {
                self.check_unused(*node)?;
                require!(
                    self.desired.deletes_volumes || self.nodes[node].directory.is_none(),
                    "deleted the volume of node {node} without permission"
                );
                self.node(*node).volume = Some(VolumeState::Deleting);
            }
            Step::Start(nodes) => {
                some(nodes).into_iter().for_each(|it| self.node(it).workload = Workload::Running)
            }
            Step::Stop(nodes) => some(nodes).into_iter().try_for_each(|node| self.stop(node))?,
            Step::Restart(node, uid) => self.restart(*node, uid)?,
            Step::AddVoter(node) => self.change_voter(*node, self.nodes[node].directory)?,
            Step::RemoveVoter(node, _) => self.change_voter(*node, None)?,
            Step::Cordon(node) => drop(self.cordoned.insert(*node)),
            Step::Uncordon(node, membership) => {
                require!(self.observe().cluster.is_ok(), "sent a request to a cluster that is unavailable");
                self.cordoned.remove(node);
                saved = Some(membership);
            }
            Step::Reassign(moves) => self.reassign(moves, false),
            Step::Replicate(moves, min_isr) => {
                let partition = self.partitions.get_mut(&moves[0].partition).unwrap();
                partition.min_isr = min_isr.unwrap_or(partition.min_isr);
                self.reassign(if is_killed { &[] } else { moves }, true);
            }
            Step::CancelReassignments(moves) => moves.iter().for_each(|ongoing| {
                let partition = self.partitions.get_mut(&ongoing.partition).unwrap();
                if partition.isr.iter().any(|node| partition.replicas.contains(node)) {
                    partition.target = None;
                    partition.isr.retain(|node| partition.replicas.contains(node));
                }
            }),
            Step::ElectLeaders(membership) => saved = Some(membership),
            Step::Unregister(node, membership) => {
                self.check_unused(*node)?;
                self.cordoned.remove(node);
                self.registered.remove(node);
                saved = Some(membership);
            }
            Step::DeleteNode(node) => self.node(*node).workload = Workload::Absent,
            Step::SetConfig(changes, membership) => {
                for (key, value) in changes {
                    self.config.remove(key);
                    self.config.extend(value.clone().map(|value| (key.clone(), value)));
                }
                saved = Some(membership);
            }
            Step::UpgradeMetadata(level) => self.upgrade(*level)?,
        }
        if let Some(membership) = saved.filter(|_| !is_killed) {
            self.membership = membership.clone();
        }
        Ok(())
    }

    /// Deletes a pod, and fails if that costs availability or data.
    pub(super) fn disrupt(&mut self, node: NodeId) -> Result<(), Violation> {
        let had_majority = self.has_majority();
        let before: Vec<usize> = self.partitions.values().map(|partition| self.in_sync(partition)).collect();
        let is_holding = self.phase(node) != Some(PodPhase::Unscheduled);
        let loses_volume = is_holding && self.nodes[&node].volume == Some(VolumeState::Deleting);
        self.set_phase(node, PodPhase::Terminating);
        let may_lose_majority = !had_majority || (self.voters.len() <= 2 && !loses_volume);
        require!(may_lose_majority || self.has_majority(), "stopping node {node} lost the majority");
        for ((name, partition), before) in self.partitions.iter().zip(before) {
            let (after, minimum) =
                (self.in_sync(partition), partition.min_isr.min(partition.replicas.len() - 1));
            require!(
                !had_majority || after == before || after >= minimum,
                "stopping node {node} took {name} below its minimum ISR"
            );
            require!(
                !loses_volume || partition.isr.iter().any(|it| *it != node),
                "node {node} had the last copy of {name}"
            );
        }
        Ok(())
    }

    fn reassign(&mut self, moves: &[PartitionMove], may_change_factor: bool) {
        for planned in moves {
            let partition = self.partitions.get_mut(&planned.partition).unwrap();
            // The controller rejects the others, which were planned from a stale layout.
            if (may_change_factor || planned.to.len() == partition.replicas.len())
                && planned.to.iter().all(|it| self.registered.contains(it))
            {
                partition.target = Some(planned.to.clone());
            }
        }
        self.refresh();
    }

    fn stop(&mut self, node: NodeId) -> Result<(), Violation> {
        self.node(node).workload = Workload::Stopped;
        if self.desired.is_stopped { Ok(()) } else { self.disrupt(node) }
    }

    fn restart(&mut self, node: NodeId, uid: &str) -> Result<(), Violation> {
        if self.nodes[&node].pod.as_ref().is_none_or(|pod| pod.uid.to_string() != uid) {
            return Ok(());
        }
        if self.phase(node) == Some(PodPhase::Ready) {
            for (other, _) in
                self.membership.in_phase(MemberPhase::Active).filter(|(other, _)| *other != node)
            {
                require!(self.runs(other), "restarted node {node} while node {other} was down");
                let is_current = self.nodes[&other]
                    .pod
                    .as_ref()
                    .is_some_and(|pod| pod.revision == self.revision_of(other));
                require!(
                    self.leader != Some(node) || is_current,
                    "restarted the active controller before node {other}"
                );
            }
        }
        self.disrupt(node)
    }

    fn change_voter(&mut self, node: NodeId, directory: Option<u128>) -> Result<(), Violation> {
        let is_initial = directory.is_none() && self.membership.initial_voters.contains(&node);
        require!(!is_initial, "removed voter {node}, but empty volumes are still formatted with it");
        self.voters.remove(&node);
        self.voters.extend(directory.map(|directory| (node, directory)));
        require!(self.has_majority(), "changing voter {node} lost the majority");
        Ok(())
    }

    fn upgrade(&mut self, level: i16) -> Result<(), Violation> {
        let mut pods = self.membership.current().filter_map(|(node, _)| self.nodes.get(&node)?.pod.as_ref());
        require!(
            pods.all(|pod| pod.revision.number >= level),
            "raised metadata.version above that of a node"
        );
        self.metadata_version = self.metadata_version.max(level);
        Ok(())
    }

    fn check_unused(&self, node: NodeId) -> Result<(), Violation> {
        require!(!self.voters.contains_key(&node), "decommissioned voter {node}");
        let hosted = self.partitions.iter().find(|(_, partition)| partition.hosts().contains(&node));
        hosted.map_or(Ok(()), |(name, _)| Err(format!("decommissioned node {node} with a replica of {name}")))
    }
}
