//! `kastle log-dirs`: shows the brokers' log directories and the replicas in them, and moves replicas between
//! them.

mod moves;
mod show;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// List each broker's log directories with their state, size and free space.
    List(show::ListArguments),
    /// Show the size and the log directory of each replica.
    Describe(show::DescribeArguments),
    /// Move replicas to another log directory of their broker, and wait until they have moved.
    Move(moves::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(it) => run_with_client(&it.target, |cluster| show::list(cluster, &it)),
        Command::Describe(it) => run_with_client(&it.brokers.target, |cluster| show::describe(cluster, &it)),
        Command::Move(it) => run_with_client(&it.target, |cluster| moves::run(cluster, &it)),
    }
}
