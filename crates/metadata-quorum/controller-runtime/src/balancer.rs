//! Runs the rounds of the balancer: queries the brokers, and plans on another thread.
//!
//! ```text
//!   due --> one query per broker --> snapshot of the working image --> plan --> accepted; due again later
//! ```
//!
//! [`controller::balancer`] decides. The event loop only takes the snapshot, which is a few pointers, and applies the moves.
//! A request for the status makes a round due, and waits briefly for it.

mod query;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::QueuedControllerRequest;
use config::BalancerMode;
use controller::ControllerView;
use controller::balancer::{
    Assessment, Balancer, BrokerPresence, LoadReports, MoveCounts, SAMPLES, TrafficWindow, assess,
};
use model::NodeId;
use net::faults::catch;
use net::task::Tasks;
use net::{Blocking, Network};
use private_rpc::call::Incoming;
use private_rpc::diagnosis::BalancerStatus;
use private_rpc::operations::{AnyRequest, DescribeBalancer};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::ControllerOptions;
use crate::liveness::ProbeTarget;

/// The least time between two rounds, unless the window calls for less.
const ROUND_GAP_MIN: Duration = Duration::from_millis(500);
/// The rounds of a large cluster are this many times their duration apart, so that they use a small part of a core.
const ROUND_GAP_FACTOR: u32 = 3;
/// The longest wait of a status request for its round. It then gets the previous plan.
const STATUS_WAIT_MAX: Duration = Duration::from_secs(3);
/// The most status requests that wait. Further ones get the previous plan at once.
const DEFERRED_MAX: usize = 100;

/// The state of the active controller's balancer, for metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BalancerInspection {
    /// The status, without moves and brokers.
    pub status: BalancerStatus,
    /// The moves of this term.
    pub counts: MoveCounts,
}

/// The result of a step beside the event loop.
enum RoundEvent {
    Reported(LoadReports),
    /// There is no assessment if the round only took a sample, or if the planner panicked.
    Planned(TrafficWindow, Option<Box<Assessment>>),
}

/// The rounds of one term. Dropping it stops the queries.
pub(super) struct BalancerRounds {
    node: NodeId,
    network: Arc<dyn Network>,
    /// The name of the inter-broker listener.
    listener: String,
    blocking: Blocking,
    tasks: Tasks,
    /// Empty while a plan is computed.
    traffic: TrafficWindow,
    /// Each task sends one event.
    events: (mpsc::UnboundedSender<RoundEvent>, mpsc::UnboundedReceiver<RoundEvent>),
    received: Option<RoundEvent>,
    /// The start of the round in progress.
    started_at: Option<Instant>,
    /// The earliest start of the next round, and the start of the next periodic one.
    earliest: Instant,
    periodic: Instant,
    /// Whether the next round starts as early as it may.
    is_wanted: bool,
    /// The status requests with their arrival times, oldest first.
    deferred: Vec<(Instant, QueuedControllerRequest)>,
}

impl BalancerRounds {
    pub(super) fn new(options: &ControllerOptions, tasks: Tasks, balancer: &Balancer) -> Self {
        Self {
            node: options.node,
            network: options.network.clone(),
            listener: options.tuning.inter_broker_listener.clone(),
            blocking: options.blocking.clone(),
            tasks,
            traffic: TrafficWindow::default(),
            events: mpsc::unbounded_channel(),
            received: None,
            started_at: None,
            earliest: Instant::now(),
            periodic: Instant::now() + sample_interval(balancer),
            is_wanted: false,
            deferred: Vec::new(),
        }
    }

    /// Takes a status request until the next round has ended. Returns any other request.
    pub(super) fn defer(
        &mut self,
        queued: QueuedControllerRequest,
        balancer: &Balancer,
    ) -> Option<QueuedControllerRequest> {
        let is_off = balancer.config().mode == BalancerMode::Off;
        if is_off || self.deferred.len() >= DEFERRED_MAX || !self.is_status_request(&queued) {
            return Some(queued);
        }
        self.deferred.push((Instant::now(), queued));
        self.is_wanted = true;
        None
    }

    /// Waits until [`Self::step`] has work. Cancel safe.
    pub(super) async fn ready(&mut self, balancer: &Balancer) {
        let overdue = self.deferred.first().map(|(since, _)| *since + STATUS_WAIT_MAX);
        let due = self.next_round(balancer).into_iter().chain(overdue).min();
        tokio::select! {
            biased;
            event = self.events.1.recv() => self.received = event,
            () = async { tokio::time::sleep_until(due.expect("the branch is enabled")).await }, if due.is_some() => {}
        }
    }

