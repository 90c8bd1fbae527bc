//! `kastle brokers moves`: lists or cancels the reassignments in progress, including those started by other
//! tools.

use clap::Args;
use client::{ClusterClient, reassignments};
use reassignment::PartitionMove;
use serde_json::json;

use crate::change::{ChangeArguments, describe_names};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_line};
use crate::reassign::print;

#[derive(Args)]
pub struct Arguments {
    /// Cancel all reassignments and restore the original replicas. A command that is executing a plan exits.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let as_json = arguments.target.json;
    match reassignments::list(&mut cluster).await? {
        moves if moves.is_empty() && !as_json => print_line("no reassignments in progress"),
        moves if arguments.cancel => cancel(&mut cluster, &moves, arguments).await,
        moves => print::ongoing(&mut cluster, moves, as_json).await,
    }
}

async fn cancel(
    cluster: &mut ClusterClient,
    moves: &[PartitionMove],
    arguments: &Arguments,
) -> CommandResult {
    let change = arguments.change;
    let mut canceled: Vec<String> = moves.iter().map(|it| it.partition.to_string()).collect();
    if !moves.is_empty() {
        let partitions = describe_names("partition", &canceled);
        change.confirm(&format!("Cancel the reassignment of {partitions}, and discard the copied data?"))?;
    }
    if !change.dry_run {
        canceled = reassignments::cancel(cluster, moves).await?.iter().map(ToString::to_string).collect();
    }
    let verb = change.verb("cancelled", "would cancel");
    let json = arguments.target.json.then(|| json!({ "cancelled": canceled }));
    change.print_results(canceled.iter().map(|name| format!("{verb} {name}")), json)
}
