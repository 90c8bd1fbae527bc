//! The broker's registration, heartbeats and controlled shutdown, like Kafka's `BrokerLifecycleManager`.
//!
//! ```text
//!   registering --accepted--> running --shutdown requested--> shutting down --granted--> (exit)
//!        ^                       |
//!        +---- stale epoch ------+
//! ```
//!
//! A heartbeat is sent every `broker.heartbeat.interval.ms`, and immediately when the metadata catches up,
//! the controller changes or a shutdown is requested. The reported metadata offset is the one that the data
//! plane has applied, so the broker is unfenced only after its data plane has seen its registration. Only the
//! controller decides whether a broker is fenced.

mod confirmation;
mod dir_failure;
mod handover;
mod health;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{OnceLock, Weak};
use std::time::Duration;

use locks::watch;
use model::{BrokerEpoch, ClusterId, DirectoryId, ErrorCode, IncarnationId, NodeId, Offset};
use net::LogLimiter;
use quorum::Observer;
use quorum::migration::KASTLE_BROKER_FEATURE;
use record_schemas::metadata::PRIVATE_RECORDS_FEATURE;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::broker_health;
use wire::inventory::Inventory;
use wire::messages::broker_registration_request::{Feature, Listener};
use wire::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest, ResponseKind,
    WireUuid, text, to_wire_uuid,
};

use self::confirmation::Confirmations;
pub use self::handover::RegistrationReporter;
use self::health::ReportedHealth;
use crate::{ControllerLink, ControllerLinkError};

/// The API versions sent to the controller.
const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
/// The initial heartbeat interval while the broker waits to be unfenced or to shut down.
const FAST_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);
/// The limit of the exponential backoff for that interval.
const FAST_HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// A broker that is shutting down gives up after this long without a response, since the whole cluster may be
/// stopping.
const SHUTDOWN_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of one registration attempt. A dead controller is detected sooner, when its connection closes.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which a duplicate registration is expected. Kafka's controller keeps the session of a stopped
/// broker for `broker.session.timeout.ms`, 9 s by default.
const PREVIOUS_SESSION_WAIT: Duration = Duration::from_secs(20);

/// The reason why a registration is retried.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum RetryReason {
    #[error("the controllers did not accept the registration")]
    NotAccepted,
    #[error("{0}")]
    RequestFailed(String),
    #[error("the previous registration of this node.id is still valid; waiting for its session to end")]
    PreviousSession,
    #[error("another process with this node.id is registered and alive; waiting for its session to end")]
    DuplicateNodeId,
}

/// The broker's own view of its registration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegistrationState {
    /// The broker epoch, or `None` before the first registration.
    pub epoch: Option<BrokerEpoch>,
    /// Whether the controller has unfenced the broker.
    pub unfenced: bool,
}

/// A handle for observing this broker's registration.
#[derive(Clone)]
pub struct BrokerState {
    registration: watch::Receiver<RegistrationState>,
    last_unfenced: watch::Receiver<Option<Instant>>,
    confirmations: watch::Receiver<Confirmations>,
    health: watch::Sender<ReportedHealth>,
    peer_latency: watch::Receiver<Duration>,
}

impl BrokerState {
    /// Returns the current state of the registration.
    pub fn get(&self) -> RegistrationState {
        *self.registration.borrow()
    }

    /// Whether a controller confirmed within `recent` that this broker is unfenced. Otherwise the broker may
    /// have been fenced, and its metadata may be stale.
    pub fn is_recently_unfenced(&self, recent: Duration) -> bool {
        self.get().unfenced
            && self.last_unfenced.borrow().is_some_and(|confirmed_at| confirmed_at.elapsed() <= recent)
    }

    /// Waits until the broker is registered. Returns `None` if it stops first.
    pub async fn registered(&mut self) -> Option<BrokerEpoch> {
        self.registration.wait_for(|state| state.epoch.is_some()).await.ok()?.epoch
    }

    /// Waits for a broker epoch other than `previous`. Returns `None` if the broker stops first.
    pub async fn registered_after(&mut self, previous: Option<BrokerEpoch>) -> Option<BrokerEpoch> {
        let is_new = |state: &RegistrationState| state.epoch.is_some() && state.epoch != previous;
        self.registration.wait_for(is_new).await.ok()?.epoch
    }

