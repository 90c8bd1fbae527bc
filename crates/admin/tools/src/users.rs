//! `kastle users`: manages SCRAM credentials.

mod delete;
mod list;
mod set;

use clap::Subcommand;

use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// List SCRAM users and their mechanisms.
    List(list::Arguments),
    /// Create a SCRAM user or change its password. The password is read from stdin.
    Set(set::Arguments),
    /// Delete SCRAM users and close their connections.
    Delete(delete::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(arguments) => list::run(&arguments),
        Command::Set(arguments) => set::run(&arguments),
        Command::Delete(arguments) => delete::run(&arguments),
    }
}
