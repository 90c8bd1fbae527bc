//! Cold reads of many lagging partitions, by a node whose memory limit is a tenth of their size.
//!
//! Kafka does not run here, because its heap alone exceeds the limit.

use anyhow::{Result, ensure};
use needs::wait::{Wait, eventually};

use crate::load::fetch::{FetchConnection, drive};
use crate::load::frames::FETCH_BYTES;
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, fetch, fill};
use crate::server::{BenchCluster, files, total_end_offset};

const TOPIC: &str = "lagging";
const PARTITIONS: i32 = 200;
/// Partitions of each consumer. With 1 MiB each, they fill a response of 50 MiB.
const PARTITIONS_EACH: i32 = 50;
/// 10 MiB of 64 KiB batches in each partition. A short run has as many, or one fetch would read a whole partition.
const BATCHES_EACH: u64 = 160;
const SMALL_FETCH_BYTES: i32 = 64 << 10;

/// Returns the scenarios with both fetch sizes, in order and at random offsets.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, partition_bytes, is_random| Scenario {
        has_kafka: false,
        ..Scenario::exclusive(name, description, 1, move |cluster, scale| {
            run(cluster, scale, partition_bytes, is_random)
        })
    };
    vec![
        scenario(
            "cold-scattered",
            "one node with memory for a tenth of 2 GB, 200 partitions, 1 MiB per partition and fetch (not Kafka)",
            FETCH_BYTES,
            false,
        ),
        scenario("cold-scattered-64k", "the same with 64 KiB", SMALL_FETCH_BYTES, false),
        scenario("cold-random", "cold-scattered with a random offset in each fetch", FETCH_BYTES, true),
        scenario("cold-random-64k", "the same with 64 KiB", SMALL_FETCH_BYTES, true),
    ]
}

fn run(
    cluster: &mut BenchCluster<'_>,
    scale: &Scale,
    partition_bytes: i32,
    is_random: bool,
) -> Result<Vec<Measurement>> {
    let partitions = fill::topic(cluster, TOPIC, PARTITIONS, &[], BATCHES_EACH, scale)?;
    let consumer = |first: &FetchConnection| FetchConnection {
        indexes: first.indexes.start..first.indexes.start + PARTITIONS_EACH,
        partition_bytes,
        is_random,
        ..first.clone()
    };
    let consumers: Vec<_> = partitions.iter().step_by(PARTITIONS_EACH as usize).map(consumer).collect();
    cluster.restart_limited(1, partitions.iter().map(FetchConnection::stored_bytes).sum::<u64>() / 10)?;
    let mut client = cluster.client()?;
    eventually(Wait::secs(60).every_ms(5), || total_end_offset(&mut client, TOPIC, PARTITIONS))?;
    files::evict(&files::topic_files(&cluster.nodes[0].data, TOPIC))?;
    let before = cluster.disk_read_bytes();
    let totals = drive(cluster, &consumers, consumers[0].stored_bytes(), 2 * scale.limit());
    // The exit of a node that exceeded its limit explains more than the closed connection.
    cluster.node(1)?.process()?.check()?;
    let totals = totals?;
    let ratio = (cluster.disk_read_bytes() - before) as f64 / totals.bytes as f64;
    ensure!(
        ratio > 0.5,
        "only {ratio:.2} of the data was read from disk; use --dir on a disk-backed file system"
    );
    let mut metrics = fetch::metrics(&totals);
    metrics.push(Measurement::new("bytes read from disk / sent", ratio));
    Ok(metrics)
}
