//! `kastle acls remove PRINCIPAL --topic NAME`.

use clap::Args;
use model::ErrorCode;
use wire::messages::delete_acls_request::DeleteAclsFilter;
use wire::messages::{DeleteAclsRequest, text};

use super::list::{ANY, describe_acls, literal_filter};
use super::resource::{ResourceArguments, pattern_type};
use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line, print_note};
use crate::legacy::response_error;
use crate::output;
use client::Destination;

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
    let operation = arguments.operation.as_deref().map(super::parse_operation).transpose()?;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(kind as i8)
        .with_resource_name_filter(Some(text(name)))
        .with_pattern_type_filter(pattern_type(arguments.prefix))
        .with_principal_filter(Some(text(&super::parse_principal(&arguments.principal).to_string())))
        .with_host_filter(None)
        .with_operation(operation.unwrap_or(ANY))
        .with_permission_type(ANY);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    run_with_client(&arguments.target, async |mut cluster| {
        let change = arguments.change;
        if change.dry_run || change.will_prompt() {
            let matching = literal_filter((kind, name), &arguments.principal)
                .with_pattern_type_filter(pattern_type(arguments.prefix))
                .with_operation(operation.unwrap_or(ANY));
            let acls = describe_acls(&mut cluster, matching).await?;
            if !acls.is_empty() {
                output::table(&super::HEADER, acls.iter().map(super::row).collect())?;
            }
            if change.dry_run {
                return change.print_result(&format!("would remove {}", acls.len()), None);
            }
            change.confirm(&format!("Remove the matching ACLs ({})?", acls.len()))?;
        }
        let response = cluster.call(Destination::Any, request).await?;
        let mut removed = 0;
        for result in response.filter_results {
            let code = ErrorCode::from_code(result.error_code);
            if code.is_error() {
                return Err(response_error("remove the ACLs", code, result.error_message.as_deref()));
            }
            removed += result.matching_acls.len();
        }
        if removed == 0 {
            print_note("no ACL matches; a prefixed ACL needs --prefix; see `kastle acls list`");
        }
        print_line(format_args!("removed {removed}"))
    })
}
