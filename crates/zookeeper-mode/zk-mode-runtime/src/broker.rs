//! The event loop of a broker on ZooKeeper.
//!
//! ```text
//! read what is stale --> switch --> register --> act as the controller --> wait for one input
//! ```
//!
//! One task does everything in turn, so a decision always sees the published image, and the image always matches the
//! mirror. Each step looks at the current state instead of remembering events. After a failure, the loop therefore only
//! marks znodes as stale and starts over.

mod interim;
mod membership;
mod read;
mod read_topics;
mod requests;
mod switch;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_link::{
    BrokerDescription, LifecycleTimeouts, MetadataLoader, PublishedMetadata, QueuedControllerRequest,
    RegistrationReporter, ZooKeeperView,
};
use config::NodeConfig;
use controller::MutationQuotas;
use controller_runtime::ControllerLoopConfig;
use locks::watch;
use metadata::Image;
use metrics::Counter;
use model::{BrokerEpoch, DirectoryId, NodeId, Offset};
use net::task::Tasks;
use net::{Blocking, Clock, ConnectOptions, LogLimiter, Network};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use zk_mode::{ControllerKind, LiveBroker, Mirror, StaleZnodes, Switch};
use zookeeper::{ZkError, ZkEvent};

use self::interim::ActiveTerm;
use self::membership::{CallResult, Membership};
use self::switch::Attempt;
use crate::controller_client::ControllerClient;
use crate::error::{Interruption, ZooKeeperModeError};
use crate::files::SwitchFiles;
use crate::session::ZooKeeperSession;

/// The interval of periodic work.
const TICK: Duration = Duration::from_secs(1);
/// The interval while the node waits for other nodes: during its admission, its shutdown or a switch.
const FAST_TICK: Duration = Duration::from_millis(20);
/// The backoff after a failed operation.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The longest wait for ZooKeeper to end the session. Otherwise the session expires.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The dependencies of a broker on ZooKeeper.
pub struct BrokerOptions {
    /// The node's configuration.
    pub config: Arc<NodeConfig>,
    /// The contents of its registration.
    pub description: BrokerDescription,
    /// The timeouts of its registration and shutdown.
    pub timeouts: LifecycleTimeouts,
    /// The settings for decisions.
    pub tuning: ControllerLoopConfig,
    /// Publishes the metadata.
    pub loader: MetadataLoader,
    /// The metadata that `loader` has published.
    pub published: PublishedMetadata,
    /// Publishes the state of the registration.
    pub reporter: RegistrationReporter,
    /// The requests that this node sends to the active controller.
    pub local_requests: mpsc::Receiver<QueuedControllerRequest>,
    /// The requests of other brokers that exist only in ZooKeeper mode.
    pub broker_requests: mpsc::Receiver<QueuedControllerRequest>,
    /// The position up to which the data plane has applied the metadata.
    pub applied: watch::Receiver<Offset>,
    /// The failed log directories.
    pub offline_dirs: watch::Receiver<BTreeSet<DirectoryId>>,
    /// Counts unclean leader elections.
    pub unclean_elections: Arc<Counter>,
    /// The files of the switch.
    pub files: SwitchFiles,
    /// The network for connections to brokers.
    pub to_brokers: Arc<dyn Network>,
    /// The network for connections to the future voters.
    pub to_controllers: Arc<dyn Network>,
    /// The options of those connections.
    pub connect: ConnectOptions,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// Runs blocking disk work.
    pub blocking: Blocking,
    /// The seed for IDs and replica placement.
    pub seed: u64,
    /// The node's tasks.
    pub tasks: Tasks,
    /// Starts the controlled shutdown.
    pub shutdown: CancellationToken,
    /// Canceled when the node has closed its logs.
    pub stop: CancellationToken,
}

/// The end of a broker's time on ZooKeeper.
pub enum BrokerExit {
    /// The controlled shutdown is over.
    Stopped,
    /// The switch is committed and recorded.
    Switched(Box<Handover>),
}

