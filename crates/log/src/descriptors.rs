//! How many files and sockets this process may have open, and which of them are for what.
//!
//! A log that cannot open its next segment takes no records, while a client that is refused
//! comes again. So connections get what files leave them, and never the reserve.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// More log files than that are not worth their memory in the kernel.
const FILES_MAX: usize = 16_384;

/// What the limit is divided into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shares {
    /// Log files that are kept open between uses.
    files: usize,
    /// Connections that clients and other nodes may hold here.
    connections: usize,
}

/// Raises the soft limit of open files to the hard one, as the JVM does; says what holds now. Shells and systemd set
/// the soft one to 1,024 for the sake of programs that use `select`.
pub fn raise_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        // A system that refuses leaves the limit as it is: all that is counted here fits it.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    }
    soft_limit()
}

/// How many connections this process may accept and still open all files that it needs.
pub fn connections_max() -> usize {
    shares(soft_limit()).connections
}

/// How many log files are kept open between uses.
pub(crate) fn files_max() -> usize {
    shares(soft_limit()).files
}

/// The most log files that fetch responses may hold. They count among the files that are kept open, and leave half of those
/// to appends.
pub fn lent_files_max() -> usize {
    files_max() / 2
}

/// The most logs that are synced at once. Each holds its files, usually one, until its sync ends.
pub fn syncs_max() -> usize {
    (files_max() / 32).max(1)
}

/// Whether an operation failed only because too many files are open, here or on the whole machine: it did
/// nothing, and says nothing about the disk.
pub fn is_exhausted(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

fn soft_limit() -> usize {
    getrlimit(Resource::Nofile)
        .current
        .map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// An eighth is the reserve: for files that are open for a moment (indexes, checkpoints, what a fetch still sends)
/// and connections to other nodes.
fn shares(limit: usize) -> Shares {
    let files = (limit / 8 * 3).min(FILES_MAX);
    Shares { files, connections: limit - files - limit / 8 }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::{Shares, connections_max, is_exhausted, raise_limit, shares};

    #[test]
    fn connections_leave_room_for_files() {
        assert_eq!(shares(1_024), Shares { files: 384, connections: 512 });
        assert_eq!(shares(1 << 20), Shares { files: 16_384, connections: 901_120 });
        assert_eq!(shares(0), Shares { files: 0, connections: 0 });
        assert!(shares(usize::MAX).connections > 1 << 40);
    }

    #[test]
    fn the_soft_limit_becomes_the_hard_one() {
        let hard = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
        let raised = raise_limit();
        assert_eq!(Some(raised as u64), hard.or(Some(u64::MAX)));
        assert!(connections_max() < raised);
    }

    #[test]
    fn too_many_open_files_are_told_from_a_broken_disk() {
        let of = |number| is_exhausted(&io::Error::from_raw_os_error(number));
        assert_eq!([24, 23, 5, 28].map(of), [true, true, false, false]);
    }
}
