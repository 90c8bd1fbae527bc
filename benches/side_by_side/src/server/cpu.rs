//! CPU time of a process and of its JIT compiler threads, with a resolution of nanoseconds.

use std::fs;

use anyhow::{Context, Result};

/// Returns the user and system CPU time of a process, including that of threads that have exited.
pub fn process_seconds(pid: u32) -> Result<f64> {
    crate::os::cpu_seconds(pid.try_into()?)
        .with_context(|| format!("cannot read the CPU clock of process {pid}"))
}

/// Returns the CPU time of a JVM's JIT compiler threads, or 0 for any other process.
pub fn compiler_seconds(pid: u32) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let nanos = threads.filter_map(|thread| {
        let read = |file| fs::read_to_string(thread.path().join(file)).ok();
        // The kernel truncates the names "C1 CompilerThread0" and "C2 CompilerThread0".
        read("comm").filter(|name| name.contains(" CompilerThre"))?;
        read("schedstat")?.split(' ').next()?.parse::<u64>().ok()
    });
    nanos.sum::<u64>() as f64 / 1e9
}

/// Returns the CPU time of this program, to show that the load generator is not the bottleneck.
pub fn own_cpu_seconds() -> Result<f64> {
    process_seconds(std::process::id())
}

/// Returns the time for which the hypervisor has withheld the CPUs, as the average of one CPU.
pub fn stolen_seconds() -> Result<f64> {
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks: f64 = stat.split_whitespace().nth(8).context("no steal time in /proc/stat")?.parse()?;
    let cpus = stat.lines().skip(1).take_while(|line| line.starts_with("cpu")).count();
    Ok(ticks / rustix::param::clock_ticks_per_second() as f64 / cpus as f64)
}

#[cfg(test)]
mod tests {
    use super::{compiler_seconds, own_cpu_seconds, process_seconds};

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn only_an_existing_process_has_cpu_time() {
        assert!(own_cpu_seconds().expect("this process exists") > 0.0);
        // Linux has at most 2^22 process IDs.
        assert!(process_seconds(1 << 23).is_err());
    }

    #[test]
    fn a_native_process_has_no_compiler_time() {
        assert_eq!(compiler_seconds(std::process::id()), 0.0);
    }
}
