//! A Bash session that runs the commands of a page as a reader types them, on free ports.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kafka_tests::page::Step;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

/// Time limit of one command, which may have to compile a program on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(170);
/// The start of the line that the shell prints after each command, followed by the exit status.
const END: &str = "end of the command: ";

/// Pairs of ports: those that the pages show, and the free ones that replace them.
pub struct Ports(BTreeMap<String, String>);

impl Ports {
    /// Allocates the client, controller and HTTP ports of `kastle dev` and of three nodes.
    pub fn allocate() -> Result<Self> {
        let mut ports = BTreeMap::new();
        for node in ["", "1", "2", "3"] {
            for port in [9092, 9093, 9644] {
                ports.insert(format!("{node}{port}"), cluster::free_port()?.to_string());
            }
        }
        Ok(Self(ports))
    }

    /// Returns the mapping from the free ports to those of the pages.
    fn reversed(&self) -> Self {
        Self(self.0.iter().map(|(shown, free)| (free.clone(), shown.clone())).collect())
    }

    /// Replaces each port that follows a colon.
    pub fn replace(&self, text: &str) -> String {
        let replace_start = |part: &str| {
            let (port, rest) = part.split_at(part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len()));
            format!("{}{rest}", self.0.get(port).map_or(port, String::as_str))
        };
        text.split(':').map(replace_start).collect::<Vec<_>>().join(":")
    }
}

/// A running shell. Dropping it kills the shell and its jobs.
pub struct Terminal<'a> {
    shell: Child,
    stdout: Receiver<String>,
    /// Holds the shell's stderr, and the data that a killed `kastle dev` cannot remove.
    temporary: TempDir,
    ports: &'a Ports,
}

impl<'a> Terminal<'a> {
    /// Starts a shell in `dir`, with `kastle` and the tests' Python.
    pub fn open(dir: &Path, ports: &'a Ports) -> Result<Self> {
        let temporary = tempfile::tempdir()?;
        let bin = cluster::binary()?.parent().context("the binary has no directory")?;
        let mut shell = Command::new("bash")
            .current_dir(dir)
            .env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH")?))
            .env("KASTLE_BOOTSTRAP_SERVER", ports.replace("localhost:9092"))
            .env("TMPDIR", temporary.path())
            // Cargo points this variable at the librdkafka built for the Rust tests.
            .env_remove("LD_LIBRARY_PATH")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(temporary.path().join("stderr"))?)
            .spawn()?;
        let lines = BufReader::new(shell.stdout.take().context("stdout is not piped")?).lines();
        let (sender, stdout) = mpsc::channel();
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut terminal = Self { shell, stdout, temporary, ports };
        terminal.send(r#"python3() { command "${KASTLE_PYTHON:-python3}" "$@"; }"#)?;
        // If the test is killed, the shell's input ends, and it kills its own process group.
        terminal.send("trap 'kill -9 0' EXIT")?;
        Ok(terminal)
    }

    /// Runs the page's `kastle dev` command, which keeps running, and checks its first line.
    pub fn start_dev(&mut self, step: &Step<'_>) -> Result<()> {
        ensure!(step.command.starts_with("kastle dev"), "the page starts with `{}`", step.command);
        let port = self.ports.replace(":9092").replace(':', "");
        self.run_as(step, &format!("{} --port {port} --set http.listener=127.0.0.1:9644 &", step.command))
    }

    /// Runs a command of the page, and checks its exit status and its stdout.
    pub fn run(&mut self, step: &Step<'_>) -> Result<()> {
        self.run_as(step, &step.command)
    }

    /// Runs `command` in place of the step's own.
    pub fn run_as(&mut self, step: &Step<'_>, command: &str) -> Result<()> {
        self.send(&format!("{}\necho \"{END}$?\"", self.ports.replace(command)))?;
        let mut output = String::new();
        self.read_output(step, command, &mut output).with_context(|| {
            let stderr = fs::read_to_string(self.temporary.path().join("stderr")).unwrap_or_default();
            format!("$ {command}\n{output}\nstderr of the shell so far:\n{stderr}")
        })
    }

    fn read_output(&self, step: &Step<'_>, command: &str, output: &mut String) -> Result<()> {
        // Background jobs print after the command has returned.
        let starts_jobs = command.ends_with('&') || command.ends_with("& done");
        let (deadline, shown_ports) = (Instant::now() + STEP_TIMEOUT, self.ports.reversed());
        let mut has_returned = false;
        while !has_returned || step.difference(output).is_some() {
            ensure!(!has_returned || starts_jobs, "the output differs from the page");
            let line = self.stdout.recv_timeout(deadline.saturating_duration_since(Instant::now()))?;
            match line.strip_prefix(END) {
                Some("0") => has_returned = true,
                Some(status) => bail!("the exit status is {status}"),
                None => output.extend([&shown_ports.replace(&line), "\n"]),
            }
        }
        Ok(())
    }

    fn send(&mut self, line: &str) -> Result<()> {
        Ok(writeln!(self.shell.stdin.as_mut().context("stdin is not piped")?, "{line}")?)
    }
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        // Errors no longer matter when the test is over.
        let _ = kill_process_group(Pid::from_child(&self.shell), Signal::KILL);
        let _ = self.shell.wait();
    }
}
