//! `kastle migrate rollback`: returns stopped nodes to Kafka, all at once or machine by machine.

use std::path::{Path, PathBuf};

use ::zookeeper::{
    RollbackProgress, ZnodeTree, fence, is_fenced, unfence, update_rollback_progress, write_back,
};
use clap::Args;
use disk::RealDisk;
use migrate::ownership;
use migrate::running::location::{ZooKeeperLocation, on_ensemble};
use migrate::{KafkaRelease, Rollback, RollbackExport, RollbackOptions, RollbackPlan};
use model::NodeId;
use serde_json::json;

use super::{StepArguments, report};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;

#[derive(Args)]
pub struct RollbackArguments {
    #[command(flatten)]
    pub step: StepArguments,
    /// Do not ask for confirmation on a terminal.
    #[arg(long, short = 'y')]
    pub yes: bool,
    /// Only export the state of this machine's nodes, for --from on every machine. The file contains credentials.
    #[arg(long, value_name = "FILE", conflicts_with = "from")]
    pub to: Option<PathBuf>,
    /// The exports of all machines, written with --to.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    from: Vec<PathBuf>,
    /// The Kafka version that will run. Defaults to the oldest one that the cluster can have run.
    #[arg(long, value_name = "VERSION")]
    pub kafka_version: Option<KafkaRelease>,
    /// Roll back without a node that is lost. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub skip_node: Vec<i32>,
}

/// Runs `kastle migrate rollback`.
pub fn run(arguments: &RollbackArguments) -> CommandResult {
    let StepArguments { dry_run, nodes } = &arguments.step;
    let rollback = Rollback::prepare(&RealDisk, &nodes.configs).map_err(rollback_error)?;
    let ids = rollback.nodes();
    if let Some(file) = &arguments.to {
        return export(&rollback, file, &arguments.step);
    }
    if ids.is_empty() {
        return print_result(&arguments.step, &ids, None, None);
    }
    let planner = Planner::new(arguments, &rollback)?;
    let zookeeper = match rollback.zookeeper() {
        Some((connect, file)) => {
            let location = super::source::location_of(&connect, &file, nodes.jaas.as_deref())?;
            Some((location.read()?, location))
        }
        None => None,
    };
    let mut plan = planner.plan(&rollback, zookeeper.as_ref().map(|(tree, _)| tree))?.probe_other_nodes();
    report::print_findings(&plan.findings);
    if plan.blockers() > 0 {
        if nodes.json {
            print_result(&arguments.step, &[], Some(&plan), None)?;
        }
        return Err(blocked(&plan));
    }
    if *dry_run {
        if let Some(writes) = &plan.writes {
            print_note(format_args!("ZooKeeper: would update {} znodes", writes.len()));
        }
        return print_result(&arguments.step, &ids, Some(&plan), None);
    }
    let progress = match zookeeper {
        Some((tree, location)) => return_to_zookeeper(rollback, &planner, &mut plan, tree, &location)?,
        None => rollback
            .execute(&RealDisk, &mut |step| print_note(step))
            .map(|()| None)
            .map_err(rollback_error)?,
    };
    ownership::restore(&nodes.configs)?;
    print_result(&arguments.step, &ids, Some(&plan), progress.as_ref())
}

/// The inputs of a plan, except ZooKeeper's content.
struct Planner {
    local: RollbackExport,
    exports: Vec<RollbackExport>,
    options: RollbackOptions,
    files: Vec<PathBuf>,
}

impl Planner {
    fn new(arguments: &RollbackArguments, rollback: &Rollback) -> CommandResult<Self> {
        let exports = arguments.from.iter().map(|file| RollbackExport::read(&RealDisk, file));
        let exports = exports.collect::<Result<_, _>>().map_err(rollback_error)?;
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(rollback_error)?;
        let skipped = arguments.skip_node.iter().copied().collect();
        let options = RollbackOptions { release: arguments.kafka_version, skipped, random };
        Ok(Self {
            local: rollback.inspect(&RealDisk).map_err(rollback_error)?,
            exports,
            options,
            files: arguments.step.nodes.configs.clone(),
        })
    }

    fn plan(&self, rollback: &Rollback, tree: Option<&ZnodeTree>) -> CommandResult<RollbackPlan> {
        let journal = rollback.journals().next().expect("a node is being migrated");
        let Self { local, exports, options, .. } = self;
        let plan = match tree {
            Some(tree) => RollbackPlan::for_zookeeper(&journal.cluster, tree, local, exports, options),
            None => RollbackPlan::for_kraft((&journal.cluster, &journal.levels), local, exports, options),
        };
        plan.map_err(rollback_error)
    }
}

