//! Exchanges a node's clock for the cluster's time, reports a skew, and persists the reference time.
//!
//! The exchange is not part of BrokerHeartbeat, because dedicated controllers send none, and a heartbeat's response
//! waits for the metadata log.

mod brokers;
mod collector;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::ControllerLocation;
use locks::watch;
use model::NodeId;
use net::ConnectOptions;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::brokers::BrokerExchange;
pub(crate) use self::brokers::{CLOCKS_FEATURE, registered_brokers};
use self::collector::RemoteController;
use crate::context::NodeContext;
use crate::node_clock::{NodeClock, SavedTime, TOLERANCE_MS, file};

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval until the first exchange succeeds, for which the broker stays fenced.
const STARTUP_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time for which a registered broker stays fenced without another clock. All other nodes may be down.
const FENCED_WAIT_MAX: Duration = Duration::from_secs(3);
/// The longest time for which a hung disk delays the shutdown.
const LAST_SAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The work that follows each exchange.
struct ClockMonitor {
    is_skewed: bool,
    saved: Option<SavedTime>,
    to_save: watch::Sender<Option<SavedTime>>,
}

/// Runs until the node stops. A hung disk stops only the saving.
pub(crate) async fn run(context: Arc<NodeContext>, options: ConnectOptions, stop: CancellationToken) {
    let (to_save, unsaved) = watch::channel(None);
    let mut monitor = ClockMonitor { is_skewed: false, saved: None, to_save };
    let exchanging = async {
        loop {
            tokio::select! {
                biased;
                () = context.controllers.location_changed() => {}
                () = Box::pin(follow_controller(&context, &options, &mut monitor)) => {}
            }
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = exchanging => {}
        () = save(&context, unsaved) => {}
        () = limit_fenced_wait(&context) => {}
        () = note_running(&context.node_clock) => {}
    }
    // The next start takes the time since the last save for downtime.
    if let Some(saved) = context.node_clock.tick() {
        let _ = timeout(LAST_SAVE_TIMEOUT, write(&context, saved)).await;
    }
}

/// Never returns. It is separate from the exchanges, because those can wait for longer than a pause.
async fn note_running(clock: &NodeClock) {
    loop {
        sleep(INTERVAL).await;
        clock.note_running();
    }
}

/// Enforces [`FENCED_WAIT_MAX`]. Never returns.
async fn limit_fenced_wait(context: &NodeContext) {
    if let Some(broker) = &context.broker {
        let mut registration = broker.registration.clone();
        if registration.registered().await.is_some() {
            sleep(FENCED_WAIT_MAX).await;
            context.node_clock.allow_stamps();
        }
    }
    std::future::pending::<()>().await;
}

/// Exchanges clocks with the controller that is active now, or with the brokers if it cannot. Never returns.
async fn follow_controller(context: &NodeContext, options: &ConnectOptions, monitor: &mut ClockMonitor) {
    let location = context.controllers.location();
    let mut remote = match &location {
        ControllerLocation::Remote { host, port, .. } => Some(RemoteController::new(
            context.diagnosis.to_controllers.clone(),
            host,
            *port,
            options.clone(),
        )),
        ControllerLocation::Local | ControllerLocation::Unknown => None,
    };
    let mut brokers = BrokerExchange::new(context, options);
    loop {
        let is_on_zookeeper = context.metadata.get().is_none();
        if let Some(remote) = &mut remote {
            remote.exchange_if_due(&context.node_clock).await;
        } else if location == ControllerLocation::Local
            && let Some(peers) = registered_peers(context).await
        {
            context.node_clock.compare_samples(&peers);
            if peers.is_empty() {
                context.node_clock.stop_waiting();
            }
        }
        let is_among_brokers =
            is_on_zookeeper || remote.as_ref().is_some_and(RemoteController::lacks_exchange);
        if is_among_brokers {
            brokers.exchange().await;
        }
        monitor.tick(context);
        let is_starting =
            location != ControllerLocation::Unknown && !context.node_clock.may_stamp().is_cancelled();
        let interval = if is_starting { STARTUP_INTERVAL } else { INTERVAL };
        if is_among_brokers { brokers.wait(interval).await } else { sleep(interval).await }
    }
}

/// Returns the other voters and registered brokers, fenced or not. Returns `None` unless this node is the active
/// controller, because incomplete metadata would make a few nodes look like a majority.
pub(crate) async fn registered_peers(context: &NodeContext) -> Option<BTreeSet<NodeId>> {
    let committed = {
        let status = context.metadata.get()?.borrow();
        status.is_leader_ready.then_some(status.high_watermark)?
    };
    let mut published = context.published.clone();
    let versioned = published.wait_for(|it| it.end_offset >= committed).await?;
    let mut peers: BTreeSet<NodeId> = match context.controller.get()?.quorum.committed_voters() {
        Some((_, voters)) => voters.0.into_keys().collect(),
        None => context.config.quorum.voters.iter().map(|it| it.id).collect(),
    };
    peers.extend(versioned.image.brokers().map(|it| it.id));
    peers.remove(&context.node);
    Some(peers)
}

impl ClockMonitor {
    fn tick(&mut self, context: &NodeContext) {
        if let Some(saved) = context.node_clock.tick()
            && self.saved.as_ref().is_none_or(|written| saved.outdates(written))
        {
            self.saved = Some(saved.clone());
            self.to_save.send_replace(Some(saved));
        }
        let (node, skew_ms) = (context.node, context.node_clock.skew_ms());
        // The two limits differ, so that a skew near one of them is not logged repeatedly.
        if !self.is_skewed && skew_ms.abs() > TOLERANCE_MS {
            self.is_skewed = true;
            tracing::warn!(%node, skew_ms, "the clock has jumped or differs from the cluster's time, so data is erased only by the earlier time; synchronize the clock with NTP");
        } else if self.is_skewed && skew_ms.abs() < TOLERANCE_MS / 2 {
            self.is_skewed = false;
            tracing::info!(%node, "the clock agrees with the cluster's time again");
        }
    }
}

async fn save(context: &NodeContext, mut unsaved: watch::Receiver<Option<SavedTime>>) {
    while unsaved.changed().await.is_ok() {
        let latest = unsaved.borrow_and_update().clone();
        if let Some(saved) = latest {
            write(context, saved).await;
        }
    }
}

async fn write(context: &NodeContext, saved: SavedTime) {
    let (disk, dir) = (context.diagnosis.disk.clone(), context.config.metadata_log_dir.clone());
    if let Err(error) = context.blocking.run(move || file::write(disk.as_ref(), &dir, &saved)).await {
        let dir = context.config.metadata_log_dir.display();
        tracing::warn!(%dir, %error, "cannot save the time; the next start may not detect a clock jump");
    }
}
