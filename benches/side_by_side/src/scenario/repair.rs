//! The cost of one repair: of a flipped bit, and of a truncated segment. The file is compared with its original afterwards.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use model::Uuid;
use needs::wait::{Wait, block_on, eventually, require, unmet};
use private_rpc::operations::VerifyReplicas;

use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, fill};
use crate::server::{BenchCluster, files};

const TOPIC: &str = "repaired";
/// Batches of 64 KiB, for two closed segments and the active one.
const BATCHES: u64 = 2_800;
const WAIT: Wait = Wait::secs(120).every_ms(10).fail_fast();

/// Damages a file with these contents.
type Fault = fn(&File, &[u8]) -> std::io::Result<()>;

/// Returns one scenario for each fault.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, fault: Fault| Scenario {
        has_kafka: false,
        has_baseline: false,
        ..Scenario::exclusive(name, description, 3, move |cluster, scale| run(cluster, scale, fault))
    };
    vec![
        scenario("repair-bit", "three nodes, repair a flipped bit in a segment of 64 MiB", |file, bytes| {
            let position = bytes.len() / 2 + 1_000;
            file.write_all_at(&[bytes[position] ^ 1], position as u64)
        }),
        scenario("repair-half", "the same for a segment that has lost its second half", |file, bytes| {
            file.set_len(bytes.len() as u64 / 2)
        }),
    ]
}

fn run(cluster: &BenchCluster<'_>, scale: &Scale, fault: Fault) -> Result<Vec<Measurement>> {
    let setting = ("segment.bytes", if scale.short { "8388608" } else { "67108864" });
    let stored = fill::topic(cluster, TOPIC, 1, &[setting], scale.scaled(BATCHES), scale)?[0].stored_bytes();
    eventually(WAIT, || {
        let mut sizes = cluster.nodes.iter().map(|it| files::total_bytes(&files::segments(&it.data, TOPIC)));
        require(sizes.all(|it| it >= stored), "the followers have all records")
    })?;
    let path = files::segments(&cluster.nodes[0].data, TOPIC).into_iter().min().context("no segment")?;
    let (original, file) = (fs::read(&path)?, File::options().write(true).open(&path)?);
    fault(&file, &original)?;
    file.sync_all()?;

    let start_time = Instant::now();
    // The first step includes the first segment.
    let request = VerifyReplicas { topic_id: Uuid::ZERO, cursor: None };
    let errors = block_on(cluster.client()?.invoke(request))?.result?.errors;
    ensure!(errors.is_empty(), "cannot verify the log: {errors:?}");
    let fetched = eventually(WAIT, || fetched_bytes(&cluster.nodes[0].log))?;
    let seconds = start_time.elapsed().as_secs_f64();
    ensure!(fs::read(&path)? == original, "{} differs after the repair", path.display());
    Ok(vec![
        Measurement::new("KiB fetched from other replicas", fetched as f64 / 1024.0),
        Measurement::note("KiB in the rewritten segment", original.len() as f64 / 1024.0),
        Measurement::new("s to verify and repair", seconds),
    ])
}

/// Returns the bytes that a node has logged for its first repair.
fn fetched_bytes(log: &Path) -> Result<u64> {
    let log = fs::read_to_string(log)?;
    let line =
        log.split_inclusive('\n').find(|it| it.contains("repaired a damaged segment") && it.ends_with('\n'));
    let line = line.ok_or_else(|| unmet("the segment is repaired"))?;
    let bytes = line.split_whitespace().find_map(|it| it.strip_prefix("bytes="));
    Ok(bytes.with_context(|| format!("no size in: {line}"))?.parse()?)
}
