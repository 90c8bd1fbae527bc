//! `kastle acls check PRINCIPAL OPERATION --topic NAME`: evaluates the cluster's ACLs locally, and prints the
//! result with the ACL that decides it.

use std::net::IpAddr;

use auth::acl::{AclDecision, Acls};
use auth::{Operation, Resource};
use clap::Args;
use model::Uuid;
use wire::messages::DescribeAclsRequest;

use super::list::{ANY, describe_acls};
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
    let operation = Operation::from_code(super::parse_operation(&arguments.operation)?)
        .ok_or_else(|| Failure::usage("cannot check All: name a single operation, such as Read"))?;
    let principal = super::parse_principal(&arguments.principal);
    run_with_client(&arguments.target, async |mut cluster| {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(kind as i8)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let mut acls = Acls::default();
        for (number, acl) in describe_acls(&mut cluster, request).await?.into_iter().enumerate() {
            acls.insert(Uuid::from_bytes((number as u128 + 2).to_be_bytes()), acl);
        }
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
