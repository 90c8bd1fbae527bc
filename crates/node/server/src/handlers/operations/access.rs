//! Serves the changes in this node's audit log, the settings of its authorizer, and the check of its secret.

use auth::{Operation, RequestContext, Resource};
use private_rpc::diagnosis::{AuditEntry, AuditPage, AuthorizerFacts};
use private_rpc::operations::{CheckSender, DescribeAuthorizer, OperationResult, SearchAuditLog};

use super::{NodeCall, NodeHandler};

impl NodeHandler for SearchAuditLog {
    async fn handle(self, NodeCall { context, ctx }: NodeCall) -> OperationResult<AuditPage> {
        Ok(context.audit.search(&context.blocking, self.query, move |entry| is_visible(&ctx, entry)).await)
    }
}

impl NodeHandler for DescribeAuthorizer {
    async fn handle(self, call: NodeCall) -> OperationResult<AuthorizerFacts> {
        let config = call.context.config.security.authorizer.as_ref();
        Ok(config.map_or_else(AuthorizerFacts::default, |config| AuthorizerFacts {
            is_enabled: true,
            is_open_by_default: config.is_open_by_default,
            super_users: config.super_users.clone(),
        }))
    }
}

impl NodeHandler for CheckSender {
    async fn handle(self, call: NodeCall) -> OperationResult<bool> {
        Ok(call.context.sender_secrets.is_own(&self.secret))
    }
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
