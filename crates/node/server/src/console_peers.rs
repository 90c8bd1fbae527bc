//! Sends the requests of `console_protocol` to other nodes, and verifies that a received one comes from a node.
//!
//! The node presents its credentials only at registered addresses of the listeners for which they are configured.

use std::time::Duration;

use auth::{Operation, Principal, RequestContext, Resource};
use bytes::Bytes;
use config::Protocol;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use metadata::{BrokerRegistration, Endpoint};
use model::NodeId;
use net::{ConnectOptions, Connection};
use private_rpc::diagnosis::{DiagnosisRequest, DiagnosisResponse, SenderCheck, operation};
use private_rpc::private_tags;
use wire::api::ListenerKind;
use wire::messages::{DescribeClusterRequest, ResponseKind};

use crate::console_protocol::{ConsoleRequest, ConsoleResponse, Sender, encode};
use crate::context::NodeContext;

/// The timeout of connecting, and of a request that a node handles from memory.
pub const TIMEOUT: Duration = Duration::from_secs(3);
/// The reason why a broker has no [`endpoint`].
pub const MISSING_SETTINGS: &str = "this node has no settings for the inter-broker listener; set \
    inter.broker.listener.name, listener.security.protocol.map and that listener's TLS and SASL keys as on the brokers";
/// The endpoint type of controllers in DescribeCluster (KIP-919).
const CONTROLLERS: i8 = 2;
const NOT_A_NODE: &str = "the request does not come from a node of this cluster";

/// An address at which nodes reach a node.
pub struct NodeAddress {
    pub node: NodeId,
    pub kind: ListenerKind,
    pub host: String,
    pub port: u16,
}

/// A node's response to a sender's secret.
#[derive(Debug, PartialEq, Eq)]
enum Confirmation {
    Confirmed,
    /// The node has another secret, or runs Kafka or a version before 0.3.
    NotConfirmed,
    /// The node runs version 0.3.
    NamesNoSender,
}

/// Requests between nodes need ClusterAction and a listener for nodes. Without an authorizer an anonymous client may do
/// anything, so a dedicated controller that does not know the inter-broker listener may use another one.
pub fn check_connection(context: &NodeContext, ctx: &RequestContext) -> Result<(), String> {
    let (peer, inter_broker) = (&ctx.peer, &context.config.inter_broker_listener);
    if peer.connection.impersonator().is_some() {
        return Err("the connection already acts as a user".to_owned());
    }
    if !ctx.authorize(Operation::ClusterAction, Resource::CLUSTER) {
        return Err(format!("{} lacks ClusterAction on the cluster", peer.principal));
    }
    let is_internal = peer.listener.kind == ListenerKind::Controller || peer.listener.name == *inter_broker;
    match is_internal || (!ctx.is_restricted() && peer.principal.is_anonymous()) {
        true => Ok(()),
        false => Err(format!("{} is not the inter-broker listener {inter_broker}", peer.listener.name)),
    }
}

/// Fails unless this node's console is on, and a request comes from a node of this cluster. `principal` is that of its
/// connection.
pub async fn verify_sender(
    context: &NodeContext,
    principal: &Principal,
    sender: Option<Sender>,
) -> Result<(), String> {
    if !context.config.console.is_enabled {
        return Err("its console.enable is false".to_owned());
    }
    match sender {
        Some(sender) => verify_node(context, sender).await,
        None => verify_unnamed_sender(context, principal).await,
    }
}

/// Fails unless `sender` is a node of this cluster.
pub async fn verify_node(context: &NodeContext, sender: Sender) -> Result<(), String> {
    let (secrets, id) = (&context.sender_secrets, sender.node_id);
    if id == context.node.get() {
        return secrets.is_own(&sender.secret).then_some(()).ok_or_else(|| NOT_A_NODE.to_owned());
    }
    let Some(address) = addresses(context).into_iter().find(|it| it.node.get() == id) else {
        let is_broker = context.published.get().image.brokers().any(|it| it.id.get() == id);
        return Err(if is_broker { MISSING_SETTINGS } else { NOT_A_NODE }.to_owned());
    };
    if secrets.is_confirmed(&sender) {
        return Ok(());
    }
    match confirm(context, &address, &sender.secret).await {
        Ok(Confirmation::Confirmed) => {
            secrets.set_confirmed(sender);
            Ok(())
        }
        Ok(Confirmation::NotConfirmed | Confirmation::NamesNoSender) => Err(NOT_A_NODE.to_owned()),
        Err(cause) => Err(format!("cannot confirm that the request comes from node {id}: {cause}")),
    }
}