/// The parts with which the node continues on the quorum.
pub struct Handover {
    /// The state machine for the metadata log.
    pub loader: MetadataLoader,
    /// The queue for the controller loop.
    pub local_requests: mpsc::Receiver<QueuedControllerRequest>,
    /// The broker epoch, if the initial metadata has this process's registration.
    pub epoch: Option<BrokerEpoch>,
}

/// A broker on ZooKeeper, before it is started.
pub struct ZooKeeperBroker {
    options: BrokerOptions,
    node: NodeId,
    session: ZooKeeperSession,
    connection: Connection,
    mirror: Mirror,
    stale: StaleZnodes,
    /// Whether znodes were read after the current step began, so that its earlier parts may have new work.
    has_read: bool,
    control: ControlZnodes,
    /// The latest interim controller's epoch, if the mirror has had every change since that controller's election.
    followed_epoch: Option<i32>,
    /// The sequence number of the last change of an interim controller that was read.
    last_change: i32,
    /// The last sequence number that was read below each parent of change notifications.
    last_notifications: BTreeMap<String, i64>,
    /// An error in a topic's znodes since all of them were read.
    invalid_topic: Option<String>,
    /// The position of the published metadata; zero until all of it is loaded.
    position: Offset,
    membership: Membership,
    term: Option<ActiveTerm>,
    attempt: Option<Attempt>,
    /// The latest dry run of the switch for which this node has reported.
    dry_run: Option<i32>,
    mutation_quotas: MutationQuotas,
    controller: ControllerClient,
    /// The results of requests to the controller, of which at most one of each kind is in flight.
    calls: (mpsc::UnboundedSender<CallResult>, mpsc::UnboundedReceiver<CallResult>),
    rng: fastrand::Rng,
    failures: LogLimiter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    Connected,
    Disconnected,
    Expired,
}

/// The znodes that determine who may write.
#[derive(Default)]
struct ControlZnodes {
    /// The controller epoch and the version of its znode.
    epoch: Option<(i32, i32)>,
    holder: Option<ControllerKind>,
    /// Whether this node is the interim controller of that epoch.
    is_own: bool,
    /// The switch and the version of its znode.
    switch: Option<(Switch, i32)>,
}

/// The reason why the event loop ended.
enum LoopExit {
    Stopped,
    Switched(Switch),
}

impl ZooKeeperBroker {
    /// Creates a broker that has read nothing yet.
    pub fn new(options: BrokerOptions, session: ZooKeeperSession) -> Box<Self> {
        let node = options.config.node_id;
        options.loader.set_deletion_check(session.deletion_check());
        Box::new(Self {
            node,
            session,
            connection: Connection::Connected,
            mirror: Mirror::new(node),
            stale: StaleZnodes { everything: true, ..StaleZnodes::default() },
            has_read: false,
            control: ControlZnodes::default(),
            followed_epoch: None,
            last_change: 0,
            last_notifications: BTreeMap::new(),
            invalid_topic: None,
            position: Offset::ZERO,
            membership: Membership::new(),
            term: None,
            attempt: None,
            dry_run: None,
            mutation_quotas: MutationQuotas::new(options.tuning.quota_window, &Image::default()),
            controller: ControllerClient::new(options.to_brokers.clone(), options.connect.clone()),
            calls: mpsc::unbounded_channel(),
            rng: fastrand::Rng::with_seed(options.seed),
            failures: LogLimiter::default(),
            options,
        })
    }

    /// Runs until the controlled shutdown is over, the switch is committed, or the node must stop.
    pub async fn run(mut self: Box<Self>) -> Result<BrokerExit, ZooKeeperModeError> {
        let (shutdown, mut offline) = (self.options.shutdown.clone(), self.options.offline_dirs.clone());
        let shutdown_timeout = self.options.timeouts.shutdown_timeout.unwrap_or_default();
        let overdue = async {
            shutdown.cancelled().await;
            tokio::time::sleep(shutdown_timeout).await;
        };
        let has_failed_dir = async { offline.wait_for(|offline| !offline.is_empty()).await.is_ok() };
        let exit = tokio::select! {
            biased;
            true = has_failed_dir => Err(ZooKeeperModeError(
                "a log directory failed, and a node on ZooKeeper cannot run without one; repair the disk and restart \
                 the node".to_owned()
            )),
            () = overdue => Ok(LoopExit::Stopped),
            exit = Box::pin(self.event_loop()) => exit,
        };
        let switched = match exit {
            Ok(LoopExit::Switched(switch)) => self.record_switch(&switch).await.map(Some),
            Ok(LoopExit::Stopped) => Ok(None),
            Err(error) => Err(error),
        };
        match switched {
            Ok(Some(epoch)) => {
                let Self { options: BrokerOptions { loader, local_requests, tasks, .. }, session, .. } =
                    *self;
                tasks.spawn("the end of the ZooKeeper session", close(session));
                Ok(BrokerExit::Switched(Box::new(Handover { loader, local_requests, epoch })))
            }
            other => {
                self.close_after_logs();
                other.map(|_| BrokerExit::Stopped)
            }
        }
    }

