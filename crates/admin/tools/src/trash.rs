//! `kastle trash`: lists, restores and purges the trash.

mod list;
pub(crate) mod notes;
mod purge;
pub(crate) mod restore;
mod selection;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Show the deleted topics and records that the brokers still have.
    List(list::Arguments),
    /// Restore records from the trash: in place if the log is still contiguous, and otherwise into a new topic.
    Restore(restore::RecordsArguments),
    /// Erase records from the trash before they expire. This cannot be undone.
    Purge(purge::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(it) => run_with_client(&it.target, |cluster| list::run(cluster, &it)),
        Command::Restore(it) => run_with_client(&it.target, |cluster| restore::run_records(cluster, &it)),
        Command::Purge(it) => run_with_client(&it.target, |cluster| purge::run(cluster, &it)),
    }
}
