//! Sends Kastle's private operations, and finds a bootstrap server that responds.
//!
//! The commands that use them run while nodes are down or frozen, so each wait has a short timeout.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use private_rpc::call::{Outgoing, decode_reply};
use private_rpc::operations::{OperationError, OperationReply, PrivateOperation, Site};
use wire::messages::ApiVersionsResponse;

use super::{ClusterClient, Destination, api_versions_request};
use crate::address::{Address, format_address};
use crate::error::{Error, Resource, Result};

/// The time for which a bootstrap server is preferred over the next one.
const HEAD_START: Duration = Duration::from_millis(500);

impl ClusterClient {
    /// Returns the first bootstrap server that responds, and prefers it from now on.
    pub async fn find_responsive(&mut self, timeout: Duration) -> Result<Address> {
        self.skip_startup_wait();
        let attempt = |(index, address): (u32, &Address)| {
            let mut client = self.for_node(address.clone());
            async move {
                tokio::time::sleep(HEAD_START * index).await;
                tokio::time::timeout(timeout, client.api_versions()).await.map(|result| result.map(|_| index))
            }
        };
        let mut attempts: FuturesUnordered<_> = (0..).zip(&self.bootstrap).map(attempt).collect();
        let mut has_timed_out = false;
        while let Some(outcome) = attempts.next().await {
            match outcome {
                Ok(Ok(index)) => {
                    self.bootstrap.swap(0, index as usize);
                    return Ok(self.bootstrap[0].clone());
                }
                Ok(Err(_)) => {}
                Err(_) => has_timed_out = true,
            }
        }
        // An ordinary request words the failures, with the source of the addresses.
        if !has_timed_out && let Ok(result) = tokio::time::timeout(timeout, self.api_versions()).await {
            return result.map(|_| self.bootstrap[0].clone());
        }
        let addresses: Vec<String> = self.bootstrap.iter().map(format_address).collect();
        Err(Error::Unavailable(format!(
            "cannot reach the cluster: no response from {} within {} ms; the node may be frozen, overloaded or \
             waiting for a controller, so try another broker's address",
            addresses.join(", "),
            timeout.as_millis()
        )))
    }

    /// Fetches a node's APIs and features.
    pub async fn api_versions(&mut self) -> Result<ApiVersionsResponse> {
        let response = self.call(Destination::Any, api_versions_request()).await?;
        Resource::Cluster.check("list the API versions", response.error_code, None)?;
        Ok(response)
    }

    /// Sends an operation that takes long or changes something. It is not sent to a second node, because the
    /// first one may have executed it.
    pub(crate) async fn invoke_once<O: PrivateOperation>(
        &mut self,
        request: O,
        timeout: Duration,
    ) -> Result<OperationReply<O::Response>> {
        self.await_startup().await?;
        let address = self.connect_to_first(Destination::Any).await.map_err(|error| self.failure(error))?;
        let mut node = self.for_node(address.clone()).with_request_timeout(timeout);
        node.connections.extend(self.connections.remove_entry(&address));
        let reply = node.invoke(request).await;
        self.connections.append(&mut node.connections);
        reply
    }

    /// Sends a private operation to any node, or to the controller if that handles it. The caller checks its result.
    pub async fn invoke<O: PrivateOperation>(&mut self, request: O) -> Result<OperationReply<O::Response>> {
        let to = match O::KIND.site() {
            Site::Controller => Box::pin(self.controller()).await?,
            Site::Node | Site::Broker | Site::Connection => Destination::Any,
        };
        Box::pin(self.invoke_on(to, request)).await
    }

    /// Like [`Self::invoke`], for a given node.
    pub(crate) async fn invoke_on<O: PrivateOperation>(
        &mut self,
        to: Destination,
        request: O,
    ) -> Result<OperationReply<O::Response>> {
        let request = Outgoing::new(request).with_forwarding_timeout_ms(self.operation_timeout_ms());
        let reply = decode_reply::<O>(&self.send(to, request.message).await?);
        if let Err(OperationError::Malformed(cause)) = &reply.result {
            return Err(Error::Rejected(format!(
                "cannot read the node's diagnostics: {cause}; use tools of the node's release"
            )));
        }
        Ok(reply)
    }
}

/// Fails as an unreachable node does if `request` takes longer than `timeout`.
pub async fn within<T>(timeout: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(timeout, request).await.unwrap_or_else(|_| {
        Err(Error::Unavailable(format!(
            "cannot reach the cluster: no response within {} ms; the node may be frozen or overloaded",
            timeout.as_millis()
        )))
    })
}
