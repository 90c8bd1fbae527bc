//! Connects to a server of the ensemble that accepts the session.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use net::Network;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_rustls::TlsConnector;

use super::address::ZkServer;
use super::connection::ZkConnection;
use super::error::{ConnectionFailure, Error};
use super::handshake;
use super::messages::SessionInfo;
use crate::options::ZkCredentials;

/// The backoff after a lost connection, and between rounds over all servers.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The wait for the addresses of all servers, so that one slow name does not delay the others.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct ZkConnector {
    pub network: Arc<dyn Network>,
    pub servers: Vec<ZkServer>,
    pub tls: Option<TlsConnector>,
    pub credentials: Option<ZkCredentials>,
    /// Whether a first connection is retried after any error, as when the server or its name does not exist yet.
    pub waits_for_start: bool,
    /// The number of attempts so far, so that the next connection starts with the next server.
    pub attempts: usize,
}

impl ZkConnector {
    /// Tries all addresses of all servers round-robin until one accepts the session.
    ///
    /// A server without a leader closes connections for a few seconds, so attempts repeat until the deadline.
    /// Without `waits_for_start`, a first connection fails at once if every server fails with a permanent error.
    /// The error is `ConnectionLoss` unless a server rejected the session.
    pub async fn connect(
        &mut self,
        session: &SessionInfo,
        zxid: i64,
        deadline: Instant,
    ) -> Result<(ZkConnection, SessionInfo), Error> {
        if session.id != 0 {
            sleep(RETRY_BACKOFF).await;
        }
        loop {
            let mut failures = Vec::new();
            let targets = self.resolve(deadline.min(Instant::now() + RESOLVE_TIMEOUT)).await;
            // A starting server may accept a connection and never respond, so even a single server gets three
            // attempts.
            let attempt_timeout = session.timeout() / u32::try_from(targets.len().max(3)).unwrap_or(u32::MAX);
            for _ in 0..targets.len() {
                let (server, address) = &targets[self.attempts % targets.len()];
                self.attempts += 1;
                let attempt_deadline = deadline.min(Instant::now() + attempt_timeout);
                match self.attempt(server, *address, session, zxid, attempt_deadline).await {
                    Ok(connected) => return Ok(connected),
                    Err(ConnectionFailure::Session(error)) => return Err(error),
                    Err(ConnectionFailure::Connection(error)) => failures.push((server.clone(), error)),
                }
            }
            let is_permanent = session.id == 0
                && !self.waits_for_start
                && failures.iter().all(|(_, error)| is_permanent(error));
            if is_permanent || Instant::now() + RETRY_BACKOFF >= deadline {
                return Err(Error::ConnectionLoss(summary(&failures)));
            }
            if self.waits_for_start && self.attempts == targets.len() {
                let error = summary(&failures);
                tracing::warn!(
                    error,
                    "cannot connect to ZooKeeper; retrying for zookeeper.connection.timeout.ms"
                );
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Returns each server once per address. A name that is not resolved by `deadline` is resolved by its attempt.
    async fn resolve(&self, deadline: Instant) -> Vec<(ZkServer, Option<SocketAddr>)> {
        let mut targets = Vec::new();
        for server in &self.servers {
            match timeout_at(deadline, self.network.resolve(&server.host, server.port)).await {
                Ok(Ok(addresses)) if !addresses.is_empty() => {
                    targets.extend(addresses.into_iter().map(|address| (server.clone(), Some(address))));
                }
                _ => targets.push((server.clone(), None)),
            }
        }
        targets
    }

    async fn attempt(
        &self,
        server: &ZkServer,
        address: Option<SocketAddr>,
        session: &SessionInfo,
        zxid: i64,
        deadline: Instant,
    ) -> Result<(ZkConnection, SessionInfo), ConnectionFailure> {
        let open = async {
            let mut connection =
                ZkConnection::open(self.network.as_ref(), server, address, self.tls.as_ref()).await?;
            let session = handshake::open(&mut connection, session, zxid, self.credentials.as_ref()).await?;
            Ok((connection, session))
        };
        timeout_at(deadline, open)
            .await
            .unwrap_or_else(|_| Err(timed_out("the server did not respond in time").into()))
    }
}

fn summary(failures: &[(ZkServer, io::Error)]) -> String {
    let mut messages: Vec<String> =
        failures.iter().map(|(server, error)| format!("{server}: {error}")).collect();
    messages.dedup();
    // A protocol or certificate error shows that the server is running.
    let is_running = failures.iter().all(|(_, error)| error.kind() == ErrorKind::InvalidData);
    messages.join("; ") + if is_running { "" } else { "; check the address and that ZooKeeper is running" }
}

fn timed_out(message: &str) -> io::Error {
    io::Error::new(ErrorKind::TimedOut, message)
}

/// Whether a retry would fail in the same way, as with a refused connection or a protocol error.
fn is_permanent(error: &io::Error) -> bool {
    !matches!(
        error.kind(),
        ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe
            | ErrorKind::TimedOut
    )
}