    /// Waits until the broker is unfenced. Returns `None` if it stops first.
    pub async fn unfenced(&mut self) -> Option<BrokerEpoch> {
        let registration = self.registration.wait_for(|state| state.unfenced).await.ok()?;
        registration.epoch
    }
}

/// An advertised listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedListener {
    /// The listener name.
    pub listener: String,
    /// The host name or address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Kafka's id of the security protocol; 0 is PLAINTEXT.
    pub security_protocol: i16,
}

/// The contents of a broker's registration.
#[derive(Clone, Debug)]
pub struct BrokerDescription {
    /// The node id.
    pub node: NodeId,
    /// The cluster id.
    pub cluster: ClusterId,
    /// The incarnation id of this process.
    pub incarnation: IncarnationId,
    /// The advertised listeners.
    pub listeners: Vec<AdvertisedListener>,
    /// The supported features, each with its lowest and highest level.
    pub features: BTreeMap<String, (i16, i16)>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The ids of the log directories.
    pub log_dirs: Vec<DirectoryId>,
    /// The previous broker epoch, if the last shutdown was clean (KIP-966).
    pub previous_epoch: Option<BrokerEpoch>,
    /// The values of the agreed settings in the file.
    pub settings: BTreeMap<String, String>,
}

/// The intervals and timeouts of the broker lifecycle.
#[derive(Clone, Copy, Debug)]
pub struct LifecycleTimeouts {
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `initial.broker.registration.timeout.ms`. A broker that cannot register in time exits with an error,
    /// which its supervisor can see.
    pub registration_timeout: Duration,
    /// The timeout for the controlled shutdown. `None` if `controlled.shutdown.enable` is false: the broker
    /// then exits without notice, and its partitions fail over once the controller detects that.
    pub shutdown_timeout: Option<Duration>,
    /// `log.dir.failure.timeout.ms`: the time allowed for reporting a failed log directory to the controller.
    pub dir_failure_timeout: Duration,
}

/// Registers the broker and sends its heartbeats.
pub struct BrokerLifecycle {
    description: BrokerDescription,
    link: ControllerLink,
    /// The metadata offset up to which the data plane has applied changes.
    applied: watch::Receiver<Offset>,
    /// The failed log directories.
    offline_dirs: watch::Receiver<BTreeSet<DirectoryId>>,
    /// The failed directories that a controller has acknowledged.
    reported_dirs: watch::Sender<BTreeSet<DirectoryId>>,
    /// The directories that accept no new replicas (KIP-1066).
    cordoned_dirs: watch::Receiver<BTreeSet<DirectoryId>>,
    /// The logs found at startup. Sent only with the first registration.
    inventory: Option<Inventory>,
    /// Delays the first heartbeat until it is canceled.
    ready: Option<CancellationToken>,
    timeouts: LifecycleTimeouts,
    state: watch::Sender<RegistrationState>,
    /// The last time a controller confirmed that this broker is unfenced.
    last_unfenced_tx: watch::Sender<Option<Instant>>,
    confirmations: watch::Sender<Confirmations>,
    /// Fetches the metadata log, unless this node is a controller.
    observer: Weak<OnceLock<Observer>>,
    health: watch::Receiver<ReportedHealth>,
    peer_latency: watch::Sender<Duration>,
    /// Rate-limits the warning for rejected heartbeats. Without a quorum majority, every heartbeat is
    /// rejected.
    rejections: LogLimiter,
    shutdown: CancellationToken,
}

