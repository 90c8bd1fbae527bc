//! Reads the resource usage of processes from `/proc`.

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result};

/// The unit of the CPU times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The usage so far.
pub struct Usage {
    pub time: Instant,
    /// The CPU seconds of all processes.
    pub cpu: f64,
    /// The sum of their peak resident bytes.
    pub peak_memory: f64,
    /// The bytes that the first process has written.
    pub written: f64,
}

impl Usage {
    pub fn of(processes: &[u32]) -> Result<Self> {
        let written = field(processes[0], "io", "wchar:")?;
        let mut usage = Self { time: Instant::now(), cpu: 0.0, peak_memory: 0.0, written };
        for &process in processes {
            let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
            for ticks in stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2) {
                usage.cpu += ticks.parse::<f64>()? / TICKS_PER_SECOND;
            }
            usage.peak_memory += 1024.0 * field(process, "status", "VmHWM:")?;
        }
        Ok(usage)
    }
}

fn field(process: u32, file: &str, name: &str) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{process}/{file}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(value.with_context(|| format!("{file} has no {name}"))?.parse()?)
}
