//! The controller's working image, which is ahead of the committed metadata.
//!
//! Each decision's records are replayed at once, so that the next decision sees them, and are then queued in
//! batches. A decision that panics, or whose records do not replay, is a bug: it is discarded, which is free
//! with persistent maps, and its request fails. The controller keeps running, because its successor would get
//! the same request. A decision that the quorum could not append is discarded in the same way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use cluster_link::{QueuedControllerRequest, VersionedImage};
use controller::balancer::{Balancer, BrokerPresence};
use controller::batches::{BatchQueue, BatchSize};
use controller::operations::ControllerState;
use controller::requests::{delegation_tokens, elect_leaders, trash};
use controller::{
    BrokerSessions, ControllerSettings, ControllerView, Decision, MutationQuotas, TokenHmacIndex,
    agreed_settings,
};
use locks::watch;
use metadata::{Image, LeaderRecoveryState, MetadataDelta, ReplayError};
use metrics::Counter;
use model::{ErrorCode, Millis, NodeId, Offset};
use net::Clock;
use net::faults::catch;
use net::task::Tasks;
use private_rpc::call::Incoming;
use private_rpc::operations::{AnyResponse, OperationError, OperationResult};
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::messages::{RequestKind, ResponseKind};

use crate::balancer::{BalancerInspection, BalancerRounds};
use crate::decisions::{RegistrationRejections, decide};
use crate::early_deletions::EarlyDeletions;
use crate::limits::{Rejection, measure};
use crate::liveness::{BrokerFailureKind, FailedBroker, ProbeTarget};
use crate::unclean_recovery::{UncleanRecoveryManager, UncleanRecoveryOptions};
use crate::{ControllerOptions, TICK};

/// The delay before a new controller's first preferred leader election, as in Kafka with ZooKeeper. The
/// interval then doubles up to the configured one, so a broker that starts late waits for its partitions no
/// longer than the controller ran without it.
const FIRST_BALANCE_DELAY: Duration = Duration::from_secs(5);

/// Builds the view from single fields, so that the caller can change the balancer meanwhile.
macro_rules! view {
    ($working:ident, $placement_loads:expr) => {
        ControllerView {
            image: &$working.image,
            sessions: &$working.sessions,
            replica_logs: $working.recovery.logs(),
            placement_loads: $placement_loads,
            token_index: &$working.passwords,
            settings: &$working.settings,
            now: $working.clock.now(),
            wall_clock: $working.clock.agreed().stamp,
            confirmed_time: $working.clock.agreed().confirmed,
            next_offset: $working.next_offset,
            seed: $working.seeds.clone().u64(..),
        }
    };
}

/// An input to the controller other than a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ControllerEvent {
    /// The periodic timer fired.
    Tick,
    /// A broker is dead or unresponsive.
    BrokerFailed(FailedBroker),
}

/// The working image, and all other state that decisions read.
pub(super) struct WorkingImage {
    /// Records that are replayed in the image but not appended yet.
    pub(super) batches: BatchQueue,
    pub(super) recovery: UncleanRecoveryManager,
    pub(super) balancer: Balancer,
    pub(super) rounds: BalancerRounds,
    pub(super) presence: BrokerPresence,
    inspection: watch::Sender<Option<BalancerInspection>>,
    image: Image,
    next_offset: Offset,
    sessions: BrokerSessions,
    passwords: TokenHmacIndex,
    settings: ControllerSettings,
    clock: Arc<dyn Clock>,
    early_deletions: Option<EarlyDeletions>,
    seeds: fastrand::Rng,
    bootstrap: Option<Vec<MetadataRecord>>,
    balance: Option<PeriodicTask>,
    /// The schedule for removing expired delegation tokens, if tokens are enabled.
    expiry: Option<PeriodicTask>,
    ticked_at: Millis,
    listener: String,
    unclean_elections: Arc<Counter>,
    /// Whether a broker registration changed since the last call of `probe_targets`.
    brokers_changed: bool,
    rejections: RegistrationRejections,
    /// The controller mutation quotas of clients.
    mutations: MutationQuotas,
}

/// The schedule of a periodic task, whose interval doubles up to a limit.
struct PeriodicTask {
    /// The maximum interval.
    interval_max: Duration,
    wait: Duration,
    due: Millis,
}

