//! Opens connections that act as a user.

use std::net::IpAddr;

use auth::{Operation, ResourceType};
use model::{ErrorCode, NodeId};
use net::Connection;
use private_rpc::operations::{Done, Impersonate, OperationError};
use wire::api::ListenerKind;
use wire::messages::{DescribeAclsRequest, ResponseKind, text};

use super::UserAccess;
use super::login::Identity;
use super::policy::LoginPolicy;
use crate::console_peers::{self, TIMEOUT};

/// A version of DescribeAcls that every supported release of Kafka has.
const DESCRIBE_ACLS_VERSION: i16 = 2;
/// Kafka's code of the permission type and the pattern type ANY.
const ANY: i8 = 1;

/// The reason why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum UserConnectError {
    /// The node is down or unresponsive.
    #[error("{0}")]
    Unreachable(String),
    /// The node cannot act for the user.
    #[error("{0}")]
    Refused(String),
    /// The node cannot act for any user, because it runs Kafka or an earlier release.
    #[error("{0}")]
    OtherSoftware(String),
}

impl UserAccess {
    /// Connects to the inter-broker or controller listener of a registered node, as `user` at the address `from`.
    /// Without a user the connection is anonymous, which needs [`LoginPolicy::NotRequired`].
    pub async fn connect(
        &self,
        user: Option<&Identity>,
        from: IpAddr,
        (host, port): (&str, u16),
    ) -> Result<Connection, UserConnectError> {
        let is_allowed = match user {
            Some(identity) => self.is_valid(identity),
            None => self.login_policy().await == LoginPolicy::NotRequired,
        };
        if !is_allowed {
            return Err(UserConnectError::Refused(
                "cannot connect without a valid login; log in again".to_owned(),
            ));
        }
        let target = self.find_node(host, port).ok_or_else(|| {
            UserConnectError::Unreachable(format!(
                "no node has registered {host}:{port} for connections of other nodes"
            ))
        })?;
        // In a container, even the node's own advertised address may be unreachable.
        if target == (self.context.node, ListenerKind::Broker)
            && let Some((host, port)) = self.local_address()
            && let Ok(connection) = self.impersonate(user, from, target, (&host, port)).await
        {
            return Ok(connection);
        }
        self.impersonate(user, from, target, (host, port)).await
    }

    async fn impersonate(
        &self,
        user: Option<&Identity>,
        from: IpAddr,
        (node, kind): (NodeId, ListenerKind),
        (host, port): (&str, u16),
    ) -> Result<Connection, UserConnectError> {
        let connection = console_peers::open(&self.context, kind, host, port).await;
        let connection = connection.map_err(UserConnectError::Unreachable)?;
        let request = Impersonate {
            user: user.map(|identity| identity.principal().into()),
            address: from.to_canonical().to_string(),
            sender: Some(self.context.sender_secrets.sender(self.context.node)),
        };
        // The other node may first connect to this one, to confirm the sender.
        let reply = console_peers::call(&self.context, (&connection, kind), request, 2 * TIMEOUT).await;
        let reason = match reply.map_err(UserConnectError::Unreachable)?.result {
            Ok(Done {}) => return Ok(connection),
            Err(OperationError::Unsupported)
                if user.is_none() && self.has_no_authorizer(&connection).await? =>
            {
                return Ok(connection);
            }
            Err(OperationError::Unsupported) => {
                return Err(UserConnectError::OtherSoftware(format!(
                    "cannot use node {node} in the console: it runs Kafka or an earlier release, which cannot \
                     authorize the console's users; finish the upgrade or migration, or use the kastle commands"
                )));
            }
            Err(error) => error,
        };
        Err(UserConnectError::Refused(format!("cannot use node {node} in the console: {reason}")))
    }

    /// Whether neither this node nor the other end of `connection` has an authorizer.
    async fn has_no_authorizer(&self, connection: &Connection) -> Result<bool, UserConnectError> {
        if !self.context.authorizer.is_open() {
            return Ok(false);
        }
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ResourceType::Cluster as i8)
            .with_resource_name_filter(Some(text("kafka-cluster")))
            .with_pattern_type_filter(ANY)
            .with_operation(Operation::ClusterAction as i8)
            .with_permission_type(ANY);
        let response = connection.send(DESCRIBE_ACLS_VERSION, request, TIMEOUT).await;
        let response = response.map_err(|error| UserConnectError::Unreachable(error.to_string()))?;
        Ok(
            matches!(response, ResponseKind::DescribeAcls(it) if it.error_code == ErrorCode::SecurityDisabled.code()),
        )
    }
}
