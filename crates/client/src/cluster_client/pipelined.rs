//! Connections for producers and consumers, which have several requests in flight.

use std::collections::BTreeMap;
use std::sync::Arc;

use wire::messages::{RequestKind, ResponseKind};

use super::timeouts::Timeouts;
use super::{ClusterClient, Destination, NodeConnection};
use crate::address::Address;
use crate::error::{Error, Result};

/// One connection per broker, separate from those of the client, so that a long poll delays no other request.
#[derive(Default)]
pub struct PipelinedConnections(BTreeMap<i32, Arc<PipelinedConnection>>);

/// A connection on which a request need not wait for the response to the previous one.
pub struct PipelinedConnection(NodeConnection, Timeouts);

impl ClusterClient {
    /// Returns a client for the same cluster without connections, for use on another thread.
    pub fn fork(&self) -> Self {
        Self {
            bootstrap: self.bootstrap.clone(),
            nodes: self.nodes.clone(),
            route: self.route.fork(),
            ..self.for_node(Address::default())
        }
    }
}

impl PipelinedConnections {
    /// Returns the connection to a broker, and opens it if necessary.
    pub async fn get(&mut self, cluster: &mut ClusterClient, node: i32) -> Result<Arc<PipelinedConnection>> {
        if let Some(open) = self.0.get(&node).filter(|it| !it.0.connection.is_closed()) {
            return Ok(open.clone());
        }
        let Some(address) = cluster.candidates(Destination::Node(node)).into_iter().next() else {
            return Err(Error::Unavailable(format!("the address of broker {node} is unknown")));
        };
        // Boxed, so that the handshake does not enlarge the future of every caller.
        if let Err(error) = Box::pin(cluster.connection(&address)).await {
            return Err(cluster.failure(error));
        }
        let connection = cluster.connections.remove(&address).expect("the connection was just opened");
        let connection = Arc::new(PipelinedConnection(connection, cluster.timeouts));
        self.0.insert(node, connection.clone());
        Ok(connection)
    }

    /// Returns the connections that were opened last, including those that have closed since.
    pub fn all(&self) -> impl Iterator<Item = &Arc<PipelinedConnection>> {
        self.0.values()
    }
}

impl PipelinedConnection {
    /// Returns the version that this connection uses for a request of this type.
    pub fn version(&self, request: impl Into<RequestKind>) -> Result<i16> {
        Ok(self.0.version(&request.into())?)
    }

    /// Sends a request and awaits its response. Requests are sent in the order of their first polls.
    pub async fn send(&self, request: RequestKind) -> Result<ResponseKind> {
        let version = self.0.version(&request)?;
        let timeout = self.1.for_request(&request);
        // Cooperative scheduling could otherwise defer this request until after a later one.
        let sent = tokio::task::unconstrained(self.0.connection.send(version, request, timeout)).await;
        sent.map_err(|error| Error::Unavailable(error.to_string()))
    }

    /// Sends a request that has no response (`acks=0`).
    pub async fn send_one_way(&self, request: RequestKind) -> Result {
        let version = self.0.version(&request)?;
        let sending = self.0.connection.send_one_way(version, request, self.1.change);
        tokio::task::unconstrained(sending).await.map_err(|error| Error::Unavailable(error.to_string()))
    }
}