    /// Keeps the registration until the logs are closed, so that Kafka cannot start on them any earlier.
    fn close_after_logs(self: Box<Self>) {
        let Self { options: BrokerOptions { loader, tasks, stop, .. }, session, .. } = *self;
        tasks.spawn("the end of the ZooKeeper session", async move {
            stop.cancelled().await;
            close(session).await;
            // The readers of the metadata end when its loader is dropped.
            drop(loader);
        });
    }

    async fn event_loop(&mut self) -> Result<LoopExit, ZooKeeperModeError> {
        loop {
            let error = match self.step().await {
                Ok(Some(exit)) => return Ok(exit),
                Ok(None) => continue,
                Err(error) => error,
            };
            let is_starting = !self.membership.was_registered();
            match &error {
                Interruption::Fatal(_) => return Err(error.into()),
                Interruption::ZooKeeper { source: ZkError::NoAuth, .. } if is_starting => {
                    return Err(error.into());
                }
                Interruption::Conflict(_) => {
                    tracing::debug!(node = %self.node, %error, "repeating an operation");
                    tokio::time::sleep(FAST_TICK).await;
                    continue;
                }
                _ if self.options.shutdown.is_cancelled() => return Ok(LoopExit::Stopped),
                Interruption::ZooKeeper { source: ZkError::SessionEnded(_), .. } => {
                    self.connection = Connection::Expired;
                }
                _ => {}
            }
            if let Some(times) = self.failures.record() {
                tracing::warn!(node = %self.node, %error, times, "an operation on ZooKeeper failed; retrying");
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Brings the node up to date, and then handles one input.
    async fn step(&mut self) -> Result<Option<LoopExit>, Interruption> {
        if self.connection == Connection::Expired {
            self.renew_session().await?;
        }
        self.refresh().await?;
        self.has_read = false;
        if let Some(switch) = Box::pin(self.follow_switch()).await? {
            return Ok(Some(LoopExit::Switched(switch)));
        }
        if Box::pin(self.maintain_membership()).await? {
            return Ok(Some(LoopExit::Stopped));
        }
        Box::pin(self.act_as_controller()).await?;
        self.report_registration();
        self.confirm_metadata();
        self.handle_input().await.map(|()| None)
    }

    async fn renew_session(&mut self) -> Result<(), Interruption> {
        (self.term, self.control.is_own) = (None, false);
        self.report_registration();
        self.session.reopen().await?;
        self.options.loader.set_deletion_check(self.session.deletion_check());
        tracing::info!(node = %self.node, "opened a new ZooKeeper session; this broker registers again");
        self.connection = Connection::Connected;
        self.stale.everything = true;
        Ok(())
    }

    async fn handle_input(&mut self) -> Result<(), Interruption> {
        let is_waiting = self.attempt.is_some() || self.membership.is_waiting();
        let is_open = !self.is_frozen();
        let (shutdown, is_leaving) = (self.options.shutdown.clone(), self.membership.is_leaving());
        // Requests come before watch events, which the next refresh takes all at once.
        tokio::select! {
            biased;
            () = shutdown.cancelled(), if !is_leaving => return self.start_leaving(),
            Some(result) = self.calls.1.recv() => self.complete_call(result),
            () = interim::unclean_elections_ready(self.term.as_mut()), if is_open => {
                return Box::pin(self.run_unclean_elections()).await;
            }
            queued = next_request(&mut self.options, is_open, self.rng.bool()) => {
                return Box::pin(self.handle_request(queued)).await;
            }
            () = std::future::ready(()), if self.has_read || !self.stale.is_empty() => {}
            event = self.session.events.recv() => self.handle_event(event),
            () = tokio::time::sleep(if is_waiting { FAST_TICK } else { TICK }) => {}
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Option<ZkEvent>) {
        match event {
            Some(ZkEvent::Watch { path, .. }) => self.stale.add_watched(path),
            Some(ZkEvent::Disconnected) => self.connection = Connection::Disconnected,
            Some(ZkEvent::Reconnected) => self.connection = Connection::Connected,
            Some(ZkEvent::Expired(_)) | None => self.connection = Connection::Expired,
        }
    }

    /// Publishes the changes of the mirror.
    fn publish(&mut self) -> Result<(), Interruption> {
        // Nodes end their sessions as they learn of the commit, and would vanish from the image.
        if self.has_reported() {
            return Ok(());
        }
        let records = self.mirror.take_update();
        let view = ZooKeeperView {
            controller: self.control.holder.and_then(ControllerKind::node),
            controller_epoch: self.control.epoch.map_or(0, |(epoch, _)| epoch),
            paused: self.mirror.paused().clone(),
            deleting: self.mirror.deleting().clone(),
            vanished: self.mirror.vanished().clone(),
            session_timeout: self.session.client.session_timeout(),
        };
        let is_same = |old: &ZooKeeperView| {
            (old.controller, old.controller_epoch, &old.deleting)
                == (view.controller, view.controller_epoch, &view.deleting)
        };
        if records.is_empty() && self.options.published.get().zookeeper.as_deref().is_some_and(is_same) {
            return Ok(());
        }
        // As in the metadata log, an image with a broker's registration is beyond its epoch.
        let own_epoch = Offset::new(self.own_epoch().map_or(0, BrokerEpoch::get));
        self.position = self.position.max(own_epoch).next();
        // It also has a time that this node's clock has not set.
        let time = self.own_registration().map_or_else(|| self.options.clock.wall(), |it| it.time);
        let changes = self.options.loader.apply_from_zookeeper(&records, view, self.position, time);
        let changes = changes.map_err(|error| {
            Interruption::Fatal(format!(
                "the metadata in ZooKeeper is inconsistent: {error}; repair it with zkCli.sh"
            ))
        })?;
        self.mutation_quotas.apply_delta(&self.options.published.get().image, &changes);
        self.schedule_unclean_elections();
        Ok(())
    }

    /// Returns the epoch of this session's registration.
    fn own_epoch(&self) -> Option<BrokerEpoch> {
        self.own_registration().map(|broker| broker.epoch)
    }

    fn own_registration(&self) -> Option<&LiveBroker> {
        let own =
            self.mirror.brokers().get(&self.node).filter(|it| it.session == self.session.client.session_id());
        own.filter(|_| self.connection != Connection::Expired)
    }

    /// Whether a switch has stopped all changes.
    fn is_frozen(&self) -> bool {
        self.control.holder == Some(ControllerKind::Fence)
    }
}

/// A request, and whether it comes from this node.
type Request = (Box<QueuedControllerRequest>, bool);

/// Waits for a request. Local ones stay queued unless `is_open`. `local_first` must vary, so that neither queue starves.
async fn next_request(options: &mut BrokerOptions, is_open: bool, local_first: bool) -> Request {
    if is_open
        && local_first
        && let Ok(queued) = options.local_requests.try_recv()
    {
        return (Box::new(queued), true);
    }
    tokio::select! {
        biased;
        Some(queued) = options.broker_requests.recv() => (Box::new(queued), false),
        Some(queued) = options.local_requests.recv(), if is_open => (Box::new(queued), true),
        else => std::future::pending().await,
    }
}

async fn close(session: ZooKeeperSession) {
    if tokio::time::timeout(CLOSE_TIMEOUT, session.client.close()).await.is_err() {
        tracing::warn!(
            "cannot end the ZooKeeper session; this broker stays registered until the session expires"
        );
    }
}
