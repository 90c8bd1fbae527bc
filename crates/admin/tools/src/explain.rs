//! `kastle explain`: the recent history of a partition or a group, with the cause of each change.

mod group;
mod partition;

use clap::Subcommand;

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
        Command::Partition(arguments) => partition::run(arguments),
        Command::Group(arguments) => group::run(arguments),
    }
}
