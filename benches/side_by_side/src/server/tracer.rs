//! Tools that count a server's instructions and system calls. Neither needs hardware counters.
//!
//! The server runs as the process that is started, so that it is signaled and measured as usual.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Numbers of events by name.
pub type EventCounts = BTreeMap<String, u64>;

/// A counting tool.
#[derive(Clone, Copy, Debug)]
pub enum TracerTool {
    /// Valgrind's callgrind, which counts user-space instructions of all threads.
    Callgrind,
    /// strace, which logs the system calls of all threads.
    Strace,
}

/// A tool and its output file.
pub struct Tracer {
    tool: TracerTool,
    output: PathBuf,
    /// For callgrind the number of dumps, and for strace the bytes of its log, that have been counted.
    counted: usize,
}

impl Tracer {
    /// Checks that the tool is installed. It will write to `dir`.
    pub fn new(tool: TracerTool, dir: &Path) -> Result<Self> {
        let program = tool.program();
        ensure!(
            needs::runs(Path::new(program), &["--version"]),
            "cannot run {program}, which this scenario needs; install it (Debian: apt install {program})"
        );
        Ok(Self { tool, output: dir.join(format!("{program}.out")), counted: 0 })
    }

    /// Returns a command that runs `server` under the tool.
    pub fn wrap(&self, server: &Command) -> Command {
        let mut command = Command::new(self.tool.program());
        let output = self.output.display();
        match self.tool {
            TracerTool::Callgrind => {
                command.args([
                    "--tool=callgrind",
                    "--fair-sched=yes",
                    &format!("--callgrind-out-file={output}"),
                ]);
                command.arg(self.vgdb_prefix())
            }
            TracerTool::Strace => command.args(["-D", "-f", "-qq", "-e", "raw=all", "-o"]).arg(&self.output),
        };
        command.arg(server.get_program()).args(server.get_args());
        command
    }

    /// Returns the events of the server with process ID `pid` since the previous call.
    pub fn take_counts(&mut self, pid: u32) -> Result<EventCounts> {
        match self.tool {
            TracerTool::Callgrind => {
                let mut vgdb = Command::new("vgdb");
                vgdb.args([self.vgdb_prefix(), format!("--pid={pid}"), "dump".to_owned()]);
                let result = vgdb.output().context("cannot run vgdb, which is part of valgrind")?;
                ensure!(result.status.success(), "vgdb failed: {}", String::from_utf8_lossy(&result.stderr));
                self.counted += 1;
                let path = format!("{}.{}", self.output.display(), self.counted);
                let dump = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
                let total = instructions(&dump).with_context(|| format!("{path} has no total"))?;
                Ok(EventCounts::from([("instructions".to_owned(), total)]))
            }
            TracerTool::Strace => {
                let log = fs::read_to_string(&self.output).context("cannot read the log of strace")?;
                let counts = system_calls(&log[self.counted..]);
                self.counted = log.len();
                Ok(counts)
            }
        }
    }

    /// Moves the pipes between vgdb and valgrind next to the output, because a killed process leaves them.
    fn vgdb_prefix(&self) -> String {
        format!("--vgdb-prefix={}", self.output.with_file_name("vgdb").display())
    }
}

impl TracerTool {
    fn program(self) -> &'static str {
        match self {
            Self::Callgrind => "valgrind",
            Self::Strace => "strace",
        }
    }
}

fn instructions(dump: &str) -> Option<u64> {
    dump.lines().find_map(|line| line.strip_prefix("totals:"))?.trim().parse().ok()
}

/// Counts the lines of the form `THREAD NAME(`. Other lines continue a call or report a signal.
fn system_calls(log: &str) -> EventCounts {
    let names = log.lines().filter_map(|line| Some(line.split_whitespace().nth(1)?.split_once('(')?.0));
    let mut counts = EventCounts::new();
    names.for_each(|name| *counts.entry(name.to_owned()).or_default() += 1);
    counts
}

#[cfg(test)]
mod tests {
    use super::{EventCounts, instructions, system_calls};

    #[test]
    fn an_interrupted_system_call_is_counted_once() {
        let log = "\
71    epoll_wait(0x3, 0x55, 0x400, 0x7 <unfinished ...>
72    pwrite64(0x9, 0x7f, 0xaa, 0) = 0xaa
71    <... epoll_wait resumed>) = 0x1
72    --- SIGTERM {si_signo=SIGTERM} ---
72    pwrite64(0x9, 0x7f, 0xaa, 0xaa) = -1 EINTR (Interrupted system call)";
        let expected = [("epoll_wait".to_owned(), 1), ("pwrite64".to_owned(), 2)];
        assert_eq!(system_calls(log), EventCounts::from(expected));
    }

    #[test]
    fn an_incomplete_dump_has_no_total() {
        assert_eq!(instructions("events: Ir\nfn=(1) main\n0 12\n\ntotals: 12\n"), Some(12));
        assert_eq!(instructions("events: Ir\nfn=(1) main\n0 12\n"), None);
    }
}
