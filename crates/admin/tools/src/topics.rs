//! `kastle topics`: creates, describes, alters, deletes and restores topics.

mod alter;
mod assignment;
mod create;
mod delete;
mod describe;
pub(crate) mod filter;
mod list;
mod offsets;
mod replicate;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::{CommandResult, Failure};
use crate::{trash, units};

#[derive(Subcommand)]
pub enum Command {
    /// Create topics.
    Create(create::Arguments),
    /// List topics, or those with a partition in any of the selected states.
    List(list::Arguments),
    /// Show the partitions, leaders, replicas, ISR and configs of topics.
    Describe(describe::Arguments),
    /// Show each partition's start and end offsets, and the ranges in local and remote storage.
    Offsets(offsets::Arguments),
    /// Add partitions to a topic or change its configs.
    Alter(alter::Arguments),
    /// Change the replication factor of topics.
    Replicate(replicate::Arguments),
    /// Delete topics. They stay in the trash, for a day by default, unless --purge is given.
    Delete(delete::Arguments),
    /// Restore a deleted topic from the trash, with its records, configs and committed offsets.
    Restore(trash::restore::TopicArguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Create(it) => create::run(&it),
        Command::List(it) => run_with_client(&it.target, |cluster| list::run(cluster, &it)),
        Command::Describe(it) => run_with_client(&it.target, |cluster| describe::run(cluster, &it)),
        Command::Offsets(it) => run_with_client(&it.target, |cluster| offsets::run(cluster, &it)),
        Command::Alter(it) => alter::run(&it),
        Command::Replicate(it) => replicate::run(&it),
        Command::Delete(it) => run_with_client(&it.target, |cluster| delete::run(cluster, &it)),
        Command::Restore(it) => {
            run_with_client(&it.target, |cluster| trash::restore::run_topic(cluster, &it))
        }
    }
}

/// Splits `KEY=VALUE`, and converts a duration or size in the value.
fn split_config<'a>(flag: &str, text: &'a str) -> CommandResult<(&'a str, String)> {
    let pair = text.split_once('=').map(|(key, value)| (key.trim(), value));
    let (key, value) =
        pair.ok_or_else(|| Failure::usage(format!("invalid {flag} {text}: expected KEY=VALUE")))?;
    Ok((key, units::config_value(key, value)?))
}
