//! `kastle groups delete GROUP...`.

use clap::Args;
use model::ErrorCode;
use serde_json::json;
use wire::messages::{DeleteGroupsRequest, GroupId, ResponseKind, text};

use crate::change::{ChangeArguments, describe_names};
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line, record_failure};
use crate::groups::{coordinator, description};
use crate::legacy::{expect_response, response_error, unexpected_response};
use crate::output;
use crate::progress::Progress;
use client::ClusterClient;

#[derive(Args)]
pub struct Arguments {
    /// Groups to delete. They must have no members.
    #[arg(required = true)]
    groups: Vec<String>,
    /// Ignore groups that do not exist.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| delete(cluster, arguments))
}

async fn delete(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let change = arguments.change;
    if change.will_prompt() {
        // Fail before the question if the cluster is unreachable.
        cluster.metadata(Some(&[]), false).await?;
        change
            .confirm(&format!("Delete {} with all offsets?", describe_names("group", &arguments.groups)))?;
    }
    let mut deleted = Vec::new();
    let mut outcome: CommandResult = Ok(());
    let progress =
        Progress::items(change.verb("deleting groups", "checking groups"), arguments.groups.len() as u64);
    for name in &arguments.groups {
        let code = match change.dry_run {
            true => predict(&mut cluster, name).await,
            false => delete_one(&mut cluster, name).await,
        };
        match code {
            Ok(ErrorCode::None) => deleted.push(name),
            Ok(ErrorCode::GroupIdNotFound) if arguments.if_exists => {}
            Ok(code) => record_failure(&mut outcome, response_error(&format!("delete {name}"), code, None)),
            // The groups that were deleted before must still be reported.
            Err(failure) if !deleted.is_empty() => {
                record_failure(&mut outcome, failure);
                break;
            }
            Err(failure) => return Err(failure),
        }
        progress.advance(1);
    }
    drop(progress);
    if arguments.target.json {
        output::json(&change.mark(json!({"deleted": deleted})))?;
    } else {
        for name in deleted {
            print_line(format_args!("{} {name}", change.verb("deleted", "would delete")))?;
        }
    }
    change.note_dry_run();
    outcome
}

/// Returns the result that a deletion would have.
async fn predict(cluster: &mut ClusterClient, name: &str) -> CommandResult<ErrorCode> {
    Ok(match description::find(cluster, name).await? {
        None => ErrorCode::GroupIdNotFound,
        Some(group) if group.is_inactive() => ErrorCode::None,
        Some(_) => ErrorCode::NonEmptyGroup,
    })
}

/// Deletes a group, and returns the error code of its coordinator.
pub async fn delete_one(cluster: &mut ClusterClient, name: &str) -> CommandResult<ErrorCode> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(name))]);
    let code = |response: &ResponseKind| match response {
        ResponseKind::DeleteGroups(response) => {
            response.results.first().map_or(ErrorCode::None, |result| ErrorCode::from_code(result.error_code))
        }
        _ => ErrorCode::None,
    };
    let (_, response) = coordinator::send(cluster, name, &format!("delete {name}"), request, code).await?;
    let Some(result) = expect_response!(DeleteGroups, response).results.into_iter().next() else {
        return Err(unexpected_response());
    };
    Ok(ErrorCode::from_code(result.error_code))
}
