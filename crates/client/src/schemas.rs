//! Calls the REST API of the built-in schema registry over the Kafka protocol, with the connection's credentials.

use model::ErrorCode;
use private_rpc::diagnosis::{DiagnosisRequest, RegistryRequest, operation};

use crate::cluster_client::{ClusterClient, REQUEST_TIMEOUT};
use crate::error::{Error, Resource, Result};
use crate::nodes::{ClusterNodes, address_of};

/// A response of the REST API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryReply {
    /// The HTTP status.
    pub status: u16,
    pub body: Vec<u8>,
}

/// Sends a request to a broker that serves the registry. `target` is the percent-encoded path with its query.
///
/// Returns `None` if no running broker has `schema.registry.listener`.
pub async fn call(
    cluster: &mut ClusterClient,
    method: &str,
    target: &str,
    body: &[u8],
) -> Result<Option<RegistryReply>> {
    let registry = RegistryRequest {
        method: method.to_owned(),
        target: target.into(),
        body: body.to_vec(),
        ..RegistryRequest::default()
    };
    let request =
        DiagnosisRequest { registry: Some(registry), ..DiagnosisRequest::new(operation::CALL_REGISTRY) };
    if let Some(reply) = send(cluster, &request).await? {
        return Ok(Some(reply));
    }
    let nodes = ClusterNodes::fetch(cluster).await?;
    if nodes.are_controllers {
        let cause = "cannot call the schema registry: the address is that of a controller; use a broker's";
        return Err(Error::Invalid(cause.to_owned()));
    }
    for node in nodes.nodes.iter().filter(|node| !node.is_fenced) {
        if let Some(reply) = send(&mut cluster.for_node(address_of(node)), &request).await? {
            return Ok(Some(reply));
        }
    }
    Ok(None)
}

async fn send(broker: &mut ClusterClient, request: &DiagnosisRequest) -> Result<Option<RegistryReply>> {
    let mut reply = broker.diagnose_once(request, REQUEST_TIMEOUT).await?;
    // An earlier release denies an operation that it does not know, and the registry's own denials are in its body.
    reply.response.take_if(|it| it.error_code == ErrorCode::ClusterAuthorizationFailed.code());
    let response = reply.supported(Resource::Cluster, "call the schema registry")?.registry;
    Ok(response.map(|it| RegistryReply { status: it.status.unsigned_abs(), body: it.body }))
}
