//! One child process, usually a server: starting it, measuring it through `/proc`, and stopping it.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::server::cpu;

/// Time limit for a controlled shutdown. Kafka retries it for a while on the last node.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// A process that is killed on drop.
pub struct ServerProcess {
    child: Child,
    log: PathBuf,
}

impl ServerProcess {
    /// Starts `command` with its output in `log`.
    pub fn spawn(mut command: Command, log: PathBuf) -> Result<Self> {
        let file = fs::File::options().create(true).append(true).open(&log)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { child, log })
    }

    /// Returns its process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns an error if the process has exited.
    pub fn check(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            None => Ok(()),
            Some(status) => bail!("the process exited with {status}:\n{}", self.log_tail()),
        }
    }

    /// Returns the last lines of its output.
    pub fn log_tail(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }

    fn proc(&self, file: &str) -> Result<String> {
        let path = format!("/proc/{}/{file}", self.child.id());
        fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))
    }

    /// Returns the user and system CPU time of all its threads.
    pub fn cpu_seconds(&self) -> Result<f64> {
        cpu::process_seconds(self.child.id())
    }

    /// Returns the CPU time of its JIT compiler threads, if it is a JVM.
    pub fn compiler_cpu_seconds(&self) -> f64 {
        cpu::compiler_seconds(self.child.id())
    }

    /// Returns a size from its status, such as `VmRSS:`.
    pub fn memory_bytes(&self, field: &'static str) -> Result<u64> {
        let status = self.proc("status")?;
        let line = status.lines().find_map(|line| line.strip_prefix(field)).context(field)?;
        Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? << 10)
    }

    /// Returns the bytes that it has read from disk, or 0 if that is unavailable.
    pub fn disk_read_bytes(&self) -> u64 {
        self.io_counter("read_bytes: ")
    }

    /// Returns the bytes that it has obtained with `read`, `sendfile` and similar calls, or 0 if that is
    /// unavailable.
    pub fn file_read_bytes(&self) -> u64 {
        self.io_counter("rchar: ")
    }

    fn io_counter(&self, prefix: &str) -> u64 {
        let io = self.proc("io").unwrap_or_default();
        let line = io.lines().find_map(|line| line.strip_prefix(prefix));
        line.and_then(|bytes| bytes.parse().ok()).unwrap_or(0)
    }

    /// Kills it with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends a signal without waiting.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Waits for it to exit, and kills it if that takes too long.
    pub fn await_exit(&mut self) -> Result<()> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.child.try_wait()?.is_none() {
            if Instant::now() > deadline {
                self.kill()?;
                bail!("the process did not stop within {STOP_TIMEOUT:?}:\n{}", self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // An instrumented binary writes its profile only when it exits normally.
        if std::env::var_os("LLVM_PROFILE_FILE").is_some() && self.check().is_ok() {
            let _ = self.signal(Signal::TERM).and_then(|()| self.await_exit());
        }
        // It may have exited already.
        let _ = self.kill();
    }
}
