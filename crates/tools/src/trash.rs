//! `kastle trash`, the requests of the trash, and estimates of what a change removes.

mod estimate;
mod list;
pub(crate) mod notes;
mod purge;
mod requests;
pub(crate) mod restore;
mod selection;
mod summary;
mod survey;

use clap::Subcommand;

use crate::failure::CommandResult;
pub use crate::trash::estimate::{
    ConfigTarget, Estimate, Removal, TrashRetention, estimate, is_estimated, is_purged_routinely,
};
pub use crate::trash::requests::{TrashError, list, purge, restore_records, restore_topic};
pub use crate::trash::summary::{TrashAmount, TrashGroup, group_causes, summarize};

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
        Command::List(arguments) => list::run(&arguments),
        Command::Restore(arguments) => restore::run_records(&arguments),
        Command::Purge(arguments) => purge::run(&arguments),
    }
}
