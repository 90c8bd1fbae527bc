//! Divides the process's file descriptor limit between log files, connections and a reserve.
//!
//! A log that cannot open its next segment rejects writes, whereas a refused client reconnects. So log files
//! take priority: connections get the remainder, and never use the reserve.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Caps the open log files. More are not worth their kernel memory.
const FILES_MAX: usize = 16_384;

/// The division of the file descriptor limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DescriptorBudget {
    /// Log files that stay open between uses.
    files: usize,
    /// Incoming connections from clients and other nodes.
    connections: usize,
}

/// Raises the soft limit on open files to the hard limit, as the JVM does, and returns the limit now in
/// effect. Shells and systemd default to a soft limit of 1,024 for programs that use `select`, and macOS to 256.
pub fn raise_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let usable = crate::os::open_files_max(limit.maximum);
    if limit.current != usable {
        // On failure the old limit stays in effect, and all budgets are derived from it.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: usable, maximum: limit.maximum });
    }
    soft_limit()
}

/// Returns the number of connections that the process can accept while still being able to open its files.
pub fn connections_max() -> usize {
    budget(soft_limit()).connections
}

/// Returns the number of log files that stay open between uses.
pub(crate) fn files_max() -> usize {
    budget(soft_limit()).files
}

/// Returns the number of log files that fetch responses may hold. They count toward the open log files, and
/// leave half of those for appends.
pub fn lent_files_max() -> usize {
    files_max() / 2
}

/// Returns the number of logs that may be synced concurrently. Each holds its files, usually one, until its
/// sync ends.
pub fn syncs_max() -> usize {
    (files_max() / 32).max(1)
}

/// Whether an operation failed with EMFILE or ENFILE. Such an operation had no effect and does not indicate a
/// disk failure.
pub fn is_exhausted(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Returns the limit on open files that is in effect.
pub fn soft_limit() -> usize {
    getrlimit(Resource::Nofile)
        .current
        .map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// Reserves one eighth for short-lived files (indexes, checkpoints, fetch responses in flight) and for
/// outgoing connections to other nodes.
fn budget(limit: usize) -> DescriptorBudget {
    let files = (limit / 8 * 3).min(FILES_MAX);
    DescriptorBudget { files, connections: limit - files - limit / 8 }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::{DescriptorBudget, budget, connections_max, is_exhausted, raise_limit};

    #[test]
    fn connections_leave_descriptors_for_files() {
        assert_eq!(budget(1_024), DescriptorBudget { files: 384, connections: 512 });
        assert_eq!(budget(1 << 20), DescriptorBudget { files: 16_384, connections: 901_120 });
        assert_eq!(budget(0), DescriptorBudget { files: 0, connections: 0 });
        assert!(budget(usize::MAX).connections > 1 << 40);
    }

    #[test]
    fn soft_limit_is_raised_to_the_hard_limit() {
        let hard = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
        let raised = raise_limit();
        assert_eq!(Some(raised as u64), crate::os::open_files_max(hard).or(Some(u64::MAX)));
        assert!(connections_max() < raised);
    }

    #[test]
    fn descriptor_exhaustion_is_distinguished_from_disk_errors() {
        let check_errno = |number| is_exhausted(&io::Error::from_raw_os_error(number));
        assert_eq!([24, 23, 5, 28].map(check_errno), [true, true, false, false]);
    }
}
