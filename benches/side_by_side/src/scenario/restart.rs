//! Restart of a node with 1,000 partitions and 1 GiB of records, after a clean shutdown or a kill.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::load::frames::{BatchSize, EncodedBatch, ProduceFrame};
use crate::load::produce::{ProduceConnection, RunBounds, drive};
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, create_many, first_acknowledged};
use crate::server::BenchCluster;

const PARTITIONS: u64 = 1_000;
const TOPIC: &str = "work";
const BATCHES: u64 = 16_384;
const FILL_TIMEOUT: Duration = Duration::from_secs(120);
const START_TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the clean and the unclean scenario.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, is_clean| {
        Scenario::exclusive(name, description, 1, move |cluster, scale| run(cluster, scale, is_clean))
    };
    vec![
        scenario("restart-clean", "one node, 1,000 partitions and 1 GiB: restart after SIGTERM", true),
        scenario("restart-unclean", "the same after kill -9", false),
    ]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, is_clean: bool) -> Result<Vec<Measurement>> {
    create_many(cluster, usize::try_from(scale.scaled(PARTITIONS))?)?;
    let port = cluster.create_topic(TOPIC, 1, &[])?[0];
    let batch = EncodedBatch::new(BatchSize::Bytes(64 << 10), scale.value_bytes)?;
    let connection = ProduceConnection { port, frames: vec![ProduceFrame::new(TOPIC, &[0], &batch, 1)?] };
    drive(
        cluster,
        &[connection],
        RunBounds { requests: scale.scaled(BATCHES), limit: FILL_TIMEOUT, ..RunBounds::default() },
    )?;
    let mut metrics = Vec::new();
    let mut record = |figure, elapsed: Duration| {
        metrics.push(Measurement::new(figure, elapsed.as_secs_f64() * 1e3));
    };
    if is_clean {
        let start_time = Instant::now();
        cluster.node(1)?.stop()?;
        record("ms to shut down", start_time.elapsed());
    } else {
        cluster.node(1)?.kill()?;
    }
    cluster.spawn(1)?;
    record("ms to the first record", first_acknowledged(port, TOPIC, 0, START_TIMEOUT)?);
    Ok(metrics)
}
