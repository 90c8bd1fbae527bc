//! `kastle groups`: describes groups, shows consumer lag, and resets or deletes offsets.
//!
//! The commands cover classic groups, consumer groups (KIP-848), share groups (KIP-932) and streams groups
//! (KIP-1071). Resetting offsets is a dry run unless `--execute` is given.

mod delete;
mod delete_offsets;
pub(crate) mod describe;
mod lag;
mod list;
mod members;
mod offsets_file;
mod reset;
pub(crate) mod selection;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// List groups.
    List(list::Arguments),
    /// Show the state, member count, total lag and recent rebalances of groups.
    Describe(describe::Arguments),
    /// List a group's members and their assignments.
    Members(members::Arguments),
    /// Show consumer lag per partition, in records and in seconds.
    Lag(lag::Arguments),
    /// Reset the offsets of an empty group. This is a dry run unless --execute is given.
    ResetOffsets(reset::Arguments),
    /// Delete empty groups and their offsets.
    Delete(delete::Arguments),
    /// Delete a group's offsets for topics that it does not subscribe to.
    DeleteOffsets(delete_offsets::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(it) => list::run(&it),
        Command::Describe(it) => run_with_client(&it.target, |cluster| describe::run(cluster, &it)),
        Command::Members(it) => run_with_client(&it.target, |cluster| members::run(cluster, &it)),
        Command::Lag(it) => run_with_client(&it.target, |cluster| lag::run(cluster, &it)),
        Command::ResetOffsets(it) => reset::run(&it),
        Command::Delete(it) => run_with_client(&it.target, |cluster| delete::run(cluster, &it)),
        Command::DeleteOffsets(it) => {
            run_with_client(&it.target, |cluster| delete_offsets::run(cluster, &it))
        }
    }
}
