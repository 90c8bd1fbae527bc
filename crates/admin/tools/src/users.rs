//! `kastle users`: manages SCRAM credentials.

mod delete;
mod list;
mod set;

use clap::Subcommand;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// List SCRAM users and their mechanisms.
    List(ConnectionArguments),
    /// Create a SCRAM user or change its password. The password is read from stdin.
    Set(set::Arguments),
    /// Delete SCRAM users and close their connections.
    Delete(delete::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(it) => run_with_client(&it, |cluster| list::run(cluster, it.json)),
        Command::Set(it) => set::run(&it),
        Command::Delete(it) => run_with_client(&it.target, |cluster| delete::run(cluster, &it)),
    }
}
