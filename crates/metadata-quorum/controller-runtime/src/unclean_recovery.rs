//! Gathers the log ends that unclean elections compare, like the Unclean Recovery Manager of KIP-966.
//!
//! ```text
//!   ready() --> plan(view) --> start(plan) --> the caller applies the elections, and decides the returned requests
//!      ^                           |
//!      +------- reports <---- one query task per broker
//! ```
//!
//! [`controller::unclean_recovery`] decides. The queries run beside the event loop, so an unresponsive broker delays
//! only the elections that need its report. Nothing survives a term: the next controller queries again, and the senders
//! of deferred requests retry.

mod query;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use auth::{Operation, Resource};
use cluster_link::QueuedControllerRequest;
use controller::replica_logs::{LogQuery, LogReport};
use controller::requests::elect_leaders;
use controller::{ControllerView, Decision, ReplicaLogs, unclean_recovery};
use metadata::Image;
use model::{Millis, NodeId};
use net::task::Tasks;
use net::{ConnectOptions, Dialer, Network};
use tokio::sync::mpsc;
use tokio::time::Instant;
use wire::messages::RequestKind;

/// The delay before an election that waits for brokers is decided again.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of deferred requests, all of which every plan checks. Further ones are decided at once.
const DEFERRED_MAX: usize = 1_000;

/// The results of the queries to one broker.
type Reports = BTreeMap<LogQuery, LogReport>;

/// The dependencies of an [`UncleanRecoveryManager`].
pub struct UncleanRecoveryOptions {
    /// The controller's node id.
    pub node: NodeId,
    /// The network for connections to brokers.
    pub network: Arc<dyn Network>,
    /// The listener on which brokers are queried.
    pub listener: String,
    /// `unclean.leader.election.interval.ms`: the longest time between two plans.
    pub interval: Duration,
    /// Owns the query tasks.
    pub tasks: Tasks,
}

/// The unclean elections of one term. Dropping it stops the queries.
pub struct UncleanRecoveryManager {
    options: UncleanRecoveryOptions,
    logs: ReplicaLogs,
    in_flight: BTreeSet<LogQuery>,
    /// The query tasks send one message each.
    reports: (mpsc::UnboundedSender<Reports>, mpsc::UnboundedReceiver<Reports>),
    /// ElectLeaders requests that wait for reports.
    deferred: Vec<QueuedControllerRequest>,
    /// The time of the next plan, unless a report arrives first.
    due: Option<Instant>,
}

/// The result of checking all offline partitions and deferred requests.
pub struct RecoveryPlan {
    elections: Decision<unclean_recovery::RecoveryProgress>,
    /// The reports that each deferred request still needs.
    requested: Vec<Vec<LogQuery>>,
}

impl UncleanRecoveryManager {
    /// Creates a manager for a term that starts with `image`. Its first plan is due at once.
    pub fn new(options: UncleanRecoveryOptions, image: &Image, now: Millis) -> Self {
        let mut manager = Self {
            options,
            logs: ReplicaLogs::default(),
            in_flight: BTreeSet::new(),
            reports: mpsc::unbounded_channel(),
            deferred: Vec::new(),
            due: None,
        };
        manager.schedule(image, now);
        manager
    }

    /// Returns the state for a [`ControllerView`].
    pub fn logs(&self) -> &ReplicaLogs {
        &self.logs
    }

    /// Makes the next plan due, because the metadata changed to `image`.
    pub fn schedule(&mut self, image: &Image, now: Millis) {
        self.logs.observe_brokers(image, now);
        self.due = Some(Instant::now());
    }

    /// Takes an authorized request for unclean elections, until its reports have arrived. Returns any other request.
    pub fn defer(&mut self, queued: QueuedControllerRequest) -> Option<QueuedControllerRequest> {
        let is_unclean = matches!(&queued.request, RequestKind::ElectLeaders(it) if it.election_type == elect_leaders::UNCLEAN);
        if !is_unclean
            || self.deferred.len() >= DEFERRED_MAX
            || !queued.ctx.authorize_silently(Operation::Alter, Resource::CLUSTER)
        {
            return Some(queued);
        }
        self.deferred.push(queued);
        self.due = Some(Instant::now());
        None
    }

    /// Waits until a plan is due. Cancel safe.
    pub async fn ready(&mut self) {
        let due = self.due;
        let timer = async {
            match due {
                Some(due) if due <= Instant::now() => {}
                Some(due) => tokio::time::sleep_until(due).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            Some(reports) = self.reports.1.recv() => {
                for (query, report) in reports {
                    self.in_flight.remove(&query);
                    self.logs.reports.insert(query, report);
                }
            }
            // The earlier elections are over, so a failed query gets another try.
            () = timer => if self.in_flight.is_empty() {
                self.logs.reports.clear();
            }
        }
    }

    /// Decides the elections that need no request, and finds the missing reports.
    pub fn plan(&self, view: &ControllerView<'_>) -> RecoveryPlan {
        let missing = |queued: &QueuedControllerRequest| match &queued.request {
            RequestKind::ElectLeaders(request) => elect_leaders::missing_reports(view, request),
            _ => Vec::new(),
        };
        let requested = self.deferred.iter().map(missing).collect();
        RecoveryPlan { elections: unclean_recovery::decide(view), requested }
    }

    /// Starts the queries of `plan`, which was made for `image`. Returns its elections, and the requests that the
    /// caller must decide after them.
    pub fn start(
        &mut self,
        plan: RecoveryPlan,
        image: &Image,
    ) -> (Decision<()>, Vec<QueuedControllerRequest>) {
        let RecoveryPlan { elections, requested } = plan;
        let wait = if elections.response.is_waiting { RETRY_INTERVAL } else { self.options.interval };
        self.due = Instant::now().checked_add(wait);
        let needed = elections.response.queries.iter().chain(requested.iter().flatten());
        let mut new: Vec<LogQuery> = needed.copied().filter(|query| self.in_flight.insert(*query)).collect();
        new.sort_unstable();
        for queries in new.chunk_by(|one, other| one.broker == other.broker) {
            self.query(image, queries);
        }
        let mut ready = Vec::new();
        for (queued, missing) in std::mem::take(&mut self.deferred).into_iter().zip(requested) {
            if missing.is_empty() { ready.push(queued) } else { self.deferred.push(queued) }
        }
        (elections.map(drop), ready)
    }

    /// Sends `queries`, which are for one broker and sorted by topic.
    fn query(&self, image: &Image, queries: &[LogQuery]) {
        let UncleanRecoveryOptions { node, network, listener, tasks, .. } = &self.options;
        let sender = self.reports.0.clone();
        let broker = image.broker(queries[0].broker).expect("a queried broker is registered");
        let dialer = broker.listener(listener).or(broker.listeners.first()).map(|endpoint| {
            let client_id = format!("kastle-{node}-compares-logs");
            let options = ConnectOptions { client_id, ..ConnectOptions::default() };
            Dialer::new(network.clone(), &endpoint.host, endpoint.port, options)
        });
        let name = |it: &LogQuery| image.topic_by_id(it.topic).expect("a queried topic exists").name.clone();
        let named = queries.iter().map(|it| (name(it), *it)).collect();
        tasks.spawn("the log query of an unclean election", async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                reports = query::log_ends(dialer, named) => drop(sender.send(reports)),
            }
        });
    }
}
