//! `kastle brokers`: shows replica placement, and reassigns partitions when brokers are added or
//! decommissioned.

mod drain;
mod list;
mod moves;
mod remove;
mod throttle;
mod uncordon;

use clap::Subcommand;
use reassignment::ReassignmentGoal;

use crate::failure::CommandResult;
use crate::reassign;

#[derive(Subcommand)]
pub enum Command {
    /// List brokers with their state, replica and leader counts, and disk usage.
    List(list::Arguments),
    /// Reassign partitions to balance replicas and leaders across all brokers, including new ones.
    Balance(reassign::ReassignOptions),
    /// Cordon brokers and reassign all their replicas, to decommission them or replace failed ones.
    Drain(drain::Arguments),
    /// Allow a drained broker to receive replicas again.
    Uncordon(uncordon::Arguments),
    /// Unregister a broker that is drained and stopped.
    Remove(remove::Arguments),
    /// List or cancel partition reassignments in progress.
    Moves(moves::Arguments),
    /// Show or set the per-broker replication throttle for reassignments.
    Throttle(throttle::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(arguments) => list::run(&arguments),
        Command::Balance(arguments) => {
            reassign::run(&ReassignmentGoal::Balance, "balance the brokers", &arguments)
        }
        Command::Drain(arguments) => drain::run(&arguments),
        Command::Uncordon(arguments) => uncordon::run(&arguments),
        Command::Remove(arguments) => remove::run(&arguments),
        Command::Moves(arguments) => moves::run(&arguments),
        Command::Throttle(arguments) => throttle::run(&arguments),
    }
}
