//! Inspects and schedules the threads of this process. Only Linux has these calls; elsewhere they do nothing.

use std::path::PathBuf;
use std::time::Duration;

use disk::os::is_portable;

/// The shortest and the longest time slice that Linux grants. A thread that wakes up preempts one with a longer slice.
const SLICE_MIN: Duration = Duration::from_micros(100);
const SLICE_MAX: Duration = Duration::from_millis(100);
/// It leaves a thread a quarter of a core that another thread wants. With less, a busy broker's disks would fill up.
const BACKGROUND_NICE: i32 = 5;

/// The reason why a thread makes no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitCause {
    /// It waits for a disk, or for memory.
    Io,
    /// It waits for a lock of this process.
    Lock,
    /// It computes, or waits for a CPU.
    Cpu,
    /// It waits for something else, or the system does not tell.
    Other,
}

/// Finds out what one thread is waiting for. Holds its directory in `/proc`.
pub(crate) struct ThreadProbe(Option<PathBuf>);

impl WaitCause {
    pub(crate) const ALL: [Self; 4] = [Self::Io, Self::Lock, Self::Cpu, Self::Other];

    /// Returns the name in metrics and logs.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Io => "io",
            Self::Lock => "lock",
            Self::Cpu => "cpu",
            Self::Other => "other",
        }
    }
}

impl ThreadProbe {
    /// Returns a probe for the calling thread.
    pub(crate) fn current() -> Self {
        Self(std::fs::canonicalize("/proc/thread-self").ok().filter(|_| !is_portable()))
    }

    /// Returns the cause of the thread's current wait, and the kernel function in which it waits, which may be empty.
    pub(crate) fn wait(&self) -> (WaitCause, String) {
        let read = |name| self.0.as_ref().and_then(|dir| std::fs::read_to_string(dir.join(name)).ok());
        // The state follows the thread's name, which is in parentheses.
        let state = read("stat").and_then(|stat| stat.rsplit_once(") ")?.1.chars().next());
        if state == Some('R') {
            return (WaitCause::Cpu, String::new());
        }
        let function = read("wchan").filter(|function| function != "0").unwrap_or_default();
        match state {
            Some('D') => (WaitCause::Io, function),
            _ if function.contains("futex") => (WaitCause::Lock, function),
            _ => (WaitCause::Other, function),
        }
    }
}

/// Lets the calling thread run soon after it wakes, without giving it a larger share of the CPU. Needs Linux 6.12.
pub(crate) fn prefer_short_time_slices() {
    set_scheduling(0, SLICE_MIN);
}

/// Undoes [`prefer_short_time_slices`], which a new thread inherits.
pub(crate) fn use_default_time_slices() {
    set_scheduling(0, Duration::ZERO);
}

/// Makes the calling thread give way to others that wake up.
pub fn lower_priority() {
    set_scheduling(BACKGROUND_NICE, SLICE_MAX);
}

/// Gives the calling thread the process's nice value plus `nice`, and time slices of length `slice`. Errors are ignored.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the fallback does nothing"))]
fn set_scheduling(nice: i32, slice: Duration) {
    #[cfg(target_os = "linux")]
    if let Some(current) =
        rustix::process::getpriority_process(Some(rustix::process::getpid())).ok().filter(|_| !is_portable())
    {
        let attributes = libc::sched_attr {
            size: size_of::<libc::sched_attr>() as u32,
            sched_policy: 0,
            sched_flags: libc::SCHED_FLAG_KEEP_POLICY as u64,
            sched_nice: current + nice,
            sched_priority: 0,
            sched_runtime: slice.as_nanos() as u64,
            sched_deadline: 0,
            sched_period: 0,
        };
        // SAFETY: the kernel only reads the structure, which states its own size.
        #[expect(unsafe_code, reason = "rustix has no sched_setattr")]
        unsafe {
            libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0);
        }
    }
}
