//! `kastle users`: manages SCRAM credentials.

mod delete;
mod list;
mod set;

use clap::Subcommand;
use model::ErrorCode;
use wire::messages::AlterUserScramCredentialsRequest;

use crate::failure::CommandResult;
use crate::legacy::response_error;
pub use crate::users::delete::delete_credentials;
pub use crate::users::list::{describe_all, mechanism};
pub use crate::users::set::set_password;
use client::{ClusterClient, Destination};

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

/// Sends an AlterUserScramCredentials request. `action` completes "cannot ..." in errors.
async fn alter(
    cluster: &mut ClusterClient,
    request: AlterUserScramCredentialsRequest,
    action: &str,
) -> CommandResult {
    let mut response = cluster.call(Destination::Any, request.clone()).await?;
    // Kafka's brokers in ZooKeeper mode do not forward this request.
    if response.results.iter().any(|result| result.error_code == ErrorCode::NotController.code()) {
        let controller = cluster.controller().await?;
        response = cluster.call(controller, request).await?;
    }
    for result in response.results {
        let code = ErrorCode::from_code(result.error_code);
        if code.is_error() {
            return Err(response_error(
                &format!("{action} {}", result.user),
                code,
                result.error_message.as_deref(),
            ));
        }
    }
    Ok(())
}