/// Runs `kastle migrate rollback --to`.
fn export(rollback: &Rollback, file: &Path, step: &StepArguments) -> CommandResult {
    let export = rollback.inspect(&RealDisk).map_err(rollback_error)?;
    if !step.dry_run {
        export.write(&RealDisk, file).map_err(rollback_error)?;
        print_note(format_args!("{} contains user credentials: protect it", file.display()));
    }
    let file = file.display().to_string();
    if step.nodes.json {
        return output::json(&json!({"file": file, "is_written": !step.dry_run, "nodes": export.nodes()}));
    }
    if step.dry_run {
        return print_line(format_args!("Would write {file}."));
    }
    print_line(format_args!(
        "Wrote {file}. Copy the files of all machines to each, and run: kastle migrate rollback --from FILE... --config FILE"
    ))
}

/// Writes the metadata, removes the fence once it cannot change anymore, and restores the nodes' files. Returns the
/// progress if nodes on other machines have yet to return.
fn return_to_zookeeper(
    mut rollback: Rollback,
    planner: &Planner,
    plan: &mut RollbackPlan,
    mut tree: ZnodeTree,
    location: &ZooKeeperLocation,
) -> CommandResult<Option<RollbackProgress>> {
    let (connect, options) = (location.connect.as_str(), &location.options);
    if plan.writes.is_some() && !is_fenced(&tree) {
        // Kafka must not start on partially written metadata.
        on_ensemble(fence(connect, options))?;
        tree = location.read()?;
        *plan = planner.plan(&rollback, Some(&tree))?;
        if plan.blockers() > 0 {
            report::print_findings(&plan.findings);
            return Err(blocked(plan));
        }
    }
    if let Some(writes) = &plan.writes {
        on_ensemble(write_back(connect, options, &tree, writes))?;
        print_note(format_args!("ZooKeeper: updated {} znodes", writes.len()));
        tree = location.read()?;
    }
    // If Kastle never ran, the metadata was not written back, but the logs have topic IDs all the same.
    let id_writes = migrate::topic_id_writes(&RealDisk, &planner.files, &tree).map_err(rollback_error)?;
    if !id_writes.is_empty() {
        on_ensemble(write_back(connect, options, &tree, &id_writes))?;
        print_note(format_args!("ZooKeeper: added the topic ID to {} znodes", id_writes.len()));
        tree = location.read()?;
    }
    let local = planner.local.nodes();
    if let Some(new) = &plan.progress {
        let has_others = new.pending.iter().any(|id| !local.contains(id));
        on_ensemble(update_rollback_progress(connect, options, |stored| {
            has_others.then(|| new.clone().after(stored))
        }))?;
    }
    rollback.begin(&RealDisk).map_err(rollback_error)?;
    let is_current = plan.progress.is_some() || RollbackProgress::of_tree(&tree).is_some();
    let progress = on_ensemble(update_rollback_progress(connect, options, |stored| {
        let mut progress = stored.filter(|_| is_current)?;
        progress.pending.retain(|id| !local.contains(id));
        Some(progress).filter(|progress| !progress.pending.is_empty())
    }))?;
    if progress.as_ref().is_some_and(|progress| !progress.is_final()) {
        print_note("ZooKeeper: stays fenced until a majority of the controllers has been rolled back");
    } else if is_fenced(&tree) {
        on_ensemble(unfence(connect, options))?;
        print_note("ZooKeeper: removed the fence, so Kafka's brokers can elect a controller again");
    }
    let topic_id = |name: &str| tree.stored_topic_id(name);
    rollback.execute_with_ids(&RealDisk, &topic_id, &mut |step| print_note(step)).map_err(rollback_error)?;
    Ok(progress)
}

fn print_result(
    step: &StepArguments,
    nodes: &[NodeId],
    plan: Option<&RollbackPlan>,
    progress: Option<&RollbackProgress>,
) -> CommandResult {
    let pending: Vec<i32> =
        progress.iter().flat_map(|it| it.pending.difference(&it.skipped)).copied().collect();
    if step.nodes.json {
        return output::json(&json!({
            "dry_run": step.dry_run,
            "handed_back": nodes.iter().map(|id| id.get()).collect::<Vec<_>>(),
            "kafka_version": plan.map(|plan| plan.release.to_string()),
            "findings": report::findings_json(plan.map_or(&[], |plan| &plan.findings)),
            "pending": pending,
        }));
    }
    if nodes.is_empty() {
        print_line("Nothing to do: none of the nodes is being migrated.")
    } else if step.dry_run {
        report::print_dry_run("roll back", nodes)
    } else if pending.is_empty() {
        print_line("Rolled back. Start Kafka with the nodes' original properties files.")
    } else {
        print_line(format_args!(
            "Rolled back. Before you start Kafka, run the command on the machines of nodes {}.",
            output::list(pending)
        ))
    }
}

fn blocked(plan: &RollbackPlan) -> Failure {
    Failure::rejected(format!(
        "cannot roll back to Kafka {} yet: {} of the findings must be fixed first; no node was changed",
        plan.release,
        plan.blockers()
    ))
}

fn rollback_error(error: impl std::fmt::Display) -> Failure {
    Failure::rejected(format!(
        "cannot roll back the nodes: {error}; fix the cause and run the command again (`kastle migrate \
         status` shows each node's state)"
    ))
}