impl PeriodicTask {
    /// Schedules the first run after `wait`.
    fn new(wait: Duration, interval_max: Duration, now: Millis) -> Self {
        let wait = wait.min(interval_max);
        Self { interval_max, wait, due: now.after(wait) }
    }

    fn is_due(&self, now: Millis) -> bool {
        self.due <= now
    }

    /// Schedules the next run, immediately if work remains.
    fn reschedule(&mut self, now: Millis, has_more: bool) {
        if has_more {
            self.due = now;
            return;
        }
        self.wait = self.interval_max.min(self.wait.saturating_mul(2));
        self.due = now.after(self.wait);
    }
}

impl WorkingImage {
    /// Starts from the committed metadata; the next record will have offset `log_end`. `seed` must differ for
    /// each term, or generated ids would collide.
    pub(super) fn new(
        options: &ControllerOptions,
        versioned: &VersionedImage,
        seed: u64,
        log_end: Offset,
        tasks: Tasks,
        mut presence: BrokerPresence,
    ) -> Self {
        let (now, next_offset) = (options.clock.now(), log_end.max(versioned.end_offset));
        presence.observe(&versioned.image, now);
        let balancer = Balancer::new(&versioned.image, &options.tuning.settings, next_offset);
        let balance = options.tuning.balance_interval;
        let recovery = UncleanRecoveryOptions {
            node: options.node,
            network: options.network.clone(),
            listener: options.tuning.inter_broker_listener.clone(),
            interval: options.tuning.unclean_interval,
            tasks: tasks.clone(),
        };
        let delegation = options.tuning.settings.delegation.as_ref();
        Self {
            batches: BatchQueue::new(options.tuning.settings.batch_limit),
            recovery: UncleanRecoveryManager::new(recovery, &versioned.image, now),
            rounds: BalancerRounds::new(options, tasks, &balancer),
            balancer,
            presence,
            inspection: options.balancer.clone(),
            image: versioned.image.clone(),
            next_offset,
            sessions: BrokerSessions::new(now),
            passwords: TokenHmacIndex::new(delegation.map(|it| &it.secret), &versioned.image),
            settings: options.tuning.settings.clone(),
            clock: options.clock.clone(),
            early_deletions: EarlyDeletions::begin(&versioned.image, options.clock.as_ref()),
            seeds: fastrand::Rng::with_seed(seed),
            bootstrap: options.bootstrap.clone(),
            balance: balance.map(|interval_max| PeriodicTask::new(FIRST_BALANCE_DELAY, interval_max, now)),
            expiry: options
                .tuning
                .expiry_interval
                .map(|interval_max| PeriodicTask::new(interval_max, interval_max, now)),
            ticked_at: now,
            listener: options.tuning.inter_broker_listener.clone(),
            unclean_elections: options.unclean_elections.clone(),
            brokers_changed: true,
            rejections: RegistrationRejections::new(),
            mutations: MutationQuotas::new(options.tuning.quota_window, &versioned.image),
        }
    }

    /// Starts a term: bootstraps a new cluster, or completes what the previous controller committed only in part.
    pub(super) fn begin(&mut self) {
        let formatted = self.bootstrap.as_deref().unwrap_or_default();
        self.apply_event(controller::bootstrap::decide(&self.image, &self.settings, formatted));
        self.apply_event(agreed_settings::resume(&self.view()));
        let brokers: Vec<NodeId> = self.image.brokers().map(|broker| broker.id).collect();
        for broker in brokers {
            let partitions = self.apply_event(controller::resume(&self.view(), broker));
            if partitions > 0 {
                tracing::info!(%broker, partitions, "controller: completing leader changes from before the failover");
            }
        }
    }

