//! `kastle doctor`, `kastle explain` and `kastle metadata` against clusters of real processes.

mod advice;
mod doctor;
mod history;

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::{ClusterSpec, Node, binary};
use needs::wait::Wait;
use serde_json::Value;

/// Makes `doctor` independent of this machine's disk and limits, and patient with its load.
const DOCTOR: &str = "doctor --min-free-disk 0 --min-open-files 600 --timeout 60s";
const WAIT: Wait = Wait::secs(180).every_ms(300);

/// Three nodes in which nothing changes by itself, however slow the machine is.
fn steady_cluster() -> ClusterSpec {
    ClusterSpec::new(3)
        .with("broker.session.timeout.ms=600000")
        .with("replica.lag.time.max.ms=600000")
        .with("auto.leader.rebalance.enable=false")
        .with("log.dir.reserve.bytes=0")
        .with("offsets.topic.num.partitions=1")
        .with("group.initial.rebalance.delay.ms=0")
        .with("http.listener=")
}

/// Replaces a setting in a node's file.
fn configure(node: &Node, key: &str, value: &str) -> Result<()> {
    let text = fs::read_to_string(node.config())?;
    let others: Vec<&str> = text.lines().filter(|line| !line.starts_with(&format!("{key}="))).collect();
    Ok(fs::write(node.config(), format!("{}\n{key}={value}\n", others.join("\n")))?)
}

/// The output of a command.
struct Output {
    status: i32,
    stdout: String,
    stderr: String,
}

impl Output {
    fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.stdout).with_context(|| format!("{}{}", self.stdout, self.stderr))
    }

    fn succeeded(self) -> Result<Self> {
        ensure!(self.status == 0, "exit status {}: {}{}", self.status, self.stdout, self.stderr);
        Ok(self)
    }
}

/// Runs `kastle` with `arguments`, which are separated by spaces.
fn kastle(bootstrap: &str, arguments: &str) -> Result<Output> {
    let mut command = Command::new(binary()?);
    let output =
        command.args(arguments.split(' ')).args(["-b", bootstrap]).env("KASTLE_PROFILE", "").output()?;
    let (stdout, stderr) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
    Ok(Output { status: output.status.code().context("the command was killed")?, stdout, stderr })
}

/// Returns the elements of the array `key`.
fn items<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    value[key].as_array().into_iter().flatten()
}
