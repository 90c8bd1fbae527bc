//! A client for a reconciler, which repeats its own work and must not see the cluster go back in time.
//!
//! Invariant: requests to any node go to one bootstrap server until it fails. A request is sent once: its failure is
//! returned, and the next request prefers the next server. Nodes from the metadata are never used in its place.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use wire::messages::{RequestKind, ResponseKind};

use super::timeouts::Timeouts;
use super::{ClusterClient, ConnectionPool, Connector, NodeConnection};
use crate::address::Address;
use crate::connection_error::ConnectionError;
use crate::error::Result;

/// The delay before the next bootstrap server is tried in parallel. The address of a deleted pod drops packets.
const CONNECT_STAGGER: Duration = Duration::from_millis(200);

impl ClusterClient {
    /// Creates a client that stays with one of `bootstrap`, and does not retry. The clients that are derived from it
    /// reuse each other's connections. Does not connect yet.
    pub fn sticky(connector: Arc<dyn Connector>, bootstrap: Vec<Address>) -> Self {
        let mut client = Self::pooled(&ConnectionPool::default(), connector, Vec::new());
        (client.bootstrap, client.timeouts, client.route.is_sticky) = (bootstrap, Timeouts::RECONCILER, true);
        client
    }

    pub(super) async fn send_sticky(
        &mut self,
        request: &RequestKind,
    ) -> Result<ResponseKind, ConnectionError> {
        let address = self.connect_staggered().await?;
        self.send_to(&address, request).await.inspect_err(|_| self.bootstrap.rotate_left(1))
    }

    /// Returns the current bootstrap server if it is connected, or else makes the first one that responds current.
    pub(super) async fn connect_staggered(&mut self) -> Result<Address, ConnectionError> {
        if !self
            .bootstrap
            .first()
            .and_then(|it| self.connections.get(it))
            .is_some_and(NodeConnection::is_usable)
        {
            let (index, connection) = self.first_to_connect().await?;
            self.bootstrap.rotate_left(index);
            self.connections.insert(self.bootstrap[0].clone(), connection);
        }
        Ok(self.bootstrap[0].clone())
    }

    async fn first_to_connect(&self) -> Result<(usize, NodeConnection), ConnectionError> {
        let attempt = |index: usize| async move {
            tokio::time::sleep(CONNECT_STAGGER * index as u32).await;
            self.open(&self.bootstrap[index]).await.map(|connection| (index, connection))
        };
        let mut attempts: FuturesUnordered<_> = (0..self.bootstrap.len()).map(attempt).collect();
        let mut failures = Vec::new();
        while let Some(outcome) = attempts.next().await {
            match outcome {
                Ok(connected) => return Ok(connected),
                Err(error) => failures.push(error),
            }
        }
        Err(ConnectionError::combine(&failures))
    }
}

#[cfg(test)]
mod tests;
