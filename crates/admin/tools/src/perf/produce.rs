//! `kastle perf produce [TOPIC]`: measures write throughput and acknowledgement latency.

use clap::Args;
use client::ClusterClient;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::interrupt::Interrupt;
use crate::perf::load::{self, Load, Producers};
use crate::perf::report::{self, DISPLAY_INTERVAL, LimitArguments, LiveDisplay};
use crate::perf::topic::{TopicArguments, with_topic};
use crate::produce::options::SenderArguments;

/// The amount of data and the number of records that limit a run without `--records` and `--duration`.
const DEFAULT_BYTES: u64 = 500_000_000;
const DEFAULT_RECORDS_MAX: u64 = 1_000_000;

#[derive(Args)]
#[command(
    after_help = "Without --records and --duration, the command stops after 500 MB or 1,000,000 records."
)]
pub struct Arguments {
    #[command(flatten)]
    topic: TopicArguments,
    #[command(flatten)]
    limits: LimitArguments,
    /// Records per second. By default, as many as the cluster accepts.
    #[arg(long, alias = "throughput", allow_hyphen_values = true, value_parser = load::parse_rate)]
    rate: Option<f64>,
    /// Size of a record's value.
    #[arg(long, short = 's', alias = "size", value_name = "SIZE", default_value = "1kB", value_parser = load::parse_size)]
    record_size: usize,
    /// Largest size of a batch, before compression.
    #[arg(long, value_name = "SIZE", default_value = "256KiB", value_parser = load::parse_size)]
    batch_size: usize,
    /// Number of producers, each with its own thread and connections.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    producers: u64,
    #[command(flatten)]
    sender: SenderArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let mut limits = arguments.limits;
    if limits.duration.is_none() {
        limits
            .records
            .get_or_insert((DEFAULT_BYTES / arguments.record_size.max(1) as u64).min(DEFAULT_RECORDS_MAX));
    }
    let load = Load {
        limits,
        rate: arguments.rate.filter(|rate| *rate > 0.0),
        record_bytes: arguments.record_size,
        batch_bytes: arguments.batch_size,
        sender: arguments.sender.options(),
        marker: None,
    };
    run_with_client(&arguments.target, async |mut cluster| {
        let measure =
            async |cluster: &mut ClusterClient, topic: &str| measure(cluster, topic, load, arguments).await;
        with_topic(&mut cluster, &arguments.topic, &load.describe(), arguments.target.json, measure).await
    })
}

async fn measure(
    cluster: &mut ClusterClient,
    topic: &str,
    load: Load,
    arguments: &Arguments,
) -> CommandResult {
    let interrupt = Interrupt::listen()?;
    let leaders = cluster.partitions(topic, false).await?;
    let mut producers = Producers::start(cluster, (topic, &leaders), load, arguments.producers, &interrupt);
    let waiting = async {
        let display = LiveDisplay::start("producing", load.expected_records(), load.limits.duration);
        while !producers.have_finished().await? {
            tokio::time::sleep(DISPLAY_INTERVAL).await;
            display.update(&producers.measured());
        }
        Ok(())
    };
    interrupt.run(Box::pin(waiting)).await?;
    let measured = producers.measured();
    load.note_missed_rate(&measured);
    report::print(topic, arguments.target.json, &[("produce", "latencyMs", &measured)])
}
