//! One controller's look at one broker: a question twice a second, and the time since its last answer.
//!
//! The question is ApiVersions: the thread that reads it answers it, without a lock, a disk or
//! another node. Silence is measured in short waits, and a wait during which this process itself
//! stood still counts as a short one: a stall of the machine must not look like one of the others.
//!
//! A question that stays open for most of the time allowed is asked again over a new connection:
//! what was lost with a cut link is sent again the later, the longer the cut was.
//!
//! Setting up a connection can take longer than the session on a slow link. When a broker that was responding closes
//! the connection, the time that the last setup took is therefore not counted as silence.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use net::{ConnectError, ConnectOptions, Connection, Dialer, Network, SendError};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use wire::messages::ApiVersionsRequest;

use crate::controller_loop::presence::Watched;

/// Between an answer and the next question, and between two dials that led nowhere.
const PAUSE: Duration = Duration::from_millis(500);
/// Before the redial of a lost connection, as the kernel of a dying process closes one socket after
/// another. Doubles while there is no answer: a host that accepts and closes must not make this a busy loop.
const LOST_PAUSE: Duration = Duration::from_millis(5);
/// The longest wait that is counted in one piece.
const SLICE: Duration = Duration::from_millis(500);
/// The longest wait for a connection at one time. Its setup continues meanwhile.
const DIAL_MAX: Duration = Duration::from_secs(1);
/// Silence shorter than this says nothing, whatever is configured.
const SILENCE_MIN: Duration = Duration::from_secs(1);
/// The version that every broker speaks.
const VERSION: i16 = 0;
/// An answer names some hundred APIs.
const BYTES_MAX: usize = 64 << 10;

/// What is known of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Vital {
    /// Nothing yet.
    #[default]
    Unknown,
    /// It answered lately.
    Answers,
    /// It answered once, and nothing came for as long as is allowed.
    Silent,
    /// It was connected, and its port refuses now.
    Gone,
    /// Its port refuses, and always did.
    NeverMet,
}

/// Where a look notes what it knows.
pub(super) struct Vitals {
    vital: Mutex<Vital>,
    changed: Arc<Notify>,
}

impl Vitals {
    pub(super) fn new(changed: Arc<Notify>) -> Self {
        Self { vital: Mutex::default(), changed }
    }

    pub(super) fn get(&self) -> Vital {
        *self.vital.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, vital: Vital) {
        let had = std::mem::replace(&mut *self.vital.lock().unwrap_or_else(PoisonError::into_inner), vital);
        if had != vital {
            self.changed.notify_one();
        }
    }
}

pub(super) struct Look {
    dialer: Arc<Dialer>,
    silence_max: Duration,
    /// Added to `silence_max` while a connection that the broker closed is replaced.
    reconnect_grace: Duration,
    vitals: Arc<Vitals>,
    was_connected: bool,
    /// Time since the last answer; `None` before the first.
    silence: Option<Duration>,
}

impl Look {
    pub(super) fn new(
        network: Arc<dyn Network>,
        client_id: String,
        watched: Watched,
        silence_max: Duration,
        vitals: Arc<Vitals>,
    ) -> Self {
        let options = ConnectOptions {
            client_id,
            connect_timeout: DIAL_MAX,
            response_bytes_max: BYTES_MAX,
            ..ConnectOptions::default()
        };
        let dialer = Arc::new(Dialer::new(network, &watched.host, watched.port, options));
        let silence_max = silence_max.max(SILENCE_MIN);
        Self {
            dialer,
            silence_max,
            reconnect_grace: Duration::ZERO,
            vitals,
            was_connected: false,
            silence: None,
        }
    }

    /// Looks until it is dropped.
    pub(super) async fn run(mut self) {
        let mut pause = LOST_PAUSE;
        loop {
            self.judge();
            let dialer = self.dialer.clone();
            match self.counted(dialer.connection()).await {
                Ok(connection) => {
                    self.was_connected = true;
                    let was_answered = self.ask(connection).await;
                    pause = if was_answered { LOST_PAUSE } else { (pause * 2).min(PAUSE) };
                    self.counted(sleep(pause)).await;
                }
                Err(error) if error.is_refused() => {
                    self.vitals.set(if self.was_connected { Vital::Gone } else { Vital::NeverMet });
                    sleep(PAUSE).await;
                }
                Err(ConnectError::TimedOut { .. }) => {}
                Err(_) => self.counted(sleep(PAUSE)).await,
            }
        }
    }

    /// Probes until the connection fails. Returns whether any probe got a response.
    async fn ask(&mut self, mut connection: Arc<Connection>) -> bool {
        let patience = self.silence_max * 3 / 4;
        let mut was_answered = false;
        loop {
            match self.counted(connection.send(VERSION, ApiVersionsRequest::default(), patience)).await {
                Ok(_) => {}
                Err(SendError::Closed { .. }) if was_answered => break,
                Err(_) => return was_answered,
            }
            (self.silence, self.reconnect_grace) = (Some(Duration::ZERO), Duration::ZERO);
            self.vitals.set(Vital::Answers);
            was_answered = true;
            // A dying process closes its connections: no need to wait until it is asked again.
            if self.counted(timeout(PAUSE, connection.closed())).await.is_ok() {
                break;
            }
            // The dialer replaces a connection before its authentication expires.
            connection = self.dialer.connection_within(Duration::ZERO).await.unwrap_or(connection);
        }
        self.reconnect_grace = self.dialer.setup_time();
        true
    }

    /// Awaits `done` and adds what that takes to the silence.
    async fn counted<T>(&mut self, done: impl Future<Output = T>) -> T {
        let mut done = pin!(done);
        loop {
            let begun = Instant::now();
            let outcome = timeout(SLICE, done.as_mut()).await;
            if let Some(silence) = &mut self.silence {
                *silence += without_stall(begun.elapsed());
            }
            match outcome {
                Ok(outcome) => return outcome,
                Err(_) => self.judge(),
            }
        }
    }

    fn judge(&self) {
        if self.silence.is_some_and(|silence| silence >= self.silence_max + self.reconnect_grace) {
            self.vitals.set(Vital::Silent);
        }
    }
}

/// What a wait for one slice counts. One that took twice as long was a stall of this process.
fn without_stall(waited: Duration) -> Duration {
    if waited >= 2 * SLICE { SLICE } else { waited }
}
