//! Writes the data that a scenario reads later.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::load::fetch::FetchConnection;
use crate::load::frames::{BatchSize, EncodedBatch, FETCH_BYTES, ProduceFrame};
use crate::load::produce::{ProduceConnection, RunBounds, drive};
use crate::scenario::Scale;
use crate::server::BenchCluster;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Creates a topic with `batches` identical 64 KiB batches in each partition. Returns a consumer for each.
pub fn topic(
    cluster: &BenchCluster<'_>,
    name: &str,
    partitions: i32,
    configs: &[(&'static str, &'static str)],
    batches: u64,
    scale: &Scale,
) -> Result<Vec<FetchConnection>> {
    let batch = EncodedBatch::new(BatchSize::Bytes(64 << 10), scale.value_bytes)?;
    let (batch_bytes, batch_records) = (batch.bytes.len() as u64, batch.records);
    let fill_partition = |(index, port)| {
        append(cluster, port, vec![ProduceFrame::new(name, &[index], &batch, 1)?], batches)?;
        Ok(FetchConnection {
            port,
            name: name.to_owned(),
            indexes: index..index + 1,
            partition_bytes: FETCH_BYTES,
            is_random: false,
            batch_bytes,
            batch_records,
            batches,
        })
    };
    (0..).zip(cluster.create_topic(name, partitions, configs)?).map(fill_partition).collect()
}

/// Sends `frames` round-robin, `requests` in total. Returns the size of their batches.
pub fn append(
    cluster: &BenchCluster<'_>,
    port: u16,
    frames: Vec<ProduceFrame>,
    requests: u64,
) -> Result<u64> {
    let bounds = RunBounds { requests, limit: TIMEOUT, ..RunBounds::default() };
    let totals = drive(cluster, &[ProduceConnection { port, frames }], bounds)?;
    ensure!(totals.requests == requests, "cannot write {requests} batches within {TIMEOUT:?}");
    Ok(totals.bytes)
}
