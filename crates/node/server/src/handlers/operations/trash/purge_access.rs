//! Authorizes a purge by the settings of all brokers. It erases the trash of each, so one file must not decide.

use auth::{RequestContext, Resource};
use data_plane::{AllowingBroker, check_majority_access};
use model::ErrorCode;
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::Rejection;

use crate::context::NodeContext;

/// Rejects the purge unless most brokers would allow it.
pub(super) fn require_majority(
    context: &NodeContext,
    ctx: &RequestContext,
    query: &TrashQuery,
) -> Result<(), Rejection> {
    let allowing =
        AllowingBroker { id: context.node, authorizer: context.config.security.authorizer.as_ref() };
    let mut resources = vec![Resource::CLUSTER];
    resources.extend((!query.topic.is_empty()).then(|| Resource::topic(&query.topic)));
    check_majority_access(&context.published.get().image, allowing, &ctx.peer, &resources).map_err(|denying| {
        let message = format!(
            "A majority of the brokers must allow a purge, and these deny it to {}: {}. Their authorizer.class.name, \
             super.users or allow.everyone.if.no.acl.found differs from that of broker {}, or is unknown, as during \
             an upgrade. An ACL that allows Delete applies on all brokers.",
            ctx.peer.principal,
            Vec::from_iter(denying.iter().map(ToString::to_string)).join(", "),
            context.node
        );
        (ErrorCode::ClusterAuthorizationFailed, message)
    })
}
