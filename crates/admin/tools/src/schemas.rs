//! `kastle schemas`: manages the subjects of the built-in schema registry.

mod check;
mod delete;
mod diff;
mod import;
mod line_diff;
mod list;
mod register;
mod show;
mod submission;
mod versions;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;
use crate::registry_client::RegistryClient;

#[derive(Subcommand)]
pub enum Command {
    /// List the subjects with their latest versions, or all versions of one subject.
    List(list::Arguments),
    /// Print a schema, by its subject and version or by its ID.
    #[command(aliases = ["describe", "get"])]
    Show(show::Arguments),
    /// Register a schema as the next version of a subject.
    #[command(alias = "create")]
    Register(register::Arguments),
    /// Test whether a schema is compatible with a subject, or without arguments, check the stored schemas. Exits with 1
    /// if there are problems.
    Check(check::Arguments),
    /// Show the differences between two versions, or between a version and a file.
    #[command(alias = "compare")]
    Diff(diff::Arguments),
    /// Delete a subject or a version. Its IDs still resolve, unless --permanent is given.
    Delete(delete::Arguments),
    /// Copy another registry into this cluster, with its IDs, versions, configs and modes.
    Import(import::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    let registry = RegistryClient::new;
    match command {
        Command::List(it) => run_with_client(&it.target, |cluster| list::run(registry(cluster), &it)),
        Command::Show(it) => run_with_client(&it.target, |cluster| show::run(registry(cluster), &it)),
        Command::Register(it) => run_with_client(&it.target, |cluster| register::run(registry(cluster), &it)),
        Command::Check(it) => run_with_client(&it.target, |cluster| check::run(registry(cluster), &it)),
        Command::Diff(it) => run_with_client(&it.target, |cluster| diff::run(registry(cluster), &it)),
        Command::Delete(it) => run_with_client(&it.target, |cluster| delete::run(registry(cluster), &it)),
        Command::Import(it) => run_with_client(&it.target, |cluster| import::run(registry(cluster), &it)),
    }
}
