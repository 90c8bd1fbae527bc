//! `kastle acls list`: lists the ACLs that match a filter.

use auth::acl::{Acl, Filter};
use clap::Args;
use client::ClusterClient;
use client::acls::{self, ALL, ANY, MATCH, parse_principal};
use serde_json::json;

use super::resource::ResourceArguments;
use crate::connection::ConnectionArguments;
use crate::failure::CommandResult;
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// List only the ACLs of this principal.
    #[arg(long, value_name = "PRINCIPAL")]
    principal: Option<String>,
    #[command(flatten)]
    resource: ResourceArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let principal = arguments.principal.as_deref().map(|user| parse_principal(user).to_string());
    let resource = arguments.resource.selected();
    let filter = Filter {
        resource_type: resource.map_or(ANY, |(kind, _)| kind as i8),
        name: resource.map(|(_, name)| name),
        pattern: MATCH,
        principal: principal.as_deref(),
        ..ALL
    };
    let acls = matching(&mut cluster, filter).await?;
    output::json_or_table(arguments.target.json, &acls, to_json, &super::HEADER, super::row)
}

fn to_json(acl: &Acl) -> serde_json::Value {
    json!({
        "principal": acl.principal.to_string(), "permission": format!("{:?}", acl.permission),
        "operation": acl.operation.map_or_else(|| "All".to_owned(), |it| format!("{it:?}")),
        "resource": format!("{:?}", acl.kind), "name": acl.name, "pattern": format!("{:?}", acl.pattern),
        "host": acl.host.to_string(),
    })
}

/// Returns the matching ACLs, except those with a code that this release does not know.
pub(super) async fn matching(cluster: &mut ClusterClient, filter: Filter<'_>) -> CommandResult<Vec<Acl>> {
    Ok(acls::describe(cluster, filter).await?.iter().filter_map(Acl::from_record).collect())
}
