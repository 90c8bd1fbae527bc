//! `kastle reassign execute`: validates a whole plan, then reassigns its partitions and moves their replicas to
//! the named log directories.
//!
//! Running the same plan again resumes it, and applies a new throttle to the reassignments in progress.

use std::collections::BTreeSet;
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use client::partitions::topics_of;
use client::reassignments::dir_moves::{self, DirMove};
use client::reassignments::{self, layout};
use client::{ClusterClient, configs};
use reassignment::{ClusterLayout, PartitionMove};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;
use crate::partition_selection::summary;
use crate::reassign::command::placement::PlacementArguments;
use crate::reassign::command::targets::{self, ACTION, Targets};
use crate::reassign::dirs::{await_dir_moves, check_dirs};
use crate::reassign::{execute, print, throttles};

#[derive(Args)]
#[command(group = ArgGroup::new("placement").required(true))]
pub struct Arguments {
    #[command(flatten)]
    placement: PlacementArguments,
    /// Execute a saved plan in Kafka's JSON format, or the one on stdin for `-`.
    #[arg(long, aliases = ["reassignment-json-file", "from-file"], value_name = "FILE", group = "placement")]
    #[arg(conflicts_with_all = ["topics", "topics_to_move_json_file", "replication_factor"])]
    plan: Option<PathBuf>,
    /// Limit the bytes per second that each broker sends and fetches for the plan, such as 50MB.
    #[arg(long, value_name = "RATE", value_parser = throttles::parse_rate)]
    throttle: Option<u64>,
    /// Limit the bytes per second that each broker moves between its log directories.
    #[arg(long, alias = "replica-alter-log-dirs-throttle", value_name = "RATE", value_parser = throttles::parse_rate)]
    log_dirs_throttle: Option<u64>,
    /// Maximum number of partitions to reassign concurrently.
    #[arg(long, value_name = "PARTITIONS", default_value = "8", conflicts_with = "no_wait")]
    at_once: NonZeroUsize,
    /// Start all reassignments and exit, as Kafka's tool does. `verify` then removes the throttles.
    #[arg(long)]
    no_wait: bool,
    /// First write a plan that restores the current replicas to this new file.
    #[arg(long, value_name = "FILE")]
    save_rollback: Option<PathBuf>,
    /// Replace reassignments in progress that have other targets.
    #[arg(long)]
    additional: bool,
    /// Reject a plan that changes a replication factor.
    #[arg(long)]
    disallow_replication_factor_change: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

/// A validated plan.
struct Plan {
    targets: Targets,
    moves: Vec<PartitionMove>,
    /// The moves that replace a reassignment in progress.
    replacing: Vec<PartitionMove>,
    /// The moves between log directories that have not completed.
    dir_moves: Vec<DirMove>,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let saved = match &arguments.plan {
        Some(path) => Some(targets::read(path)?),
        None => arguments.placement.check().map(|()| None)?,
    };
    run_with_client(&arguments.target, async |mut cluster| {
        let plan = validate(&mut cluster, saved, arguments).await?;
        print_plan(&plan, arguments)?;
        let shrinking: Vec<&PartitionMove> =
            plan.moves.iter().filter(|it| it.to.len() < it.from.len()).collect();
        if !shrinking.is_empty() {
            warn_about_fewer_replicas(&mut cluster, &shrinking).await?;
            arguments.change.confirm("Execute this plan, and delete replicas?")?;
        }
        if let Some(path) = &arguments.save_rollback {
            save_rollback(path, &plan.moves, arguments.change.dry_run)?;
        }
        if arguments.change.dry_run {
            arguments.change.note_dry_run();
            return Ok(());
        }
        apply(&mut cluster, plan, arguments).await
    })
}

async fn validate(
    cluster: &mut ClusterClient,
    saved: Option<Targets>,
    arguments: &Arguments,
) -> CommandResult<Plan> {
    let ongoing = reassignments::list(cluster).await?;
    let layout = layout::read(cluster).await?;
    let targets = saved.map_or_else(|| arguments.placement.targets(&layout, &ongoing), Ok)?;
    let moves = targets::moves(&targets, &layout, &ongoing)?;
    let conflicting =
        ongoing.iter().filter(|it| targets.get(&it.partition).is_some_and(|to| to.replicas != it.to));
    let conflicting: BTreeSet<_> = conflicting.map(|it| &it.partition).collect();
    if !conflicting.is_empty() && !arguments.additional {
        return Err(Failure::rejected(format!(
            "cannot reassign {}: a reassignment to other replicas is in progress; see `kastle reassign list`, and \
             wait, cancel it, or replace it with --additional",
            summary(conflicting)
        )));
    }
    if let Some(it) =
        moves.iter().find(|it| arguments.disallow_replication_factor_change && it.to.len() != it.from.len())
    {
        let (name, from, to) = (&it.partition, it.from.len(), it.to.len());
        return Err(Failure::rejected(format!(
            "cannot reassign {name}: its replication factor would change from {from} to {to}; correct the plan"
        )));
    }
    note_changes_since_planning(&targets, &moves, &layout);
    let mut dir_moves = Vec::new();
    for (dirs, mut moves) in targets::dir_moves(cluster, &targets).await? {
        moves.retain(|it| !it.is_done(&dirs));
        check_dirs(cluster, &dirs, &moves).await?;
        dir_moves.extend(moves);
    }
    let replacing = moves.iter().filter(|it| conflicting.contains(&it.partition)).cloned().collect();
    Ok(Plan { targets, moves, replacing, dir_moves })
}

fn note_changes_since_planning(targets: &Targets, moves: &[PartitionMove], layout: &ClusterLayout) {
    let has_changed = |it: &&PartitionMove| {
        let is_stable = layout.partitions[&it.partition].replicas == it.from;
        is_stable && targets[&it.partition].planned_from.as_ref().is_some_and(|from| *from != it.from)
    };
    let changed = summary(moves.iter().filter(has_changed).map(|it| &it.partition));
    if !changed.is_empty() {
        print_note(format_args!("warning: the replicas of {changed} have changed since the plan was saved"));
    }
}

fn print_plan(plan: &Plan, arguments: &Arguments) -> CommandResult {
    if arguments.target.json {
        let dir_move = |it: &DirMove| {
            let (topic, partition) = (it.partition.topic.as_str(), it.partition.partition.get());
            json!({ "topic": topic, "partition": partition, "broker": it.node.get(), "to": it.to })
        };
        let mut document = print::plan_json(&plan.moves);
        document["logDirMoves"] = plan.dir_moves.iter().map(dir_move).collect::<Value>();
        return output::json(&arguments.change.mark(document));
    }
    if !plan.moves.is_empty() || plan.dir_moves.is_empty() {
        print::by_partition(&plan.moves, false)?;
    }
    let verb = arguments.change.verb("moving", "would move");
    for DirMove { node, partition, to } in &plan.dir_moves {
        print_line(format_args!("{verb} {partition} to {to} on broker {node}"))?;
    }
    Ok(())
}

async fn warn_about_fewer_replicas(cluster: &mut ClusterClient, moves: &[&PartitionMove]) -> CommandResult {
    let names = summary(moves.iter().map(|it| &it.partition));
    print_note(format_args!("warning: the plan lowers the replication factor of {names}"));
    let topics = topics_of(moves.iter().map(|it| &it.partition));
    let values = configs::topic_values(cluster, &topics, "min.insync.replicas").await?;
    let min_isr =
        |it: &PartitionMove| values.get(it.partition.topic.as_str())?.as_ref().ok()?.parse::<usize>().ok();
    let below = summary(moves.iter().filter(|it| min_isr(it) > Some(it.to.len())).map(|it| &it.partition));
    if !below.is_empty() {
        print_note(format_args!("warning: {below} will have fewer replicas than min.insync.replicas"));
    }
    Ok(())
}

/// Never overwrites a file: the rollback of a resumed plan would lack the partitions that have already moved.
fn save_rollback(path: &Path, moves: &[PartitionMove], dry_run: bool) -> CommandResult {
    let reversed =
        |it: &PartitionMove| PartitionMove { from: it.to.clone(), to: it.from.clone(), ..it.clone() };
    let text = print::plan_file(&moves.iter().map(reversed).collect::<Vec<_>>());
    let written = match dry_run {
        true if path.exists() => Err(std::io::ErrorKind::AlreadyExists.into()),
        true => Ok(()),
        false => std::fs::File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes())),
    };
    written.map_err(|error| {
        let path = path.display();
        Failure::rejected(format!(
            "cannot {ACTION}: cannot create {path}: {error}; choose another --save-rollback"
        ))
    })
}

