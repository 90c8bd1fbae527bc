//! `kastle perf latency [TOPIC]`: measures the time from a record's due time until a consumer receives it.
//!
//! The producer and the consumer run in one process, so both times come from one monotonic clock. Records of other
//! producers are ignored.

use clap::Args;
use client::fetch::Fetcher;
use client::offsets::{LATEST, Offsets};
use client::{ClusterClient, RETRY_TIMEOUT};
use node_setup::format::random_id;
use tokio::time::Instant;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::interrupt::Interrupt;
use crate::perf::load::{self, Load, Marker, Producers};
use crate::perf::report::{self, DISPLAY_INTERVAL, LimitArguments, LiveDisplay, Measurements};
use crate::perf::topic::{TopicArguments, with_topic};
use crate::produce::options::SenderArguments;

/// The number of records without `--records` and `--duration`.
const DEFAULT_RECORDS: u64 = 5_000;
const BATCH_BYTES: usize = 256 << 10;

#[derive(Args)]
#[command(after_help = "Without --records and --duration, the command stops after 5,000 records.")]
pub struct Arguments {
    #[command(flatten)]
    topic: TopicArguments,
    #[command(flatten)]
    limits: LimitArguments,
    /// Records per second.
    #[arg(long, alias = "throughput", default_value = "1000", value_parser = load::parse_rate)]
    rate: f64,
    /// Size of a record's value.
    #[arg(long, short = 's', alias = "size", value_name = "SIZE", default_value = "1kB", value_parser = load::parse_size)]
    record_size: usize,
    #[command(flatten)]
    sender: SenderArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    if arguments.rate <= 0.0 {
        return Err(Failure::usage(
            "invalid --rate: it must be above 0; for unlimited load, use `kastle perf produce`",
        ));
    }
    let mut limits = arguments.limits;
    if limits.duration.is_none() {
        limits.records.get_or_insert(DEFAULT_RECORDS);
    }
    let marker = Marker { run_id: *random_id().as_bytes(), origin: Instant::now() };
    let load = Load {
        limits,
        rate: Some(arguments.rate),
        record_bytes: arguments.record_size,
        batch_bytes: BATCH_BYTES,
        sender: arguments.sender.options(),
        marker: Some(marker),
    };
    run_with_client(&arguments.target, async |mut cluster| {
        let is_json = arguments.target.json;
        let measure = async |cluster: &mut ClusterClient, topic: &str| {
            measure(cluster, topic, (load, marker), is_json).await
        };
        with_topic(&mut cluster, &arguments.topic, &load.describe(), is_json, measure).await
    })
}

async fn measure(
    cluster: &mut ClusterClient,
    topic: &str,
    (load, marker): (Load, Marker),
    is_json: bool,
) -> CommandResult {
    let interrupt = Interrupt::listen()?;
    let leaders = cluster.partitions(topic, false).await?;
    let mut fetcher = Fetcher::for_topic(cluster, topic, LATEST).await?;
    // Opens the consumer's connections before the first record is due.
    fetcher.poll(cluster).await?;
    let mut producers = Producers::start(cluster, (topic, &leaders), load, 1, &interrupt);
    let mut received = Measurements::default();
    let receiving = async {
        let display = LiveDisplay::start("measuring", load.expected_records(), None);
        let (mut displayed_at, mut received_at) = (Instant::now(), Instant::now());
        loop {
            if producers.have_finished().await? {
                let missing = producers.measured().records.saturating_sub(received.records);
                if missing == 0 {
                    return Ok(());
                }
                if received_at.elapsed() >= RETRY_TIMEOUT {
                    let cause =
                        format!("{missing} records did not reach the consumer; see `kastle cluster check`");
                    return Err(Failure::rejected(format!("cannot measure the latency of {topic}: {cause}")));
                }
            } else {
                received_at = Instant::now();
            }
            if receive(cluster, &mut fetcher, marker, &mut received).await? {
                received_at = Instant::now();
            }
            if displayed_at.elapsed() >= DISPLAY_INTERVAL {
                display.update(&received);
                displayed_at = Instant::now();
            }
        }
    };
    interrupt.run(Box::pin(receiving)).await?;
    let produced = producers.measured();
    load.note_missed_rate(&produced);
    report::print(
        topic,
        is_json,
        &[("end-to-end", "latencyMs", &received), ("produce", "produceLatencyMs", &produced)],
    )
}

/// Measures the records of one response. Returns whether it had any of this run.
async fn receive(
    cluster: &mut ClusterClient,
    fetcher: &mut Fetcher,
    marker: Marker,
    received: &mut Measurements,
) -> CommandResult<bool> {
    let fetched = fetcher.poll(cluster).await?;
    let (now, before) = (Instant::now(), received.records);
    fetcher.advance(&fetched, &Offsets::new(), |record| {
        if let Some(due) = record.headers.into_iter().find_map(|header| marker.read(header.key, header.value))
        {
            received.records += 1;
            received.bytes += record.value.map_or(0, <[u8]>::len) as u64;
            received.add_latency(due, now, 1);
        }
        true
    })?;
    fetcher.retain(|partition_id| !fetched.out_of_range.contains(partition_id));
    Ok(received.records > before)
}
