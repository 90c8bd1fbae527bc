//! Tests of a node's real threads, which the simulation does not have.

mod stalls;
mod stress;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Time limit for a stall to be reported, and for a change on a busy cluster.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls `probe` until it succeeds.
fn until<T>(mut probe: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match probe() {
            Err(_) if start.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(200)),
            outcome => return outcome.context("timed out"),
        }
    }
}
