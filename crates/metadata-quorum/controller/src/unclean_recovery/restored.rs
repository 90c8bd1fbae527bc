//! Elects the first leader of a restored topic's partition, once its replicas have opened their copies.
//!
//! The plan names a source, but that broker or its copy can fail afterwards. No replica follows or truncates before
//! this election, so the other copies are still whole.
//!
//! | Reports | Result |
//! |---|---|
//! | The most advanced log is a holder's, and has the planned end | A clean election. Holders with equal logs form the ISR. |
//! | Otherwise, a holder other than the source has records | An unclean election |
//! | Otherwise, the source runs but cannot be queried | A clean election of the source |
//! | Otherwise | An unclean election, once all holders are available |

use metadata::LeaderRecoveryState;
use model::NodeId;
use record_schemas::metadata::{MetadataRecord, PartitionChangeRecord, PartitionRestore};

use super::UncleanElection;
use crate::partition_change::{ids, pending_restore};
use crate::replica_logs::{LogQuery, most_advanced};

/// The next step for a restored partition.
pub(super) enum RestoredStep {
    /// Reports or brokers are missing.
    Wait,
    /// The leader has the planned records, as far as the controller can tell.
    Clean(Box<MetadataRecord>),
    /// The most advanced log may lack some.
    Unclean,
}

impl UncleanElection<'_> {
    /// Returns `None` if the parent module's rules apply, as for a restore that awaits brokers and has no planned end.
    pub(super) fn restored_step(&self) -> Option<RestoredStep> {
        let restore = pending_restore(self.partition).filter(|it| it.end_offset > 0)?;
        if self.missing_reports().next().is_some() {
            return Some(RestoredStep::Wait);
        }
        let source = NodeId::new(restore.broker_id);
        let holders = self.holders(source);
        if let Some(isr) = self.with_planned_end(restore, &holders) {
            // The restore moves past its unclean epoch, which shows the followers that the leader has its records.
            let (broker_id, epoch) = (isr[0].get(), self.partition.leader_epoch.next().get());
            let confirmed = PartitionRestore {
                broker_id,
                leader_epoch: epoch,
                first_leader_epoch: epoch,
                ..restore.clone()
            };
            return Some(self.elect_cleanly(confirmed, &isr));
        }
        let available = || self.candidates.iter().filter(|it| holders.contains(&it.broker));
        if available().any(|it| self.is_opening(it)) {
            return Some(RestoredStep::Wait);
        }
        if available().any(|it| it.broker != source && self.has_records(it)) {
            return Some(RestoredStep::Unclean);
        }
        let is_eligible = self.partition.elr.contains(&source);
        let is_unreported = available().any(|it| it.broker == source && self.log_end(it).is_none());
        if is_unreported && self.view.replica_logs.with_offline_replicas.contains(&source) {
            // It retries. As a leader, it would seem to have lost its log after a restart.
            return Some(RestoredStep::Wait);
        }
        if is_unreported && (is_eligible || self.partition.isr.contains(&source)) {
            return Some(self.elect_cleanly(restore.clone(), &[source]));
        }
        if available().count() < holders.len() && !self.view.unclean_allowed(self.topic.name.as_str()) {
            return Some(RestoredStep::Wait);
        }
        // The ordinary rules would wait for the source forever.
        (is_eligible || is_unreported).then_some(RestoredStep::Unclean)
    }

    /// Returns the source, and the replicas that had all committed records at the deletion and have lost no writes since.
    fn holders(&self, source: NodeId) -> Vec<NodeId> {
        let is_holder = |node: &NodeId| {
            let is_intact = self.deleted_partition().is_some_and(|it| it.is_intact_on(node.get()));
            (*node == source || is_intact) && self.view.image.broker(*node).is_some()
        };
        self.partition.replicas.iter().copied().filter(is_holder).collect()
    }

    /// Returns the `holders` that have the most advanced log, the best leader first, if that has the planned end.
    fn with_planned_end(&self, restore: &PartitionRestore, holders: &[NodeId]) -> Option<Vec<NodeId>> {
        let logs = self.logs();
        let best = most_advanced(&logs, None)?;
        let end = logs.iter().find(|(node, _)| *node == best)?.1?;
        let equal = logs.iter().filter(|(node, it)| holders.contains(node) && *it == Some(end));
        let mut isr = Vec::from_iter(equal.map(|(node, _)| *node));
        isr.sort_by_key(|node| (self.is_degraded(*node), node.get() != restore.broker_id));
        if self.partition.is_reassigning() {
            // The expansion of the ISR then completes the reassignment.
            isr.truncate(1);
        }
        (!isr.is_empty() && end.offset.get() >= restore.end_offset).then_some(isr)
    }

    /// Whether a healthy broker has yet to open its copy, as in the restore of many partitions.
    fn is_opening(&self, holder: &LogQuery) -> bool {
        self.log_end(holder).is_none()
            && self.view.replica_logs.behind.contains(&holder.broker)
            && (!self.is_degraded(holder.broker) || self.view.image.are_most_brokers_degraded())
    }

    fn is_degraded(&self, node: NodeId) -> bool {
        self.view.image.is_replica_degraded(self.partition, node)
    }

    /// Makes the source of `restore` the leader.
    fn elect_cleanly(&self, restore: PartitionRestore, isr: &[NodeId]) -> RestoredStep {
        let cleared = |list: &[NodeId]| (!list.is_empty()).then(Vec::new);
        let record = PartitionChangeRecord {
            partition_id: self.index.get(),
            topic_id: self.topic.id,
            leader: restore.broker_id,
            isr: Some(ids(isr)),
            leader_recovery_state: LeaderRecoveryState::Recovered.to_wire(),
            eligible_leader_replicas: cleared(&self.partition.elr),
            last_known_elr: cleared(&self.partition.last_known_elr),
            restore: Some(restore),
            ..PartitionChangeRecord::default()
        };
        RestoredStep::Clean(Box::new(record.into()))
    }
}
