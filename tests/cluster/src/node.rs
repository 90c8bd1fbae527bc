//! One `kastle` process: its files, ports and lifecycle.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use needs::ports::free_port;
use needs::wait::{Wait, eventually, unmet};
use rustix::process::{Pid, Signal, kill_process};

use crate::binary::binary;

/// Time limit for a start, including metadata replay and log recovery.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// Time limit for a controlled shutdown, which first moves leadership to other nodes.
const STOP: Wait = Wait::secs(30).every_ms(10).fail_fast();

/// A node of a cluster.
pub struct Node {
    /// `node.id`.
    pub id: i32,
    /// Port of the client listener. The next seven ports are free as well.
    pub client_port: u16,
    /// Port of the controller listener.
    pub controller_port: u16,
    /// Port of the inter-broker listener, used only if the cluster has relays.
    pub peer_port: u16,
    config: PathBuf,
    log: PathBuf,
    /// Additional environment variables of the process.
    environment: Vec<(&'static str, PathBuf)>,
    /// A binary to run at the next start instead of this build's.
    pub release: Option<PathBuf>,
    process: Option<Child>,
}

impl Node {
    /// Creates a node with currently free ports and its files in `dir`.
    pub(crate) fn new(id: i32, dir: &Path) -> Result<Self> {
        let mut node = Self::from_config(id, dir.join(format!("node{id}.properties")), free_port()?);
        (node.controller_port, node.peer_port) = (free_port()?, free_port()?);
        Ok(node)
    }

    /// Creates a node from an existing `server.properties` whose client listener is on `client_port`.
    pub fn from_config(id: i32, config: PathBuf, client_port: u16) -> Self {
        let log = config.with_extension("log");
        Self {
            id,
            client_port,
            controller_port: 0,
            peer_port: 0,
            config,
            log,
            environment: Vec::new(),
            release: None,
            process: None,
        }
    }

    /// Adds an environment variable.
    pub fn with_env(mut self, name: &'static str, value: PathBuf) -> Self {
        self.environment.push((name, value));
        self
    }

    /// Returns the path of its `server.properties`.
    pub fn config(&self) -> &Path {
        &self.config
    }

    /// Returns the binary that formats and starts the node.
    pub(crate) fn binary(&self) -> Result<&Path> {
        self.release.as_deref().map_or_else(|| binary(), Ok)
    }

    /// Returns everything that the node has written to standard error so far.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Whether the process is still running.
    pub fn is_running(&mut self) -> Result<bool> {
        let process = self.process.as_mut().context("the node was not started")?;
        Ok(process.try_wait()?.is_none())
    }

    /// Returns the process ID, or `None` if the node is stopped.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Starts the node and waits until it is ready. Returns the time that took.
    pub fn start(&mut self) -> Result<Duration> {
        let started_at = Instant::now();
        self.spawn()?;
        self.await_serving()?;
        Ok(started_at.elapsed())
    }

    /// Starts the node without waiting.
    pub fn spawn(&mut self) -> Result<()> {
        let log = fs::File::options().create(true).append(true).open(&self.log)?;
        let child = Command::new(self.binary()?)
            .arg("start")
            .arg(&self.config)
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()?;
        self.process = Some(child);
        Ok(())
    }

    /// Waits for the line on standard output that announces readiness.
    pub fn await_serving(&mut self) -> Result<()> {
        let process = self.process.as_mut().context("the node was not started")?;
        let stdout = process.stdout.take().context("await_serving was already called")?;
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let mut lines = BufReader::new(stdout).lines();
            // The receiver may have timed out. Drain the remaining output so that the node never blocks on
            // it.
            let _ = sender.send(lines.next());
            lines.for_each(drop);
        });
        match receiver.recv_timeout(START_TIMEOUT) {
            Ok(Some(Ok(_))) => Ok(()),
            Ok(_) => bail!("node {} exited before it was ready:\n{}", self.id, self.log()),
            Err(_) => bail!("node {} is not ready after {START_TIMEOUT:?}:\n{}", self.id, self.log()),
        }
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    /// Suspends the process with SIGSTOP.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let process = self.process.as_ref().context("the node is not running")?;
        Ok(kill_process(Pid::from_child(process), signal)?)
    }

    /// Sends SIGTERM and waits for the controlled shutdown.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        let mut process = self.process.take().context("the node is not running")?;
        let pid = Pid::from_child(&process);
        kill_process(pid, Signal::TERM)?;
        let status = eventually(STOP, || process.try_wait()?.ok_or_else(|| unmet("the process has exited")));
        if status.is_err() {
            process.kill()?;
            process.wait()?;
        }
        status.with_context(|| format!("node {} did not stop:\n{}", self.id, self.log()))
    }

    /// Restarts the node with a controlled shutdown.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.stop_cleanly()?;
        self.start().map(drop)
    }

    /// Like [`Self::stop`], and fails unless the exit code is 0.
    pub(crate) fn stop_cleanly(&mut self) -> Result<()> {
        let status = self.stop()?;
        ensure!(status.success(), "the controlled shutdown of node {} exited with {status}", self.id);
        Ok(())
    }

    /// Returns the resident memory in bytes.
    pub fn resident_bytes(&self) -> Result<u64> {
        let pid = self.pid().context("the node is not running")?;
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
        let kilobytes: u64 = line.trim().trim_end_matches(" kB").parse()?;
        Ok(kilobytes << 10)
    }

    /// Returns the number of open file descriptors.
    pub fn open_files(&self) -> Result<usize> {
        let pid = self.pid().context("the node is not running")?;
        Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Errors no longer matter when the test is over.
        let _ = self.kill();
    }
}
