//! `kastle acls add PRINCIPAL --allow OPERATIONS --topic NAME`.

use auth::acl::{Filter, Permission};
use clap::Args;
use client::acls::{self, parse_operation, parse_principal};
use model::Uuid;
use record_schemas::metadata::AccessControlEntryRecord;

use super::resource::{ResourceArguments, pattern_type};
use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};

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
        creations.push(AccessControlEntryRecord {
            id: Uuid::ZERO,
            resource_type: kind as i8,
            resource_name: name.to_owned(),
            pattern_type: pattern_type(arguments.prefix),
            principal: parse_principal(&arguments.principal).to_string(),
            host: arguments.host.clone(),
            operation: parse_operation(operation)?,
            permission_type: permission as i8,
        });
    }
    let count = creations.len();
    run_with_client(&arguments.target, async |mut cluster| {
        if arguments.change.dry_run {
            // Fails if the cluster has no authorizer.
            acls::describe(&mut cluster, Filter::equal_to(&creations[0])).await?;
            return arguments.change.print_result(&format!("would add {count}"), None);
        }
        acls::create(&mut cluster, &creations).await?.all()?;
        print_line(format_args!("added {count}"))
    })
}
