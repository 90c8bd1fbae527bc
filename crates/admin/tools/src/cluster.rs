//! `kastle cluster`: describes the cluster and checks its health.

mod api_versions;
mod check;
mod describe;
mod problems;
mod unregister_controller;

use clap::Subcommand;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Check the health of all brokers, the metadata quorum and all partitions. Exits with 1 if there are
    /// problems.
    Check(check::Arguments),
    /// Show the cluster id, the brokers and controllers, and the number of topics and partitions.
    #[command(aliases = ["cluster-id", "list-endpoints", "info"])]
    Describe(ConnectionArguments),
    /// List the API versions that each node supports.
    ApiVersions(api_versions::Arguments),
    /// Unregister a controller that was removed from the quorum and stopped.
    UnregisterController(unregister_controller::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Check(it) => run_with_client(&it.target, |cluster| check::run(cluster, &it)),
        Command::Describe(it) => run_with_client(&it, |cluster| describe::run(cluster, it.json)),
        Command::ApiVersions(it) => run_with_client(&it.target, |cluster| api_versions::run(cluster, &it)),
        Command::UnregisterController(it) => {
            run_with_client(&it.target, |cluster| unregister_controller::run(cluster, &it))
        }
    }
}
