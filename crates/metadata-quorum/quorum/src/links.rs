//! The control connection to each peer, which heartbeats, votes and surveys share.
//!
//! openraft cancels a vote request after half of the election timeout, and creates a new client for each election. Between
//! regions that is too short to set up a connection. So the connection belongs to the node, and each vote request runs in
//! its own task: canceling the caller does not close the connection.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use locks::{Mutex, MutexGuard};
use model::NodeId;
use net::{ConnectError, Dialer, SendError};
use wire::api::quorum as keys;

use crate::voters::Endpoint;

/// Election timeouts without a byte from the peer, after which the connection is closed. By then a replacement has long
/// been in progress.
const SILENT_TIMEOUTS_MAX: u32 = 3;

/// The links by peer.
#[derive(Default)]
pub(crate) struct Links(Mutex<BTreeMap<NodeId, Arc<Link>>>);

/// The control connection to one peer.
pub(crate) struct Link {
    pub(crate) dialer: Dialer,
    election_timeout: Duration,
    /// The two latest samples.
    round_trips: Mutex<[Option<Duration>; 2]>,
}

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Send(#[from] SendError),
}

impl Links {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Link>>> {
        self.0.lock().expect("the lock is not poisoned")
    }

    /// The link to `node` at `endpoint`. It replaces one to another address.
    pub(crate) fn get_or_create(
        &self,
        node: NodeId,
        endpoint: &Endpoint,
        new: impl FnOnce() -> Link,
    ) -> Arc<Link> {
        let mut links = self.lock();
        let existing = links.get(&node).filter(|link| link.dialer.is_for(&endpoint.host, endpoint.port));
        let link = existing.cloned().unwrap_or_else(|| Arc::new(new()));
        links.insert(node, link.clone());
        link
    }

    /// Closes the links that are not in use, except those that `is_needed`.
    pub(crate) fn prune(&self, is_needed: impl Fn(NodeId) -> bool) {
        self.lock().retain(|node, link| is_needed(*node) || Arc::strong_count(link) > 1);
    }

    /// The longest round trip to a peer other than `except`; zero if none was measured.
    pub(crate) fn round_trip_max(&self, except: NodeId) -> Duration {
        let links = self.lock();
        let others = links.iter().filter(|(node, _)| **node != except);
        others.filter_map(|(_, link)| link.round_trip()).max().unwrap_or_default()
    }
}

impl Link {
    pub(crate) fn new(dialer: Dialer, election_timeout: Duration) -> Self {
        Self { dialer, election_timeout, round_trips: Mutex::default() }
    }

    /// Sends a request and returns the response body. Canceling it closes the connection, so it needs a task of its own.
    pub(crate) async fn request(&self, key: i16, body: &[u8]) -> Result<Bytes, LinkError> {
        let connection = self.dialer.connection().await?;
        let timeout = self.election_timeout * SILENT_TIMEOUTS_MAX;
        let mut response = pin!(connection.send_raw(key, keys::VERSION, body, timeout));
        let overdue = self.election_timeout / 4 + self.dialer.setup_time() * 2;
        if let Ok(response) = tokio::time::timeout(overdue, response.as_mut()).await {
            return Ok(response?);
        }
        // After a short network outage, a new connection works sooner than TCP retransmits on the old one.
        self.dialer.refresh();
        Ok(response.await?)
    }

    pub(crate) fn record_round_trip(&self, sample: Duration) {
        let mut samples = self.round_trips.lock().expect("the lock is not poisoned");
        *samples = [samples[1], Some(sample)];
    }

    /// Returns the lower of the two samples, which filters out a single stall.
    fn round_trip(&self) -> Option<Duration> {
        self.round_trips.lock().expect("the lock is not poisoned").iter().flatten().min().copied()
    }
}
