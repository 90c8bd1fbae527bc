//! The steps after a migration: `status`, `finalize` and `end-trial`.

use disk::RealDisk;
use migrate::Finalization;
use migrate::NodeMigrationState;
use migrate::ownership;
use serde_json::{Value, json};

use super::deletions::MigratedBrokers;
use super::{NodeArguments, StepArguments, report, verify};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;

/// Runs `kastle migrate status`.
pub fn status(nodes: &NodeArguments) -> CommandResult {
    let statuses = migrate::status(&RealDisk, &nodes.configs)
        .map_err(|error| Failure::rejected(format!("cannot read the migration status: {error}")))?;
    let migrated = MigratedBrokers::read(nodes, || None);
    if nodes.json {
        return output::json(&statuses.iter().map(|it| status_json(it, &migrated)).collect::<Value>());
    }
    print_statuses(&statuses, &migrated)
}

/// Prints the status of each node as a table, and the deletion holds.
pub fn print_statuses(
    statuses: &[migrate::NodeMigrationStatus],
    migrated: &MigratedBrokers,
) -> CommandResult {
    let row = |node: &migrate::NodeMigrationStatus| {
        let id = output::or_dash(node.node);
        let running = if node.is_running { "yes" } else { "no" };
        vec![id, node.migration_state.name().to_owned(), running.to_owned(), node.next.clone()]
    };
    output::table(&["NODE", "STATE", "RUNNING", "NEXT"], statuses.iter().map(row).collect())?;
    report::print_findings(&migrated.findings());
    Ok(())
}

/// Converts a node's status to JSON.
pub fn status_json(node: &migrate::NodeMigrationStatus, migrated: &MigratedBrokers) -> Value {
    json!({
        "node": node.node.map(|id| id.get()),
        "file": node.file.display().to_string(),
        "state": node.migration_state.name(),
        // The state under the names of releases up to 0.3.
        "standing": match node.migration_state {
            NodeMigrationState::NotMigrated => "untouched",
            NodeMigrationState::MigrationInterrupted => "half-taken",
            NodeMigrationState::Migrated => "taken",
            NodeMigrationState::HasRun => "has-run",
            NodeMigrationState::RollbackInterrupted => "half-returned",
            NodeMigrationState::Finalized => "final",
        },
        "is_running": node.is_running,
        "next": node.next,
        "deletion_hold": migrated.to_json(node.node, &node.file),
    })
}

/// Runs `kastle migrate finalize`.
pub fn finalize(arguments: &StepArguments) -> CommandResult {
    let failure = |error| Failure::rejected(format!("cannot finalize the migration: {error}"));
    let finalization = Finalization::prepare(&RealDisk, &arguments.nodes.configs).map_err(failure)?;
    let ids = finalization.nodes();
    let set_aside = finalization.set_aside(&RealDisk).map_err(failure)?;
    if !arguments.dry_run {
        finalization.execute(&RealDisk, &mut |step| print_note(step)).map_err(failure)?;
        ownership::restore(&arguments.nodes.configs)?;
    }
    // The hold outlasts the migration: only `confirm-deletions` shows what its end deletes.
    report::print_findings(&MigratedBrokers::read(&arguments.nodes, || None).findings());
    if arguments.nodes.json {
        let (ids, deleted): (Vec<i32>, _) =
            (ids.iter().map(|id| id.get()).collect(), verify::set_aside_json(&set_aside));
        return output::json(&json!({"dry_run": arguments.dry_run, "final": ids, "deleted": deleted}));
    }
    verify::print_set_aside(if arguments.dry_run { "would delete" } else { "deleted" }, &set_aside);
    match (ids.is_empty(), arguments.dry_run) {
        (true, _) => print_line("Nothing to do: none of the nodes is being migrated."),
        (_, true) => report::print_dry_run("finalize", &ids),
        (_, false) => print_line("The migration is final. It can no longer be rolled back."),
    }
}

/// Runs `kastle migrate end-trial`.
pub fn end_trial(arguments: &StepArguments) -> CommandResult {
    let StepArguments { dry_run, nodes } = arguments;
    let failure = |error| Failure::rejected(format!("cannot end the trial: {error}"));
    let dirs = migrate::trial_dirs(&nodes.configs).map_err(failure)?;
    let dirs: Vec<String> = dirs.iter().map(|dir| dir.display().to_string()).collect();
    if !dry_run {
        migrate::end_trial(&nodes.configs, &mut |step| print_note(step)).map_err(failure)?;
    }
    if nodes.json {
        return output::json(&json!({"dry_run": dry_run, "removed": dirs}));
    }
    if *dry_run {
        print_line(format_args!("Would remove: {}. Nothing was changed.", dirs.join(", ")))
    } else {
        Ok(())
    }
}
