//! `kastle acls remove PRINCIPAL --topic NAME`.

use auth::acl::Filter;
use clap::Args;
use client::acls::{self, ALL, ANY, parse_operation, parse_principal};

use super::list::matching;
use super::resource::{ResourceArguments, pattern_type};
use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line, print_note};
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// Principal whose ACLs to remove.
    principal: String,
    /// Remove only the ACLs for this operation.
    #[arg(long, value_name = "OPERATION")]
    operation: Option<String>,
    #[command(flatten)]
    resource: ResourceArguments,
    /// Remove prefixed ACLs instead of literal ones.
    #[arg(long)]
    prefix: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let (kind, name) = arguments.resource.required()?;
    let operation = arguments.operation.as_deref().map(parse_operation).transpose()?;
    let principal = parse_principal(&arguments.principal).to_string();
    let filter = Filter {
        resource_type: kind as i8,
        name: Some(name),
        pattern: pattern_type(arguments.prefix),
        principal: Some(&principal),
        operation: operation.unwrap_or(ANY),
        ..ALL
    };
    run_with_client(&arguments.target, async |mut cluster| {
        let change = arguments.change;
        if change.dry_run || change.will_prompt() {
            let acls = matching(&mut cluster, filter).await?;
            if !acls.is_empty() {
                output::table(&super::HEADER, acls.iter().map(super::row).collect())?;
            }
            if change.dry_run {
                return change.print_result(&format!("would remove {}", acls.len()), None);
            }
            change.confirm(&format!("Remove the matching ACLs ({})?", acls.len()))?;
        }
        let removed = acls::delete(&mut cluster, &[filter]).await?.single()?;
        if removed == 0 {
            print_note("no ACL matches; a prefixed ACL needs --prefix; see `kastle acls list`");
        }
        print_line(format_args!("removed {removed}"))
    })
}
