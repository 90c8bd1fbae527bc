//! The system calls that only Linux has. Elsewhere they fail, so that the crate builds but measures nothing.

#![cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the calls are not compiled"))]

use std::fs::File;
use std::io;
use std::net::TcpStream;

macro_rules! on_linux {
    ($call:expr) => {{
        #[cfg(target_os = "linux")]
        let result = $call.map_err(io::Error::from);
        #[cfg(not(target_os = "linux"))]
        let result = Err(io::Error::new(io::ErrorKind::Unsupported, "the benchmarks need Linux"));
        result
    }};
}

/// Sends bytes in one packet with those that follow.
pub fn send_more(to: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    on_linux!(rustix::net::send(to, bytes, rustix::net::SendFlags::MORE))
}

/// Sends up to `len` bytes of a file, and advances `at`.
pub fn send_file(to: &TcpStream, file: &File, at: &mut u64, len: usize) -> io::Result<usize> {
    on_linux!(rustix::fs::sendfile(to, file, Some(at), len))
}

/// Discards up to `scratch.len()` incoming bytes in the kernel, and returns their number.
pub fn discard(from: &TcpStream, scratch: &mut [u8]) -> io::Result<usize> {
    on_linux!(rustix::net::recv(from, scratch, rustix::net::RecvFlags::TRUNC).map(|(_, len)| len))
}

/// Makes the timers of this thread as exact as possible.
pub fn minimize_timer_slack() -> io::Result<()> {
    on_linux!(rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1)))
}

/// Evicts the clean pages of a file from the page cache.
pub fn evict(file: &File) -> io::Result<()> {
    on_linux!(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed))
}

/// Creates a file that is stored only in memory.
pub fn memory_file() -> io::Result<File> {
    on_linux!(rustix::fs::memfd_create("side-by-side", rustix::fs::MemfdFlags::CLOEXEC).map(File::from))
}

/// Frees a range of a file.
pub fn punch_hole(file: &File, at: u64, len: u64) -> io::Result<()> {
    on_linux!({
        use rustix::fs::FallocateFlags as Flags;
        rustix::fs::fallocate(file, Flags::PUNCH_HOLE | Flags::KEEP_SIZE, at, len)
    })
}

/// Returns the CPU time of a process.
pub fn cpu_seconds(pid: libc::pid_t) -> io::Result<f64> {
    on_linux!({
        let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
        // SAFETY: the functions write only to `clock` and `time`, which are valid and initialized.
        #[expect(unsafe_code, reason = "rustix cannot read the CPU clock of another process")]
        match unsafe { libc::clock_getcpuclockid(pid, &raw mut clock) } {
            0 if unsafe { libc::clock_gettime(clock, &raw mut time) } == 0 => {
                Ok(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
            }
            0 => Err(io::Error::last_os_error()),
            code => Err(io::Error::from_raw_os_error(code)),
        }
    })
}
