//! `kastle acls`: manages ACLs and explains authorization decisions.

mod add;
mod check;
mod list;
mod remove;
mod resource;

use auth::ResourceType;
use auth::acl::{Acl, Pattern, Permission};
use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// List ACLs.
    List(list::Arguments),
    /// Add ACLs that allow or deny operations to a principal.
    Add(add::Arguments),
    /// Remove ACLs.
    Remove(remove::Arguments),
    /// Check whether a principal is authorized for an operation, and show the ACL that decides it.
    Check(check::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(it) => run_with_client(&it.target, |cluster| list::run(cluster, &it)),
        Command::Add(it) => add::run(&it),
        Command::Remove(it) => remove::run(&it),
        Command::Check(it) => check::run(&it),
    }
}

/// Formats an ACL as a table row.
fn row(acl: &Acl) -> Vec<String> {
    let name = match (acl.kind, acl.pattern) {
        (ResourceType::Cluster, _) => String::new(),
        (_, Pattern::Literal) => acl.name.clone(),
        (_, Pattern::Prefixed) => format!("{}...", acl.name),
    };
    let permission = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    let operation = acl.operation.map_or_else(|| "All".to_owned(), |it| format!("{it:?}"));
    vec![
        acl.principal.to_string(),
        permission.to_owned(),
        operation,
        format!("{:?}", acl.kind),
        name,
        acl.host.to_string(),
    ]
}

const HEADER: [&str; 6] = ["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "HOST"];