    /// Decides one request. Later decisions see its records.
    pub(super) fn decide(&mut self, ctx: &RequestContext, request: &RequestKind) -> ResponseKind {
        if let Some(incoming) = Incoming::of(request) {
            return incoming.encoding.respond(self.decide_operation(ctx, &incoming).into());
        }
        let (mut rejections, mut mutations) =
            (std::mem::take(&mut self.rejections), std::mem::take(&mut self.mutations));
        let result = catch(|| {
            let view = self.view();
            let decide = |request: &RequestKind| decide(&view, ctx, request, &mut rejections);
            mutations.decide(&view, ctx, request, decide)
        });
        (self.rejections, self.mutations) = (rejections, mutations);
        let reject = |code, message: Option<&str>| wire::errors::reject(request, ctx.version, code, message);
        match result {
            Ok(Some(decision)) => self.apply(decision).unwrap_or_else(|rejection| {
                log_rejection(&rejection, ctx.api_key);
                reject(rejection.code(), Some(&rejection.to_string()))
            }),
            Ok(None) => reject(ErrorCode::InvalidRequest, None),
            Err(panic) => {
                tracing::error!(%panic, api = ctx.api_key, "controller: panicked while handling a request");
                reject(ErrorCode::UnknownServerError, None)
            }
        }
    }

    fn decide_operation(
        &mut self,
        ctx: &RequestContext,
        incoming: &Incoming<'_>,
    ) -> OperationResult<AnyResponse> {
        let request = incoming.decode()?;
        let operation = request.kind();
        let request = request.authorize(ctx, &self.listener)?;
        let decided = catch(|| {
            let state =
                ControllerState { view: &self.view(), balancer: &self.balancer, presence: &self.presence };
            controller::operations::decide(&state, request)
        });
        let decision = decided.unwrap_or_else(|panic| {
            tracing::error!(%panic, ?operation, "controller: panicked while handling a request");
            Err(OperationError::Failed(
                ErrorCode::UnknownServerError,
                "The controller failed. See its log.".to_owned(),
            ))
        })?;
        self.apply(decision).map_err(|rejection| {
            log_rejection(&rejection, operation);
            OperationError::Failed(rejection.code(), rejection.to_string())
        })
    }

    /// Advances the unclean elections. Returns the deferred requests that can be decided now.
    pub(super) fn run_unclean_elections(&mut self) -> Vec<QueuedControllerRequest> {
        let plan = self.recovery.plan(&self.view());
        let (elections, requests) = self.recovery.start(plan, &self.image);
        let partitions = elections.records.iter().filter(|it| is_unclean_election(it)).count();
        if self.apply_event(elections) > 0 && partitions > 0 {
            tracing::warn!(
                partitions,
                "controller: elected leaders that may lack committed records; `kastle explain` shows the compared logs"
            );
        }
        requests
    }

    /// Advances the balancer's round. Returns the deferred requests that can be decided now.
    pub(super) fn run_balancer_round(&mut self) -> Vec<QueuedControllerRequest> {
        let view = view!(self, None);
        let brokers = || probe_targets(&self.image, &self.listener);
        self.rounds.step(&mut self.balancer, (&view, &self.presence), brokers)
    }

    /// Handles an event.
    pub(super) fn handle_event(&mut self, event: ControllerEvent) {
        match event {
            ControllerEvent::BrokerFailed(FailedBroker { broker, epoch, kind: loss }) => {
                let (cause, reason) = match loss {
                    BrokerFailureKind::Dead => (ChangeCause::ConnectionRefused, "its process has exited"),
                    BrokerFailureKind::Unresponsive => {
                        (ChangeCause::BrokerUnresponsive, "it is unresponsive")
                    }
                };
                let decision = controller::fence_unresponsive(&self.view(), broker, epoch);
                if self.apply_event(decision.caused_by(cause, Some(broker))) > 0 {
                    tracing::info!(%broker, %epoch, "controller: fenced a broker because {reason}");
                }
            }
            ControllerEvent::Tick => self.tick(),
        }
    }

    fn tick(&mut self) {
        let now = self.clock.now();
        let since_last = now.since(std::mem::replace(&mut self.ticked_at, now));
        if since_last >= 2 * TICK {
            self.sessions.extend_after_stall(since_last);
        }
        // Fence one broker at a time, because each changes the image for the next. This ends, as there are
        // finitely many brokers.
        while self.apply_event(controller::fence_one_expired(&self.view())) > 0 {}
        if self.balance.as_ref().is_some_and(|task| task.is_due(now)) {
            let has_more = self.apply_periodic(elect_leaders::balance_leaders(&self.view()));
            self.balance.as_mut().expect("the task is due").reschedule(now, has_more);
        }
        let confirmed_time = self.clock.agreed_for(trash::retention(&self.view())).confirmed;
        if let Some(deletions) = self.early_deletions.take_if(|_| self.clock.agreed().is_known()) {
            self.apply_event(deletions.correct(&self.image, self.clock.as_ref()));
        }
        while self.apply_periodic(trash::expire(&ControllerView { confirmed_time, ..self.view() })) {}
        self.apply_event(agreed_settings::expire(&ControllerView { confirmed_time, ..self.view() }));
        if self.expiry.as_ref().is_some_and(|task| task.is_due(now)) {
            let has_more = self.apply_periodic(delegation_tokens::remove_expired(&self.view()));
            self.expiry.as_mut().expect("the task is due").reschedule(now, has_more);
        }
        self.advance_balancer();
    }

