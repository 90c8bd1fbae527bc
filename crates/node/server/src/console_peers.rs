//! Sends the operations of the web console to other nodes, and verifies that a received one comes from a node.
//!
//! The node presents its credentials only at registered addresses of the listeners for which they are configured.

use std::net::IpAddr;
use std::time::Duration;

use auth::Principal;
use cluster_link::call_node;
use config::Protocol;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use metadata::{BrokerRegistration, Endpoint};
use model::{ErrorCode, NodeId};
use net::{ConnectOptions, Connection};
use private_rpc::operations::{
    CheckSender, OperationError, OperationReply, PrivateOperation, Rejection, SecretText, Sender,
};
use wire::api::ListenerKind;

use crate::context::NodeContext;

/// The timeout of connecting, and of a request that a node handles from memory.
pub const TIMEOUT: Duration = Duration::from_secs(3);
/// The reason why a broker has no [`endpoint`].
pub const MISSING_SETTINGS: &str = "this node has no settings for the inter-broker listener; set \
    inter.broker.listener.name, listener.security.protocol.map and that listener's TLS and SASL keys as on the brokers";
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

/// Parses the IP address of the user for whom another node sends a request.
pub fn parse_address(address: &str) -> Result<IpAddr, Rejection> {
    address
        .parse()
        .map_err(|_| (ErrorCode::InvalidRequest, "the request is invalid: it has no IP address".to_owned()))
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
    match confirm(context, &address, sender.secret.clone()).await {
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
        responses.push(confirm(context, address, SecretText::default()));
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

async fn confirm(
    context: &NodeContext,
    address: &NodeAddress,
    secret: SecretText,
) -> Result<Confirmation, String> {
    let connection = open(context, address.kind, &address.host, address.port).await?;
    confirmation(call(context, (&connection, address.kind), CheckSender { secret }, TIMEOUT).await?)
}

fn confirmation(reply: OperationReply<bool>) -> Result<Confirmation, String> {
    match reply.result {
        Ok(true) => Ok(Confirmation::Confirmed),
        Err(OperationError::Unsupported) if reply.responder.is_some() => Ok(Confirmation::NamesNoSender),
        Ok(false) | Err(OperationError::Unsupported | OperationError::Malformed(_)) => {
            Ok(Confirmation::NotConfirmed)
        }
        Err(error) => Err(error.to_string()),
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

/// Sends an operation. Fails unless a node of this cluster responds.
pub async fn call<O: PrivateOperation>(
    context: &NodeContext,
    (connection, kind): (&Connection, ListenerKind),
    request: O,
    timeout: Duration,
) -> Result<OperationReply<O::Response>, String> {
    let reply = call_node(connection, kind, request, timeout).await.map_err(|error| error.to_string())?;
    // Kafka's error responses name no cluster.
    let is_unnamed = reply.cluster_id.is_empty() && reply.responder.is_none() && reply.result.is_err();
    if !is_unnamed && reply.cluster_id != context.cluster.as_str() {
        return Err(format!("{} belongs to another cluster", connection.peer()));
    }
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use private_rpc::operations::OperationError::{Failed, Unsupported};

    use super::{Confirmation, ErrorCode, OperationReply, confirmation};

    #[test]
    fn only_a_successful_response_without_a_check_comes_from_version_0_3() {
        let responder =
            Some(private_rpc::operations::Responder { node_id: 1, listener: String::new(), time: 0 });
        let reply =
            |result| OperationReply { cluster_id: String::new(), responder: responder.clone(), result };
        assert_eq!(confirmation(reply(Err(Unsupported))), Ok(Confirmation::NamesNoSender));
        assert_eq!(confirmation(reply(Ok(true))), Ok(Confirmation::Confirmed));
        assert_eq!(confirmation(reply(Ok(false))), Ok(Confirmation::NotConfirmed));
        assert_eq!(confirmation(Err(Unsupported).into()), Ok(Confirmation::NotConfirmed));
        assert!(
            confirmation(reply(Err(Failed(ErrorCode::ClusterAuthorizationFailed, String::new())))).is_err()
        );
    }
}
