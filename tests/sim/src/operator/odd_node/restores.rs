//! Deletes a tiered topic or its records while a node is odd, and restores them.
//!
//! Each deletion has a topic of its own, which is read after this episode and after all later ones. So its remote
//! segments must also outlast the expiry of their trash entries.

use std::collections::BTreeSet;
use std::time::Duration;

use checker::coverage::Event;
use checker::retention::TRASH_STAY_MIN;
use model::{Offset, TrashCause};
use private_rpc::diagnosis::{RestorePlan, TrashQuery};
use private_rpc::operations::{PrivateOperation, RestoreRecords, RestoreTopic};
use tokio::time::{Instant, timeout};

use super::OddNodeRun;
use super::topics::{DAY, TopicOptions};
use crate::operator::Step;
use crate::workload::record::partition;

/// Time limit for one request, which may go to a node with a stuck disk.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(7);
const READ_TIMEOUT: Duration = Duration::from_secs(20);

impl OddNodeRun<'_> {
    /// Creates the topic of the next deletion, if the run has restores.
    pub(super) async fn prepare_deletion(&mut self) -> Step {
        if self.restores && self.next_deleted.is_none() {
            let name = format!("restored{}", self.topics.len());
            let options = TopicOptions { is_tiered: true, ..TopicOptions::with_retention(DAY) };
            self.create_topic(&name, options).await?;
            self.next_deleted = Some(name);
            self.operator.pause(4_000, 8_000).await;
        }
        Ok(())
    }

    /// Deletes and restores that topic or its records. No other fault may be active.
    pub(super) async fn delete_and_restore(&mut self) -> Step {
        let Some(name) = self.next_deleted.take() else { return Ok(()) };
        self.topic(&name).writer.abort();
        self.watcher.remove(&name);
        let topic_id = self.operator.topic_id(&name).ok_or_else(|| format!("no node knows of {name}"))?;
        let query = TrashQuery { topic: name.clone(), topic_id, ..TrashQuery::default() };
        let deadline = Instant::now() + TRASH_STAY_MIN;
        let (event, is_restored) = if self.operator.rng.bool() {
            (Event::TopicRestored, Box::pin(self.undo_topic_deletion(query, deadline)).await?)
        } else {
            (Event::RestoredInPlace, Box::pin(self.undo_record_deletion(query, deadline)).await?)
        };
        if is_restored {
            self.operator.coverage.count(event);
        } else {
            self.operator.note(format!("gives up {name}, because a request did not complete in time"));
            self.operator.coverage.count(Event::TrashLossExcused);
            self.topic(&name).history.borrow_mut().policy.record_rollback(self.operator.now());
        }
        self.operator.pause(0, 3_000).await;
        Ok(())
    }

    async fn undo_topic_deletion(&mut self, query: TrashQuery, deadline: Instant) -> Result<bool, String> {
        let (name, id) = (query.topic.clone(), query.topic_id);
        self.operator.delete_topic(&name, id).await;
        if !self.operator.wait_until(|this| this.topic_id(&name).is_none()).await {
            return Ok(false);
        }
        let query = TrashQuery { target: name, ..query };
        Ok(self.restore(|query| RestoreTopic { query }, query, deadline).await?.is_some())
    }

    async fn undo_record_deletion(&mut self, query: TrashQuery, deadline: Instant) -> Result<bool, String> {
        let key = (query.topic.clone(), 0);
        let end = self.topic(&key.0).history.borrow().unexpired_range(self.operator.now()).end;
        let below = Offset::new(self.operator.rng.i64(1..=end.get().max(1)));
        let is_acked = self.application.delete_records(&key, below).await;
        self.operator.note(format!("deletes the records of {} below {below}: {is_acked}", key.0));
        // The request could still take effect after the restore.
        if !is_acked {
            return Ok(false);
        }
        let query = TrashQuery { cause: TrashCause::RecordsDeleted.to_string(), ..query };
        match self.restore(|query| RestoreRecords { query }, query.clone(), deadline).await? {
            Some(plan) if plan.warnings.iter().any(|it| it.starts_with("Consumers will skip")) => {
                Box::pin(self.restore_skipped(query, below, deadline)).await
            }
            plan => Ok(plan.is_some()),
        }
    }

    /// Follows the warning about records before `below` that were never uploaded, and cannot return in place. Both topics
    /// together must serve every record.
    async fn restore_skipped(
        &mut self,
        query: TrashQuery,
        below: Offset,
        deadline: Instant,
    ) -> Result<bool, String> {
        let (name, target) = (query.topic.clone(), format!("{}-skipped", query.topic));
        let query = TrashQuery { target: target.clone(), ..query };
        let plan = self.restore(|query| RestoreRecords { query }, query, deadline).await?;
        let Some(start) = plan.and_then(|it| Some(it.partitions.first()?.start_offset)) else {
            return Ok(false);
        };
        let offsets = self.topic(&name).history.borrow().unexpired_range(self.operator.now());
        let mut read = BTreeSet::new();
        for (topic, offsets) in [(target, Offset::new(start)..below), (name.clone(), offsets.clone())] {
            read.extend(self.application.read(&(topic, 0), offsets, Instant::now() + READ_TIMEOUT).await.0);
        }
        let mut history = self.topic(&name).history.borrow_mut();
        history.check_read(self.operator.now(), &offsets, &read).map_err(|it| format!("{name}: {it}"))?;
        // The later reads know only one topic.
        history.policy.record_rollback(self.operator.now());
        Ok(true)
    }

    /// Returns the plan if the restore succeeded before `deadline`, when the entries may expire. It is empty if the
    /// response was lost. Fails if every attempt was rejected.
    async fn restore<O: PrivateOperation<Response = RestorePlan>>(
        &mut self,
        request: fn(TrashQuery) -> O,
        query: TrashQuery,
        deadline: Instant,
    ) -> Result<Option<RestorePlan>, String> {
        let target = if query.target.is_empty() { &query.topic } else { &query.target };
        let restored = partition(&(target.clone(), 0));
        let (mut rejection, mut has_timed_out) = (None, false);
        self.operator.pause(0, 3_000).await;
        while Instant::now() + ATTEMPT_TIMEOUT < deadline {
            let attempt = Box::pin(self.operator.request_trash(request(query.clone())));
            let response = timeout(ATTEMPT_TIMEOUT, attempt).await.ok().flatten();
            match response {
                Some(Ok(plan)) => return Ok(Some(plan)),
                Some(Err(error)) => rejection = Some(error),
                None => has_timed_out = true,
            }
            self.operator.pause(200, 1_000).await;
            if self.operator.state(&restored).is_some_and(|state| state.restore().is_some()) {
                return Ok(Some(RestorePlan::default()));
            }
        }
        let rejection = rejection.filter(|_| !has_timed_out);
        rejection.map_or(Ok(None), |error| Err(format!("cannot restore {restored}: {error:?}")))
    }
}
