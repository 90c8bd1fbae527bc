//! Lazily opened connections to other brokers, one per broker.
//!
//! They are used for occasional requests, such as verifying a transaction with its coordinator and writing
//! transaction markers. A closed connection is reopened on the next use. Requests are not retried here.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use locks::{Mutex, MutexGuard};
use metadata::Image;
use model::NodeId;
use net::{ConnectError, ConnectOptions, Connection, Network};

/// The reason a connection to a broker cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The broker is not registered or has no inter-broker listener.
    #[error("broker {0} has no address on the inter-broker listener")]
    Unknown(NodeId),
    /// The connection attempt failed.
    #[error(transparent)]
    Unreachable(#[from] ConnectError),
}

/// This node's connections to other brokers.
pub struct BrokerConnections {
    network: Arc<dyn Network>,
    /// The name of the inter-broker listener.
    listener: String,
    client_id: String,
    connections: Mutex<BTreeMap<NodeId, Arc<Connection>>>,
}

impl BrokerConnections {
    /// Creates a pool without connections.
    pub fn new(network: Arc<dyn Network>, listener: String, client_id: String) -> Self {
        Self { network, listener, client_id, connections: Mutex::default() }
    }

    /// Returns the connection to a broker, opening it if necessary.
    pub async fn connection(&self, image: &Image, node: NodeId) -> Result<Arc<Connection>, PeerError> {
        let existing = self.connections().get(&node).filter(|connection| !connection.is_closed()).cloned();
        if let Some(connection) = existing {
            return Ok(connection);
        }
        let connection = Arc::new(self.dial(image, node).await?);
        self.connections().insert(node, connection.clone());
        Ok(connection)
    }

    async fn dial(&self, image: &Image, node: NodeId) -> Result<Connection, PeerError> {
        let broker = image.broker(node).ok_or(PeerError::Unknown(node))?;
        let endpoint = broker.listener(&self.listener).ok_or(PeerError::Unknown(node))?;
        let options = ConnectOptions { client_id: self.client_id.clone(), ..ConnectOptions::default() };
        Ok(Connection::connect(self.network.as_ref(), &endpoint.host, endpoint.port, &options).await?)
    }

    fn connections(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Connection>>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
