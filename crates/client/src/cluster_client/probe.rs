//! Identifies the service on a port that did not complete a Kafka handshake.
//!
//! A probe goes only to an address that the user selected, and only after the handshake has failed. It is a
//! read-only request of the other protocol, without credentials.

use std::time::Duration;

use net::{Network, TcpNetwork};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

use crate::address::Address;

/// Enough for the beginning of each known response.
const RESPONSE_BYTES: u64 = 9;

/// Returns a description of the service, which completes "HOST:PORT is ...", if it is a known one.
pub(super) async fn identify(address: &Address, timeout: Duration) -> Option<&'static str> {
    let deadline = Instant::now() + timeout;
    let response = exchange(address, b"HEAD / HTTP/1.0\r\n\r\n", deadline).await;
    if response.starts_with(b"HTTP/") {
        return Some("an HTTP port, such as a node's http.listener, not a Kafka listener");
    }
    if response.starts_with(b"SSH-") {
        return Some("an SSH port, not a Kafka listener");
    }
    // ZooKeeper responds with its version, that it is not serving, or that `srvr` is disabled.
    let response = exchange(address, b"srvr", deadline).await;
    let is_zookeeper = [&b"Zookeeper"[..], b"This ZooK", b"srvr is n"].contains(&response.as_slice());
    is_zookeeper.then_some("a ZooKeeper port, not a Kafka listener")
}

/// Returns the first bytes of the response, or those that arrived before a failure.
async fn exchange((host, port): &Address, request: &[u8], deadline: Instant) -> Vec<u8> {
    let mut response = Vec::new();
    let exchange = async {
        let (read, mut write) = TcpNetwork.connect(host, *port).await?.split()?;
        write.write_all(request).await?;
        write.flush().await?;
        read.take(RESPONSE_BYTES).read_to_end(&mut response).await
    };
    let _ = timeout_at(deadline, exchange).await;
    response
}
