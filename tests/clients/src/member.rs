//! A client process whose output lines are forwarded to a channel. It exits when its stdin is closed.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use needs::wait::{Wait, eventually, unmet};

use crate::checker::MemberId;
use crate::find::Client;
use crate::output::{Kcat, OutputFormat};

/// The time that a process gets to exit.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a member gets to start, join its group and consume, even on a busy machine.
const CONSUME_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a group member until it has consumed `count` records, and returns their `seen` lines.
pub fn first_records(
    client: &Client,
    bootstrap: &str,
    group: &str,
    topic: &str,
    count: usize,
) -> Result<Vec<String>> {
    let (dir, (sender, lines)) = (tempfile::tempdir()?, channel());
    let command = client.member(bootstrap, group, topic, "eager", None);
    let member = MemberProcess::start(command, client.output_format(), 0, None, dir.path(), sender)?;
    let deadline = Instant::now() + CONSUME_TIMEOUT;
    let (mut records, mut events) = (Vec::new(), Vec::new());
    while records.len() < count {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let (_, line) = lines.recv_timeout(remaining).with_context(|| {
            let stderr = member.stderr_text();
            format!(
                "{client:?} consumed {records:?} instead of {count} records; it reported {events:?}\n{stderr}"
            )
        })?;
        if line.starts_with("seen") {
            records.push(line);
        } else {
            events.push(line);
        }
    }
    Ok(records)
}

/// A client process. It is killed on drop.
pub struct MemberProcess {
    pub id: MemberId,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    format: OutputFormat,
    process: Child,
    input: Option<ChildStdin>,
    readers: Vec<JoinHandle<()>>,
    stderr_path: PathBuf,
}

impl MemberProcess {
    /// Starts the process. Its output lines go to `sender`, and its stderr to a file in `dir`.
    pub fn start(
        mut command: Command,
        format: OutputFormat,
        id: MemberId,
        instance: Option<String>,
        dir: &Path,
        sender: Sender<(MemberId, String)>,
    ) -> Result<Self> {
        let stderr_path = dir.join(format!("member-{id}.log"));
        let stderr = match format {
            OutputFormat::LineProtocol => Stdio::from(File::create(&stderr_path)?),
            OutputFormat::Kcat => Stdio::piped(),
        };
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr);
        let mut process = command.spawn().with_context(|| format!("cannot run {command:?}"))?;
        let input = process.stdin.take();
        let output = BufReader::new(process.stdout.take().context("stdout is not piped")?);
        let mut readers = Vec::new();
        if let Some(pipe) = process.stderr.take() {
            let (mut kcat, mut log, sender) = (Kcat::default(), File::create(&stderr_path)?, sender.clone());
            readers.push(std::thread::spawn(move || {
                for_each_line(BufReader::new(pipe), |line| {
                    // The line is forwarded even if it cannot be logged.
                    let _ = writeln!(log, "{line}");
                    kcat.translate(&line).is_none_or(|line| sender.send((id, line)).is_ok())
                });
            }));
        }
        readers
            .push(std::thread::spawn(move || for_each_line(output, |line| sender.send((id, line)).is_ok())));
        Ok(Self { id, instance, format, process, input, readers, stderr_path })
    }

    /// Writes a line to the process's stdin.
    pub fn send_line(&mut self, line: &str) -> Result<()> {
        let input = self.input.as_mut().context("stdin is closed")?;
        writeln!(input, "{line}").with_context(|| self.stderr_text())
    }

    /// Returns an error if the process has exited.
    pub fn check_alive(&mut self) -> Result<()> {
        let status = self.process.try_wait()?;
        ensure!(status.is_none(), "member {} exited: {}", self.id, self.stderr_text());
        Ok(())
    }

    /// Kills the process with SIGKILL and waits until all its output has been forwarded.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.join_readers()
    }

    /// Requests a clean shutdown by closing stdin.
    pub fn request_stop(&mut self) -> Result<()> {
        self.input = None;
        if self.format == OutputFormat::Kcat {
            // As a group member, kcat does not read stdin.
            Command::new("kill").args(["-TERM", &self.process.id().to_string()]).status()?;
        }
        Ok(())
    }

    /// Shuts the process down cleanly and waits until all its output has been forwarded.
    pub fn stop(&mut self) -> Result<()> {
        self.request_stop()?;
        let wait = Wait::from(TIMEOUT).every_ms(20).fail_fast();
        let status =
            eventually(wait, || self.process.try_wait()?.ok_or_else(|| unmet("the process has exited")));
        let status = status.with_context(|| format!("member {}: {}", self.id, self.stderr_text()))?;
        ensure!(status.success(), "member {} exited with {status}: {}", self.id, self.stderr_text());
        self.join_readers()
    }

    fn join_readers(&mut self) -> Result<()> {
        for reader in self.readers.drain(..) {
            reader.join().map_err(|_| anyhow::anyhow!("the reader thread panicked"))?;
        }
        Ok(())
    }

    fn stderr_text(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.stderr_path).unwrap_or_default()).into_owned()
    }
}

/// Calls `on_line` for each line until the output ends or it returns false. A killed process may leave a
/// partial last line, which is dropped.
fn for_each_line(mut output: impl BufRead, mut on_line: impl FnMut(String) -> bool) {
    let mut line = String::new();
    while output.read_line(&mut line).is_ok_and(|length| length > 0)
        && line.ends_with('\n')
        && on_line(line.trim_end().to_owned())
    {
        line.clear();
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        // Errors do not matter once the test is over.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