async fn apply(cluster: &mut ClusterClient, plan: Plan, arguments: &Arguments) -> CommandResult {
    let Plan { targets, moves, replacing, dir_moves } = plan;
    if let Some(rate) = arguments.throttle {
        reassignments::throttles::set(cluster, &moves, rate).await?;
    }
    if let Some(rate) = arguments.log_dirs_throttle {
        dir_moves::set_throttle(cluster, &dir_moves, rate).await?;
    }
    let has_work = !(moves.is_empty() && dir_moves.is_empty());
    if has_work && (arguments.throttle.is_some() || arguments.log_dirs_throttle.is_some()) {
        print_note(match (arguments.no_wait, &arguments.plan) {
            (true, Some(_)) => "the throttle stays until `kastle reassign verify` finds the plan complete",
            (true, None) => {
                "the throttle stays; run this command again after the plan has completed to remove it"
            }
            (false, _) => "the throttle is removed at the end; if this command is interrupted, run it again",
        });
    }
    reassignments::start(cluster, if arguments.no_wait { &moves } else { &replacing }).await?;
    if arguments.no_wait && has_work {
        dir_moves::start(cluster, &dir_moves).await?;
        print_note("started; see `kastle reassign list` for the progress");
        return Ok(());
    }
    execute::run(cluster, moves, arguments.at_once).await?;
    if !dir_moves.is_empty() {
        dir_moves::start(cluster, &dir_moves).await?;
        await_dir_moves(cluster, &dir_moves).await?;
    }
    if arguments.log_dirs_throttle.is_some() {
        let nodes = targets.values().flat_map(|it| &it.log_dirs).map(|(node, _)| *node);
        dir_moves::clear_throttle(cluster, nodes.collect()).await?;
    }
    throttles::clear(cluster, &targets.keys().collect::<Vec<_>>()).await
}
