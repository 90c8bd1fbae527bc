//! The controller's event loop, the only writer of cluster metadata.
//!
//! ```text
//!   requests --> [ decide on the working image ] --> batch --> quorum.append
//!                        |      ^                                  |
//!                        +replay+                       committed: send responses
//! ```
//!
//! While this node leads the quorum, it is the active controller. It takes all queued requests, decides each
//! against a working image that is ahead of the committed one, and appends the records in batches of bounded
//! size. Several batches may be in flight. A response is sent once its last batch and all earlier ones are
//! committed, so clients never see state that may still be lost. On losing leadership, the loop drops the
//! working image and returns NOT_CONTROLLER.

mod balancer;
mod decisions;
mod early_deletions;
mod limits;
mod liveness;
mod term;
mod unclean_recovery;
mod working;

use std::sync::Arc;
use std::time::Duration;

use cluster_link::{NotController, PublishedMetadata, QueuedControllerRequest};
use controller::ControllerSettings;
use controller::balancer::BrokerPresence;
use locks::watch;
use metrics::Counter;
use model::NodeId;
use net::task::Tasks;
use net::{Blocking, Clock, Faults, Network};
use quorum::Quorum;
use record_schemas::metadata::MetadataRecord;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub use crate::balancer::BalancerInspection;
use crate::liveness::LivenessMonitor;
use crate::term::ControllerTerm;
pub use crate::unclean_recovery::{RecoveryPlan, UncleanRecoveryManager, UncleanRecoveryOptions};

/// The delay before a new term in the same epoch, and between checks of whether the leader still has a
/// majority. Without it, a persistent failure would start and end terms in a busy loop.
const REACTIVATION_BACKOFF: Duration = Duration::from_millis(50);

/// The interval of periodic work, such as session expiry and leader balancing.
const TICK: Duration = Duration::from_millis(500);

/// The dependencies of the controller loop.
pub struct ControllerOptions {
    /// The node id.
    pub node: NodeId,
    /// The quorum that records are appended to.
    pub quorum: Quorum,
    /// The committed metadata that this node has replayed.
    pub published: PublishedMetadata,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The network for probing brokers and querying their logs.
    pub network: Arc<dyn Network>,
    /// Runs the balancer's planner.
    pub blocking: Blocking,
    /// Receives the state of the balancer, or `None` while this controller is not the active one.
    pub balancer: watch::Sender<Option<BalancerInspection>>,
    /// The bootstrap records from `storage format`, if any.
    pub bootstrap: Option<Vec<MetadataRecord>>,
    /// Counts unclean leader elections.
    pub unclean_elections: Arc<Counter>,
    /// The controller's configuration.
    pub tuning: ControllerLoopConfig,
    /// The seed for ids and replica placement.
    pub seed: u64,
    /// Receives the failures of the loop's tasks.
    pub faults: Faults,
}

/// The configuration of the controller loop.
#[derive(Clone, Debug)]
pub struct ControllerLoopConfig {
    /// The settings that decisions read.
    pub settings: ControllerSettings,
    /// The interval of preferred leader elections, or `None` if they are disabled.
    pub balance_interval: Option<Duration>,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_interval: Duration,
    /// `delegation.token.expiry.check.interval.ms`, or `None` if tokens are disabled.
    pub expiry_interval: Option<Duration>,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`.
    pub quota_window: (u32, Duration),
    /// The listener on which brokers are probed and queried.
    pub inter_broker_listener: String,
    /// `broker.session.timeout.ms`: a broker that is unresponsive for this long is fenced.
    pub session_timeout: Duration,
}

/// The controller loop, before it is started.
pub struct ControllerLoop {
    options: ControllerOptions,
    requests: mpsc::Receiver<QueuedControllerRequest>,
    stop: CancellationToken,
}

impl ControllerLoop {
    /// Creates the loop for the queue `requests`.
    pub fn new(
        options: ControllerOptions,
        requests: mpsc::Receiver<QueuedControllerRequest>,
        stop: CancellationToken,
    ) -> Self {
        Self { options, requests, stop }
    }

    /// Acts as the active controller whenever this node leads the quorum, until it is stopped.
    pub async fn run(mut self) {
        let (stop, probe_tasks) = (self.stop.clone(), Tasks::new(self.options.faults.clone()));
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.serve(probe_tasks.clone()) => {}
        }
        probe_tasks.join_all().await;
    }

    async fn serve(&mut self, probe_tasks: Tasks) {
        let mut status = self.options.quorum.status();
        // Each term gets its own seed, because one epoch may have several terms.
        let mut seeds = fastrand::Rng::with_seed(self.options.seed);
        let ControllerLoopConfig { session_timeout, inter_broker_listener: listener, .. } =
            self.options.tuning.clone();
        let (node, network) = (self.options.node, self.options.network.clone());
        let mut liveness = LivenessMonitor::new(node, network, session_timeout, probe_tasks.clone());
        let mut published = self.options.published.clone();
        let mut presence = BrokerPresence::new(self.options.clock.now());
        // A new term in the same epoch must wait until all in-flight batches are committed, because its
        // working image starts from the committed one.
        let mut last_epoch = None;
        loop {
            let current = status.borrow_and_update().clone();
            let is_settled = last_epoch != Some(current.epoch) || current.high_watermark == current.log_end;
            let may_lead = current.is_leader_ready && is_settled;
            if may_lead && self.options.quorum.has_leader_lease() {
                let (seed, tasks) = (seeds.u64(..), probe_tasks.clone());
                let term =
                    ControllerTerm::start(&self.options, &current, seed, tasks, presence.clone()).await;
                if let Some(term) = term {
                    tracing::info!(node = %self.options.node, epoch = %current.epoch, "controller: became the active controller");
                    presence = term.run(&mut self.requests, &mut status, &mut liveness).await;
                    self.options.balancer.send_replace(None);
                    tracing::info!(node = %self.options.node, epoch = %current.epoch, "controller: no longer the active controller");
                }
                last_epoch = Some(current.epoch);
                let next_epoch = status.wait_for(|later| later.epoch != current.epoch);
                drop(tokio::time::timeout(REACTIVATION_BACKOFF, next_epoch).await);
                continue;
            }
            tokio::select! {
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                queued = self.requests.recv() => match queued {
                    // The requester may have gone away.
                    Some(queued) => drop(queued.responder.send(Err(NotController))),
                    None => return,
                },
                () = tokio::time::sleep(REACTIVATION_BACKOFF), if may_lead => {}
                // A standby probes brokers too, so that it knows their liveness when it becomes active.
                Some(()) = published.changed() => {
                    let image = &published.get().image;
                    liveness.set_targets(working::probe_targets(image, &listener));
                    presence.observe(image, self.options.clock.now());
                }
            }
        }
    }
}
