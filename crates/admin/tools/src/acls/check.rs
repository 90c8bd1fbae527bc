//! `kastle acls check PRINCIPAL OPERATION --topic NAME`: evaluates the cluster's ACLs locally, and prints the
//! result with the ACL that decides it.

use std::net::IpAddr;

use auth::acl::{AclDecision, Filter};
use auth::{Operation, Resource};
use clap::Args;
use client::acls::{self, ALL, parse_operation, parse_principal};

use super::resource::ResourceArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};

#[derive(Args)]
pub struct Arguments {
    /// Principal, such as alice or User:alice.
    principal: String,
    /// Operation, such as Read.
    operation: String,
    #[command(flatten)]
    resource: ResourceArguments,
    /// Client IP address.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    host: IpAddr,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let (kind, name) = arguments.resource.required()?;
    let operation = Operation::from_code(parse_operation(&arguments.operation)?)
        .ok_or_else(|| Failure::usage("cannot check All: name a single operation, such as Read"))?;
    let principal = parse_principal(&arguments.principal);
    run_with_client(&arguments.target, async |mut cluster| {
        let acls =
            acls::index(&acls::describe(&mut cluster, Filter { resource_type: kind as i8, ..ALL }).await?);
        let decision = match acls.authorize(&principal, arguments.host, operation, Resource { kind, name }) {
            AclDecision::Allowed(acl) => format!("yes: {acl}"),
            AclDecision::Denied(acl) => format!("no: {acl}"),
            AclDecision::NotAllowed => {
                format!(
                    "no: the resource has ACLs, but none allows this operation (unless {principal} is a super \
                     user)"
                )
            }
            AclDecision::NoAcl => format!(
                "no: the resource has no ACL (unless {principal} is a super user or \
                 allow.everyone.if.no.acl.found is true)"
            ),
        };
        print_line(decision)
    })
}
