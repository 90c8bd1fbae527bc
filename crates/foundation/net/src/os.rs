//! Socket and thread calls that differ between operating systems.

mod threads;

use std::io;
use std::os::fd::BorrowedFd;

use disk::os::is_portable;
use rustix::net::{SendFlags, send};

pub use self::threads::lower_priority;
pub(crate) use self::threads::{ThreadProbe, WaitCause, prefer_short_time_slices, use_default_time_slices};

/// Whether [`send_file`] is available.
pub(crate) fn sends_files() -> bool {
    !is_portable()
}

/// Sends part of a file without copying it. Fails with `Unsupported` if the caller must copy it instead.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the caller has the fallback"))]
pub(crate) fn send_file(
    to: BorrowedFd<'_>,
    from: BorrowedFd<'_>,
    offset: u64,
    len: usize,
) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if sends_files() {
        use rustix::io::Errno;
        let mut at = offset;
        match rustix::fs::sendfile(to, from, Some(&mut at), len) {
            // The file system does not support it, at least for this file.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::OVERFLOW) => {}
            sent => return Ok(sent?),
        }
    }
    Err(io::ErrorKind::Unsupported.into())
}

/// Sends bytes that more will follow, if possible in one packet with those.
pub(crate) fn send_more(to: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return Ok(send(to, bytes, SendFlags::MORE | SendFlags::NOSIGNAL)?);
    }
    // Rust programs ignore SIGPIPE.
    Ok(send(to, bytes, SendFlags::empty())?)
}

/// Whether to listen on IPv4 alone after `error` from a dual-stack listener. BSD sockets may allow that beside the
/// dual-stack listener of another node, which would lose its IPv4 clients.
pub(crate) fn falls_back_to_ipv4(error: &io::Error) -> bool {
    !is_portable() || error.kind() != io::ErrorKind::AddrInUse
}
