//! Behavior of pipes that differs between operating systems.

use std::os::fd::AsFd;

use disk::os::is_portable;

/// Returns the number of bytes that a writable pipe accepts without blocking (`PIPE_BUF`).
pub(crate) fn pipe_buf_bytes() -> usize {
    if is_portable() { 512 } else { 4_096 }
}

/// Whether a pipe is known to hold unread bytes. Only Linux reports them at the write end.
pub(crate) fn has_unread_bytes(writer: impl AsFd) -> bool {
    !is_portable() && rustix::io::ioctl_fionread(writer).is_ok_and(|unread| unread > 0)
}
