//! `kastle reassign`: plans, executes, verifies and cancels reassignments of chosen partitions.

mod cancel;
mod placement;
mod plan;
mod start;
mod targets;
mod verify;

use clap::Subcommand;
use client::reassignments;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::reassign::print;

#[derive(Subcommand)]
pub enum Command {
    /// Plan the reassignment of partitions, and print or save the plan. Changes nothing in the cluster.
    #[command(alias = "generate")]
    Plan(plan::Arguments),
    /// Reassign partitions, or execute a saved plan, and wait until it completes.
    Execute(start::Arguments),
    /// Check whether a saved plan has completed, and if so remove its throttles. Exits with 1 otherwise.
    Verify(verify::Arguments),
    /// List the reassignments in progress.
    #[command(alias = "status")]
    List(ConnectionArguments),
    /// Cancel reassignments, restore the original replicas, and remove the throttles.
    Cancel(cancel::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Plan(arguments) => plan::run(&arguments),
        Command::Execute(arguments) => start::run(&arguments),
        Command::Verify(arguments) => verify::run(&arguments),
        Command::List(target) => run_with_client(&target, async |mut cluster| {
            let moves = reassignments::list(&mut cluster).await?;
            print::ongoing(&mut cluster, moves, target.json).await
        }),
        Command::Cancel(arguments) => cancel::run(&arguments),
    }
}
