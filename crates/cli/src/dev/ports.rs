//! Binds the ports of all nodes before they are configured, because each must know the others' addresses.
//!
//! The nodes take over the open sockets, so no other process can get a port in between.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::PoisonError;

use async_trait::async_trait;
use locks::Mutex;
use net::{Listener, Network, Stream, TcpNetwork};
use tools::failure::CommandResult;

use super::{dev_error, usage_error};

/// The addresses of one node.
pub struct NodeAddresses {
    pub id: u16,
    pub client: SocketAddr,
    pub controller: SocketAddr,
}

/// A TCP network with listeners that are already bound, by address.
pub struct BoundPorts(Mutex<BTreeMap<String, Box<dyn Listener>>>);

impl BoundPorts {
    /// Binds consecutive client ports from `first`, or free ones if it is 0, and free controller ports.
    pub async fn bind(first: u16, nodes: u16) -> CommandResult<(Self, Vec<NodeAddresses>)> {
        let (ports, mut addresses) = (Self(Mutex::new(BTreeMap::new())), Vec::new());
        for id in 1..=nodes {
            let port = if first == 0 { Some(0) } else { first.checked_add(id - 1) };
            let port =
                port.ok_or_else(|| usage_error(format!("--port {first} is too high for {nodes} nodes")))?;
            addresses.push(NodeAddresses {
                id,
                client: ports.add(port).await?,
                controller: ports.add(0).await?,
            });
        }
        Ok((ports, addresses))
    }

    async fn add(&self, port: u16) -> CommandResult<SocketAddr> {
        // Not `localhost`, which clients may resolve to IPv6 first.
        let requested = format!("127.0.0.1:{port}");
        let failed = |error| {
            dev_error(format!(
                "cannot listen on {requested}: {error}; choose another --port, or 0 for a free one"
            ))
        };
        let listener = TcpNetwork.bind(&requested).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(address.to_string(), listener);
        Ok(address)
    }
}

#[async_trait]
impl Network for BoundPorts {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let bound = self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(address);
        match bound {
            Some(listener) => Ok(listener),
            None => TcpNetwork.bind(address).await,
        }
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        TcpNetwork.connect(host, port).await
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        TcpNetwork.resolve(host, port).await
    }

    async fn connect_at(&self, host: &str, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        TcpNetwork.connect_at(host, address).await
    }
}
