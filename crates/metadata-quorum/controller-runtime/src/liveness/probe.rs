//! Probes one broker twice a second, and measures the time since its last response.
//!
//! The probe is ApiVersions, which the connection's thread handles without a lock, disk IO or another node.
//! Time is measured in short slices, and a slice during which this process stalled counts only as its nominal
//! length, so a local stall is not mistaken for a broker's.
//!
//! A probe that is outstanding for most of the session timeout is repeated on a new connection, because TCP
//! retransmission backs off more the longer a link was down.
//!
//! Setting up a connection can take longer than the session on a slow link. When a responsive broker closes
//! the connection, the timeout is therefore extended by the duration of the last setup.

use std::pin::pin;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::Mutex;
use net::{ConnectError, ConnectOptions, Connection, Dialer, Network, SendError};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use wire::messages::ApiVersionsRequest;

use crate::liveness::ProbeTarget;

/// The delay between a response and the next probe, and between failed connection attempts.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The delay before reconnecting, because the kernel closes a dying process's sockets one at a time. It
/// doubles while there is no response, so a host that accepts and closes connections cannot cause a busy
/// loop.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(5);
/// The longest wait that is measured as one slice.
const SLICE: Duration = Duration::from_millis(500);
/// The longest wait for a connection at one time. Its setup continues meanwhile.
const CONNECT_WAIT_MAX: Duration = Duration::from_secs(1);
/// The lower bound of the session timeout, whatever is configured.
const SESSION_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The ApiVersions version that every broker supports.
const VERSION: i16 = 0;
/// The size limit of a response, which lists about a hundred APIs.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The liveness of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum BrokerLiveness {
    /// No probe has completed yet.
    #[default]
    Unknown,
    /// The broker responded recently.
    Responsive,
    /// The broker responded before, but not within the session timeout.
    Unresponsive,
    /// The probe was connected, and the port now refuses connections.
    Dead,
    /// The port has refused every connection.
    NeverConnected,
}

/// The shared result of a probe. A change notifies the monitor.
pub(super) struct ProbeStatus {
    liveness: Mutex<BrokerLiveness>,
    changed: Arc<Notify>,
}

impl ProbeStatus {
    pub(super) fn new(changed: Arc<Notify>) -> Self {
        Self { liveness: Mutex::default(), changed }
    }

    pub(super) fn get(&self) -> BrokerLiveness {
        *self.liveness.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, liveness: BrokerLiveness) {
        let previous =
            std::mem::replace(&mut *self.liveness.lock().unwrap_or_else(PoisonError::into_inner), liveness);
        if previous != liveness {
            self.changed.notify_one();
        }
    }
}

pub(super) struct BrokerProbe {
    dialer: Arc<Dialer>,
    session_timeout: Duration,
    /// Added to `session_timeout` while a connection that the broker closed is replaced.
    reconnect_grace: Duration,
    status: Arc<ProbeStatus>,
    was_connected: bool,
    /// The time since the last response, or `None` before the first.
    since_response: Option<Duration>,
}

impl BrokerProbe {
    pub(super) fn new(
        network: Arc<dyn Network>,
        client_id: String,
        target: ProbeTarget,
        session_timeout: Duration,
        status: Arc<ProbeStatus>,
    ) -> Self {
        let options = ConnectOptions {
            client_id,
            connect_timeout: CONNECT_WAIT_MAX,
            response_bytes_max: RESPONSE_BYTES_MAX,
            ..ConnectOptions::default()
        };
        let dialer = Arc::new(Dialer::new(network, &target.host, target.port, options));
        let session_timeout = session_timeout.max(SESSION_TIMEOUT_MIN);
        Self {
            dialer,
            session_timeout,
            reconnect_grace: Duration::ZERO,
            status,
            was_connected: false,
            since_response: None,
        }
    }

    /// Probes until the future is dropped.
    pub(super) async fn run(mut self) {
        let mut backoff = RECONNECT_BACKOFF;
        loop {
            self.check_timeout();
            let dialer = self.dialer.clone();
            match self.measured(dialer.connection()).await {
                Ok(connection) => {
                    self.was_connected = true;
                    let got_response = self.probe(connection).await;
                    backoff =
                        if got_response { RECONNECT_BACKOFF } else { (backoff * 2).min(PROBE_INTERVAL) };
                    self.measured(sleep(backoff)).await;
                }
                Err(error) if error.is_refused() => {
                    self.status.set(if self.was_connected {
                        BrokerLiveness::Dead
                    } else {
                        BrokerLiveness::NeverConnected
                    });
                    sleep(PROBE_INTERVAL).await;
                }
                Err(ConnectError::TimedOut { .. }) => {}
                Err(_) => self.measured(sleep(PROBE_INTERVAL)).await,
            }
        }
    }

    /// Probes until the connection fails. Returns whether any probe got a response.
    async fn probe(&mut self, mut connection: Arc<Connection>) -> bool {
        let request_timeout = self.session_timeout * 3 / 4;
        let mut got_response = false;
        loop {
            match self
                .measured(connection.send(VERSION, ApiVersionsRequest::default(), request_timeout))
                .await
            {
                Ok(_) => {}
                Err(SendError::Closed { .. }) if got_response => break,
                Err(_) => return got_response,
            }
            (self.since_response, self.reconnect_grace) = (Some(Duration::ZERO), Duration::ZERO);
            self.status.set(BrokerLiveness::Responsive);
            got_response = true;
            // A dying process closes its connections, which is noticed without waiting for the next probe.
            if self.measured(timeout(PROBE_INTERVAL, connection.closed())).await.is_ok() {
                break;
            }
            // The dialer replaces a connection before its authentication expires.
            connection = self.dialer.connection_within(Duration::ZERO).await.unwrap_or(connection);
        }
        self.reconnect_grace = self.dialer.setup_time();
        true
    }

    /// Awaits `future`, and adds the wait to the time since the last response.
    async fn measured<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            let start = Instant::now();
            let outcome = timeout(SLICE, future.as_mut()).await;
            if let Some(since_response) = &mut self.since_response {
                *since_response += without_stall(start.elapsed());
            }
            match outcome {
                Ok(outcome) => return outcome,
                Err(_) => self.check_timeout(),
            }
        }
    }

    fn check_timeout(&self) {
        if self
            .since_response
            .is_some_and(|since_response| since_response >= self.session_timeout + self.reconnect_grace)
        {
            self.status.set(BrokerLiveness::Unresponsive);
        }
    }
}

/// Returns the time to count for one slice. A wait of twice the slice or more was a stall of this process.
fn without_stall(waited: Duration) -> Duration {
    if waited >= 2 * SLICE { SLICE } else { waited }
}
