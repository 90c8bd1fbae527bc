//! The permissions that operations declare, and their one check.

use auth::{Operation, RequestContext, Resource, ResourceType};
use model::ErrorCode;
use wire::api::ListenerKind;

use super::outcome::Rejection;

/// The permission without which a request does not reach its handler. A handler still omits the topics and groups that
/// the principal may not describe, as Metadata does.
#[derive(Clone, Copy, Debug)]
pub enum Permission<'a> {
    Nothing,
    /// Describe on the cluster, a topic or a group.
    Describe(Resource<'a>),
    Cluster(Operation),
    Topic(Operation, &'a str),
    /// Read and Delete on the topic's old name. Read may have been granted after the deletion, and a restore moves the
    /// records to a name under which the principal may be able to purge them.
    Restore(&'a str),
    /// The operation on either resource.
    ClusterOrTopic(Operation, &'a str),
    /// Describe and DescribeConfigs on the cluster.
    Diagnosis,
    /// The same, or ClusterAction, with which a broker relays a probe.
    DiagnosisOrClusterAction,
    /// ClusterAction, on a listener for nodes and a connection that does not act as a user.
    NodeConnection,
}

type Authorize<'a> = &'a dyn Fn(Operation, Resource<'_>) -> bool;

impl Permission<'_> {
    /// Whether the request's principal has the permission. Writes no audit entry.
    pub fn is_granted(self, ctx: &RequestContext, inter_broker_listener: &str) -> bool {
        self.evaluate(ctx, inter_broker_listener, &|operation, it| ctx.authorize_silently(operation, it))
            .is_ok()
    }

    pub(super) fn check(self, ctx: &RequestContext, inter_broker_listener: &str) -> Result<(), Rejection> {
        self.evaluate(ctx, inter_broker_listener, &|operation, it| ctx.authorize(operation, it))
    }

    fn evaluate(
        self,
        ctx: &RequestContext,
        inter_broker: &str,
        authorize: Authorize<'_>,
    ) -> Result<(), Rejection> {
        let require = |operation, resource: Resource<'_>, message: &str| match authorize(operation, resource)
        {
            true => Ok(()),
            false => Err((resource.kind.authorization_error(), message.to_owned())),
        };
        let require_on_topic = |operation: Operation, name: &str| {
            require(operation, Resource::topic(name), &format!("This needs {operation:?} on topic '{name}'."))
        };
        let has_on_cluster = |operation| ctx.authorize_silently(operation, Resource::CLUSTER);
        match self {
            Self::Nothing => Ok(()),
            Self::Describe(resource) => {
                let message = match resource.kind {
                    ResourceType::Topic => "this needs Describe on the topic",
                    ResourceType::Group => "this needs Describe on the group",
                    ResourceType::Cluster => "this needs Describe on the cluster",
                    _ => "this needs Describe",
                };
                require(Operation::Describe, resource, message)
            }
            Self::Cluster(operation) => {
                require(operation, Resource::CLUSTER, &format!("this needs {operation:?} on the cluster"))
            }
            Self::ClusterOrTopic(operation, _) if has_on_cluster(operation) => Ok(()),
            Self::Topic(operation, name) | Self::ClusterOrTopic(operation, name) => {
                require_on_topic(operation, name)
            }
            Self::Restore(name) => {
                require_on_topic(Operation::Read, name)?;
                require_on_topic(Operation::Delete, name)
            }
            Self::DiagnosisOrClusterAction if has_on_cluster(Operation::ClusterAction) => Ok(()),
            Self::Diagnosis | Self::DiagnosisOrClusterAction => {
                let message = "this needs Describe and DescribeConfigs on the cluster";
                require(Operation::Describe, Resource::CLUSTER, message)?;
                require(Operation::DescribeConfigs, Resource::CLUSTER, message)
            }
            Self::NodeConnection => check_connection(ctx, inter_broker, authorize)
                .map_err(|reason| (ErrorCode::ClusterAuthorizationFailed, reason)),
        }
    }
}

/// Without an authorizer an anonymous client may do anything, so a dedicated controller that does not know the
/// inter-broker listener may use another one.
fn check_connection(
    ctx: &RequestContext,
    inter_broker: &str,
    authorize: Authorize<'_>,
) -> Result<(), String> {
    let peer = &ctx.peer;
    if peer.connection.impersonator().is_some() {
        return Err("the connection already acts as a user".to_owned());
    }
    if !authorize(Operation::ClusterAction, Resource::CLUSTER) {
        return Err(format!("{} lacks ClusterAction on the cluster", peer.principal));
    }
    let is_internal = peer.listener.kind == ListenerKind::Controller || peer.listener.name == inter_broker;
    match is_internal || (!ctx.is_restricted() && peer.principal.is_anonymous()) {
        true => Ok(()),
        false => Err(format!("{} is not the inter-broker listener {inter_broker}", peer.listener.name)),
    }
}