    fn advance_balancer(&mut self) {
        let view = view!(self, None);
        match catch(|| self.balancer.advance(&view, &self.presence)) {
            Ok(decision) => drop(self.apply_event(decision)),
            Err(panic) => {
                tracing::error!(%panic, "balancer: panicked while starting moves");
                self.balancer = Balancer::new(&self.image, &self.settings, self.next_offset);
            }
        }
        let (status, counts) =
            (self.balancer.status(&self.view(), &self.presence, false), self.balancer.counts().clone());
        let is_automatic = self.balancer.config().mode == config::BalancerMode::Automatic;
        let last = self.inspection.send_replace(Some(BalancerInspection { status: status.clone(), counts }));
        if is_automatic && last.is_none_or(|last| last.status.state != status.state) {
            let (moves, pause) = (status.copies + status.leader_moves, &status.pause);
            tracing::info!(moves, bytes = status.bytes, pause, "balancer: {}", status.state);
        }
    }

    /// Applies one run of a periodic task. Returns whether work remains.
    fn apply_periodic(&mut self, decision: Decision<bool>) -> bool {
        let has_more = decision.response;
        self.apply_event(decision) > 0 && has_more
    }

    /// Applies a decision that no request waits for. Returns the number of records that it added.
    fn apply_event<R>(&mut self, decision: Decision<R>) -> usize {
        let records = decision.records.len();
        match self.apply(decision) {
            Ok(_) => records,
            Err(rejection) => {
                tracing::error!(%rejection, "controller: a decision was dropped");
                0
            }
        }
    }

    fn view(&self) -> ControllerView<'_> {
        view!(self, self.balancer.placement_loads(self.clock.now()))
    }

    /// Applies a decision to the working image, and queues its records.
    fn apply<R>(&mut self, mut decision: Decision<R>) -> Result<R, Rejection> {
        // Advance the generator, so that the next view has a new seed.
        self.seeds.u64(..);
        let offset = self.next_offset;
        let sizes = self.replay(&mut decision)?;
        self.unclean_elections
            .add(decision.records.iter().filter(|it| is_unclean_election(it)).count() as u64);
        if let Some(contact) = decision.session_update {
            self.sessions.apply(contact);
        }
        self.batches.push(offset, decision.records, &sizes, decision.atomicity);
        Ok(decision.response)
    }

    /// Returns the registered broker that a heartbeat or registration request shows to be alive.
    pub(super) fn contacting_broker(&self, request: &RequestKind) -> Option<NodeId> {
        let broker = match request {
            RequestKind::BrokerHeartbeat(request) => NodeId::new(request.broker_id.0),
            RequestKind::BrokerRegistration(request) => NodeId::new(request.broker_id.0),
            _ => return None,
        };
        self.image.broker(broker).map(|broker| broker.id)
    }

    /// Returns the offset of the next record.
    pub(super) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Sets the voters, whose registered settings the decisions consult.
    pub(super) fn note_voters(&mut self, quorum: &quorum::Quorum) {
        self.settings.voters = quorum.voters().0.into_keys().collect();
    }

    /// Moves the next offset to the log end `end`. All decided records must have been appended.
    pub(super) fn note_log_end(&mut self, end: Offset) {
        self.next_offset = self.next_offset.max(end);
    }

    /// Returns the brokers to probe, or `None` if they have not changed since the last call.
    pub(super) fn probe_targets(&mut self) -> Option<BTreeMap<NodeId, ProbeTarget>> {
        if !std::mem::take(&mut self.brokers_changed) {
            return None;
        }
        Some(probe_targets(&self.image, &self.listener))
    }

    /// Replays a decision, adds its effects on the agreed settings, and returns the sizes of its records.
    /// On error, the image is unchanged.
    fn replay<R>(&mut self, decision: &mut Decision<R>) -> Result<Vec<BatchSize>, Rejection> {
        let (mut image, mut offset, mut changes) =
            (self.image.clone(), self.next_offset, MetadataDelta::default());
        let mut replay = |records: &[MetadataRecord], image: &mut Image, changes: &mut MetadataDelta| {
            records.iter().try_for_each(|record| {
                image.replay(offset, record, changes)?;
                offset = offset.next();
                Ok::<_, ReplayError>(())
            })
        };
        let replayed = catch(|| {
            replay(&decision.records, &mut image, &mut changes)?;
            let follow_up = agreed_settings::follow_up(&view!(self, None), &image, &changes);
            replay(&follow_up, &mut image, &mut changes)?;
            decision.records.extend(follow_up);
            Ok::<_, ReplayError>(())
        });
        let replayed = replayed.map_err(|panic| Rejection::Replay(panic.to_string()))?;
        replayed.map_err(|error| Rejection::Replay(error.to_string()))?;
        // The quorum encodes a batch for the version that the batch itself sets.
        let sizes = measure(&decision.records, decision.atomicity, image.metadata_version())?;
        (self.image, self.next_offset) = (image, offset);
        self.mutations.apply_delta(&self.image, &changes);
        self.passwords.apply_delta(&self.image, &changes);
        self.brokers_changed |= !changes.brokers.is_empty();
        self.balancer.observe(&view!(self, None), &changes, &decision.records);
        if !changes.brokers.is_empty() {
            self.presence.observe(&self.image, self.clock.now());
        }
        if controller::unclean_recovery::is_affected_by(&self.image, &decision.records) {
            self.recovery.schedule(&self.image, self.clock.now());
        }
        Ok(sizes)
    }
}

