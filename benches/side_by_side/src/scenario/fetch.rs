//! Fetching stored data, from the page cache, and from disk if the cache can be dropped.

use anyhow::Result;

use crate::load::fetch::{FetchConnection, drive};
use crate::load::produce::RunTotals;
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, fill, warm_up};
use crate::server::{BenchCluster, files};

const TOPIC: &str = "stored";
const PARTITIONS: i32 = 2;
/// 512 MiB of 64 KiB batches in each partition.
const BATCHES_EACH: u64 = 8_192;

/// Returns the hot and the cold scenario.
pub fn scenarios() -> Vec<Scenario> {
    let description = "one node, two consumers, 1 MiB per fetch, from the page cache";
    vec![
        Scenario { has_floor: true, has_nisshi: true, ..Scenario::shared("fetch-hot", description, 1, hot) },
        Scenario {
            has_floor: true,
            ..Scenario::shared("fetch-cold", "the same with an empty page cache", 1, cold)
        },
    ]
}

/// Creates and fills the topic, and returns a consumer for each partition.
pub fn fill_topic(cluster: &BenchCluster<'_>, scale: &Scale) -> Result<Vec<FetchConnection>> {
    let connections = fill::topic(cluster, TOPIC, PARTITIONS, &[], scale.scaled(BATCHES_EACH), scale)?;
    // Writeback would slow down the measurement.
    rustix::fs::sync();
    Ok(connections)
}

/// Warms up, measures repeated passes over the topic, and deletes it.
pub fn fetch_repeatedly(
    cluster: &mut BenchCluster<'_>,
    connections: &[FetchConnection],
    scale: &Scale,
) -> Result<Vec<Measurement>> {
    warm_up_with(cluster, connections, scale)?;
    let totals = drive(cluster, connections, u64::MAX, scale.min_duration())?;
    cluster.delete_topic(TOPIC)?;
    Ok(metrics(&totals))
}

/// Returns the throughput and its CPU cost.
pub fn metrics(totals: &RunTotals) -> Vec<Measurement> {
    vec![
        Measurement::new("MB/s", totals.bytes as f64 / 1e6 / totals.seconds),
        Measurement::new("CPU-s per GB", totals.cpu_seconds_per_gigabyte()),
    ]
}

fn hot(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let connections = fill_topic(cluster, scale)?;
    fetch_repeatedly(cluster, &connections, scale)
}

fn cold(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let connections = fill_topic(cluster, scale)?;
    warm_up_with(cluster, &connections, scale)?;
    let before = cluster.disk_read_bytes();
    let mut totals = RunTotals::default();
    // One pass can take less than a second.
    while totals.seconds < scale.min_duration().as_secs_f64() {
        files::evict(&files::segments(&cluster.nodes[0].data, TOPIC))?;
        totals += drive(cluster, &connections, connections[0].stored_bytes(), 3 * scale.limit())?;
    }
    let share = (cluster.disk_read_bytes() - before) as f64 / totals.bytes as f64;
    cluster.delete_topic(TOPIC)?;
    if share < 0.5 {
        eprintln!(
            "    the page cache could not be dropped: only {:.0} % came from disk, so this is not a cold read",
            share * 100.0
        );
    }
    let mut metrics = metrics(&totals);
    metrics.push(Measurement::note("% read from disk", share * 100.0));
    Ok(metrics)
}

fn warm_up_with(
    cluster: &mut BenchCluster<'_>,
    connections: &[FetchConnection],
    scale: &Scale,
) -> Result<()> {
    warm_up::until_steady(cluster, scale, |cluster, window| {
        Ok(drive(cluster, connections, u64::MAX, window)?.requests_per_second())
    })
    .map(drop)
}
