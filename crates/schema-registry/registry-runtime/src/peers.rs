//! Sends the registry's private operations to other brokers.

use std::time::Duration;

use cluster_link::{BrokerConnections, call_node};
use futures_util::future::{Either, select};
use model::NodeId;
use private_rpc::operations::{OperationError, PrivateOperation};
use registry::RegistryErrorCode::{Forwarding, NoLeader};
use wire::api::ListenerKind;

use crate::state::{Result, SchemaRegistry};
use crate::topic::{self, Leadership};

/// Above the longest time for which a broker holds a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

impl SchemaRegistry {
    /// Sends a request. It had no effect if the error's code is `NoLeader`, and may have had one if it is `Forwarding`.
    pub(crate) async fn send<O: PrivateOperation>(
        &self,
        (pool, node): (&BrokerConnections, NodeId),
        request: O,
    ) -> Result<O::Response> {
        let failed = |cause: &dyn std::fmt::Display| format!("the request to broker {node} failed: {cause}");
        let versioned = self.options.published.get();
        let connecting = Box::pin(pool.connection(&versioned.image, node));
        let connection = connecting.await.map_err(|error| NoLeader.error(failed(&error)))?;
        drop(versioned);
        let reply = call_node(&connection, ListenerKind::Broker, request, REQUEST_TIMEOUT).await;
        let reply = reply.map_err(|error| Forwarding.error(failed(&error)))?;
        if reply.cluster_id != self.options.cluster.as_str() {
            return Err(NoLeader.error(failed(&"its address belongs to another cluster")));
        }
        reply.result.map_err(|error| match error {
            OperationError::Malformed(_) => Forwarding.error(failed(&error)),
            _ if error.is_unsupported() => {
                NoLeader.error(failed(&"it runs Kafka or a release without the schema registry"))
            }
            _ => NoLeader.error(failed(&error)),
        })
    }

    /// Awaits a request that depends on `leader`, but not beyond a leader change, because that broker may be frozen.
    pub(crate) async fn while_leading<T>(
        &self,
        leader: Leadership,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut published = self.options.published.clone();
        let changed = published.wait_for(|it| topic::leadership(&it.image).ok() != Some(leader));
        match select(Box::pin(request), Box::pin(changed)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(Forwarding.error("the leader of _schemas changed during the request")),
        }
    }
}
