//! Non-blocking output for a node's log (stderr) and startup banner (stdout).
//!
//! If the disk is full, the pipe is closed or its reader is stalled, lines are dropped so that the node keeps
//! running. The number of dropped lines is reported with the next successful write.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::PoisonError;

use locks::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tracing_subscriber::fmt::MakeWriter;

use crate::os::pipe_buf_bytes;

/// The longest wait for a slow reader. After one timeout, lines are dropped without waiting until it reads
/// again.
const WRITE_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// A line writer that drops lines instead of failing or blocking.
pub struct LogOutput<F> {
    to: F,
    state: Mutex<OutputState>,
}

#[derive(Default)]
struct OutputState {
    /// Whether the last wait for the reader timed out.
    is_stalled: bool,
    /// Whether the last line was only partly written.
    is_line_incomplete: bool,
    dropped: u64,
}

/// The writer of one log event.
pub struct LineWriter<'a, F>(&'a LogOutput<F>);

impl<F: AsFd> LogOutput<F> {
    /// Creates an output that writes to `to`.
    pub fn new(to: F) -> Self {
        Self { to, state: Mutex::default() }
    }

    /// Writes a line, which includes its line break, or counts it as dropped.
    pub fn write_line(&self, line: &[u8]) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.dropped > 0 {
            let prefix = if state.is_line_incomplete { "\n" } else { "" };
            let notice = format!(
                "{prefix}{} log lines were dropped because the output was not writable\n",
                state.dropped
            );
            if !self.write(&mut state, notice.as_bytes()) {
                state.dropped += 1;
                return;
            }
            (state.dropped, state.is_line_incomplete) = (0, false);
        }
        if !self.write(&mut state, line) {
            state.dropped += 1;
        }
    }

    fn write(&self, state: &mut OutputState, line: &[u8]) -> bool {
        let mut bytes = line;
        while !bytes.is_empty() {
            let timeout = if state.is_stalled { Timespec::default() } else { WRITE_TIMEOUT };
            let mut ready = [PollFd::new(&self.to, PollFlags::OUT)];
            // Any event counts: macOS reports POLLNVAL for devices that it cannot poll, such as /dev/null.
            state.is_stalled = !matches!(poll(&mut ready, Some(&timeout)), Ok(1..));
            if state.is_stalled {
                state.is_line_incomplete |= bytes.len() < line.len();
                return false;
            }
            match rustix::io::write(&self.to, &bytes[..bytes.len().min(pipe_buf_bytes())]) {
                Ok(written) if written > 0 => bytes = &bytes[written..],
                Err(rustix::io::Errno::INTR) => {}
                _ => return false,
            }
        }
        true
    }
}

impl<'a, F: AsFd + 'a> MakeWriter<'a> for LogOutput<F> {
    type Writer = LineWriter<'a, F>;

    fn make_writer(&'a self) -> Self::Writer {
        LineWriter(self)
    }
}

impl<F: AsFd> Write for LineWriter<'_, F> {
    /// The subscriber passes each line in a single call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_line(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{Read, pipe};

    use super::LogOutput;

    #[test]
    fn stalled_reader_drops_lines_and_gets_their_count() {
        let (mut reader, writer) = pipe().expect("two descriptors");
        let log = LogOutput::new(writer);
        let line = [&[b'x'; 9_999][..], b"\n"].concat();
        // More than a pipe holds, also with 64 KiB pages.
        for _ in 0..200 {
            log.write_line(&line);
        }
        let mut buffered = vec![0; rustix::io::ioctl_fionread(&reader).expect("a pipe") as usize];
        reader.read_exact(&mut buffered).expect("the data was written");
        log.write_line(b"again\n");
        drop(log);
        let mut rest = String::new();
        reader.read_to_string(&mut rest).expect("text");
        let notice = rest.lines().rev().nth(1).expect("two lines at least");
        let dropped = notice.strip_suffix(" log lines were dropped because the output was not writable");
        let dropped: u64 =
            dropped.and_then(|dropped| dropped.parse().ok()).unwrap_or_else(|| panic!("{notice}"));
        let written = (buffered.len() / line.len()) as u64;
        assert!(written > 0 && written + dropped == 200 && rest.ends_with("\nagain\n"), "{dropped} dropped");
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn full_disk_and_closed_pipe_are_not_errors() {
        let full = File::options().write(true).open("/dev/full").expect("/dev/full exists on Linux");
        let log = LogOutput::new(full);
        log.write_line(b"one\n");
        log.write_line(b"two\n");
        assert_eq!(log.state.lock().expect("the lock is not poisoned").dropped, 2);
        let (reader, writer) = pipe().expect("two descriptors");
        drop(reader);
        LogOutput::new(writer).write_line(b"one\n");
    }
}
