//! `kastle acls list`: lists the ACLs that match a filter.

use auth::ResourceType;
use auth::acl::Acl;
use clap::Args;
use model::{ErrorCode, Uuid};
use record_schemas::metadata::AccessControlEntryRecord;
use serde_json::json;
use wire::messages::{DescribeAclsRequest, text};

use super::resource::{ResourceArguments, pattern_type};
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::legacy::response_error;
use crate::output;
use client::{ClusterClient, Destination};

/// The filter code that matches any value. As a pattern type, `MATCH` selects all ACLs that apply to a name.
pub const ANY: i8 = 1;
const MATCH: i8 = 2;

#[derive(Args)]
pub struct Arguments {
    /// List only the ACLs of this principal.
    #[arg(long, value_name = "PRINCIPAL")]
    principal: Option<String>,
    #[command(flatten)]
    resource: ResourceArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, async |mut cluster| {
        let principal = arguments.principal.as_deref().map(|user| super::parse_principal(user).to_string());
        let resource = arguments.resource.selected();
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(resource.map_or(ANY, |(kind, _)| kind as i8))
            .with_resource_name_filter(resource.map(|(_, name)| text(name)))
            .with_pattern_type_filter(MATCH)
            .with_principal_filter(principal.as_deref().map(text))
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let acls = describe_acls(&mut cluster, request).await?;
        if arguments.target.json {
            return output::json(&acls.iter().map(to_json).collect());
        }
        output::table(&super::HEADER, acls.iter().map(super::row).collect())
    })
}

/// Returns a request for a principal's literal ACLs on one resource.
pub(super) fn literal_filter((kind, name): (ResourceType, &str), principal: &str) -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(kind as i8)
        .with_resource_name_filter(Some(text(name)))
        .with_pattern_type_filter(pattern_type(false))
        .with_principal_filter(Some(text(&super::parse_principal(principal).to_string())))
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

fn to_json(acl: &Acl) -> serde_json::Value {
    json!({
        "principal": acl.principal.to_string(), "permission": format!("{:?}", acl.permission),
        "operation": acl.operation.map_or_else(|| "All".to_owned(), |it| format!("{it:?}")),
        "resource": format!("{:?}", acl.kind), "name": acl.name, "pattern": format!("{:?}", acl.pattern),
        "host": acl.host.to_string(),
    })
}

/// Fetches the ACLs that match the request's filter.
pub(super) async fn describe_acls(
    cluster: &mut ClusterClient,
    request: DescribeAclsRequest,
) -> CommandResult<Vec<Acl>> {
    Ok(describe_acl_records(cluster, request).await?.iter().filter_map(Acl::from_record).collect())
}

/// Fetches the ACLs that match the request's filter, with their texts as they are stored. The ids are zero.
pub async fn describe_acl_records(
    cluster: &mut ClusterClient,
    request: DescribeAclsRequest,
) -> CommandResult<Vec<AccessControlEntryRecord>> {
    let response = cluster.call(Destination::Any, request).await?;
    let code = ErrorCode::from_code(response.error_code);
    if code.is_error() {
        return Err(response_error("list the ACLs", code, response.error_message.as_deref()));
    }
    let mut acls = Vec::new();
    for resource in &response.resources {
        acls.extend(resource.acls.iter().map(|acl| AccessControlEntryRecord {
            id: Uuid::ZERO,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }));
    }
    Ok(acls)
}
