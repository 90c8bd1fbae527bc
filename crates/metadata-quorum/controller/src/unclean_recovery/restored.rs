//! Elects the first leader of a restored topic's partition, once its replicas have opened their copies.
//!
//! The plan names a source, but that broker or its copy can fail afterwards. No replica follows or truncates before
//! this election, so the other copies are still whole.
//!
//! | Reports | Result |
//! |---|---|
//! | The most advanced log is a holder's, and has the planned end | A clean election. Holders with equal logs form the ISR. |
//! | Otherwise, a holder other than the source has records | An unclean election |
//! | Otherwise, the source cannot open its copy | No election without a request |
//! | Otherwise, the source runs but cannot be queried | A clean election of the source |
//! | Otherwise | An unclean election, once all holders are available |
//!
//! A restore that awaits stopped brokers has no planned end. Its election is clean if one of them has lost no writes, and
//! returns with the most advanced log.

use metadata::LeaderRecoveryState;
use model::NodeId;
use record_schemas::metadata::{DeletedPartition, MetadataRecord, PartitionChangeRecord, PartitionRestore};

use super::{Trigger, UncleanElection};
use crate::partition_change::{pending_restore, restored_change};
use crate::replica_logs::{LogQuery, LogQueryError, most_advanced};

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
    /// Returns `None` if the parent module's rules apply.
    pub(super) fn restored_step(&self) -> Option<RestoredStep> {
        let awaited = self.awaited_by_restore();
        if awaited.is_empty() { self.planned_step() } else { self.awaited_step(&awaited) }
    }

    fn awaited_step(&self, awaited: &[NodeId]) -> Option<RestoredStep> {
        let restore = self.partition.restore()?;
        let returned = Vec::from_iter(self.candidates.iter().filter(|it| awaited.contains(&it.broker)));
        if returned.is_empty() {
            return None;
        }
        if self.missing_reports().next().is_some() || self.awaits_brokers(Trigger::Restored) {
            return Some(RestoredStep::Wait);
        }
        // An empty log may be a new disk.
        let copies =
            Vec::from_iter(self.intact_copies().filter(|it| self.has_records(it)).map(|it| it.broker));
        let complete = Vec::from_iter(copies.iter().copied().filter(|node| self.was_intact(*node)));
        if let Some(isr) = self.with_planned_end(restore, &complete) {
            return Some(
                self.elect_cleanly(PartitionRestore { broker_id: isr[0].get(), ..restore.clone() }, &isr),
            );
        }
        if returned.iter().any(|it| self.is_opening(it)) {
            return Some(RestoredStep::Wait);
        }
        if self.view.unclean_allowed(self.topic.name.as_str()) {
            return None;
        }
        let have_all_opened = returned.len() == awaited.len()
            && self.knows_all_logs()
            && !returned.iter().any(|it| self.has_error(it, LogQueryError::Offline));
        Some(if have_all_opened || !copies.is_empty() { RestoredStep::Unclean } else { RestoredStep::Wait })
    }

    fn planned_step(&self) -> Option<RestoredStep> {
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
        if available().any(|it| it.broker == source && self.has_error(it, LogQueryError::Offline)) {
            // As a leader, it would seem to have lost its log after a restart.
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

    /// Returns the brokers with a complete copy of a restored partition that has had no leader. They register while
    /// that copy is still in their trash, so the ISR and the ELR cannot track them.
    pub(super) fn awaited_by_restore(&self) -> Vec<NodeId> {
        let partition = self.partition;
        let restore = partition.leaderless_restore();
        let awaited = restore.into_iter().flat_map(|it| &it.awaited).map(|node| NodeId::new(*node));
        awaited
            .filter(|node| partition.replicas.contains(node) && self.view.image.broker(*node).is_some())
            .collect()
    }

    /// Returns the candidates that a restore awaits, and that have lost no unflushed writes since the deletion.
    pub(super) fn intact_copies(&self) -> impl Iterator<Item = &LogQuery> {
        let former = self.deleted_partition();
        let mut awaited = self.awaited_by_restore();
        awaited.retain(|node| former.is_none_or(|it| !it.unflushed.contains(&node.get())));
        self.candidates.iter().filter(move |it| awaited.contains(&it.broker))
    }

    /// Returns the partition that was restored as this one.
    fn deleted_partition(&self) -> Option<&DeletedPartition> {
        let origin = self.topic.origin.as_ref().filter(|it| it.is_deleted_topic)?;
        self.view.image.deleted_partition(origin.topic_id, self.index)
    }

    pub(super) fn has_records(&self, candidate: &LogQuery) -> bool {
        self.log_end(candidate).is_some_and(|end| end.offset.get() > 0)
    }

    /// Returns the source, and the replicas with an intact copy.
    fn holders(&self, source: NodeId) -> Vec<NodeId> {
        let is_holder = |node: &NodeId| {
            (*node == source || self.was_intact(*node)) && self.view.image.broker(*node).is_some()
        };
        self.partition.replicas.iter().copied().filter(is_holder).collect()
    }

    /// Whether a replica had all committed records at the deletion, and has lost no writes since.
    fn was_intact(&self, node: NodeId) -> bool {
        self.deleted_partition().is_some_and(|it| it.is_intact_on(node.get()))
    }

    /// Returns the `holders` that have the most advanced log, the best leader first, if that has the planned end.
    fn with_planned_end(&self, restore: &PartitionRestore, holders: &[NodeId]) -> Option<Vec<NodeId>> {
        let logs = self.logs();
        let best = most_advanced(&logs, None)?;
        let end = logs.iter().find(|(node, _)| *node == best)?.1?;
        let equal = logs.iter().filter(|(node, it)| holders.contains(node) && *it == Some(end));
        let mut isr = Vec::from_iter(equal.map(|(node, _)| *node));
        let damaged = self.partition.damaged_replicas();
        isr.sort_by_key(|node| {
            (self.is_degraded(*node), damaged.contains(node), node.get() != restore.broker_id)
        });
        if self.partition.is_reassigning() {
            // The expansion of the ISR then completes the reassignment.
            isr.truncate(1);
        }
        (!isr.is_empty() && end.offset.get() >= restore.end_offset).then_some(isr)
    }

    /// Whether a healthy broker has yet to open its copy, as in the restore of many partitions.
    fn is_opening(&self, holder: &LogQuery) -> bool {
        self.has_error(holder, LogQueryError::Behind)
            && (!self.is_degraded(holder.broker) || self.view.image.are_most_brokers_degraded())
    }

    fn has_error(&self, query: &LogQuery, error: LogQueryError) -> bool {
        self.view.replica_logs.reports.get(query) == Some(&Err(error))
    }

    fn is_degraded(&self, node: NodeId) -> bool {
        self.view.image.is_replica_degraded(self.partition, node)
    }

    /// Elects the first member of `isr`.
    fn elect_cleanly(&self, restore: PartitionRestore, isr: &[NodeId]) -> RestoredStep {
        let record = PartitionChangeRecord {
            leader_recovery_state: LeaderRecoveryState::Recovered.to_wire(),
            ..restored_change((self.topic.id, self.index), self.partition, isr, restore)
        };
        RestoredStep::Clean(Box::new(record.into()))
    }
}
