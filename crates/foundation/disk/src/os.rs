//! File system calls that differ between operating systems, and the switch that selects the portable ones.
//!
//! The portable code is compiled on Linux too, so that it can be tested there.

#[cfg(target_os = "linux")]
mod page_cache;
#[cfg(target_os = "linux")]
mod readahead;
#[cfg(target_os = "linux")]
mod writeback;

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::LazyLock;

use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::{Errno, FdFlags, dup2, fcntl_setfd, retry_on_intr};

/// `OPEN_MAX` of macOS, a limit on open files that all its versions accept.
const PORTABLE_OPEN_FILES_MAX: u64 = 10_240;

/// Whether Linux's own system calls are avoided: on other systems, or with `KASTLE_PORTABLE=1`.
pub fn is_portable() -> bool {
    static IS_FORCED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("KASTLE_PORTABLE").is_some_and(|value| value == "1"));
    !cfg!(target_os = "linux") || *IS_FORCED
}

/// Makes a file or directory durable, with its attributes.
///
/// On macOS, the standard library uses `F_FULLFSYNC`, because `fsync` leaves the data in the drive's cache. It has no
/// fallback for file systems that lack that command, such as SMB.
pub fn sync_all(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if is_portable() && is_unsupported(&error) => {
            Ok(retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        result => result,
    }
}

/// Returns the value of a short kernel variable of macOS, or `None` on other systems.
#[cfg_attr(not(target_os = "macos"), expect(unused_variables, reason = "only macOS has these variables"))]
pub fn sysctl(name: &CStr) -> Option<Vec<u8>> {
    #[cfg(target_os = "macos")]
    {
        let mut value = [0u8; 64];
        let mut len = value.len();
        // SAFETY: `name` ends with a zero, and the kernel writes at most `len` bytes to `value`.
        #[expect(unsafe_code, reason = "rustix has no sysctl")]
        let status = unsafe {
            libc::sysctlbyname(
                name.as_ptr(),
                value.as_mut_ptr().cast(),
                &raw mut len,
                std::ptr::null_mut(),
                0,
            )
        };
        if status == 0 {
            return value.get(..len).map(<[u8]>::to_vec);
        }
    }
    None
}

/// Makes the contents and the length of a file durable.
pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    if is_portable() { sync_all(file) } else { file.sync_data() }
}

/// Locks a file against other nodes and against Kafka, without waiting.
pub(crate) fn lock(file: &File) -> io::Result<()> {
    flock(file, FlockOperation::NonBlockingLockExclusive)?;
    // Java uses fcntl locks. Linux keeps the two kinds apart, so it always needs both. On macOS they exclude each other,
    // even within one process.
    if cfg!(target_os = "linux") {
        fcntl_lock(file, FlockOperation::NonBlockingLockExclusive)?;
    }
    Ok(())
}

/// Atomically makes `descriptor` refer to `file`.
pub(crate) fn replace_descriptor(descriptor: &mut OwnedFd, file: &File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return Ok(rustix::io::dup3(file, descriptor, rustix::io::DupFlags::CLOEXEC)?);
    }
    dup2(file, descriptor)?;
    Ok(fcntl_setfd(descriptor, FdFlags::CLOEXEC)?)
}

/// Tries to allocate `len` bytes at `position` without changing the file's length. Otherwise writes allocate them.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the fallback does nothing"))]
pub(crate) fn preallocate(file: &File, position: u64, len: u64) {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        let _ = rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, position, len);
    }
}

/// Starts writing the dirty pages before `end` to the disk, without waiting. Otherwise the kernel chooses the time.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the fallback does nothing"))]
pub(crate) fn start_writeback(file: &File, end: u64) {
    #[cfg(target_os = "linux")]
    writeback::start(file, end);
}

/// Returns the bytes that can be loaded without evicting each other before they are used.
pub(crate) fn cache_budget() -> u64 {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return readahead::budget();
    }
    u64::MAX
}

/// Whether a file is on ext4.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has ext4"))]
pub(crate) fn is_on_ext4(file: &File) -> bool {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return rustix::fs::fstatfs(file).is_ok_and(|stat| stat.f_type == libc::EXT4_SUPER_MAGIC);
    }
    false
}

/// Whether a directory is on XFS.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has XFS"))]
pub(crate) fn is_on_xfs(dir: &std::path::Path) -> bool {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return rustix::fs::statfs(dir).is_ok_and(|stat| stat.f_type == libc::XFS_SUPER_MAGIC);
    }
    false
}

/// Whether a range is in the page cache. The fallback assumes that it is, so the read itself waits for the disk.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the fallback does nothing"))]
pub(crate) fn is_cached(file: &File, position: u64, len: usize, expects_miss: bool) -> bool {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return page_cache::contains(file, position, len, expects_miss);
    }
    true
}

/// Loads a range for which [`is_cached`] is false.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the fallback does nothing"))]
pub(crate) fn load(file: &File, position: u64, len: usize) {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        page_cache::load(file, position, len);
    }
}

/// Returns the highest usable soft limit on open files. `None` means unlimited.
pub(crate) fn open_files_max(hard_limit: Option<u64>) -> Option<u64> {
    if is_portable() { Some(portable_open_files_max(hard_limit)) } else { hard_limit }
}

/// The hard limit of macOS is usually unlimited, but its kernel has another one.
fn portable_open_files_max(hard_limit: Option<u64>) -> u64 {
    let kernel =
        sysctl(c"kern.maxfilesperproc").and_then(|value| value.try_into().ok()).map(u32::from_ne_bytes);
    kernel.map_or(PORTABLE_OPEN_FILES_MAX, u64::from).min(hard_limit.unwrap_or(u64::MAX))
}

/// Whether a sync was not attempted. After any other error, a second sync could hide lost data.
fn is_unsupported(error: &io::Error) -> bool {
    let codes = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];
    Errno::from_io_error(error).is_some_and(|errno| codes.contains(&errno))
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::{is_unsupported, portable_open_files_max};

    #[test]
    fn only_an_unsupported_sync_has_a_fallback() {
        let errors = [Errno::NOTSUP, Errno::IO, Errno::NOSPC];
        assert_eq!(errors.map(|errno| is_unsupported(&errno.into())), [true, false, false]);
    }

    #[test]
    fn an_unlimited_hard_limit_yields_a_finite_soft_limit() {
        assert!((1_024..1 << 32).contains(&portable_open_files_max(None)));
        assert_eq!(portable_open_files_max(Some(256)), 256);
    }
}
