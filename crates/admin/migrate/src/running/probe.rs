//! Tests whether a broker serves a listener, without credentials.
//!
//! A connection alone proves nothing. A node that was restarted after a kill has bound its ports, but reads from no
//! connection until its previous registration has expired. A broker that reads closes a connection after its client.

use std::io::ErrorKind;
use std::time::Duration;

use net::{Network, TcpNetwork};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// The time for the connection, and again for the broker to close it.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a listener, as seen from this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerState {
    Serving,
    /// The port is open, but the process is starting, paused or stalled.
    Unresponsive,
    Refused,
    /// The name is unknown here, or a firewall is in between.
    Unreachable,
}

pub async fn listener_state(host: &str, port: u16) -> ListenerState {
    let stream = match timeout(TIMEOUT, TcpNetwork.connect(host, port)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return ListenerState::Refused,
        _ => return ListenerState::Unreachable,
    };
    let closed = timeout(TIMEOUT, async {
        let (mut read, mut write) = stream.split().ok()?;
        // An alert or a reset also shows that the process reads.
        let _ = write.shutdown().await;
        let _ = read.read(&mut [0]).await;
        Some(())
    });
    if matches!(closed.await, Ok(Some(()))) { ListenerState::Serving } else { ListenerState::Unresponsive }
}
