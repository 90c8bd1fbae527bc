//! Connects to an advertised address on behalf of a tool, which may be outside of the cluster's network.
//!
//! The request names a node and a listener, and the address comes from the metadata, so a client cannot direct a
//! probe anywhere else. The node presents its credentials only on the listeners for which they are configured. On
//! those it also fetches the other node's facts, which is how a tool learns those of dedicated controllers.

use std::time::Duration;

use model::ErrorCode;
use net::{ConnectOptions, Connection};
use private_rpc::call::Outgoing;
use private_rpc::diagnosis::{AdvertisedEndpoint, ProbeResult};
use private_rpc::operations::{DescribeNode, Identify, OperationResult, ProbeAddress};
use wire::api::ListenerKind;
use wire::messages::{ApiKey, ApiVersionsRequest, ResponseKind};

use super::{NodeCall, NodeHandler, facts};
use crate::context::NodeContext;

/// The upper bound of a probe's timeout, below the request timeout of clients.
const TIMEOUT_MAX: Duration = Duration::from_secs(25);
/// Far above the size of any facts. A service that is not Kafka may seem to announce any size.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// Kafka's id of the security protocol PLAINTEXT.
const PLAINTEXT: i16 = 0;

impl NodeHandler for ProbeAddress {
    async fn handle(self, call: NodeCall) -> OperationResult<ProbeResult> {
        let context = &call.context;
        let endpoints = facts::endpoints(context, &context.published.get().image);
        let endpoint = endpoints.iter().find(|it| it.node_id == self.node_id && it.listener == self.listener);
        let endpoint = endpoint.ok_or_else(|| {
            (ErrorCode::InvalidRequest, "no node is registered with this listener".to_owned())
        })?;
        let timeout = Duration::from_millis(u64::try_from(self.timeout_ms).unwrap_or(0)).min(TIMEOUT_MAX);
        let outcome = tokio::time::timeout(timeout, connect(context, endpoint)).await;
        let outcome =
            outcome.unwrap_or_else(|_| Err(format!("no response within {} ms", timeout.as_millis())));
        Ok(outcome.unwrap_or_else(|error| ProbeResult { error, ..ProbeResult::default() }))
    }
}

pub(super) async fn connect(
    context: &NodeContext,
    endpoint: &AdvertisedEndpoint,
) -> Result<ProbeResult, String> {
    let sources = &context.diagnosis;
    let (network, request) = match (endpoint.is_internal, endpoint.is_controller) {
        (true, true) => (&sources.to_controllers, Outgoing::new(DescribeNode {})),
        (true, false) => (&sources.to_brokers, Outgoing::new(DescribeNode {})),
        (false, _) => (&sources.network, Outgoing::new(Identify {})),
    };
    let options = ConnectOptions {
        client_id: format!("kastle-{}", context.node),
        connect_timeout: 2 * TIMEOUT_MAX,
        response_bytes_max: RESPONSE_BYTES_MAX,
        ..ConnectOptions::default()
    };
    let connection = Connection::connect(network.as_ref(), &endpoint.host, endpoint.port, &options).await;
    let connection = connection.map_err(|error| error.to_string())?;
    if !endpoint.is_internal && endpoint.security_protocol != PLAINTEXT {
        return Ok(ProbeResult::default());
    }
    identify(&connection, endpoint, request).await
}

/// Requests the identity of the other node. Kafka's controllers support that only from DescribeCluster version 1 on.
async fn identify(
    connection: &Connection,
    endpoint: &AdvertisedEndpoint,
    request: Outgoing,
) -> Result<ProbeResult, String> {
    let not_kafka = || "the server does not use the Kafka protocol".to_owned();
    let versions = connection.send(0, ApiVersionsRequest::default(), 2 * TIMEOUT_MAX).await;
    let ResponseKind::ApiVersions(versions) = versions.map_err(|error| error.to_string())? else {
        return Err(not_kafka());
    };
    let api = versions.api_keys.iter().find(|api| api.api_key == ApiKey::DescribeCluster as i16);
    let Some(version) = api.map(|api| api.max_version.min(1)) else { return Ok(ProbeResult::default()) };
    let listener =
        if endpoint.is_controller && version > 0 { ListenerKind::Controller } else { ListenerKind::Broker };
    let response = connection.send(version, request.for_listener(listener).message, 2 * TIMEOUT_MAX).await;
    let ResponseKind::DescribeCluster(response) = response.map_err(|error| error.to_string())? else {
        return Err(not_kafka());
    };
    Ok(ProbeResult::relaying(&response))
}
