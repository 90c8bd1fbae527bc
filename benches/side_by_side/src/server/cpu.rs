//! CPU time of a process and of its JIT compiler threads, with a resolution of nanoseconds.

use std::fs;
use std::io;

use anyhow::{Context, Result};

/// Returns the user and system CPU time of a process, including that of threads that have exited.
pub fn process_seconds(pid: u32) -> Result<f64> {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: the function writes only to `clock`, which is valid and initialized.
    #[expect(unsafe_code, reason = "rustix cannot read the CPU clock of another process")]
    let error = match unsafe { libc::clock_getcpuclockid(libc::pid_t::try_from(pid)?, &raw mut clock) } {
        // SAFETY: the function writes only to `time`, which is valid and initialized.
        0 if unsafe { libc::clock_gettime(clock, &raw mut time) } == 0 => {
            return Ok(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9);
        }
        0 => io::Error::last_os_error(),
        code => io::Error::from_raw_os_error(code),
    };
    Err(error).with_context(|| format!("cannot read the CPU clock of process {pid}"))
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

#[cfg(test)]
mod tests {
    use super::{compiler_seconds, own_cpu_seconds, process_seconds};

    #[test]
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