/// A fatal error in the broker lifecycle.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LifecycleError {
    /// The controllers belong to another cluster.
    #[error(
        "the controllers rejected this broker because its cluster.id {0} differs from theirs; format its \
         directories for their cluster, or point controller.quorum.bootstrap.servers at its own cluster"
    )]
    WrongCluster(ClusterId),
    /// The controller rejected the registration with a non-retriable error.
    #[error("the controller rejected this broker's registration: {0}")]
    Rejected(ErrorCode),
    /// The initial registration timed out while another process had the node ID.
    #[error(
        "this broker was not registered within {} ms: another process with this node.id is registered and alive. If this \
         node's disk is a copy, do not restart it, because it could replace that broker with stale data; give it a new \
         node.id and empty log directories. If that process has stopped, raise initial.broker.registration.timeout.ms \
         above the controllers' broker.session.timeout.ms",
        .0.as_millis()
    )]
    DuplicateNodeId(Duration),
    /// The initial registration timed out.
    #[error(
        "this broker was not registered within {} ms: {reason}; start a majority of the controllers, check \
         this node's connection to them and their disks, or raise initial.broker.registration.timeout.ms. If a majority of \
         the controllers is lost for good, rebuild the quorum with `kastle quorum recover`",
        .after.as_millis()
    )]
    TimedOut {
        /// The timeout.
        after: Duration,
        /// The last error.
        reason: String,
    },
    /// A log directory failure could not be reported in time.
    #[error(
        "a log directory failed, and the failure could not be reported to a controller within {} ms; start \
         a majority of the controllers, check this node's connection to them, or raise \
         log.dir.failure.timeout.ms",
        .0.as_millis()
    )]
    DirFailureNotReported(Duration),
    /// The node cannot continue on ZooKeeper, or cannot start its quorum after the switch.
    #[error("{0}")]
    Migration(String),
}

impl BrokerLifecycle {
    /// Creates the lifecycle of an unregistered broker, and a handle for its state. Canceling `shutdown`
    /// starts the controlled shutdown.
    pub fn new(
        description: BrokerDescription,
        link: ControllerLink,
        applied: watch::Receiver<Offset>,
        offline_dirs: watch::Receiver<BTreeSet<DirectoryId>>,
        cordoned_dirs: watch::Receiver<BTreeSet<DirectoryId>>,
        timeouts: LifecycleTimeouts,
        shutdown: CancellationToken,
    ) -> (Self, BrokerState) {
        let (state, registration) = watch::channel(RegistrationState::default());
        let (last_unfenced_tx, last_unfenced) = watch::channel(None);
        let (confirmations_tx, confirmations) =
            watch::channel(Confirmations::new(timeouts.heartbeat_interval));
        let (health, health_rx) = watch::channel(ReportedHealth::default());
        let (peer_latency_tx, peer_latency) = watch::channel(Duration::ZERO);
        let lifecycle = Self {
            description,
            link,
            applied,
            offline_dirs,
            reported_dirs: watch::Sender::default(),
            cordoned_dirs,
            inventory: None,
            ready: None,
            timeouts,
            state,
            last_unfenced_tx,
            confirmations: confirmations_tx,
            observer: Weak::new(),
            health: health_rx,
            peer_latency: peer_latency_tx,
            rejections: LogLimiter::default(),
            shutdown,
        };
        (lifecycle, BrokerState { registration, last_unfenced, confirmations, health, peer_latency })
    }

    /// Reports the last shutdown as unclean, because data stored at that time is missing.
    pub fn clear_previous_epoch(&mut self) {
        self.description.previous_epoch = None;
    }

    /// Sets the log inventory to send with the first registration.
    pub fn set_inventory(&mut self, inventory: Inventory) {
        self.inventory = Some(inventory);
    }

    /// Delays the first heartbeat, and so the unfencing, until `ready` is canceled. The registration does not wait.
    pub fn stay_fenced_until(&mut self, ready: CancellationToken) {
        self.ready = Some(ready);
    }

    /// Runs until the controlled shutdown is granted or times out, or a fatal error occurs.
    pub async fn run(self) -> Result<(), LifecycleError> {
        self.resume(None).await
    }

    /// Like [`BrokerLifecycle::run`], for a broker that may already be registered with `epoch`.
    pub async fn resume(mut self, epoch: Option<BrokerEpoch>) -> Result<(), LifecycleError> {
        let timeout = self.timeouts.dir_failure_timeout;
        let report_timeout =
            dir_failure::unreported_for(self.offline_dirs.clone(), self.reported_dirs.subscribe(), timeout);
        tokio::select! {
            result = self.register_and_heartbeat(epoch) => result,
            () = report_timeout => Err(LifecycleError::DirFailureNotReported(timeout)),
        }
    }

