//! `kastle acls add PRINCIPAL --allow OPERATIONS --topic NAME`.

use auth::acl::Permission;
use clap::Args;
use model::ErrorCode;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::{CreateAclsRequest, text};

use super::resource::{ResourceArguments, pattern_type};
use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};
use crate::legacy::response_error;
use client::Destination;

#[derive(Args)]
pub struct Arguments {
    /// Principal, such as alice or User:alice, or '*' for all users.
    principal: String,
    /// Operations to allow, such as Read,Write or All.
    #[arg(long, value_name = "OPERATIONS", value_delimiter = ',', conflicts_with = "deny")]
    allow: Vec<String>,
    /// Operations to deny. Deny overrides Allow.
    #[arg(long, value_name = "OPERATIONS", value_delimiter = ',')]
    deny: Vec<String>,
    #[command(flatten)]
    resource: ResourceArguments,
    /// Match all resources whose names start with NAME.
    #[arg(long)]
    prefix: bool,
    /// Client IP address that the ACL applies to, or '*' for any.
    #[arg(long, value_name = "ADDRESS", default_value = "*")]
    host: String,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let (operations, permission) = match arguments.deny.is_empty() {
        true => (&arguments.allow, Permission::Allow),
        false => (&arguments.deny, Permission::Deny),
    };
    if operations.is_empty() {
        return Err(Failure::usage(
            "cannot add an ACL: no operation is given; use --allow or --deny, for example --allow Read",
        ));
    }
    let (kind, name) = arguments.resource.required()?;
    let mut creations = Vec::new();
    for operation in operations {
        creations.push(
            AclCreation::default()
                .with_resource_type(kind as i8)
                .with_resource_name(text(name))
                .with_resource_pattern_type(pattern_type(arguments.prefix))
                .with_principal(text(&super::parse_principal(&arguments.principal).to_string()))
                .with_host(text(&arguments.host))
                .with_operation(super::parse_operation(operation)?)
                .with_permission_type(permission as i8),
        );
    }
    let count = creations.len();
    let request = CreateAclsRequest::default().with_creations(creations);
    run_with_client(&arguments.target, async |mut cluster| {
        if arguments.change.dry_run {
            // Fails if the cluster has no authorizer.
            let filter = super::list::literal_filter((kind, name), &arguments.principal);
            super::list::describe_acls(&mut cluster, filter).await?;
            return arguments.change.print_result(&format!("would add {count}"), None);
        }
        let response = cluster.call(Destination::Any, request).await?;
        for result in response.results {
            let code = ErrorCode::from_code(result.error_code);
            if code.is_error() {
                return Err(response_error("add the ACL", code, result.error_message.as_deref()));
            }
        }
        print_line(format_args!("added {count}"))
    })
}
