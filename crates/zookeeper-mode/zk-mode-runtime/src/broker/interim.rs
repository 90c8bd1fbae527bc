//! The interim controller, which one Kastle node runs while no Kafka broker is registered.
//!
//! It is elected as Kafka's controller is, and resigns as soon as a Kafka broker registers. It sends no control
//! requests: the other nodes read the znodes that its changes list.

use std::time::Duration;

use controller::requests::{delegation_tokens, elect_leaders};
use controller::{ControllerView, Decision};
use controller_runtime::{UncleanRecoveryManager, UncleanRecoveryOptions};
use model::{ErrorCode, NodeId, Uuid};
use tokio::time::Instant;
use wire::messages::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, ControlledShutdownRequest,
    ControlledShutdownResponse, ResponseKind, from_wire_uuid,
};
use zk_mode::{ControllerZnode, InterimTerm, Write, WriteBatch, paths};
use zookeeper::{CreateMode, ZkError, ZkOp, entity};

use super::{RETRY_BACKOFF, TICK, ZooKeeperBroker};
use crate::error::Interruption;
use crate::session::put;

/// The delay before a new controller's first preferred leader election, as in Kafka.
const FIRST_BALANCE_DELAY: Duration = Duration::from_secs(5);
/// The age at which change notifications are deleted, as in Kafka.
const NOTIFICATION_RETENTION: Duration = Duration::from_secs(15 * 60);
/// The number of notifications that one multi deletes.
const PURGED_PER_MULTI_MAX: usize = 1_000;
/// The number of conflicts after which a step waits for the next tick.
const CONFLICTS_MAX: u32 = 3;

/// The state of this node as the interim controller.
pub(super) struct ActiveTerm {
    steps: InterimTerm,
    pub(super) recovery: UncleanRecoveryManager,
    has_changes_znode: bool,
    /// When topics must be checked for missing states and for deletions.
    topics_due: Option<Instant>,
    /// When each periodic task is due.
    periodic: Vec<(Periodic, Instant)>,
}

#[derive(Clone, Copy, Debug)]
enum Periodic {
    Balance(Duration),
    ExpireTokens(Duration),
    PurgeNotifications,
}

impl ActiveTerm {
    /// Whether no leader change is pending.
    pub(super) fn is_idle(&self) -> bool {
        self.steps.is_idle()
    }
}

/// Waits until the unclean elections of `term` can advance. They come after its other leader changes.
pub(super) async fn unclean_elections_ready(term: Option<&mut ActiveTerm>) {
    match term.filter(|term| term.has_changes_znode && term.is_idle()) {
        Some(term) => term.recovery.ready().await,
        None => std::future::pending().await,
    }
}

impl ZooKeeperBroker {
    /// Starts or updates the term after znodes were read.
    pub(super) fn update_term(&mut self, has_topic_work: bool) {
        let (now, tuning) = (Instant::now(), &self.options.tuning);
        if let Some(term) = &mut self.term {
            term.steps.observe_brokers(&self.mirror);
            term.topics_due = if has_topic_work { Some(now) } else { term.topics_due };
        } else if self.control.is_own {
            tracing::info!(node = %self.node, "became the interim controller, because no Kafka broker is registered");
            let periodic = [
                tuning.balance_interval.map(|it| (Periodic::Balance(it), now + FIRST_BALANCE_DELAY.min(it))),
                tuning.expiry_interval.map(|it| (Periodic::ExpireTokens(it), now + it)),
                Some((Periodic::PurgeNotifications, now + NOTIFICATION_RETENTION)),
            ];
            let (steps, periodic) =
                (InterimTerm::new(&self.mirror), periodic.into_iter().flatten().collect());
            let recovery = UncleanRecoveryOptions {
                node: self.node,
                network: self.options.to_brokers.clone(),
                listener: tuning.inter_broker_listener.clone(),
                interval: tuning.unclean_interval,
                tasks: self.options.tasks.clone(),
            };
            let image = &self.options.published.get().image;
            let recovery = UncleanRecoveryManager::new(recovery, image, self.options.clock.now());
            self.term = Some(ActiveTerm {
                steps,
                recovery,
                has_changes_znode: false,
                topics_due: Some(now),
                periodic,
            });
        }
    }

