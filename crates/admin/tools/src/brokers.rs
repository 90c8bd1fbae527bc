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

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::reassign;

#[derive(Subcommand)]
pub enum Command {
    /// List brokers with their state, replica and leader counts, and disk usage.
    List(ConnectionArguments),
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
        Command::List(it) => run_with_client(&it, |cluster| list::run(cluster, it.json)),
        Command::Balance(it) => reassign::run(&ReassignmentGoal::Balance, "balance the brokers", &it),
        Command::Drain(it) => drain::run(&it),
        Command::Uncordon(it) => run_with_client(&it.target, |cluster| uncordon::run(cluster, &it)),
        Command::Remove(it) => run_with_client(&it.target, |cluster| remove::run(cluster, &it)),
        Command::Moves(it) => run_with_client(&it.target, |cluster| moves::run(cluster, &it)),
        Command::Throttle(it) => run_with_client(&it.target, |cluster| throttle::run(cluster, &it)),
    }
}
