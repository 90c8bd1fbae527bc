//! `kastle perf consume TOPIC`: measures read throughput, including checksums and decompression.

use clap::Args;
use client::ClusterClient;
use client::fetch::Fetcher;
use client::offsets::{self, EARLIEST, LATEST, Offsets};
use tokio::time::Instant;

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_note};
use crate::interrupt::Interrupt;
use crate::perf::report::{self, LimitArguments, LiveDisplay, Measurements};

#[derive(Args)]
#[command(after_help = "The command stops at the current end of the topic at the latest.")]
pub struct Arguments {
    /// Topic to read.
    topic: String,
    #[command(flatten)]
    limits: LimitArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let Arguments { topic, limits, target } = arguments;
    cluster.partitions(topic, false).await?;
    let mut fetcher = Fetcher::for_topic(&mut cluster, topic, EARLIEST).await?;
    let ends =
        offsets::list(&mut cluster, fetcher.positions().map(|(id, _)| id.clone()), LATEST, false).await?;
    let available = fetcher.retain_before(&ends);
    if available == 0 {
        return Err(Failure::rejected(format!(
            "cannot measure {topic}: it is empty; fill it with `kastle perf produce {topic}`"
        )));
    }
    let (interrupt, mut measured) = (Interrupt::listen()?, Measurements::default());
    let records = limits.records.unwrap_or(u64::MAX);
    let reading = async {
        let (display, start) =
            (LiveDisplay::start("consuming", Some(records.min(available)), None), Instant::now());
        let has_time = || limits.duration.is_none_or(|duration| start.elapsed() < duration);
        while !fetcher.is_empty() && measured.records < records && has_time() && !interrupt.has_occurred() {
            read(&mut cluster, &mut fetcher, (&ends, records), &mut measured).await?;
            display.update(&measured);
        }
        Ok(())
    };
    interrupt.run(Box::pin(reading)).await?;
    if limits.records.is_some() && fetcher.is_empty() && measured.records < records {
        print_note(format_args!("{topic} has only {} of the {records} records", measured.records));
    }
    report::print(topic, target.json, &[("fetch", "latencyMs", &measured)])
}

/// Measures one response, up to the end offsets and the number of records.
async fn read(
    cluster: &mut ClusterClient,
    fetcher: &mut Fetcher,
    (ends, records): (&Offsets, u64),
    measured: &mut Measurements,
) -> CommandResult {
    let fetched = fetcher.poll(cluster).await?;
    if !fetched.partitions.is_empty() {
        let now = Instant::now();
        measured.add_latency(now - fetched.latency, now, 1);
    }
    fetcher.advance(&fetched, ends, |record| {
        let is_wanted = measured.records < records;
        if is_wanted {
            measured.records += 1;
            measured.bytes +=
                (record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len)) as u64;
        }
        is_wanted
    })?;
    measured.extend_to(Instant::now());
    for partition_id in &fetched.out_of_range {
        print_note(format_args!("skipping the rest of {partition_id}: its next records were deleted"));
    }
    fetcher.retain(|partition_id| !fetched.out_of_range.contains(partition_id));
    fetcher.retain_before(ends);
    Ok(())
}