    /// Runs an election or resigns, and does the controller's pending work.
    pub(super) async fn act_as_controller(&mut self) -> Result<(), Interruption> {
        if self.mirror.kafka_brokers().next().is_some() {
            return self.resign().await;
        }
        let is_candidate =
            self.own_epoch().is_some() && !self.membership.is_leaving() && self.attempt.is_none();
        if self.control.holder.is_none() && is_candidate {
            self.elect().await?;
        }
        let Some(term) = &mut self.term else { return Ok(()) };
        if !term.has_changes_znode {
            self.session.ensure(paths::CHANGES).await?;
            term.has_changes_znode = true;
        }
        let stepped = self.run_steps().await;
        if stepped.is_err() {
            self.tolerate(stepped)?;
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        self.maintain_topics().await?;
        let ran = self.run_periodic().await;
        self.tolerate(ran)
    }

    async fn elect(&mut self) -> Result<(), Interruption> {
        let epoch = self.control.epoch.map_or(0, |(epoch, _)| epoch) + 1;
        let data = ControllerZnode::interim(self.node, epoch, self.options.clock.wall()).to_bytes();
        let version = self.control.epoch.map(|(_, version)| version);
        let operations = [
            ZkOp::Create { path: paths::CONTROLLER.to_owned(), data, mode: CreateMode::Ephemeral },
            put(paths::CONTROLLER_EPOCH.to_owned(), epoch.to_string().into_bytes(), version),
        ];
        (self.stale.sync, self.stale.controller) = (true, true);
        match self.session.multi(&operations).await {
            Ok(()) | Err(Interruption::Conflict(_)) => self.refresh().await,
            Err(error) => Err(error),
        }
    }

    /// Deletes `/controller` if this node holds it.
    pub(super) async fn resign(&mut self) -> Result<(), Interruption> {
        if self.term.is_none() {
            return Ok(());
        }
        self.commit(vec![ZkOp::Delete { path: paths::CONTROLLER.to_owned(), version: None }]).await?;
        tracing::info!(node = %self.node, "resigned as the interim controller");
        self.stale.controller = true;
        self.refresh().await
    }

    /// Handles BrokerRegistration: admits a process that has registered in ZooKeeper.
    pub(super) async fn admit(
        &mut self,
        request: &BrokerRegistrationRequest,
    ) -> Result<ResponseKind, Interruption> {
        self.sync_and_refresh().await?;
        let (id, incarnation) = (NodeId::new(request.broker_id.0), from_wire_uuid(request.incarnation_id));
        let broker = self
            .mirror
            .brokers()
            .get(&id)
            .filter(|it| it.incarnation() == incarnation && !incarnation.is_zero());
        let epoch = broker.map_or(-1, |broker| broker.epoch.get());
        let code = match (&mut self.term, broker) {
            (None, _) => ErrorCode::NotController,
            (Some(_), None) => ErrorCode::BrokerIdNotRegistered,
            (Some(term), Some(_)) => {
                term.steps.admit(id, incarnation);
                self.finish_steps().await?
            }
        };
        Ok(BrokerRegistrationResponse::default().with_error_code(code.code()).with_broker_epoch(epoch).into())
    }

    /// Handles ControlledShutdown. No partition remains: one without another replica in sync goes offline.
    pub(super) async fn grant_shutdown(
        &mut self,
        request: &ControlledShutdownRequest,
    ) -> Result<ResponseKind, Interruption> {
        self.sync_and_refresh().await?;
        let id = NodeId::new(request.broker_id.0);
        let code = match (&mut self.term, self.mirror.brokers().get(&id)) {
            (None, _) => ErrorCode::NotController,
            (Some(_), None) => ErrorCode::BrokerNotAvailable,
            (Some(_), Some(broker)) if broker.epoch.get() != request.broker_epoch => {
                ErrorCode::StaleBrokerEpoch
            }
            (Some(term), Some(_)) => {
                term.steps.shut_down(id);
                self.mirror.set_shutting_down(id);
                self.publish()?;
                self.finish_steps().await?
            }
        };
        Ok(ControlledShutdownResponse::default().with_error_code(code.code()).into())
    }

    /// Runs the queued steps for a request that waits for them, and returns its error code.
    async fn finish_steps(&mut self) -> Result<ErrorCode, Interruption> {
        let epoch = self.control.epoch;
        let stepped = self.run_steps().await;
        self.tolerate(stepped)?;
        let is_done = self.control.epoch == epoch && self.term.as_ref().is_some_and(ActiveTerm::is_idle);
        Ok(if is_done { ErrorCode::None } else { ErrorCode::NotController })
    }

    /// Writes the pending leader changes.
    async fn run_steps(&mut self) -> Result<(), Interruption> {
        let mut conflicts = 0;
        while self.term.as_ref().is_some_and(|term| term.has_changes_znode && !term.is_idle()) {
            let (versioned, epoch) = (self.options.published.get(), self.control.epoch);
            let records = self
                .with_view(&versioned.image, false, |view, this| this.term.as_ref()?.steps.decide_step(view));
            match self.write_records(&records.flatten().unwrap_or_default()).await {
                Ok(()) => {
                    if let Some(term) = self.term.as_mut().filter(|_| self.control.epoch == epoch) {
                        term.steps.complete_step();
                    }
                }
                Err(Interruption::Conflict(_)) if conflicts < CONFLICTS_MAX => {
                    conflicts += 1;
                    self.refresh().await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Advances the unclean elections, and handles the deferred requests that can be decided now.
    pub(super) async fn run_unclean_elections(&mut self) -> Result<(), Interruption> {
        let versioned = self.options.published.get();
        let plan = self
            .with_view(&versioned.image, false, |view, this| Some(this.term.as_ref()?.recovery.plan(view)));
        let (Some(term), Some(plan)) = (&mut self.term, plan.flatten()) else {
            tokio::time::sleep(RETRY_BACKOFF).await;
            return Ok(());
        };
        let (elections, requests) = term.recovery.start(plan, &versioned.image);
        let written = self.write_records(&elections.records).await;
        if written.is_err() {
            self.schedule_unclean_elections();
            self.tolerate(written)?;
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        for queued in requests {
            Box::pin(self.respond((Box::new(queued), true))).await?;
        }
        Ok(())
    }

    /// Makes the interim controller check its offline partitions again.
    pub(super) fn schedule_unclean_elections(&mut self) {
        if let Some(term) = &mut self.term {
            term.recovery.schedule(&self.options.published.get().image, self.options.clock.now());
        }
    }

    /// Gives new partitions their first states and deletes marked topics, if this node is the controller.
    pub(super) async fn maintain_topics(&mut self) -> Result<(), Interruption> {
        let (now, is_ready) = (Instant::now(), |term: &&mut ActiveTerm| term.has_changes_znode);
        if self
            .term
            .as_mut()
            .filter(is_ready)
            .and_then(|term| term.topics_due.take_if(|due| *due <= now))
            .is_none()
        {
            return Ok(());
        }
        let mut rng = self.rng.fork();
        let new_id = || loop {
            if let Some(id) = Uuid::from_random(rng.u128(..).to_be_bytes()) {
                break id;
            }
        };
        let batches = self.mirror.plan_initialization(self.controller_epoch()?.0, new_id);
        let initialized = self.write_batches(batches).await;
        self.retry_topics_unless(initialized).await?;
        for name in self.mirror.markers().clone() {
            let deleted = self.delete_topic(&name, false).await;
            self.retry_topics_unless(deleted).await?;
        }
        Ok(())
    }

    /// Deletes a marked topic. Unless `is_forced`, the deletion waits until all its replicas are registered.
    pub(super) async fn delete_topic(&mut self, name: &str, is_forced: bool) -> Result<(), Interruption> {
        let batches = if self.term.is_none() || !self.mirror.markers().contains(name) {
            return Ok(());
        } else if !self.options.tuning.settings.may_delete_topics {
            tracing::warn!(node = %self.node, topic = name, "removing a deletion marker, because delete.topic.enable is false");
            vec![WriteBatch {
                writes: vec![Write::Remove(paths::delete_marker(name))],
                ..WriteBatch::default()
            }]
        } else if is_forced || self.mirror.can_delete(name) {
            self.mirror.plan_deletion(name, &self.session.children(&paths::partitions(name)).await?)
        } else {
            return Ok(());
        };
        self.write_batches(batches).await
    }

    /// Schedules another check of the topics after a failure, which must not hold up the other topics.
    async fn retry_topics_unless(&mut self, result: Result<(), Interruption>) -> Result<(), Interruption> {
        if result.is_ok() {
            return Ok(());
        }
        self.tolerate(result).inspect_err(|_| self.schedule_topics(Duration::ZERO))?;
        self.refresh().await.inspect_err(|_| self.schedule_topics(Duration::ZERO))?;
        self.schedule_topics(TICK);
        Ok(())
    }

    fn schedule_topics(&mut self, delay: Duration) {
        if let Some(term) = &mut self.term {
            term.topics_due = Some(Instant::now() + delay);
        }
    }

    /// Runs one periodic task that is due.
    async fn run_periodic(&mut self) -> Result<(), Interruption> {
        let now = Instant::now();
        let Some(term) = &mut self.term else { return Ok(()) };
        let Some(index) = term.periodic.iter().position(|(_, due)| *due <= now) else { return Ok(()) };
        type Decide = fn(&ControllerView<'_>) -> Decision<bool>;
        let (interval, decide): (Duration, Option<Decide>) = match term.periodic[index].0 {
            Periodic::Balance(interval) => (interval, Some(elect_leaders::balance_leaders)),
            Periodic::ExpireTokens(interval) => (interval, Some(delegation_tokens::remove_expired)),
            Periodic::PurgeNotifications => (NOTIFICATION_RETENTION, None),
        };
        term.periodic[index].1 = now + interval;
        let Some(decide) = decide else { return self.purge_notifications().await };
        let versioned = self.options.published.get();
        let Some(decision) = self.with_view(&versioned.image, false, |view, _| decide(view)) else {
            return Ok(());
        };
        self.write_records(&decision.records).await?;
        if let Some(term) = self.term.as_mut().filter(|_| decision.response) {
            term.periodic[index].1 = now;
        }
        Ok(())
    }

    /// Deletes old change notifications, which is otherwise the job of Kafka's brokers.
    async fn purge_notifications(&mut self) -> Result<(), Interruption> {
        let all = self.session.child_paths(&entity::NOTIFICATIONS.map(str::to_owned)).await?;
        let limit = self.options.clock.wall().get() - NOTIFICATION_RETENTION.as_millis() as i64;
        let stats = self.session.stat_many(&all).await?;
        let old = all.into_iter().zip(stats).filter(|(_, stat)| stat.is_some_and(|stat| stat.mtime < limit));
        let old: Vec<ZkOp> = old.map(|(path, _)| ZkOp::Delete { path, version: None }).collect();
        for operations in old.chunks(PURGED_PER_MULTI_MAX) {
            self.commit(operations.to_vec()).await?;
        }
        Ok(())
    }

    /// Logs a failure that is about particular znodes, so that the controller goes on with its other work.
    fn tolerate(&mut self, result: Result<(), Interruption>) -> Result<(), Interruption> {
        match result {
            Err(
                error @ (Interruption::Conflict(_)
                | Interruption::Unsupported(_)
                | Interruption::ZooKeeper { source: ZkError::NoAuth | ZkError::Server(_), .. }),
            ) => {
                if let Some(times) = self.failures.record() {
                    tracing::warn!(node = %self.node, %error, times, "the interim controller cannot write a change; retrying");
                }
                Ok(())
            }
            result => result,
        }
    }
}
