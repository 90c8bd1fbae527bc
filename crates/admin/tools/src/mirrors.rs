//! `kastle mirrors`: copies topics and group offsets from another cluster, and makes the copies writable.

mod create;
mod describe;
mod promote;
mod selection;
mod settings;
mod state;
mod verify;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Start copying topics from another cluster, with their offsets. They are read-only here until they are promoted.
    Create(create::Arguments),
    /// List the mirrors with their states and lags.
    List(describe::ListArguments),
    /// Show the state, the lag and the problems of each topic of a mirror.
    #[command(aliases = ["show", "status"])]
    Describe(describe::Arguments),
    /// Change a mirror's options, or the settings with which it connects to its source.
    Alter(create::AlterArguments),
    /// Stop copying. The topics stay read-only.
    Pause(state::Arguments),
    /// Continue copying after a pause or a failure.
    Resume(state::ResumeArguments),
    /// Compare the copied records with those of the source. Exits with 1 if they differ.
    Verify(verify::Arguments),
    /// Make topics writable once the source's clients have stopped and everything is copied.
    Promote(promote::Arguments),
    /// Make topics writable at once, without the source. Records that are not copied yet are left behind.
    Failover(promote::FailoverArguments),
    /// Make this cluster's topics copies of the cluster that it failed over to. Only the difference is copied.
    Reverse(create::ReverseArguments),
    /// Delete a mirror whose topics are promoted. The topics stay.
    Delete(state::DeleteArguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Create(it) => run_with_client(&it.target, |cluster| create::create(cluster, &it)),
        Command::List(it) => run_with_client(&it.target, |cluster| describe::list(cluster, &it)),
        Command::Describe(it) => run_with_client(&it.selection.target, |cluster| describe::run(cluster, &it)),
        Command::Alter(it) => run_with_client(&it.target, |cluster| create::alter(cluster, &it)),
        Command::Pause(it) => run_with_client(&it.selection.target, |cluster| state::pause(cluster, &it)),
        Command::Resume(it) => {
            run_with_client(&it.common.selection.target, |cluster| state::resume(cluster, &it))
        }
        Command::Verify(it) => run_with_client(&it.selection.target, |cluster| verify::run(cluster, &it)),
        Command::Promote(it) => {
            run_with_client(&it.selection.target, |cluster| promote::promote(cluster, &it))
        }
        Command::Failover(it) => {
            run_with_client(&it.selection.target, |cluster| promote::fail_over(cluster, &it))
        }
        Command::Reverse(it) => run_with_client(&it.common.target, |cluster| create::reverse(cluster, &it)),
        Command::Delete(it) => run_with_client(&it.target, |cluster| state::delete(cluster, &it)),
    }
}