/// Accepts the requests of version 0.3 while such a node runs. They cannot be told from a client's, so the principal
/// must be one that gains no permission by acting as another user.
async fn verify_unnamed_sender(context: &NodeContext, principal: &Principal) -> Result<(), String> {
    if !is_unrestricted(context, principal) {
        return Err(format!(
            "{NOT_A_NODE}; if it comes from an earlier release, use the console of an upgraded node"
        ));
    }
    let (addresses, mut responses) = (addresses(context), FuturesUnordered::new());
    for address in &addresses {
        responses.push(confirm(context, address, ""));
    }
    while let Some(response) = responses.next().await {
        if response == Ok(Confirmation::NamesNoSender) {
            return Ok(());
        }
    }
    Err(NOT_A_NODE.to_owned())
}

fn is_unrestricted(context: &NodeContext, principal: &Principal) -> bool {
    let super_users = context.config.security.authorizer.iter().flat_map(|it| &it.super_users);
    context.authorizer.is_open()
        || super_users.filter_map(|it| it.parse().ok()).any(|it| principal.is_named(&it))
}

async fn confirm(context: &NodeContext, address: &NodeAddress, secret: &str) -> Result<Confirmation, String> {
    let connection = open(context, address.kind, &address.host, address.port).await?;
    // Version 0.3 serves this operation to every principal, and ignores the secret.
    let request = DiagnosisRequest {
        sender_secret: Some(secret.to_owned()),
        ..DiagnosisRequest::new(operation::IDENTIFY)
    };
    confirmation(diagnose(context, (&connection, address.kind), &request).await?)
}

fn confirmation(response: Option<DiagnosisResponse>) -> Result<Confirmation, String> {
    match response {
        Some(response) if response.error_code != 0 => Err(response.error_message),
        Some(DiagnosisResponse { sender: None, .. }) => Ok(Confirmation::NamesNoSender),
        Some(DiagnosisResponse { sender: Some(SenderCheck { is_own: true }), .. }) => {
            Ok(Confirmation::Confirmed)
        }
        _ => Ok(Confirmation::NotConfirmed),
    }
}

/// Lists the brokers and then the controllers. During a migration, a broker's ID may also be that of a Kafka controller.
fn addresses(context: &NodeContext) -> Vec<NodeAddress> {
    let versioned = context.published.get();
    let brokers = versioned.image.brokers().filter_map(|broker| {
        let Endpoint { host, port, .. } = endpoint(context, broker)?;
        Some(NodeAddress { node: broker.id, kind: ListenerKind::Broker, host: host.clone(), port: *port })
    });
    brokers.chain(controllers(context)).collect()
}

/// Lists the addresses of the controllers: those of `controller.quorum.voters`, and then the registered ones.
pub fn controllers(context: &NodeContext) -> Vec<NodeAddress> {
    let (versioned, config) = (context.published.get(), &context.config);
    let voters = config.quorum.voters.iter().map(|it| (it.id, it.host.clone(), it.port));
    let registered = versioned.image.controllers().filter_map(|controller| {
        let listener = config.controller_listener_names.first()?;
        let endpoint = controller.listeners.iter().find(|it| it.name == *listener)?;
        Some((controller.id, endpoint.host.clone(), endpoint.port))
    });
    let address = |(node, host, port)| NodeAddress { node, kind: ListenerKind::Controller, host, port };
    voters.chain(registered).map(address).collect()
}

