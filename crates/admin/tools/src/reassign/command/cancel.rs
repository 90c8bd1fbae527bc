//! `kastle reassign cancel`: cancels the reassignments of chosen partitions, of a saved plan, or all of them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use client::reassignments::dir_moves::{self, DirMove};
use client::{ClusterClient, partitions, reassignments};
use model::TopicPartition;
use serde_json::json;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::partition_selection::{PartitionArguments, summary};
use crate::reassign::command::targets::{self, Targets};
use crate::reassign::dirs::await_dir_moves;
use crate::reassign::throttles;

#[derive(Args)]
#[command(group = ArgGroup::new("selection").required(true).args(["topics", "plan", "all"]))]
pub struct Arguments {
    #[command(flatten)]
    partitions: PartitionArguments,
    /// Cancel the reassignments and the moves between log directories of a saved plan.
    #[arg(long, aliases = ["reassignment-json-file", "from-file"], value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Cancel all reassignments.
    #[arg(long)]
    all: bool,
    /// Keep the throttles.
    #[arg(long)]
    preserve_throttles: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let targets = arguments.plan.as_deref().map(targets::read).transpose()?;
    run_with_client(&arguments.target, |cluster| cancel(cluster, targets, arguments))
}

async fn cancel(
    mut cluster: ClusterClient,
    targets: Option<Targets>,
    arguments: &Arguments,
) -> CommandResult {
    let selected: BTreeSet<TopicPartition> = match &targets {
        Some(targets) => targets.keys().cloned().collect(),
        // A running plan has also throttled the partitions that it has not started yet.
        None if arguments.all => partitions::describe(&mut cluster, None).await?.into_keys().collect(),
        None => arguments.partitions.fetch(&mut cluster, "cancel reassignments").await?,
    };
    let mut moves = reassignments::list(&mut cluster).await?;
    moves.retain(|it| arguments.all || selected.contains(&it.partition));
    let (named, reverting) = dir_moves_of(&mut cluster, targets.unwrap_or_default()).await?;
    let mut canceled: BTreeSet<TopicPartition> = reverting.iter().map(|it| it.partition.clone()).collect();
    let names = summary(moves.iter().map(|it| &it.partition).chain(&canceled).collect::<BTreeSet<_>>());
    if !names.is_empty() {
        arguments
            .change
            .confirm(&format!("Cancel the reassignment of {names}, and discard the copied data?"))?;
    }
    if arguments.change.dry_run {
        canceled.extend(moves.into_iter().map(|it| it.partition));
    } else {
        dir_moves::start(&mut cluster, &reverting).await?;
        await_dir_moves(&mut cluster, &reverting).await?;
        canceled.extend(reassignments::cancel(&mut cluster, &moves).await?);
    }
    let names: Vec<String> = canceled.iter().map(ToString::to_string).collect();
    let json = arguments.target.json.then(|| json!({ "cancelled": names }));
    if names.is_empty() {
        arguments.change.print_result("no such reassignments are in progress", json)?;
    } else {
        let verb = arguments.change.verb("cancelled", "would cancel");
        arguments.change.print_results(names.iter().map(|name| format!("{verb} {name}")), json)?;
    }
    if !arguments.preserve_throttles && !arguments.change.dry_run {
        dir_moves::clear_throttle(&mut cluster, dir_moves::nodes(&named)).await?;
        throttles::clear(&mut cluster, &selected.iter().collect::<Vec<_>>()).await?;
    }
    Ok(())
}

/// Returns a plan's moves between log directories, and the moves that cancel those in progress. Brokers that
/// are down are skipped, because that is a reason to cancel.
async fn dir_moves_of(
    cluster: &mut ClusterClient,
    mut targets: Targets,
) -> CommandResult<(Vec<DirMove>, Vec<DirMove>)> {
    let running = cluster.unfenced_brokers().await?;
    targets.values_mut().for_each(|it| it.log_dirs.retain(|(node, _)| running.contains(node)));
    let (mut named, mut reverting) = (Vec::new(), Vec::new());
    for (dirs, moves) in targets::dir_moves(cluster, &targets).await? {
        for it in &moves {
            let moving = dirs.replicas.get(&it.partition).filter(|at| at.future.is_some());
            reverting
                .extend(moving.and_then(|at| at.current.clone()).map(|(to, _)| DirMove { to, ..it.clone() }));
        }
        named.extend(moves);
    }
    Ok((named, reverting))
}
