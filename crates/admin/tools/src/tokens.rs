//! `kastle tokens`: manages delegation tokens, short-lived credentials that authenticate as their owner
//! (KIP-48).

mod create;
mod expiry;
mod list;

use clap::Subcommand;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Create a delegation token. Clients use its id and password (HMAC) as SCRAM credentials.
    Create(create::Arguments),
    /// List the tokens that you own or can renew, including their passwords.
    List(ConnectionArguments),
    /// Extend a token's expiry time, up to its maximum lifetime.
    Renew(expiry::Arguments),
    /// Expire a token now or after a delay.
    Expire(expiry::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Create(it) => create::run(&it),
        Command::List(it) => run_with_client(&it, |cluster| list::run(cluster, it.json)),
        Command::Renew(it) => expiry::renew(&it),
        Command::Expire(it) => expiry::expire(&it),
    }
}