    async fn register_and_heartbeat(
        &mut self,
        mut resumed: Option<BrokerEpoch>,
    ) -> Result<(), LifecycleError> {
        let mut until = resumed.is_none().then(|| Instant::now() + self.timeouts.registration_timeout);
        loop {
            let state = match resumed.take() {
                Some(epoch) => RegistrationState { epoch: Some(epoch), ..*self.state.borrow() },
                None => RegistrationState { epoch: self.register(until.take()).await?, unfenced: false },
            };
            let Some(epoch) = state.epoch else { return Ok(()) };
            self.state.send_replace(state);
            if let Some(ready) = &self.ready {
                self.shutdown.run_until_cancelled(ready.cancelled()).await;
            }
            if self.heartbeat_loop(epoch).await == HeartbeatLoopExit::Shutdown {
                return Ok(());
            }
            (self.description.previous_epoch, self.inventory) = (None, None);
        }
    }

    /// Registers the broker, retrying until `until`, or forever if it is `None`. Returns `None` if a shutdown
    /// is requested first.
    async fn register(&mut self, until: Option<Instant>) -> Result<Option<BrokerEpoch>, LifecycleError> {
        let mut backoff = FAST_HEARTBEAT_INTERVAL;
        let (started, mut last_reason) = (Instant::now(), RetryReason::NotAccepted);
        loop {
            let deadline = Instant::now() + REGISTRATION_TIMEOUT;
            let request = self.registration_request();
            let result = tokio::select! {
                result = self.link.request(REGISTRATION_VERSION, request, deadline) => result,
                () = self.shutdown.cancelled() => return Ok(None),
            };
            match self.handle_registration_response(result, started, &mut last_reason)? {
                Some(epoch) => return Ok(Some(epoch)),
                None => tokio::time::sleep(backoff).await,
            }
            if until.is_some_and(|until| Instant::now() >= until) {
                return Err(self.timeout_error(&last_reason));
            }
            backoff = (backoff * 2).min(FAST_HEARTBEAT_INTERVAL_MAX);
        }
    }

    fn timeout_error(&self, reason: &RetryReason) -> LifecycleError {
        let after = self.timeouts.registration_timeout;
        match reason {
            RetryReason::DuplicateNodeId => LifecycleError::DuplicateNodeId(after),
            _ => LifecycleError::TimedOut { after, reason: reason.to_string() },
        }
    }