fn log_rejection(rejection: &Rejection, api: impl std::fmt::Debug) {
    match rejection {
        Rejection::Replay(_) => tracing::error!(%rejection, ?api, "controller: a request failed"),
        _ => tracing::warn!(%rejection, ?api, "controller: a request was rejected"),
    }
}

/// Whether a record elects an unclean leader, which starts in the recovering state unless it is in it already.
fn is_unclean_election(record: &MetadataRecord) -> bool {
    const RECOVERING: i8 = LeaderRecoveryState::Recovering as i8;
    matches!(record, MetadataRecord::PartitionChange(change)
        if change.leader >= 0
            && change.cause != ChangeCause::LogsCompared as i8
            && (change.leader_recovery_state == RECOVERING || !change.compared_logs.is_empty()))
}

/// Returns the unfenced brokers of `image`, with their addresses on `listener`.
pub(super) fn probe_targets(image: &Image, listener: &str) -> BTreeMap<NodeId, ProbeTarget> {
    let targets = image.brokers().filter(|broker| !broker.fenced).filter_map(|broker| {
        let endpoint = broker.listener(listener).or(broker.listeners.first())?;
        let (host, port) = (endpoint.host.clone(), endpoint.port);
        Some((broker.id, ProbeTarget { epoch: broker.epoch, host, port }))
    });
    targets.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(interval_max: u64, due_times: &[u64]) {
        let start = Millis::default();
        let mut task = PeriodicTask::new(FIRST_BALANCE_DELAY, Duration::from_secs(interval_max), start);
        for due_time in due_times {
            assert_eq!(task.due.since(start).as_secs(), *due_time, "every {interval_max} s");
            task.reschedule(task.due, false);
        }
    }

    #[test]
    fn leader_balancing_starts_early_and_backs_off() {
        check(300, &[5, 15, 35, 75, 155, 315, 615, 915]);
        check(5, &[5, 10, 15]);
        check(1, &[1, 2, 3]);
    }

    #[test]
    fn remaining_work_is_scheduled_immediately() {
        let start = Millis::default();
        let mut task = PeriodicTask::new(FIRST_BALANCE_DELAY, Duration::from_secs(300), start);
        let first = task.due;
        task.reschedule(first, true);
        assert_eq!(task.due, first);
        task.reschedule(first, false);
        assert_eq!(task.due.since(first), 2 * FIRST_BALANCE_DELAY);
    }
}
