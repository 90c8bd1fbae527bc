//! Opens a connection. If the host has several addresses, the first to respond to an ApiVersions request is used.

use std::io;
use std::net::SocketAddr;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use wire::api::ApiKey;

use super::{ConnectError, ConnectOptions, Connection, Outgoing, PROBE_ID, raw_frame};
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

    /// Waits for the response to an ApiVersions request, or fails when the connection closes. Unlike other requests,
    /// it can be canceled without closing the connection.
    async fn probe(&self) -> io::Result<()> {
        let (sender, response) = oneshot::channel();
        if self.shared.register(PROBE_ID, sender) {
            let frame = raw_frame(ApiKey::ApiVersions as i16, 0, PROBE_ID, &self.shared.client_id, &[]);
            // If the connection has closed, the wait below fails.
            let _ = self.shared.outgoing.send(Outgoing { frame, one_way: None });
        }
        response.await.map(drop).map_err(|_| io::ErrorKind::ConnectionAborted.into())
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
    let mut accepted: Vec<Option<Connection>> = addresses.iter().map(|_| None).collect();
    let mut attempts = Vec::new();
    for (index, (&address, slot)) in addresses.iter().zip(&mut accepted).enumerate() {
        attempts.push(async move {
            let stream = network.connect_at(host, address).await?;
            let connection = Connection::from_stream(stream, format!("{host}:{}", address.port()), options)?;
            slot.insert(connection).probe().await.map(|()| index)
        });
    }
    // Every address gets its turn in the first half of the timeout.
    let turns = u32::try_from(2 * addresses.len()).unwrap_or(u32::MAX);
    let delay = ATTEMPT_DELAY.min(options.connect_timeout / turns);
    let error = match timeout_at(deadline, first_success(attempts, delay)).await {
        Ok(Ok(index)) => return accepted.swap_remove(index).map(Ok),
        Ok(Err(errors)) => Some(combine_errors(errors)),
        Err(_) => None,
    };
    match (error, accepted.into_iter().flatten().min_by_key(Connection::is_closed)) {
        (Some(error), _) if error.kind() == io::ErrorKind::PermissionDenied => Some(Err(error)),
        (_, Some(connection)) => Some(Ok(connection)),
        (error, None) => error.map(Err),
    }
}
