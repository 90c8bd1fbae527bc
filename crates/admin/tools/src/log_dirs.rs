//! `kastle log-dirs`: shows the brokers' log directories and the replicas in them, and moves replicas between
//! them.

mod moves;
mod show;

use clap::Subcommand;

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
        Command::List(arguments) => show::list(&arguments),
        Command::Describe(arguments) => show::describe(&arguments),
        Command::Move(arguments) => moves::run(&arguments),
    }
}