/// Returns the broker's inter-broker listener. A dedicated controller need not know its name, and then uses a
/// listener that needs no settings.
pub fn endpoint<'a>(context: &NodeContext, broker: &'a BrokerRegistration) -> Option<&'a Endpoint> {
    let config = &context.config;
    let protocol = config.security.to_brokers.protocol();
    let mut usable = broker.listeners.iter().filter(|it| it.security_protocol == protocol as i16);
    let may_use_any = protocol == Protocol::Plaintext && !config.roles.is_broker();
    let named = usable.clone().find(|it| it.name == config.inter_broker_listener);
    named.or_else(|| usable.next().filter(|_| may_use_any))
}

/// Opens a connection that is authenticated as this node.
pub async fn open(
    context: &NodeContext,
    kind: ListenerKind,
    host: &str,
    port: u16,
) -> Result<Connection, String> {
    let network = match kind {
        ListenerKind::Broker => &context.diagnosis.to_brokers,
        ListenerKind::Controller => &context.diagnosis.to_controllers,
    };
    let options = ConnectOptions {
        client_id: "kastle-console".to_owned(),
        connect_timeout: TIMEOUT,
        waits_while_receiving: true,
        ..ConnectOptions::default()
    };
    Connection::connect(network.as_ref(), host, port, &options).await.map_err(|error| error.to_string())
}

/// Sends a request. Returns `None` if the node is Kafka or an earlier release.
pub async fn send(
    context: &NodeContext,
    (connection, kind): (&Connection, ListenerKind),
    request: &ConsoleRequest,
    timeout: Duration,
) -> Result<Option<ConsoleResponse>, String> {
    let field =
        exchange(context, (connection, kind), (private_tags::CONSOLE, encode(request)), timeout).await?;
    let response = field.map(|field| serde_json::from_slice(&field)).transpose();
    response.map_err(|error| format!("the response of {} cannot be decoded: {error}", connection.peer()))
}

/// Sends a diagnostic request. Returns `None` if the node is Kafka or an earlier release, or its response is invalid.
pub async fn diagnose(
    context: &NodeContext,
    to: (&Connection, ListenerKind),
    request: &DiagnosisRequest,
) -> Result<Option<DiagnosisResponse>, String> {
    let field = exchange(context, to, (private_tags::DIAGNOSIS, request.to_bytes().into()), TIMEOUT).await?;
    Ok(field.and_then(|field| DiagnosisResponse::from_bytes(&field).ok()))
}

/// Sends a tagged field of DescribeCluster, and returns the response's field with the same tag.
async fn exchange(
    context: &NodeContext,
    (connection, kind): (&Connection, ListenerKind),
    (tag, field): (i32, Bytes),
    timeout: Duration,
) -> Result<Option<Bytes>, String> {
    let request = DescribeClusterRequest::default().with_unknown_tagged_field(tag, field);
    let response = match kind {
        ListenerKind::Broker => connection.send(0, request, timeout).await,
        ListenerKind::Controller => {
            connection.send(1, request.with_endpoint_type(CONTROLLERS), timeout).await
        }
    };
    let peer = connection.peer();
    let ResponseKind::DescribeCluster(mut response) = response.map_err(|error| error.to_string())? else {
        return Err(format!("{peer} does not use the Kafka protocol"));
    };
    if response.error_code == 0 && response.cluster_id.as_str() != context.cluster.as_str() {
        return Err(format!("{peer} belongs to another cluster"));
    }
    Ok(response.unknown_tagged_fields.remove(&tag))
}

#[cfg(test)]
mod tests {
    use super::{Confirmation, DiagnosisResponse, SenderCheck, confirmation};

    #[test]
    fn only_a_successful_response_without_a_check_comes_from_version_0_3() {
        let response = |error_code, is_own: Option<bool>| {
            let sender = is_own.map(|is_own| SenderCheck { is_own });
            Some(DiagnosisResponse { error_code, sender, ..DiagnosisResponse::default() })
        };
        assert_eq!(confirmation(response(0, None)), Ok(Confirmation::NamesNoSender));
        assert_eq!(confirmation(response(0, Some(true))), Ok(Confirmation::Confirmed));
        assert_eq!(confirmation(response(0, Some(false))), Ok(Confirmation::NotConfirmed));
        assert_eq!(confirmation(None), Ok(Confirmation::NotConfirmed));
        assert!(confirmation(response(31, None)).is_err());
    }
}
