//! `kastle replicas`: verifies replicas, and accepts the loss of records that cannot be repaired.

mod accept_loss;
mod verify;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Read replicas from disk now, and compare them with each other. Exits with 1 if it finds damage or a difference,
    /// or cannot examine a replica.
    Verify(verify::Arguments),
    /// Give up damaged records that have no intact copy, so that consumers continue after them.
    AcceptLoss(accept_loss::Arguments),
}

pub fn run(command: &Command) -> CommandResult {
    match command {
        Command::Verify(it) => run_with_client(&it.target, |cluster| verify::run(cluster, it)),
        Command::AcceptLoss(it) => run_with_client(&it.target, |cluster| accept_loss::run(cluster, it)),
    }
}
