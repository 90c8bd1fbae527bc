//! `kastle configs`: shows and changes configs and log levels.

mod edits;
mod entity;
mod set;
mod show;

use clap::Subcommand;

use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Show configs with their values, sources and documentation.
    #[command(aliases = ["list", "get"])]
    Describe(show::Arguments),
    /// Set configs or log levels. All changes of one resource take effect together.
    #[command(visible_alias = "alter")]
    Set(set::SetArguments),
    /// Remove configs, so that their defaults apply again.
    #[command(alias = "delete")]
    Unset(set::UnsetArguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Describe(arguments) => show::run(&arguments),
        Command::Set(arguments) => set::run_set(&arguments),
        Command::Unset(arguments) => set::run_unset(&arguments),
    }
}
