//! Follows damaged replicas from the fault to their repair.

use std::time::Duration;

use checker::coverage::Event;
use checker::guarantees::TimeSpan;
use checker::invariants::is_compacted;
use model::{METADATA_TOPIC, NodeId, Offset};
use records::batch::BatchRef;
use server::Node;
use world::trace;

use super::RunMonitor;
use crate::cluster::SimCluster;
use crate::damage::files::{Replica, ReplicaStates, check_metadata};
use crate::damage::plan::DamagePlan;
use crate::logs::{self, DamageReport};

/// The time for which a response from before a repair may still be on its way.
const RESPONSE_DELAY_MAX: Duration = Duration::from_secs(30);

impl RunMonitor {
    /// Records that the files of a replica were changed.
    pub(crate) fn replica_damaged(&mut self, replica: Replica, plan: DamagePlan) {
        let span = TimeSpan { from: self.now(), until: None };
        self.durability_faults.corruptions.push((replica.name.clone(), span));
        self.invariants.set_damaged(replica.node, replica.key, true);
        self.damage.injected.insert((replica.node, replica.name.to_string()));
        self.damage.altered.extend(plan.altered);
        self.damage.pending.push((replica, plan));
    }

    /// Reads the files of the damaged replicas or of all, records the repairs, and describes the remaining damage.
    pub(crate) fn check_replicas(&mut self, cluster: &SimCluster, checks_all: bool) -> Vec<String> {
        let mut replicas = Vec::from_iter(self.damage.pending.iter().map(|(it, _)| it.clone()));
        if replicas.is_empty() && !checks_all {
            return Vec::new();
        }
        let Some(states) = ReplicaStates::of(cluster) else { return vec!["no node is running".to_owned()] };
        let mut problems = Vec::new();
        if checks_all {
            replicas.extend(states.assigned());
            for (node, _) in self.damage.injected.iter().filter(|(_, log)| log == METADATA_TOPIC) {
                let reason = check_metadata(cluster.machine(*node), &self.damage.altered).err();
                problems.extend(reason.map(|it| format!("damage: the metadata log of node {node}: {it}")));
            }
        }
        // The other faults of a run with damage lose nothing that the replicas could disagree on afterwards.
        let is_strict = cluster.spec.damage_faults.is_some();
        for replica in replicas {
            match states.check(
                &replica,
                &self.damage.altered,
                !is_strict && self.may_have_lost(&replica.name),
            ) {
                Ok(()) => self.replica_intact(&replica),
                Err(reason) => {
                    problems.push(format!("damage: {} on node {}: {reason}", replica.name, replica.node))
                }
            }
        }
        problems
    }

    /// Reports false alarms, and uploads of damage.
    pub(crate) fn check_damage_reports(&mut self, cluster: &SimCluster) {
        self.damage.violations(cluster).into_iter().for_each(|it| self.report(it));
    }

    /// Takes the damage that a node has logged in its last step.
    pub(super) fn observe_damage_reports(&mut self, id: NodeId, node: Option<&Node>) {
        for report in logs::take_damage() {
            if node.and_then(|node| self.is_read_past(node, &report)) == Some(true) {
                self.report(format!("damage: a read on node {id} does not fail at: {}", report.line));
            }
            let at = self.now();
            self.coverage.count(Event::DamageReported);
            self.damage.reported(at, id, report);
        }
    }

    /// Reads at the reported offset, because a repair is usually faster than the next consumer.
    fn is_read_past(&self, node: &Node, report: &DamageReport) -> Option<bool> {
        let name = report.partition.as_ref().filter(|it| !is_compacted(it) && !report.is_difference)?;
        let from = report.from?;
        let bytes = node.read_log(*self.keys.get(name)?, from, Offset::new(i64::MAX), 1).ok()?;
        let batch = BatchRef::parse(&bytes).ok()?;
        Some(batch.header.base_offset > from || batch.check_crc().is_err())
    }

    fn replica_intact(&mut self, replica: &Replica) {
        let Some(index) = self.damage.pending.iter().position(|(it, _)| it == replica) else { return };
        trace!("{} on node {} is no longer damaged", replica.name, replica.node);
        self.damage.pending.remove(index);
        self.invariants.set_damaged(replica.node, replica.key, false);
        self.coverage.count(Event::DamageEnded);
        let until = self.now().after(RESPONSE_DELAY_MAX);
        let mut spans = self.durability_faults.corruptions.iter_mut();
        if let Some((_, span)) = spans.find(|(name, span)| *name == replica.name && span.until.is_none()) {
            span.until = Some(until);
        }
    }
}
