//! `kastle explain`: the recent history of a partition or a group, with the cause of each change.

mod group;
mod integrity;
mod partition;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Show why a partition's leader, ISR and replicas changed.
    Partition(partition::Arguments),
    /// Show why a group rebalanced, and why its coordinator moved.
    Group(group::Arguments),
}

pub fn run(command: &Command) -> CommandResult {
    match command {
        Command::Partition(it) => run_with_client(&it.target, |cluster| partition::run(cluster, it)),
        Command::Group(it) => run_with_client(&it.target, |cluster| group::run(cluster, it)),
    }
}
