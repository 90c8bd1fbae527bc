//! Formats records into a buffer, and writes it to stdout on another thread.
//!
//! A slow reader of stdout therefore stops neither a group member's heartbeats nor the handling of Ctrl-C.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use client::offsets::NamedPartition;
use record_formats::output::RecordFormat;
use records::batch::Record;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use tokio::task::JoinHandle;

use crate::consume::decoders::Decoders;
use crate::failure::{CommandResult, Failure};

/// The size at which the buffer must be written.
const BUFFER_BYTES: usize = 4 << 20;
/// The longest wait for a write before the caller gets to send a heartbeat.
const WRITE_WAIT: Duration = Duration::from_secs(1);
/// The longest wait for the reader of a pipe to take the output, and the interval at which that is checked. Some
/// readers start only after the command has exited.
const READ_WAIT: Duration = Duration::from_millis(500);
const READ_POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000 };

/// The output of `consume`.
pub struct Printer {
    format: RecordFormat,
    pub decoders: Decoders,
    /// The number of records that `--max` still allows.
    pub remaining: u64,
    /// Whether a write has failed, so that earlier output may never have been read either.
    pub has_failed: bool,
    /// Whether a write includes the wait for the reader of a pipe.
    awaits_reader: bool,
    buffer: Vec<u8>,
    writing: Option<JoinHandle<io::Result<()>>>,
}

impl Printer {
    /// With `is_in_group`, records do not count as printed if the reader of a pipe exits without reading them.
    pub fn new(format: RecordFormat, decoders: Decoders, max: Option<u64>, is_in_group: bool) -> Self {
        let is_pipe =
            fstat(io::stdout()).is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::Fifo);
        let (remaining, awaits_reader) = (max.unwrap_or(u64::MAX), is_in_group && is_pipe);
        Self {
            format,
            decoders,
            remaining,
            has_failed: false,
            awaits_reader,
            buffer: Vec::new(),
            writing: None,
        }
    }

    pub fn is_full(&self) -> bool {
        self.buffer.len() >= BUFFER_BYTES
    }

    /// Adds a record to the buffer. Returns `false` if `--max` is reached. Its schemas must have been loaded.
    pub fn push(
        &mut self,
        NamedPartition { topic, partition }: &NamedPartition,
        record: &Record<'_>,
    ) -> CommandResult<bool> {
        let Some(remaining) = self.remaining.checked_sub(1) else { return Ok(false) };
        let decoded = self.decoders.decode(topic, record, self.format.is_json()).map_err(|failure| {
            let command = format!(
                "kastle consume {topic} --partition {partition} --offset {} --max 1 --json",
                record.offset
            );
            failure.with_hint(&format!("stopped before this record; print it with `{command}`"))
        })?;
        self.remaining = remaining;
        let written = self.format.write_decoded(topic, *partition, record, &decoded, &mut self.buffer);
        written.expect("writing to memory succeeds");
        Ok(true)
    }

    /// Writes the buffer. Returns `false` if the write is still in progress, and must then be called again.
    pub async fn try_flush(&mut self) -> CommandResult<bool> {
        self.decoders.evict();
        if self.writing.is_none() && self.buffer.is_empty() {
            return Ok(true);
        }
        let writing = self.writing.get_or_insert_with(|| {
            let (buffer, awaits_reader) = (std::mem::take(&mut self.buffer), self.awaits_reader);
            tokio::task::spawn_blocking(move || {
                io::stdout().write_all(&buffer)?;
                io::stdout().flush()?;
                if awaits_reader { await_reader() } else { Ok(()) }
            })
        });
        let Ok(written) = tokio::time::timeout(WRITE_WAIT, writing).await else { return Ok(false) };
        self.writing = None;
        let Err(error) = written.unwrap_or_else(|error| Err(io::Error::other(error))) else {
            return Ok(true);
        };
        self.has_failed = true;
        Err(match error.kind() {
            // A closed pipe ends the command quietly.
            io::ErrorKind::BrokenPipe => Failure::rejected(""),
            _ => Failure::rejected(format!("cannot write the output: {error}; is the disk full?")),
        })
    }
}

/// Waits until the pipe on stdout is empty. Fails if its reader has exited before that, as `head` does.
fn await_reader() -> io::Result<()> {
    let (stdout, start) = (io::stdout(), Instant::now());
    let mut is_closed = false;
    while crate::os::has_unread_bytes(&stdout) {
        if is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if start.elapsed() >= READ_WAIT {
            break;
        }
        // Without requested events, a poll reports only errors.
        is_closed = poll(&mut [PollFd::new(&stdout, PollFlags::empty())], Some(&READ_POLL_INTERVAL)) == Ok(1);
    }
    Ok(())
}
