//! `kastle perf`: measures the throughput and latency of a cluster.
//!
//! The commands join no group. Unless a topic is named, they write to a temporary one.

mod consume;
mod latency;
mod load;
mod produce;
mod report;
mod topic;

use clap::Subcommand;

use crate::connection::run_with_client;
use crate::failure::CommandResult;

#[derive(Subcommand)]
pub enum Command {
    /// Write generated records, and measure the throughput and the time until they are acknowledged.
    Produce(produce::Arguments),
    /// Read a topic from its beginning, and measure the throughput and the time of each fetch.
    Consume(consume::Arguments),
    /// Write records at a fixed rate, and measure the time until a consumer receives them.
    Latency(latency::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Produce(it) => produce::run(&it),
        Command::Consume(it) => run_with_client(&it.target, |cluster| consume::run(cluster, &it)),
        Command::Latency(it) => latency::run(&it),
    }
}
