//! `kastle storage`: the equivalent of `kafka-storage.sh`, with the same exit statuses.

mod format;
mod info;
mod scram;

use clap::Subcommand;

use crate::failure::{CommandResult, FailureKind, print_line};

#[derive(Subcommand)]
pub enum Command {
    /// Print a random UUID, for use as a cluster id or directory id.
    RandomUuid,
    /// Format a node's log directories before its first start.
    Format(format::Arguments),
    /// Show the metadata of a node's log directories, and any problems with them.
    Info(info::Arguments),
}

/// Runs the command. As with Kafka's tool, every failure has exit status 1.
pub fn run(command: Command) -> CommandResult {
    let outcome = match command {
        Command::RandomUuid => print_line(node_setup::format::random_id()),
        Command::Format(arguments) => format::run(&arguments),
        Command::Info(arguments) => info::run(&arguments),
    };
    outcome.map_err(|mut failure| {
        failure.kind = FailureKind::Rejected;
        failure
    })
}
