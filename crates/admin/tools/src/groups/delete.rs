//! `kastle groups delete GROUP...`.

use clap::Args;
use client::groups::delete;
use client::{ClusterClient, Resource};
use model::ErrorCode;
use serde_json::json;

use crate::change::{ChangeArguments, describe_names};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, record_failure};
use crate::progress::Progress;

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
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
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
            true => delete::predict(&mut cluster, name).await,
            false => delete::delete(&mut cluster, name).await,
        };
        match code.map_err(Failure::from) {
            Ok(ErrorCode::None) => deleted.push(name),
            Ok(ErrorCode::GroupIdNotFound) if arguments.if_exists => {}
            Ok(code) => {
                record_failure(&mut outcome, Resource::group(name).error("delete", code, None).into())
            }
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
    let lines = deleted.iter().map(|name| format!("{} {name}", change.verb("deleted", "would delete")));
    change.print_results(lines, arguments.target.json.then(|| json!({"deleted": deleted})))?;
    outcome
}
