//! Runs many short client operations, such as connecting, with a small fixed concurrency.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::server::BenchCluster;

/// Number of concurrent clients.
const CONCURRENCY: usize = 4;

/// The measured rate and cost.
pub struct ChurnResult {
    /// Operations per second.
    pub per_second: f64,
    /// Server CPU time per operation, in microseconds.
    pub cpu_micros: f64,
}

/// Repeats `operation` for `duration`.
pub fn drive(
    cluster: &BenchCluster<'_>,
    duration: Duration,
    operation: impl Fn() -> Result<()> + Sync,
) -> Result<ChurnResult> {
    let cpu_before = cluster.cpu_seconds()?;
    let start_time = Instant::now();
    let client = || -> Result<u64> {
        let mut count = 0;
        while count == 0 || start_time.elapsed() < duration {
            operation()?;
            count += 1;
        }
        Ok(count)
    };
    let count: u64 = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..CONCURRENCY).map(|_| scope.spawn(client)).collect();
        threads.into_iter().map(|thread| thread.join().expect("a client does not panic")).sum::<Result<_>>()
    })?;
    let cpu_seconds = cluster.cpu_seconds()? - cpu_before;
    Ok(ChurnResult {
        per_second: count as f64 / start_time.elapsed().as_secs_f64(),
        cpu_micros: cpu_seconds * 1e6 / count as f64,
    })
}
