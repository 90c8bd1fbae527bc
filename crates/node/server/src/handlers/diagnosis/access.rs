//! Serves the changes in this node's audit log, and the settings of its authorizer.

use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use private_rpc::diagnosis::{AuditEntry, AuditPage, AuditQuery, AuthorizerFacts};

use crate::context::NodeContext;

/// Searches the audit log for the changes of resources that the principal may describe.
pub(super) async fn read_audit(
    context: &Arc<NodeContext>,
    ctx: RequestContext,
    query: AuditQuery,
) -> AuditPage {
    context.audit.search(&context.blocking, query, move |entry| is_visible(&ctx, entry)).await
}

pub(super) fn authorizer(context: &NodeContext) -> AuthorizerFacts {
    context.config.security.authorizer.as_ref().map_or_else(AuthorizerFacts::default, |config| {
        AuthorizerFacts {
            is_enabled: true,
            is_open_by_default: config.is_open_by_default,
            super_users: config.super_users.clone(),
        }
    })
}

/// Applies the rules of the metadata log: a topic or group needs Describe, and its configs need DescribeConfigs.
fn is_visible(ctx: &RequestContext, entry: &AuditEntry) -> bool {
    let permits = |operation, resource: &str| {
        let resource = match resource.split_once(':') {
            Some(("Topic", name)) => Resource::topic(name),
            Some(("Partition", name)) => {
                Resource::topic(name.rsplit_once('-').map_or(name, |(topic, _)| topic))
            }
            Some(("Subject", name)) => {
                return ctx
                    .authorize_silently(operation, Resource::topic(&registry_runtime::subject_topic(name)));
            }
            Some(("Group", name)) => Resource::group(name),
            _ => return true,
        };
        ctx.authorize_silently(operation, resource)
    };
    match entry.operation.as_str() {
        "CreateAcls" | "DeleteAcls" => true,
        "AlterConfigs" | "IncrementalAlterConfigs" => permits(Operation::DescribeConfigs, &entry.resource),
        // The detail has the partition count and the replication factor, and then the configs.
        "CreateTopics" if entry.detail.contains('.') => {
            permits(Operation::Describe, &entry.resource)
                && permits(Operation::DescribeConfigs, &entry.resource)
        }
        // The detail of an offset change names a topic or a partition: `offset of Partition:orders-0 to 5`.
        _ if entry.resource.starts_with("Group:") => {
            permits(Operation::Describe, &entry.resource)
                && entry.detail.split(' ').all(|word| permits(Operation::Describe, word))
        }
        _ => permits(Operation::Describe, &entry.resource),
    }
}
