//! Warm-up: runs a scenario's own workload in windows until the server is steady.
//!
//! A JVM's throughput has plateaus while its JIT compiler works through a queue of methods, so a flat
//! throughput is not enough: the compiler threads must also be nearly idle.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::scenario::Scale;
use crate::server::{BenchCluster, WarmUpOutcome};

const WINDOW: Duration = Duration::from_secs(1);
const WINDOW_SHORT: Duration = Duration::from_millis(250);
/// Minimum number of windows in each of the two periods that are compared.
const PERIOD_WINDOWS_MIN: usize = 2;
/// Limit on the rise of throughput from one period to the next.
const RISE_MAX: f64 = 0.03;
/// Limit on its fall. It is wider, because a fall is noise from the machine and not a sign of a cold server.
const FALL_MAX: f64 = 0.10;
/// Limit on the CPU use of all JIT compiler threads, in cores, over the last `COMPILER_WINDOWS`.
const COMPILER_CORES_MAX: f64 = 0.05;
const COMPILER_WINDOWS: usize = 3;

/// The observations of one window.
#[derive(Clone, Copy, Debug)]
struct WarmUpWindow {
    per_second: f64,
    compiler_cores: f64,
}

/// Calls `run` until the server is steady or the time limit is reached, and records the outcome in `cluster`.
///
/// `run` applies the load for the given time and returns its throughput. The last throughput is returned.
pub fn until_steady(
    cluster: &mut BenchCluster<'_>,
    scale: &Scale,
    mut run: impl FnMut(&mut BenchCluster<'_>, Duration) -> Result<f64>,
) -> Result<f64> {
    let (start_time, compiler_at_start) = (Instant::now(), cluster.compiler_cpu_seconds());
    let mut windows = Vec::new();
    loop {
        let (compiler_before, window_start) = (cluster.compiler_cpu_seconds(), Instant::now());
        let per_second = run(cluster, if scale.short { WINDOW_SHORT } else { WINDOW })?;
        let compiler_seconds = (cluster.compiler_cpu_seconds() - compiler_before).max(0.0);
        let compiler_cores = compiler_seconds / window_start.elapsed().as_secs_f64();
        windows.push(WarmUpWindow { per_second, compiler_cores });
        let (is_steady, elapsed) = (is_steady(&windows), start_time.elapsed());
        if is_steady || elapsed >= scale.warm_up_max {
            eprintln!(
                "    warm-up: {} after {elapsed:.0?}, from {:.0} to {per_second:.0} per second, {:.1} CPU-s of \
                 JIT compilation",
                if is_steady { "steady" } else { "NOT steady" },
                windows[0].per_second,
                (cluster.compiler_cpu_seconds() - compiler_at_start).max(0.0),
            );
            cluster.warm_ups.push(WarmUpOutcome { seconds: elapsed.as_secs_f64(), is_steady });
            return Ok(per_second);
        }
    }
}

/// Compares the last quarter of the windows with the quarter before it. The periods grow with the warm-up, so
/// that they reveal a slow rise and average out noise.
fn is_steady(windows: &[WarmUpWindow]) -> bool {
    let period = (windows.len() / 4).max(PERIOD_WINDOWS_MIN);
    if windows.len() < 2 * period {
        return false;
    }
    let latest = || windows.iter().rev();
    let total = |skipped| latest().skip(skipped).take(period).map(|window| window.per_second).sum::<f64>();
    let change = total(0) / total(period) - 1.0;
    let compiler: f64 = latest().take(COMPILER_WINDOWS).map(|window| window.compiler_cores).sum();
    (-FALL_MAX..=RISE_MAX).contains(&change) && compiler / COMPILER_WINDOWS as f64 <= COMPILER_CORES_MAX
}

#[cfg(test)]
mod tests {
    use super::{WarmUpWindow, is_steady};

    fn check(rates: &[f64], compiler_cores: f64, expected: bool) {
        let windows: Vec<_> =
            rates.iter().map(|&per_second| WarmUpWindow { per_second, compiler_cores }).collect();
        assert_eq!(is_steady(&windows), expected, "{rates:?}");
    }

    #[test]
    fn a_flat_throughput_is_steady_after_four_windows() {
        check(&[100.0; 3], 0.0, false);
        check(&[100.0, 104.0, 97.0, 103.0], 0.0, true);
        check(&[10.0, 50.0, 100.0, 101.0, 99.0, 100.0], 0.01, true);
    }

    #[test]
    fn a_rising_collapsing_or_zero_throughput_is_not_steady() {
        check(&[100.0, 103.0, 106.0, 109.0], 0.0, false);
        check(&[100.0, 100.0, 100.0, 50.0], 0.0, false);
        check(&[0.0; 4], 0.0, false);
    }

    #[test]
    fn a_slow_rise_is_detected_in_a_long_warm_up() {
        let rates: Vec<f64> = (100..140).map(f64::from).collect();
        check(&rates, 0.0, false);
    }

    #[test]
    fn a_plateau_is_not_steady_while_the_compiler_is_busy() {
        check(&[100.0; 8], 0.4, false);
    }
}
