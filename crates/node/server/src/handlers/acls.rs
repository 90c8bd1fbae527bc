//! DescribeAcls: lists the ACLs that match a filter.

use std::collections::BTreeMap;

use auth::acl::Filter;
use auth::{Operation, RequestContext, Resource};
use model::ErrorCode;
use wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use wire::messages::{DescribeAclsRequest, DescribeAclsResponse, text};

use crate::context::NodeContext;

/// Returns the matching ACLs, grouped by resource.
pub fn describe(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &DescribeAclsRequest,
) -> DescribeAclsResponse {
    let reject = |code: ErrorCode| DescribeAclsResponse::default().with_error_code(code.code());
    if let Err(code) = ctx.check(Operation::Describe, Resource::CLUSTER) {
        return reject(code);
    }
    if !ctx.is_restricted() {
        let reason = "No Authorizer is configured on the broker";
        return reject(ErrorCode::SecurityDisabled).with_error_message(Some(text(reason)));
    }
    let filter = Filter {
        resource_type: request.resource_type_filter,
        name: request.resource_name_filter.as_deref(),
        pattern: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission: request.permission_type,
    };
    let versioned = context.published.get();
    let mut resources: BTreeMap<(i8, &str, i8), Vec<AclDescription>> = BTreeMap::new();
    for acl in versioned.image.matching_acls(filter) {
        let resource = (acl.resource_type, acl.resource_name.as_str(), acl.pattern_type);
        let described = AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission_type);
        resources.entry(resource).or_default().push(described);
    }
    let resources = resources.into_iter().map(|((kind, name, pattern), acls)| {
        DescribeAclsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_pattern_type(pattern)
            .with_acls(acls)
    });
    DescribeAclsResponse::default().with_resources(resources.collect())
}