    /// Handles a registration response. Returns `None` to retry. `last_reason` suppresses repeated log lines.
    fn handle_registration_response(
        &self,
        result: Result<ResponseKind, ControllerLinkError>,
        started: Instant,
        last_reason: &mut RetryReason,
    ) -> Result<Option<BrokerEpoch>, LifecycleError> {
        let response = match result {
            Ok(ResponseKind::BrokerRegistration(response)) => response,
            Ok(_) => return Ok(None),
            Err(error) => {
                let reason = RetryReason::RequestFailed(error.to_string());
                if reason != *last_reason {
                    tracing::info!(node = %self.description.node, %error, "not registered yet");
                    *last_reason = reason;
                }
                return Ok(None);
            }
        };
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => Ok(Some(BrokerEpoch::new(response.broker_epoch))),
            ErrorCode::InconsistentClusterId => {
                Err(LifecycleError::WrongCluster(self.description.cluster.clone()))
            }
            ErrorCode::DuplicateBrokerRegistration => {
                let is_overdue = started.elapsed() >= PREVIOUS_SESSION_WAIT;
                let reason =
                    if is_overdue { RetryReason::DuplicateNodeId } else { RetryReason::PreviousSession };
                if reason != *last_reason {
                    match is_overdue {
                        true => tracing::warn!(node = %self.description.node, "{reason}"),
                        false => tracing::info!(node = %self.description.node, "{reason}"),
                    }
                    *last_reason = reason;
                }
                Ok(None)
            }
            code if code.is_retriable() || code == ErrorCode::UnknownServerError => Ok(None),
            code => Err(LifecycleError::Rejected(code)),
        }
    }

    fn registration_request(&self) -> BrokerRegistrationRequest {
        let description = &self.description;
        let listener = |advertised: &AdvertisedListener| {
            Listener::default()
                .with_name(text(&advertised.listener))
                .with_host(text(&advertised.host))
                .with_port(advertised.port)
                .with_security_protocol(advertised.security_protocol)
        };
        let feature = |(name, &(min, max)): (&String, &(i16, i16))| {
            Feature::default()
                .with_name(text(name))
                .with_min_supported_version(min)
                .with_max_supported_version(max)
        };
        // A live migration tells Kastle's brokers from Kafka's by this feature. From level 1, they have a trash.
        let kastle = Feature::default().with_name(text(KASTLE_BROKER_FEATURE)).with_max_supported_version(1);
        let mirroring = kastle.clone().with_name(text(PRIVATE_RECORDS_FEATURE));
        let offline = self.offline_dirs.borrow();
        let online = description.log_dirs.iter().copied().filter(|dir| !offline.contains(dir));
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(description.node.get()))
            .with_cluster_id(text(description.cluster.as_str()))
            .with_incarnation_id(to_wire_uuid(description.incarnation))
            .with_listeners(description.listeners.iter().map(listener).collect())
            .with_features(description.features.iter().map(feature).chain([kastle, mirroring]).collect())
            .with_rack(description.rack.as_deref().map(text))
            .with_log_dirs(online.map(to_wire_uuid).collect())
            .with_previous_broker_epoch(description.previous_epoch.map_or(-1, BrokerEpoch::get));
        let request = wire::broker_settings::add_to_registration(request, &description.settings);
        match &self.inventory {
            Some(inventory) => inventory.add_to(request),
            None => request,
        }
    }

    /// Sends heartbeats until this registration ends.
    async fn heartbeat_loop(&mut self, epoch: BrokerEpoch) -> HeartbeatLoopExit {
        let mut fast_interval = FAST_HEARTBEAT_INTERVAL;
        let mut shutdown_started = None;
        let mut last_response = Instant::now();
        loop {
            let shutdown_timeout = match self.timeouts.shutdown_timeout {
                None if self.shutdown.is_cancelled() => return HeartbeatLoopExit::Shutdown,
                shutdown_timeout => shutdown_timeout.unwrap_or_default(),
            };
            if self.shutdown.is_cancelled() && shutdown_started.is_none() {
                (shutdown_started, last_response) = (Some(Instant::now()), Instant::now());
                fast_interval = FAST_HEARTBEAT_INTERVAL;
            }
            let has_timed_out = |since: Instant| {
                since.elapsed() >= shutdown_timeout || last_response.elapsed() >= SHUTDOWN_RESPONSE_TIMEOUT
            };
            if shutdown_started.is_some_and(has_timed_out) {
                tracing::warn!(node = %self.description.node, "no controller granted the controlled shutdown in time; shutting down anyway");
                return HeartbeatLoopExit::Shutdown;
            }
            let outcome = self.heartbeat(epoch, shutdown_started.is_some()).await;
            if outcome.is_ok() {
                last_response = Instant::now();
            }
            let waiting = match outcome {
                Ok(HeartbeatOutcome::Stale) => return HeartbeatLoopExit::Stale,
                Ok(HeartbeatOutcome::ShutdownGranted) => return HeartbeatLoopExit::Shutdown,
                Ok(HeartbeatOutcome::Fenced) => true,
                Ok(HeartbeatOutcome::Unfenced) => shutdown_started.is_some(),
                Err(error) => {
                    tracing::debug!(node = %self.description.node, %error, "heartbeat request failed");
                    true
                }
            };
            if waiting {
                self.wait_for_next_heartbeat(fast_interval, shutdown_started.is_some()).await;
                fast_interval = (fast_interval * 2).min(FAST_HEARTBEAT_INTERVAL_MAX);
            } else {
                fast_interval = FAST_HEARTBEAT_INTERVAL;
                self.wait_for_next_heartbeat(self.timeouts.heartbeat_interval, false).await;
            }
        }
    }

    /// Waits until the next heartbeat is due.
    async fn wait_for_next_heartbeat(&mut self, at_most: Duration, shutting_down: bool) {
        let fenced = !self.state.borrow().unfenced;
        tokio::select! {
            () = tokio::time::sleep(at_most) => {}
            () = self.link.location_changed() => {}
            () = self.shutdown.cancelled(), if !shutting_down => {}
            // Only a fenced broker needs to report its metadata progress immediately.
            Ok(()) = self.applied.changed(), if fenced => {}
            // Report a failed directory immediately, so that its partitions fail over.
            Ok(()) = self.offline_dirs.changed() => {}
            Ok(()) = self.cordoned_dirs.changed() => {}
            Ok(()) = self.health.changed() => {}
        }
    }

    async fn heartbeat(
        &mut self,
        epoch: BrokerEpoch,
        shutting_down: bool,
    ) -> Result<HeartbeatOutcome, ControllerLinkError> {
        let applied = *self.applied.borrow_and_update();
        // Send all offline directories every time, because the previous response may have been lost.
        let offline = self.offline_dirs.borrow_and_update().clone();
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(self.description.node.get()))
            .with_broker_epoch(epoch.get())
            // `applied` is an end offset, but the protocol expects the last applied offset.
            .with_current_metadata_offset(applied.get() - 1)
            .with_want_shut_down(shutting_down)
            .with_offline_log_dirs(offline.iter().copied().map(to_wire_uuid).collect());
        let request = wire::broker_settings::add_to_heartbeat(request, &self.description.settings);
        let cordoned: Vec<WireUuid> =
            self.cordoned_dirs.borrow_and_update().iter().copied().map(to_wire_uuid).collect();
        let request = request.with_cordoned_log_dirs(Some(cordoned).filter(|dirs| !dirs.is_empty()));
        let request = self.add_health(request);
        let requested_at = Instant::now();
        let deadline = requested_at + self.timeouts.heartbeat_interval;
        match self.link.request(HEARTBEAT_VERSION, request, deadline).await? {
            ResponseKind::BrokerHeartbeat(response) => {
                if !ErrorCode::from_code(response.error_code).is_error() {
                    self.reported_dirs
                        .send_if_modified(|reported| std::mem::replace(reported, offline.clone()) != offline);
                    self.peer_latency.send_replace(broker_health::peer_write_latency(&response));
                    let committed = broker_health::committed(&response);
                    if committed.is_some() || !response.is_fenced {
                        self.confirm_metadata(requested_at, committed);
                    }
                }
                Ok(self.handle_heartbeat_response(epoch, &response))
            }
            _ => Ok(HeartbeatOutcome::Fenced),
        }
    }

    fn handle_heartbeat_response(
        &mut self,
        epoch: BrokerEpoch,
        response: &BrokerHeartbeatResponse,
    ) -> HeartbeatOutcome {
        let outcome = match ErrorCode::from_code(response.error_code) {
            ErrorCode::None if response.should_shut_down => HeartbeatOutcome::ShutdownGranted,
            ErrorCode::None if response.is_fenced => HeartbeatOutcome::Fenced,
            ErrorCode::None => HeartbeatOutcome::Unfenced,
            ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered => HeartbeatOutcome::Stale,
            code => {
                if let Some(times) = self.rejections.record() {
                    tracing::warn!(node = %self.description.node, %code, times, "the controller rejected a heartbeat");
                }
                HeartbeatOutcome::Fenced
            }
        };
        let state = RegistrationState { epoch: Some(epoch), unfenced: outcome == HeartbeatOutcome::Unfenced };
        if state.unfenced {
            self.last_unfenced_tx.send_replace(Some(Instant::now()));
        }
        self.state.send_if_modified(|current| std::mem::replace(current, state) != state);
        outcome
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeartbeatOutcome {
    Unfenced,
    Fenced,
    ShutdownGranted,
    Stale,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeartbeatLoopExit {
    /// The broker may shut down.
    Shutdown,
    /// The controller does not know this broker epoch, so the broker must register again.
    Stale,
}

#[cfg(test)]
mod tests;
