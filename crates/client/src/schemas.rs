//! Calls the REST API of the built-in schema registry over the Kafka protocol, with the connection's credentials.

use private_rpc::diagnosis::RegistryRequest;
use private_rpc::operations::CallRegistry;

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
    let request = CallRegistry { request: registry };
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

async fn send(broker: &mut ClusterClient, request: &CallRegistry) -> Result<Option<RegistryReply>> {
    let result = broker.invoke_once(request.clone(), REQUEST_TIMEOUT).await?.result;
    let response = Resource::Cluster.if_supported("call the schema registry", result)?;
    Ok(response.map(|it| RegistryReply { status: it.status.unsigned_abs(), body: it.body }))
}
