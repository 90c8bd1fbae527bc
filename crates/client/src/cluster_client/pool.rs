//! Shares connections between short-lived clients, such as those of the web console's HTTP requests.
//!
//! A client borrows a connection for itself, and returns it when it is dropped. A request that is canceled or times
//! out closes its connection, so a returned connection has no request in flight.
//!
//! Invariant: a connection is lent only to clients with the same [`Connector::identity`] as the one that opened it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use locks::{Mutex, MutexGuard};
use net::Connection;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::NodeConnection;
use super::timeouts::Timeouts;
use crate::address::{Address, format_address};
use crate::connection_error::{ConnectionError, ConnectionErrorKind as Kind};

/// The maximum number of borrowed connections to one node, which also needs file descriptors for its other clients.
const BORROWED_MAX: usize = 128;
/// The maximum number of idle connections to one node. The oldest is closed first.
const IDLE_MAX: usize = 32;
/// Longer than the refresh interval of a page, so that an open page needs no new handshakes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Opens the connections of one identity.
pub trait Connector: Send + Sync {
    /// Returns a key that is equal only for connectors whose connections are interchangeable.
    fn identity(&self) -> Vec<u8>;

    /// Opens a connection that is ready for requests. The caller applies the timeout.
    fn connect<'a>(&'a self, address: &'a Address) -> BoxFuture<'a, Result<Connection, ConnectFailure>>;
}

/// The reason why a [`Connector`] returned no connection. Another node may work.
#[derive(Debug)]
pub enum ConnectFailure {
    /// The node is down or unresponsive.
    Unreachable(String),
    /// The node cannot be used with this identity. The text is the complete message.
    Refused(String),
    /// Like `Refused`, because the node runs Kafka or an earlier release.
    OtherSoftware(String),
}

/// The idle connections of all identities. Clones share them.
#[derive(Clone, Default)]
pub struct ConnectionPool(Arc<Mutex<PoolState>>);

#[derive(Default)]
struct PoolState {
    nodes: BTreeMap<Address, NodePool>,
    /// Closes expired connections. It starts with the first connection, and is aborted on drop.
    expiration: Option<JoinHandle<()>>,
}

struct NodePool {
    /// Oldest first.
    idle: VecDeque<IdleConnection>,
    borrowed: Arc<Semaphore>,
}

struct IdleConnection {
    identity: Arc<[u8]>,
    connection: NodeConnection,
    since: Instant,
}

/// The pool, as the clients of one identity use it.
#[derive(Clone)]
pub(super) struct PooledTransport {
    pool: ConnectionPool,
    connector: Arc<dyn Connector>,
    identity: Arc<[u8]>,
}

/// Returns a connection to the pool when it is dropped.
pub(super) struct Lease {
    transport: PooledTransport,
    address: Address,
    connection: Option<Box<NodeConnection>>,
    _permit: OwnedSemaphorePermit,
}

impl PooledTransport {
    pub(super) fn new(pool: &ConnectionPool, connector: Arc<dyn Connector>) -> Self {
        Self { pool: pool.clone(), identity: connector.identity().into(), connector }
    }

    /// Takes an idle connection, or opens one. Boxed, so that it does not enlarge the future of every request.
    pub(super) fn borrow<'a>(
        &'a self,
        address: &'a Address,
        timeouts: Timeouts,
    ) -> BoxFuture<'a, Result<NodeConnection, ConnectionError>> {
        let failed = move |cause: String| {
            Kind::Unreachable.error(format!("cannot connect to {}: {cause}", format_address(address)))
        };
        Box::pin(async move {
            let borrowed = self.pool.borrowed(address);
            let Ok(Ok(permit)) = timeout(timeouts.connect, borrowed.acquire_owned()).await else {
                return Err(failed(format!("all {BORROWED_MAX} connections to it are in use")));
            };
            let open = match self.pool.take(address, &self.identity) {
                Some(idle) => idle,
                None => timeout(timeouts.connect, self.open(address, timeouts)).await.map_err(|_| {
                    failed(format!("no response within {} ms", timeouts.connect.as_millis()))
                })??,
            };
            let (connection, versions) = (open.connection.clone(), open.versions.clone());
            let (transport, address) = (self.clone(), address.clone());
            let lease = Lease { transport, address, connection: Some(Box::new(open)), _permit: permit };
            Ok(NodeConnection { connection, versions, _lease: Some(lease) })
        })
    }

    async fn open(&self, address: &Address, timeouts: Timeouts) -> Result<NodeConnection, ConnectionError> {
        let connection = self.connector.connect(address).await.map_err(|failure| match failure {
            ConnectFailure::Unreachable(cause) => Kind::Unreachable.error(cause),
            ConnectFailure::Refused(message) => Kind::Refused.error(message),
            ConnectFailure::OtherSoftware(message) => {
                ConnectionError { is_other_software: true, ..Kind::Refused.error(message) }
            }
        })?;
        NodeConnection::negotiate(connection, timeouts.read).await
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take().filter(|connection| connection.is_usable()) else {
            return;
        };
        let mut state = self.transport.pool.lock();
        let Some(node) = state.nodes.get_mut(&self.address) else { return };
        if node.idle.len() >= IDLE_MAX {
            node.idle.pop_front();
        }
        let identity = self.transport.identity.clone();
        node.idle.push_back(IdleConnection { identity, connection: *connection, since: Instant::now() });
    }
}

impl ConnectionPool {
    /// Returns the semaphore that limits the borrowed connections to a node.
    fn borrowed(&self, address: &Address) -> Arc<Semaphore> {
        let mut state = self.lock();
        state.expiration.get_or_insert_with(|| net::task::spawn(close_expired(Arc::downgrade(&self.0))));
        let new = || NodePool { idle: VecDeque::new(), borrowed: Arc::new(Semaphore::new(BORROWED_MAX)) };
        state.nodes.entry(address.clone()).or_insert_with(new).borrowed.clone()
    }

    /// Takes the most recently used connection, so that surplus ones expire.
    fn take(&self, address: &Address, identity: &[u8]) -> Option<NodeConnection> {
        let mut state = self.lock();
        let idle = &mut state.nodes.get_mut(address)?.idle;
        idle.retain(IdleConnection::is_usable);
        let position = idle.iter().rposition(|idle| *idle.identity == *identity)?;
        idle.remove(position).map(|idle| idle.connection)
    }

    fn lock(&self) -> MutexGuard<'_, PoolState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PoolState {
    fn drop(&mut self) {
        if let Some(task) = &self.expiration {
            task.abort();
        }
    }
}

impl IdleConnection {
    fn is_usable(&self) -> bool {
        self.since.elapsed() < IDLE_TIMEOUT && self.connection.is_usable()
    }
}

async fn close_expired(pool: Weak<Mutex<PoolState>>) {
    loop {
        tokio::time::sleep(IDLE_TIMEOUT / 2).await;
        let Some(pool) = pool.upgrade().map(ConnectionPool) else { return };
        pool.lock().nodes.retain(|_, node| {
            node.idle.retain(IdleConnection::is_usable);
            !node.idle.is_empty() || Arc::strong_count(&node.borrowed) > 1
        });
    }
}
