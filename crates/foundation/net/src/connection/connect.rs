//! Opens a connection. If the host has several addresses, the first to respond to an ApiVersions request is used.

use std::io;
use std::net::SocketAddr;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use wire::api::ApiKey;

use super::{ConnectError, ConnectOptions, Connection, Outgoing, PROBE_ID, is_denial, raw_frame};
use crate::addresses::{ATTEMPT_DELAY, combine_errors, first_success};
use crate::network::Network;
use crate::security_error::SecurityError;

impl Connection {
    /// Connects to `host:port`.
    pub async fn connect(
        network: &dyn Network,
        host: &str,
        port: u16,
        options: &ConnectOptions,
    ) -> Result<Self, ConnectError> {
        let (peer, after) = (format!("{host}:{port}"), options.connect_timeout);
        let deadline = Instant::now() + after;
        let timed_out = || ConnectError::TimedOut { host: host.to_owned(), port, after };
        let connected =
            match timeout_at(deadline, network.resolve(host, port)).await.map_err(|_| timed_out())? {
                Ok(addresses) if addresses.len() > 1 => {
                    // Boxed, so that it does not enlarge the future of every caller.
                    let connecting =
                        Box::pin(connect_responsive(network, host, &addresses, options, deadline));
                    connecting.await.ok_or_else(timed_out)?
                }
                Ok(addresses) => {
                    let connecting = match addresses.first() {
                        Some(address) => network.connect_at(host, *address),
                        None => network.connect(host, port),
                    };
                    let stream = timeout_at(deadline, connecting).await.map_err(|_| timed_out())?;
                    stream.and_then(|stream| Self::from_stream(stream, peer.clone(), options))
                }
                Err(error) => Err(error),
            };
        if let Some(cause) = connected.as_ref().err().and_then(SecurityError::find_in) {
            cause.warn(&peer);
        }
        connected.map_err(|source| ConnectError::Io { host: host.to_owned(), port, source })
    }

    /// Whether an ApiVersions request gets a response before the connection closes. Unlike other requests,
    /// it can be canceled without closing the connection.
    async fn probe(&self) -> bool {
        let (sender, response) = oneshot::channel();
        if self.shared.register(PROBE_ID, sender) {
            let frame = raw_frame(ApiKey::ApiVersions as i16, 0, PROBE_ID, &self.shared.client_id, &[]);
            // If the connection has closed, the wait below fails.
            let _ = self.shared.outgoing.send(Outgoing { frame, one_way: None });
        }
        response.await.is_ok()
    }
}

/// Returns the connection to the first of `addresses` that responds, or `None` after a timeout.
///
/// If none responds, a connection that was accepted is returned all the same. Its first request then waits or fails,
/// with the same error as for a host with one address.
async fn connect_responsive(
    network: &dyn Network,
    host: &str,
    addresses: &[SocketAddr],
    options: &ConnectOptions,
    deadline: Instant,
) -> Option<io::Result<Connection>> {
    let mut outcomes: Vec<Option<io::Result<Connection>>> = addresses.iter().map(|_| None).collect();
    let mut attempts = Vec::new();
    for (index, (&address, outcome)) in addresses.iter().zip(&mut outcomes).enumerate() {
        attempts.push(async move {
            let peer = format!("{host}:{}", address.port());
            let stream = network.connect_at(host, address).await;
            let has_responded =
                match outcome.insert(stream.and_then(|it| Connection::from_stream(it, peer, options))) {
                    Ok(connection) => connection.probe().await,
                    Err(error) => is_denial(error),
                };
            has_responded.then_some(index).ok_or(())
        });
    }
    // Every address gets its turn in the first half of the timeout.
    let turns = u32::try_from(2 * addresses.len()).unwrap_or(u32::MAX);
    let delay = ATTEMPT_DELAY.min(options.connect_timeout / turns);
    let raced = timeout_at(deadline, first_success(attempts, delay)).await;
    if let Ok(Ok(index)) = raced {
        return outcomes.swap_remove(index);
    }
    let (accepted, failed): (Vec<_>, Vec<_>) = outcomes.into_iter().flatten().partition(Result::is_ok);
    if let Some(connection) = accepted.into_iter().flatten().min_by_key(Connection::is_closed) {
        return Some(Ok(connection));
    }
    let mut errors = failed.into_iter().filter_map(Result::err);
    match raced {
        Ok(_) => Some(Err(combine_errors(errors.collect()))),
        // An invalid certificate at one address is more informative than the silence of another.
        Err(_) => errors.find(|error| SecurityError::find_in(error).is_some()).map(Err),
    }
}
