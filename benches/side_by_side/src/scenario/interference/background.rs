//! The kinds of background work. Each is prepared without starting it, and verifies its own result.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::Destination;
use client::configs::{self, EntityType};
use needs::wait::block_on;

use crate::load::fetch;
use crate::load::frames::{EncodedBatch, ProduceFrame};
use crate::scenario::{Scale, fill};
use crate::server::{BenchCluster, files};

/// Numbers of 64 KiB batches.
const COLD_BATCHES: u64 = 49_152;
const COMPACTED_BATCHES: u64 = 16_384;
const UPLOADED_BATCHES: u64 = 32_768;
const SCRUBBED_BATCHES: u64 = 4_096;
/// In each run of this many batches, compaction retains the first `RETAINED_BATCHES`. So the cleaner rewrites
/// every segment.
const RUN_BATCHES: u64 = 32;
const RETAINED_BATCHES: u64 = 4;
const TIMEOUT: Duration = Duration::from_secs(80);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Work that is ready to start.
pub struct BackgroundWork {
    /// Size of the data that it processes.
    pub bytes: u64,
    /// Starts the work, and waits until its result is complete.
    pub run: RunWork,
}

type RunWork = Box<dyn Fn(&BenchCluster<'_>) -> Result<()> + Sync>;

/// Prepares a consumer that reads a partition that is not in the page cache.
pub fn cold_reader(cluster: &BenchCluster<'_>, name: &'static str, scale: &Scale) -> Result<BackgroundWork> {
    let connections = fill::topic(cluster, name, 1, &[], scale.scaled(COLD_BATCHES), scale)?;
    files::evict(&files::segments(&cluster.nodes[0].data, name))?;
    let bytes = connections[0].stored_bytes();
    let run = move |cluster: &BenchCluster<'_>| {
        let before = cluster.disk_read_bytes();
        fetch::drive(cluster, &connections, bytes, TIMEOUT)?;
        let from_disk = cluster.disk_read_bytes() - before;
        ensure!(
            from_disk >= bytes / 2,
            "only {from_disk} of {bytes} bytes were read from disk; use --dir on a disk-backed file system"
        );
        Ok(())
    };
    Ok(BackgroundWork { bytes, run: Box::new(run) })
}

/// Prepares a topic with duplicate keys, whose `cleanup.policy` is then changed to `compact`.
pub fn compaction(cluster: &BenchCluster<'_>, name: &'static str, scale: &Scale) -> Result<BackgroundWork> {
    let (segment_bytes, setting) = segment_bytes(scale);
    let port = cluster.create_topic(name, 1, &[setting])?[0];
    let frame = |number| ProduceFrame::new(name, &[0], &EncodedBatch::keyed(number, scale.value_bytes)?, 1);
    let duplicate = frame(0)?;
    let (mut retained, mut removed) = (0, 0);
    for run in 0..scale.scaled(COMPACTED_BATCHES) / RUN_BATCHES {
        let unique = (1..=RETAINED_BATCHES).map(|number| frame(run * RETAINED_BATCHES + number));
        retained += fill::append(cluster, port, unique.collect::<Result<_>>()?, RETAINED_BATCHES)?;
        removed += fill::append(cluster, port, vec![duplicate.clone()], RUN_BATCHES - RETAINED_BATCHES)?;
    }
    let run = move |cluster: &BenchCluster<'_>| {
        cluster.set_topic_config(name, "cleanup.policy", "compact")?;
        // The active segment is not compacted.
        let stored = || files::total_bytes(&files::segments(&cluster.nodes[0].data, name));
        await_result("compaction", || stored() <= retained + segment_bytes)
    };
    Ok(BackgroundWork { bytes: retained + removed, run: Box::new(run) })
}

/// Prepares a topic for which tiered storage is then enabled.
pub fn upload(cluster: &BenchCluster<'_>, name: &'static str, scale: &Scale) -> Result<BackgroundWork> {
    let (segment_bytes, setting) = segment_bytes(scale);
    let connections = fill::topic(cluster, name, 1, &[setting], scale.scaled(UPLOADED_BATCHES), scale)?;
    // The active segment is not uploaded.
    let bytes = connections[0].stored_bytes().saturating_sub(segment_bytes);
    let run = move |cluster: &BenchCluster<'_>| {
        let uploaded = || files::total_bytes(&files::files_under(&cluster.remote_dir()));
        let before = uploaded();
        cluster.set_topic_config(name, "remote.storage.enable", "true")?;
        await_result("the upload", || uploaded() >= before + bytes)
    };
    Ok(BackgroundWork { bytes, run: Box::new(run) })
}

/// Prepares a topic, and a scrub that runs until it has read as many bytes of the node's logs from disk.
pub fn scrub(cluster: &BenchCluster<'_>, name: &'static str, scale: &Scale) -> Result<BackgroundWork> {
    let connections = fill::topic(cluster, name, 1, &[], scale.scaled(SCRUBBED_BATCHES), scale)?;
    files::evict(&files::segments(&cluster.nodes[0].data, name))?;
    let bytes = connections[0].stored_bytes();
    let run = move |cluster: &BenchCluster<'_>| {
        let before = cluster.disk_read_bytes();
        set_scrub_interval(cluster, "1000")?;
        await_result("the scrub, which needs --dir on a disk,", || {
            cluster.disk_read_bytes() >= before + bytes
        })?;
        set_scrub_interval(cluster, "-1")
    };
    Ok(BackgroundWork { bytes, run: Box::new(run) })
}

fn set_scrub_interval(cluster: &BenchCluster<'_>, millis: &str) -> Result<()> {
    let (defaults, edits) =
        ((EntityType::BrokerDefaults, ""), [configs::change("log.scrub.interval.ms", Some(millis))]);
    Ok(block_on(configs::alter(
        &mut cluster.client()?,
        Destination::Any,
        defaults,
        &edits,
        false,
        "configure",
    ))?)
}

/// Returns the segment size, and its topic config.
fn segment_bytes(scale: &Scale) -> (u64, (&'static str, &'static str)) {
    if scale.short {
        (8 << 20, ("segment.bytes", "8388608"))
    } else {
        (64 << 20, ("segment.bytes", "67108864"))
    }
}

fn await_result(work: &str, is_complete: impl Fn() -> bool) -> Result<()> {
    let start_time = Instant::now();
    while !is_complete() {
        ensure!(start_time.elapsed() < TIMEOUT, "{work} did not finish within {TIMEOUT:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
