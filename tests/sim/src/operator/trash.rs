//! Mistakes that move records to the trash, and their restore or purge. Each has a topic of its own.
//!
//! ```text
//!  create, write -> inject faults -> write -> mistake -> [ heal, list the trash, inject faults ] -> restore or purge
//!                -> heal -> check every replica, every leader since the restore, a reader and the group
//! ```
//!
//! A replica is often down during one of the steps. A full disk may evict entries, and a power loss may take records
//! that were not synced. [`checker::trash`] applies unless that happened to `min.insync.replicas` nodes.

mod checks;
mod corruption;
mod in_doubt;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::coverage::Event;
use checker::trash::Visibility;
use model::{ErrorCode, NodeId, Offset, TopicId, TrashCause};
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{OperationError, PrivateOperation, PurgeTrash, RestoreRecords, RestoreTopic};
use tokio::time::{Instant, sleep};

use super::{Operator, OperatorAction, Step, WAIT_TIMEOUT};
use crate::faults::FaultKind;
use crate::workload::queue::TopicPlan;
use crate::workload::restored::RestoredApplication;
pub(super) use checks::LeaderLogs;

/// Time after which a request without a response can no longer take effect.
const LATE_REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// Time for reading the committed transactions before a mistake.
const GLANCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time within which a broker repeats a restore in place that lacked disk space.
const RESTORE_RETRY_TIMEOUT: Duration = Duration::from_secs(3);
const TRASH_RETENTION: &str = "log.trash.retention.ms";

/// The topic of one action.
struct TrashCase {
    name: String,
    id: TopicId,
    plan: TopicPlan,
    application: RestoredApplication,
    /// The number of faults that preceded the topic.
    first_fault: usize,
    /// The end of the run's faults.
    end: Instant,
    /// The replica that the operator has stopped.
    stopped: Option<NodeId>,
}

impl TrashCase {
    fn query(&self) -> TrashQuery {
        TrashQuery { topic: self.name.clone(), topic_id: self.id, ..TrashQuery::default() }
    }

    /// Returns the name for a restore that cannot use the old one.
    fn other_name(&self) -> String {
        format!("{}-returned", self.name)
    }
}

