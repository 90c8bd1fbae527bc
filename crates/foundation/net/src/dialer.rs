//! One shared connection to one address, set up independently of the requests that wait for it.
//!
//! TCP, TLS, an OAuth token and SASL take up to a dozen round trips: between regions, longer than most request timeouts.
//! So setup runs in a task of its own, and continues when a caller times out or is canceled. The next caller finds the
//! connection. Callers can keep the short timeouts that make failover fast.
//!
//! An attempt that began while the network was down is slow to notice a repair, because TCP backs off. So a second
//! attempt runs beside one that is overdue, and is restarted whenever it is overdue itself. The first to succeed wins.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use locks::{Mutex, MutexGuard, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::connection::{ConnectError, ConnectOptions, Connection};
use crate::network::Network;
use crate::security_error::SecurityError;
use crate::task;

/// The timeout of one attempt. Allows for a slow token endpoint (10 s) and a slow key endpoint (5 s).
const SETUP_MAX: Duration = Duration::from_secs(20);

/// Connects to one address on demand. Dropping it ends the attempts in progress.
pub struct Dialer {
    network: Arc<dyn Network>,
    host: String,
    port: u16,
    options: ConnectOptions,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Signals that an attempt ended.
    ended: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    connection: Option<Arc<Connection>>,
    /// Duration of the last successful attempt.
    setup_time: Option<Duration>,
    /// In progress: at most two, the older one first.
    attempts: Vec<Attempt>,
    /// The last failure since the last success, and the number of failures so far.
    failure: Option<io::Error>,
    failures: u64,
}

struct Attempt {
    started: Instant,
    task: JoinHandle<()>,
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Dialer {
    /// Does not connect yet. `options.connect_timeout` bounds how long a caller waits, not how long setup may take.
    pub fn new(network: Arc<dyn Network>, host: &str, port: u16, options: ConnectOptions) -> Self {
        Self { network, host: host.to_owned(), port, options, shared: Arc::default() }
    }

    /// Whether it connects to this address.
    pub fn is_for(&self, host: &str, port: u16) -> bool {
        self.host == host && self.port == port
    }

    /// The setup time of the last connection; zero before the first.
    pub fn setup_time(&self) -> Duration {
        self.shared.lock().setup_time.unwrap_or_default()
    }

    /// Returns the open connection, or waits for one up to the connect timeout. Cancel-safe.
    pub async fn connection(&self) -> Result<Arc<Connection>, ConnectError> {
        self.connection_within(self.options.connect_timeout).await
    }

    /// Like [`Dialer::connection`], but with the caller's timeout.
    pub async fn connection_within(&self, timeout: Duration) -> Result<Arc<Connection>, ConnectError> {
        let deadline = Instant::now() + timeout;
        let mut ended = self.shared.ended.subscribe();
        let failures = self.shared.lock().failures;
        loop {
            let overdue = {
                let mut state = self.shared.lock();
                if let Some(open) = state.connection.clone().filter(|open| !open.is_closed()) {
                    if open.expires_soon() {
                        self.attempt(&mut state);
                    }
                    return Ok(open);
                }
                let has_failed = state.failures != failures && state.failure.is_some();
                if has_failed || Instant::now() >= deadline {
                    return Err(self.error(&state, has_failed, timeout));
                }
                self.attempt(&mut state)
            };
            drop(timeout_at(overdue.min(deadline), ended.changed()).await);
        }
    }

    /// Starts to replace a connection that seems stuck. It stays in use until the new one is ready, and requests that are
    /// in flight on it still get their responses.
    pub fn refresh(&self) {
        self.attempt(&mut self.shared.lock());
    }

    /// Starts an attempt unless a recent one is in progress. Returns when the newest is overdue.
    fn attempt(&self, state: &mut State) -> Instant {
        let timeout = self.options.connect_timeout.max(Duration::from_millis(4));
        let expected = state.setup_time.map_or(timeout, |last| (last * 2).max(timeout / 4));
        let started = Instant::now();
        if let Some(overdue) =
            state.attempts.last().map(|last| last.started + expected).filter(|at| started < *at)
        {
            return overdue;
        }
        state.attempts.truncate(1);
        let (network, host, port) = (self.network.clone(), self.host.clone(), self.port);
        let options = ConnectOptions { connect_timeout: SETUP_MAX, ..self.options.clone() };
        let shared = Arc::downgrade(&self.shared);
        let task = task::spawn(async move {
            let outcome = Connection::connect(network.as_ref(), &host, port, &options).await;
            if let Some(shared) = shared.upgrade() {
                shared.end_attempt(started, outcome);
            }
        });
        state.attempts.push(Attempt { started, task });
        started + expected
    }

    /// Builds the caller's error. A refused connection proves that a process is dead, so only a fresh one is
    /// reported. Any other earlier failure, such as a wrong password, is more informative than a timeout.
    fn error(&self, state: &State, is_fresh: bool, after: Duration) -> ConnectError {
        let (host, port) = (self.host.clone(), self.port);
        let failure = state.failure.as_ref();
        match failure.filter(|error| is_fresh || error.kind() != io::ErrorKind::ConnectionRefused) {
            Some(error) => ConnectError::Io { host, port, source: clone_error(error) },
            None => ConnectError::TimedOut { host, port, after },
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the lock is not poisoned")
    }

    fn end_attempt(&self, started: Instant, outcome: Result<Connection, ConnectError>) {
        let mut state = self.lock();
        state.attempts.retain(|attempt| attempt.started != started);
        match outcome {
            Ok(connection) => {
                state.attempts.clear();
                state.connection = Some(Arc::new(connection));
                (state.setup_time, state.failure) = (Some(started.elapsed()), None);
            }
            Err(ConnectError::Io { source, .. }) => {
                state.failure = Some(source);
                state.failures += 1;
            }
            Err(ConnectError::TimedOut { .. }) => state.failure = None,
        }
        drop(state);
        self.ended.send_replace(());
    }
}

fn clone_error(error: &io::Error) -> io::Error {
    if let Some(cause) = SecurityError::find_in(error) {
        return io::Error::new(error.kind(), cause.clone());
    }
    match (error.raw_os_error(), error.get_ref()) {
        (Some(code), _) => io::Error::from_raw_os_error(code),
        (None, Some(inner)) => io::Error::new(error.kind(), inner.to_string()),
        (None, None) => error.kind().into(),
    }
}

#[cfg(test)]
mod tests;
