//! The one writer of the cluster's metadata.
//!
//! ```text
//!   requests --> [ decide on the working image ] --> batch --> quorum.append
//!                        |      ^                                  |
//!                        +replay+                       committed: answers go out
//! ```
//!
//! While this node leads the quorum the loop is in *office*: it takes every request
//! that waits, decides each against a working image that is ahead of the committed
//! one, and appends their records in batches of bounded size. Several batches may be on their
//! way. An answer leaves when its last batch, and every one before it, is committed, so
//! nobody ever hears of what may still be lost. Losing the leadership drops the
//! working image and answers NOT_CONTROLLER.

mod decisions;
mod limits;
mod presence;
mod term;
mod working;

use std::sync::Arc;
use std::time::Duration;

use controller::Settings;
use membership::{Asked, ControllerHandle, NotController, Published, controller_queue};
use metrics::Counter;
use model::NodeId;
use net::task::Tasks;
use net::{Clock, Faults, Network};
use proto::metadata::MetadataRecord;
use quorum::Quorum;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::controller_loop::presence::Presence;
use crate::controller_loop::term::ControllerTerm;

/// Before an epoch is served again in which a term ended, and between looks at whether a leader still has its
/// majority. What ended the term may last, and then one would follow upon the other without a pause.
const RETAKE_PAUSE: Duration = Duration::from_millis(50);

/// How often sessions and balance are looked at.
const TICK: Duration = Duration::from_millis(500);

/// What the loop needs.
pub struct ControllerOptions {
    /// This node.
    pub node: NodeId,
    /// Where the records go.
    pub quorum: Quorum,
    /// What is committed and replayed here.
    pub published: Published,
    /// What time it is.
    pub clock: Arc<dyn Clock>,
    /// How brokers are watched.
    pub network: Arc<dyn Network>,
    /// What a new cluster begins with, if `storage format` said.
    pub bootstrap: Option<Vec<MetadataRecord>>,
    /// Counts leaders that may lack records.
    pub unclean_elections: Arc<Counter>,
    /// Settings of the decisions.
    pub tuning: Tuning,
    /// For ids and placement.
    pub seed: u64,
    /// Learns which part of the node died.
    pub faults: Faults,
}

/// Settings of the decisions, as configured.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// What the decisions themselves read.
    pub settings: Settings,
    /// How often leaders are balanced; none when they are not.
    pub balance_interval: Option<Duration>,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_interval: Duration,
    /// `delegation.token.expiry.check.interval.ms`; none where there are no tokens.
    pub expiry_interval: Option<Duration>,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`.
    pub quota_window: (u32, Duration),
    /// The listener through which brokers are watched.
    pub inter_broker_listener: String,
    /// `broker.session.timeout.ms`: a broker that answers nothing for so long is fenced.
    pub silence_max: Duration,
}

/// The loop, not yet running.
pub struct ControllerLoop {
    options: ControllerOptions,
    requests: mpsc::Receiver<Asked>,
    stop: CancellationToken,
}

impl ControllerLoop {
    /// A loop and the handle for its requests.
    pub fn new(options: ControllerOptions, stop: CancellationToken) -> (Self, ControllerHandle) {
        let (handle, requests) = controller_queue();
        (Self { options, requests, stop }, handle)
    }

    /// Takes office whenever this node leads, until told to stop.
    pub async fn run(mut self) {
        let (stop, watches) = (self.stop.clone(), Tasks::new(self.options.faults.clone()));
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.serve(watches.clone()) => {}
        }
        watches.ended().await;
    }

    async fn serve(&mut self, watches: Tasks) {
        let mut status = self.options.quorum.status();
        // Each term gets a seed of its own: the same epoch may be served more than once.
        let mut seeds = fastrand::Rng::with_seed(self.options.seed);
        let Tuning { silence_max, inter_broker_listener: listener, .. } = self.options.tuning.clone();
        let (node, network) = (self.options.node, self.options.network.clone());
        let mut presence = Presence::new(node, network, silence_max, watches);
        let mut published = self.options.published.clone();
        // After a term that ended in doubt, the same epoch may only be served again once all
        // that was on its way has landed: the working image starts from the committed one.
        let mut doubtful = None;
        loop {
            let now = status.borrow_and_update().clone();
            let settled = doubtful != Some(now.epoch) || now.high_watermark == now.log_end;
            let may_lead = now.is_leader_ready && settled;
            if may_lead && self.options.quorum.leads_for_certain() {
                let term = ControllerTerm::take(&self.options, now.epoch, seeds.u64(..), now.log_end).await;
                if let Some(term) = term {
                    tracing::info!(node = %self.options.node, epoch = %now.epoch, "controller: took office");
                    term.hold(&mut self.requests, &mut status, &mut presence).await;
                    tracing::info!(node = %self.options.node, epoch = %now.epoch, "controller: left office");
                }
                doubtful = Some(now.epoch);
                let another = status.wait_for(|later| later.epoch != now.epoch);
                drop(tokio::time::timeout(RETAKE_PAUSE, another).await);
                continue;
            }
            tokio::select! {
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                asked = self.requests.recv() => match asked {
                    // The asker may have gone; then nobody minds.
                    Some(asked) => drop(asked.answer.send(Err(NotController))),
                    None => return,
                },
                () = tokio::time::sleep(RETAKE_PAUSE), if may_lead => {}
                // Whoever takes office next has to know then who is there.
                Some(()) = published.changed() => {
                    presence.watch(working::watch_list(&published.get().image, &listener));
                }
            }
        }
    }
}