impl Operator<'_> {
    /// Performs one of [`OperatorAction::TRASH`]. It injects and heals its own faults.
    pub(super) async fn use_trash(&mut self, action: OperatorAction, end: Instant) -> Step {
        let mut case = self.begin_case(end).await?;
        let result = match action {
            OperatorAction::TopicDeleted => match self.rng.u8(..5) {
                0 => {
                    Box::pin(self.restore_with_damaged_copy(&mut case, corruption::Damage::FlippedBit)).await
                }
                1 => {
                    Box::pin(
                        self.restore_with_damaged_copy(&mut case, corruption::Damage::ShortenedAfterPlan),
                    )
                    .await
                }
                _ => Box::pin(self.delete_and_restore(&mut case)).await,
            },
            OperatorAction::TrashPurged => Box::pin(self.delete_and_purge(&mut case)).await,
            _ => Box::pin(self.trim_and_restore(&mut case, action)).await,
        };
        if let Err(violation) = result {
            if !self.may_have_lost_copies(&case) {
                return Err(format!("trash: {}: {violation}", case.name));
            }
            self.note(format!("accepts, after the faults of the disks, that {violation}"));
            self.coverage.count(Event::TrashLossExcused);
        }
        self.heal(&mut case).await;
        for name in [case.name.clone(), case.other_name()] {
            if let Some(id) = self.topic_id(&name) {
                self.delete_topic(&name, id).await;
            }
        }
        Ok(())
    }

    async fn begin_case(&mut self, end: Instant) -> Result<TrashCase, String> {
        let first_fault = self.log.borrow().events.len();
        self.created += 1;
        let name = format!("undone{}", self.created);
        let (partitions, flushes) = (self.rng.i32(1..=2), self.rng.bool());
        let plan = TopicPlan {
            partitions,
            flushes,
            segment_bytes: 1 << self.rng.u8(10..=13),
            ..TopicPlan::standard()
        };
        let id = self.create_private_topic(&name, &plan).await?;
        let application = self.workload.restored_application(&name, &plan);
        let mut case = TrashCase { name, id, plan, application, first_fault, end, stopped: None };
        self.maybe_stop_replica(&mut case).await;
        self.produce_and_commit(&mut case).await;
        self.faults = self.nemesis.begin_episode(end).await;
        self.maybe_stop_replica(&mut case).await;
        self.produce_and_commit(&mut case).await;
        self.maybe_stop_replica(&mut case).await;
        Ok(case)
    }

    async fn produce_and_commit(&mut self, case: &mut TrashCase) {
        let TrashCase { name, id, plan, application, .. } = case;
        application.write(name, plan.partitions).await;
        let (offset, is_acked) = application.commit(name, *id, may_reuse_name(plan)).await;
        application.history.record_commit(offset, is_acked);
        for partition in 0..plan.partitions {
            let (key, offsets) = ((name.clone(), partition), application.history.acked_range(partition));
            let (read, _) = application.read(&key, offsets, Instant::now() + GLANCE_TIMEOUT).await;
            application.history.set_visibility(read.into_iter().map(|(_, value)| value), Visibility::Visible);
        }
    }

    /// Commits the open transaction in one call of `odds`.
    async fn maybe_commit_transaction(&mut self, case: &mut TrashCase, odds: u8) {
        if self.rng.u8(..odds) == 0
            && let Some(is_acked) = Box::pin(case.application.commit_open_transaction()).await
        {
            self.note(format!("lets the open transaction of {} commit: {is_acked}", case.name));
        }
    }

    async fn delete_and_restore(&mut self, case: &mut TrashCase) -> Step {
        self.maybe_commit_transaction(case, 8).await;
        self.delete_case_topic(case).await?;
        self.maybe_commit_transaction(case, 3).await;
        let mut target = case.name.clone();
        if may_reuse_name(&case.plan) && self.rng.bool() {
            target = case.other_name();
            if let Ok(id) = self.create_private_topic(&case.name, &case.plan).await {
                case.application.commit(&case.name, id, true).await;
            }
        }
        self.between_steps(case).await?;
        let query = TrashQuery { target: target.clone(), ..case.query() };
        let is_restored = |this: &Self| this.topic_id(&target).is_some();
        self.request_until(case, |query| RestoreTopic { query }, query, is_restored).await?;
        self.coverage.count(Event::TopicRestored);
        self.maybe_commit_transaction(case, 4).await;
        self.check_offset(case, &target).await?;
        self.maybe_stop_replica(case).await;
        self.pause(0, 2_000).await;
        self.heal_until_healthy(case).await?;
        self.check_offset(case, &target).await?;
        self.check_restored(case, &target).await
    }

    /// Advances the log start offsets by mistake, and restores the records.
    async fn trim_and_restore(&mut self, case: &mut TrashCase, action: OperatorAction) -> Step {
        match action {
            OperatorAction::RetentionTypo => self.mistype_retention(case).await?,
            _ => self.delete_too_many_records(case).await?,
        }
        self.maybe_commit_transaction(case, 3).await;
        if self.rng.bool() {
            case.application.write(&case.name, case.plan.partitions).await;
        }
        self.between_steps(case).await?;
        if self.rng.u8(..5) == 0 {
            return self.restore_to_new_topic(case).await;
        }
        self.restore_in_place(case).await?;
        self.maybe_stop_replica(case).await;
        self.pause(0, 2_000).await;
        self.heal_until_healthy(case).await?;
        if self.had_full_disk(case) {
            self.await_restore(case).await;
        }
        // The first plan could not use the entries of unreachable brokers.
        self.restore_in_place(case).await?;
        self.await_restore(case).await;
        self.await_healthy().await?;
        // Faults may have left the records on too few replicas for a restore in place.
        if self.is_restore_due(case) {
            return self.restore_to_new_topic(case).await;
        }
        // A crash can undo an unacknowledged deletion on the leader, after the records have returned in a new topic.
        let fallback = format!("{}-restored", case.name);
        if self.topic_id(&fallback).is_some() && self.restored_starts(case.id).is_empty() {
            return self.check_split(case, &fallback).await;
        }
        self.check_restored(case, &case.name.clone()).await
    }

    /// Waits until the replicas have applied a restore in place. None of them can lead before that.
    async fn await_restore(&mut self, case: &TrashCase) {
        let newest = self.cluster.newest_metadata().map(|it| it.end_offset);
        let end_of = |this: &Self, id| this.cluster.machine(id).node().map(|it| it.metadata().end_offset);
        self.wait_until(|this| this.cluster.spec.nodes().all(|id| end_of(this, id) >= newest)).await;
        if self.had_full_disk(case) {
            sleep(RESTORE_RETRY_TIMEOUT).await;
        }
        self.pause(500, 1_000).await;
    }

    fn had_full_disk(&self, case: &TrashCase) -> bool {
        self.log.borrow().events[case.first_fault..].iter().any(|(_, it)| it.kind == FaultKind::DiskFull)
    }

    /// Whether records were removed that no restore in place has covered. A leader may also have evicted its entry before it
    /// learned of the restore. The command then warns, and a second one uses the followers' entries.
    fn is_restore_due(&self, case: &TrashCase) -> bool {
        let restored = self.restored_starts(case.id);
        (0..case.plan.partitions).any(|index| {
            let start = case.application.history.acked_range(index).start;
            let is_covered = restored.get(&index).is_some_and(|it| *it <= start) && !self.had_full_disk(case);
            self.is_trimmed(case, index) && !is_covered
        })
    }

    /// Restores the records, unless an earlier restore has covered all that were removed.
    async fn restore_in_place(&mut self, case: &mut TrashCase) -> Step {
        let (id, before) = (case.id, self.restored_starts(case.id));
        if self.is_restore_due(case) {
            let is_restored =
                |this: &Self| this.restored_starts(id).iter().any(|it| before.get(it.0) != Some(it.1));
            self.request_until(case, |query| RestoreRecords { query }, case.query(), is_restored).await?;
            self.coverage.count_many(Event::RestoredInPlace, u64::from(is_restored(self)));
        }
        Ok(())
    }

    async fn restore_to_new_topic(&mut self, case: &mut TrashCase) -> Step {
        self.heal_until_healthy(case).await?;
        if !(0..case.plan.partitions).any(|index| self.is_trimmed(case, index)) {
            return Ok(());
        }
        let target = case.other_name();
        let query = TrashQuery { target: target.clone(), ..case.query() };
        self.request_until(
            case,
            |query| RestoreRecords { query },
            query,
            |this| this.topic_id(&target).is_some(),
        )
        .await?;
        self.maybe_stop_replica(case).await;
        self.heal_until_healthy(case).await?;
        self.check_split(case, &target).await
    }

    async fn mistype_retention(&mut self, case: &mut TrashCase) -> Step {
        let name = case.name.clone();
        let (topic, key) = match self.rng.u8(..3) {
            // This would also affect the topics of the other applications.
            0 if self.applications.is_empty() => (None, "log.retention.ms"),
            1 => (Some(name.as_str()), "retention.bytes"),
            _ => (Some(name.as_str()), "retention.ms"),
        };
        let unanswered = self.unanswered;
        // With 7, records also count as expired on arrival, which would hide a change that is treated as routine.
        let typo = if self.rng.bool() { "7" } else { "2000" };
        for value in [Some(typo), None] {
            if !self.alter(topic, &[(key, value)]).await {
                self.heal_until_healthy(case).await?;
                self.alter(topic, &[(key, value)])
                    .await
                    .then_some(())
                    .ok_or("cannot alter a healthy cluster")?;
            }
            if value.is_some() {
                // A broker that treats the change as routine erases records only after a confirmation, within 3 s.
                self.pause(1_000, 10_000).await;
                self.await_late_requests(case, self.unanswered > unanswered).await?;
            }
        }
        Ok(())
    }

    async fn delete_too_many_records(&mut self, case: &mut TrashCase) -> Step {
        let mut are_all_acked = true;
        for _ in 0..self.rng.u8(1..=3) {
            let partition = self.rng.i32(0..case.plan.partitions);
            let end = case.application.history.acked_range(partition).end.get();
            let below = Offset::new(if self.rng.bool() { end } else { self.rng.i64(0..=end) });
            let is_acked = case.application.delete_records(&(case.name.clone(), partition), below).await;
            self.note(format!("deletes the records of {}-{partition} below {below}: {is_acked}", case.name));
            are_all_acked &= is_acked;
        }
        self.await_late_requests(case, !are_all_acked).await
    }

    /// Erases a deleted topic by a purge or a short retention, or erases only deleted records.
    async fn delete_and_purge(&mut self, case: &mut TrashCase) -> Step {
        let keeps_topic = self.rng.u8(..3) == 0;
        if keeps_topic || self.rng.bool() {
            self.delete_too_many_records(case).await?;
        }
        match keeps_topic {
            // A replica that follows the new log start offset after the purge makes a new entry.
            true => self.heal_and_inject(case).await?,
            false => self.delete_case_topic(case).await?,
        }
        self.between_steps(case).await?;
        let expires = self.rng.u8(..4) == 0 && self.applications.is_empty();
        if expires {
            self.heal_until_healthy(case).await?;
            self.shorten_trash_retention().await;
        } else {
            self.request_until(case, |query| PurgeTrash { query }, case.query(), |_| false).await?;
            self.pause(0, 2_000).await;
            self.heal_until_healthy(case).await?;
        }
        let result = self.check_erased(case, keeps_topic).await;
        if expires {
            self.alter(None, &[(TRASH_RETENTION, None)]).await;
        }
        self.coverage.count(Event::TrashErased);
        result
    }

    /// Lets the trash expire within a few seconds.
    pub async fn shorten_trash_retention(&mut self) {
        self.alter(None, &[(TRASH_RETENTION, Some("3000"))]).await;
    }

    /// Deletes the topic by its ID, so that a late request cannot delete a later one.
    async fn delete_case_topic(&mut self, case: &mut TrashCase) -> Step {
        let id = case.id;
        let is_deleted = |this: &Self| {
            this.cluster.newest_metadata().is_some_and(|it| it.image.deleted_topic(id).is_some())
        };
        self.delete_topic(&case.name, id).await;
        if !is_deleted(self) {
            self.heal_until_healthy(case).await?;
            self.delete_topic(&case.name, id).await;
        }
        self.wait_until(is_deleted).await.then_some(()).ok_or("the deleted topic is not in the trash".into())
    }

    /// Checks the trash after a mistake. The faults continue, or are replaced with new ones.
    async fn between_steps(&mut self, case: &mut TrashCase) -> Step {
        self.pause(0, 1_500).await;
        self.check_stored(case)?;
        if self.rng.bool() {
            self.heal_and_inject(case).await?;
        }
        self.maybe_stop_replica(case).await;
        Ok(())
    }

    async fn heal_and_inject(&mut self, case: &mut TrashCase) -> Step {
        self.heal_until_healthy(case).await?;
        self.check_stored(case)?;
        self.check_listed(case).await?;
        self.faults = self.nemesis.begin_episode(case.end).await;
        Ok(())
    }

    /// Sends a request until it succeeds or `is_done` holds. If the faults prevent that, they are healed.
    async fn request_until<O: PrivateOperation>(
        &mut self,
        case: &mut TrashCase,
        request: fn(TrashQuery) -> O,
        mut query: TrashQuery,
        is_done: impl Fn(&Self) -> bool,
    ) -> Step {
        let mut last = String::new();
        for is_healed in [false, true] {
            if is_healed {
                self.heal_until_healthy(case).await?;
            }
            let deadline = Instant::now() + WAIT_TIMEOUT;
            while Instant::now() < deadline {
                if is_done(self) {
                    return Ok(());
                }
                let response = self.request_trash(request(query.clone())).await;
                match response.map(|it| it.map(drop)) {
                    Some(Ok(())) => return Ok(()),
                    // An earlier request has already fallen back to a new topic.
                    Some(Err(OperationError::Failed(ErrorCode::TopicAlreadyExists, _)))
                        if query.target.is_empty() =>
                    {
                        return Ok(());
                    }
                    // After a power loss, there are also entries of the recovery. The message lists the causes.
                    Some(Err(OperationError::Failed(ErrorCode::InvalidRequest, message))) => {
                        let mut causes = TrashCause::ALL.into_iter().filter(|it| it.advances_start());
                        let words = || message.split(|it: char| !it.is_ascii_lowercase() && it != '-');
                        let cause = causes.find(|it| words().any(|word| word == it.name()));
                        (query.cause, last) = (cause.map(|it| it.to_string()).unwrap_or_default(), message);
                    }
                    outcome => last = format!("{outcome:?}"),
                }
                self.pause(200, 1_000).await;
            }
        }
        Err(format!("the operation {:?} fails in a healthy cluster: {last}", O::KIND))
    }

    /// Waits until a mistake whose request got no response cannot repeat itself after the correction.
    async fn await_late_requests(&mut self, case: &mut TrashCase, is_needed: bool) -> Step {
        if is_needed {
            self.heal_until_healthy(case).await?;
            sleep(LATE_REQUEST_TIMEOUT).await;
        }
        Ok(())
    }

    /// Sometimes stops a replica, unless one is already stopped.
    async fn maybe_stop_replica(&mut self, case: &mut TrashCase) {
        if case.stopped.is_none() && self.rng.u8(..4) == 0 {
            // The first partition of a topic is on the last nodes.
            let node = NodeId::new(self.cluster.spec.nodes - self.rng.i32(0..case.plan.replicas.into()));
            case.stopped = Some(node);
            self.stop(&[node]).await;
        }
    }

    async fn heal(&mut self, case: &mut TrashCase) {
        case.stopped = None;
        self.heal_faults();
        // A failed log directory needs a restart.
        let has_failed_dir = |id: &NodeId| {
            self.cluster.machine(*id).node().is_some_and(|it| it.replication().offline_dirs > 0)
        };
        let failed = Vec::from_iter(self.cluster.spec.nodes().filter(has_failed_dir));
        if !failed.is_empty() {
            self.stop(&failed).await;
        }
        self.nemesis.heal_everything().await;
    }

    async fn heal_until_healthy(&mut self, case: &mut TrashCase) -> Step {
        self.heal(case).await;
        self.await_healthy().await
    }

    /// Whether the faults since the topic's creation may have taken every copy of a record.
    fn may_have_lost_copies(&self, case: &TrashCase) -> bool {
        let log = self.log.borrow();
        let events = log.events[case.first_fault..].iter().filter(|(_, event)| match event.kind {
            FaultKind::DiskFull => true,
            FaultKind::PowerOne => !case.plan.flushes,
            _ => false,
        });
        let nodes: BTreeSet<NodeId> = events.filter_map(|(_, event)| event.node).collect();
        nodes.len() >= case.plan.min_insync as usize
    }

    pub(super) fn topic_id(&self, name: &str) -> Option<TopicId> {
        Some(self.cluster.newest_metadata()?.image.topic(name)?.id)
    }

    /// Returns the log start offset of each partition's last restore.
    fn restored_starts(&self, id: TopicId) -> BTreeMap<i32, Offset> {
        let metadata = self.cluster.newest_metadata();
        let partitions =
            metadata.iter().filter_map(|it| it.image.topic_by_id(id)).flat_map(|it| it.partitions());
        partitions
            .filter_map(|(index, it)| Some((index.get(), Offset::new(it.restore()?.start_offset))))
            .collect()
    }
}

/// Whether the topic's name may be used again before the restore. Its commits then have a topic ID, without which a
/// coordinator that misses the deletion cannot tell the two topics apart.
fn may_reuse_name(plan: &TopicPlan) -> bool {
    plan.partitions > 1
}