    /// Advances the round. `brokers` returns those that are up. Returns the status requests that the caller must decide.
    pub(super) fn step(
        &mut self,
        balancer: &mut Balancer,
        (view, presence): (&ControllerView<'_>, &BrokerPresence),
        brokers: impl FnOnce() -> BTreeMap<NodeId, ProbeTarget>,
    ) -> Vec<QueuedControllerRequest> {
        let (now, sender) = (Instant::now(), self.events.0.clone());
        let mut served_until = None;
        match self.received.take() {
            Some(RoundEvent::Reported(reports))
                if self.deferred.is_empty() && !balancer.needs_plan(view.now) =>
            {
                let (window, mut traffic) = (balancer.config().window, std::mem::take(&mut self.traffic));
                let sampling = self.blocking.run(move || {
                    reports.sample(window, &mut traffic);
                    RoundEvent::Planned(traffic, None)
                });
                self.spawn(sender, sampling);
            }
            Some(RoundEvent::Reported(reports)) => {
                let (snapshot, mut traffic) =
                    (balancer.snapshot(view, presence), std::mem::take(&mut self.traffic));
                let planning = self.blocking.run(move || {
                    // Every controller would compute the same plan, so a bug must not stop the node.
                    let assessed = catch(|| Box::new(assess(&snapshot, &reports, &mut traffic)));
                    let assessed = assessed
                        .inspect_err(|panic| tracing::error!(%panic, "balancer: panicked while planning"));
                    RoundEvent::Planned(traffic, assessed.ok())
                });
                self.spawn(sender, planning);
            }
            Some(RoundEvent::Planned(traffic, assessment)) => {
                let started_at = self.started_at.take().expect("a round is in progress");
                let gap = ROUND_GAP_MIN
                    .min(sample_interval(balancer) / 2)
                    .max((now - started_at) * ROUND_GAP_FACTOR);
                (self.traffic, self.earliest) = (traffic, now + gap.min(balancer.config().window / 4));
                served_until = Some(started_at);
                assessment.into_iter().for_each(|it| balancer.accept(*it));
            }
            None if self.next_round(balancer).is_some_and(|due| due <= now) => {
                (self.started_at, self.is_wanted) = (Some(now), false);
                if self.periodic <= now || self.periodic > now + sample_interval(balancer) {
                    self.periodic = now + sample_interval(balancer);
                }
                let reports = query::load_reports(self.node, self.network.clone(), brokers(), view.now);
                self.spawn(sender, async { RoundEvent::Reported(reports.await) });
            }
            None => {}
        }
        let is_served = |since: Instant| Some(since) <= served_until || since + STATUS_WAIT_MAX <= now;
        self.deferred.extract_if(.., |(since, _)| is_served(*since)).map(|(_, queued)| queued).collect()
    }

    /// Whether a request is for the balancer's status, and will not be denied.
    fn is_status_request(&self, queued: &QueuedControllerRequest) -> bool {
        Incoming::of(&queued.request).is_some_and(|it| it.is_for_balancer())
            && AnyRequest::from(DescribeBalancer {}).permission().is_granted(&queued.ctx, &self.listener)
    }

    /// Returns the start of the next round, or `None` during one and while the balancer is off.
    fn next_round(&self, balancer: &Balancer) -> Option<Instant> {
        let is_outdated = balancer.config().mode == BalancerMode::Automatic && !balancer.is_current();
        // The window may have been shortened.
        let periodic = self.periodic.min(self.earliest + sample_interval(balancer));
        let due = if self.is_wanted || is_outdated { self.earliest } else { periodic.max(self.earliest) };
        (self.started_at.is_none() && balancer.config().mode != BalancerMode::Off).then_some(due)
    }

    fn spawn(
        &self,
        sender: mpsc::UnboundedSender<RoundEvent>,
        work: impl Future<Output = RoundEvent> + Send + 'static,
    ) {
        self.tasks.spawn("a round of the balancer", async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                event = work => drop(sender.send(event)),
            }
        });
    }
}

fn sample_interval(balancer: &Balancer) -> Duration {
    balancer.config().window / SAMPLES as u32
}
