//! Sends the registry's private requests to other brokers (`proto/diagnosis.schema`).

use std::time::Duration;

use cluster_link::BrokerConnections;
use futures_util::future::{Either, select};
use model::{ErrorCode, NodeId};
use private_rpc::diagnosis::{DiagnosisRequest, DiagnosisResponse, RegistryRequest, RegistryResponse};
use private_rpc::private_tags;
use registry::RegistryErrorCode::{Forwarding, NoLeader};
use wire::messages::{DescribeClusterRequest, ResponseKind};

use crate::state::{Result, SchemaRegistry};
use crate::topic::{self, Leadership};

/// Above the longest time for which a broker holds a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) fn request(operation: i8, registry: RegistryRequest) -> DiagnosisRequest {
    DiagnosisRequest { registry: Some(registry), ..DiagnosisRequest::new(operation) }
}

impl SchemaRegistry {
    /// Sends a request. It had no effect if the error's code is `NoLeader`, and may have had one if it is `Forwarding`.
    pub(crate) async fn send(
        &self,
        (pool, node): (&BrokerConnections, NodeId),
        request: &DiagnosisRequest,
    ) -> Result<RegistryResponse> {
        let failed = |cause: &dyn std::fmt::Display| format!("the request to broker {node} failed: {cause}");
        let versioned = self.options.published.get();
        let connecting = Box::pin(pool.connection(&versioned.image, node));
        let connection = connecting.await.map_err(|error| NoLeader.error(failed(&error)))?;
        drop(versioned);
        let request = DescribeClusterRequest::default()
            .with_unknown_tagged_field(private_tags::DIAGNOSIS, request.to_bytes().into());
        let response = Box::pin(connection.send(0, request, REQUEST_TIMEOUT)).await;
        let field = match response.map_err(|error| Forwarding.error(failed(&error)))? {
            ResponseKind::DescribeCluster(mut it)
                if it.cluster_id.as_str() == self.options.cluster.as_str() =>
            {
                it.unknown_tagged_fields.remove(&private_tags::DIAGNOSIS)
            }
            _ => return Err(NoLeader.error(failed(&"its address belongs to another cluster"))),
        };
        match field.and_then(|field| DiagnosisResponse::from_bytes(&field).ok()) {
            Some(DiagnosisResponse { registry: Some(response), .. }) => Ok(response),
            Some(it) if it.error_code != ErrorCode::UnsupportedVersion.code() => {
                Err(NoLeader.error(failed(&it.error_message)))
            }
            _ => Err(NoLeader.error(failed(&"it runs Kafka or a release without the schema registry"))),
        }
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
