//! `kastle reassign verify`: compares a saved plan with the cluster, and removes its throttles once it is
//! complete.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use client::ClusterClient;
use client::partitions::{self, topics_of};
use client::reassignments::{self, dir_moves};
use model::{NodeId, TopicPartition};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, list};
use crate::partition_selection::summary;
use crate::reassign::command::targets::{self, Targets};
use crate::reassign::throttles;

#[derive(Args)]
pub struct Arguments {
    /// Saved plan in Kafka's JSON format, or `-` for stdin.
    #[arg(long, aliases = ["reassignment-json-file", "from-file"], value_name = "FILE")]
    plan: PathBuf,
    /// Keep the throttles.
    #[arg(long)]
    preserve_throttles: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PlanState {
    Complete,
    /// Nothing is in progress, and the replicas or their directories are not those of the plan.
    Differs,
    Missing,
    InProgress,
}

/// The state and the current replicas of each partition.
type States<'a> = BTreeMap<&'a TopicPartition, (PlanState, Vec<NodeId>)>;

pub fn run(arguments: &Arguments) -> CommandResult {
    let targets = targets::read(&arguments.plan)?;
    run_with_client(&arguments.target, async |mut cluster| {
        let mut states = replica_states(&mut cluster, &targets).await?;
        let mut all_dir_moves = Vec::new();
        for (dirs, moves) in targets::dir_moves(&mut cluster, &targets).await? {
            for it in moves.iter().filter(|it| !it.is_done(&dirs)) {
                let is_moving = dirs.replicas.get(&it.partition).is_some_and(|at| at.future.is_some());
                let (state, _) = states.get_mut(&it.partition).expect("a move belongs to a target");
                *state = (*state).max(if is_moving { PlanState::InProgress } else { PlanState::Differs });
            }
            all_dir_moves.extend(moves);
        }
        print_states(&targets, &states, arguments)?;
        let incomplete =
            summary(states.iter().filter(|(_, it)| it.0 != PlanState::Complete).map(|(name, _)| *name));
        // Between two batches of a running plan nothing is in progress, but its throttle is still needed.
        if !incomplete.is_empty() {
            return Err(Failure::rejected(format!(
                "the plan is not complete for {incomplete}; wait for it, execute it again, or cancel it"
            )));
        }
        if !arguments.preserve_throttles && !arguments.change.dry_run {
            dir_moves::clear_throttle(&mut cluster, dir_moves::nodes(&all_dir_moves)).await?;
            throttles::clear(&mut cluster, &targets.keys().collect::<Vec<_>>()).await?;
        }
        arguments.change.note_dry_run();
        Ok(())
    })
}

async fn replica_states<'a>(cluster: &mut ClusterClient, targets: &'a Targets) -> CommandResult<States<'a>> {
    let ongoing: BTreeSet<_> =
        reassignments::list(cluster).await?.into_iter().map(|it| it.partition).collect();
    let mut partitions = partitions::describe(cluster, Some(&topics_of(targets.keys()))).await?;
    let states = targets.iter().map(|(name, target)| {
        let replicas = partitions.remove(name).map(|it| it.replicas);
        let state = match &replicas {
            _ if ongoing.contains(name) => PlanState::InProgress,
            Some(replicas) if *replicas == target.replicas => PlanState::Complete,
            Some(_) => PlanState::Differs,
            None => PlanState::Missing,
        };
        (name, (state, replicas.unwrap_or_default()))
    });
    Ok(states.collect())
}

fn print_states(targets: &Targets, states: &States<'_>, arguments: &Arguments) -> CommandResult {
    let text = |state| match state {
        PlanState::Complete => "complete",
        PlanState::Differs => "differs",
        PlanState::Missing => "missing",
        PlanState::InProgress => "in-progress",
    };
    if arguments.target.json {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect::<Value>();
        let partitions = states.iter().map(|(name, (state, replicas))| {
            json!({
                "topic": name.topic.as_str(), "partition": name.partition.get(), "state": text(*state),
                "replicas": ids(replicas), "target": ids(&targets[*name].replicas),
            })
        });
        return output::json(&arguments.change.mark(json!({ "partitions": partitions.collect::<Value>() })));
    }
    let rows = states.iter().map(|(name, (state, replicas))| {
        let replicas = if replicas.is_empty() { "-".to_owned() } else { list(replicas) };
        vec![name.to_string(), replicas, list(&targets[*name].replicas), text(*state).to_owned()]
    });
    output::table(&["PARTITION", "REPLICAS", "TARGET", "STATE"], rows.collect())
}
