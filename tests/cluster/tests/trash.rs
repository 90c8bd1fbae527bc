//! The trash on three real nodes, used through the commands: each mistake is undone with every record at its offset.

mod access;
mod limits;
mod mistakes;

use std::collections::BTreeSet;
use std::io::Write;
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec, binary};
use needs::wait::{Wait, eventually};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(90);
const WAIT: Wait = Wait::secs(90).every_ms(100);

/// The committed records of a topic, each as `PARTITION OFFSET KEY VALUE`.
type Records = BTreeSet<String>;

/// A cluster, with the commands of an operator.
struct Operator {
    cluster: Cluster,
}

impl Operator {
    fn start(more: &[&str]) -> Result<Self> {
        let settings = [
            "log.retention.check.interval.ms=200",
            "log.cleaner.backoff.ms=200",
            "offsets.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1",
            "auto.create.topics.enable=false",
        ];
        let spec = settings.iter().chain(more).copied().fold(ClusterSpec::new(3), ClusterSpec::with);
        Ok(Self { cluster: Cluster::start(spec)? })
    }

    /// Runs a command that must succeed, and returns its stdout.
    fn run(&self, arguments: &str) -> Result<String> {
        Ok(kastle(&self.cluster.bootstrap(), arguments, "", 0)?.0)
    }

    /// Checks a command's exit status, and that its stdout or stderr contains `part`.
    fn check(&self, arguments: &str, status: i32, part: &str) -> Result<()> {
        let (stdout, stderr) = kastle(&self.cluster.bootstrap(), arguments, "", status)?;
        ensure!(
            stdout.contains(part) || stderr.contains(part),
            "{arguments}: no {part:?} in:\n{stdout}{stderr}"
        );
        Ok(())
    }

    fn json(&self, arguments: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{arguments} --json"))?)?)
    }

    /// Creates a topic with small segments, and writes the records 0 to 89 with `keys` distinct keys.
    fn create(&self, name: &str, options: &str, keys: u32) -> Result<Records> {
        self.run(&format!("topics create {name} -c internal.segment.bytes=4000 {options}"))?;
        for first in (0..90).step_by(15) {
            self.produce(name, first..first + 15, keys)?;
        }
        self.await_count(name, 90)
    }

    fn produce(&self, name: &str, numbers: Range<u32>, keys: u32) -> Result<()> {
        let lines: Vec<String> = numbers.map(|number| format!("{}:{number:0200}\n", number % keys)).collect();
        kastle(&self.cluster.bootstrap(), &format!("produce {name} -k :"), &lines.concat(), 0).map(drop)
    }

    fn read(&self, name: &str) -> Result<Records> {
        let arguments =
            format!("consume {name} --from-beginning --read-committed --exit-at-end -f %p_%o_%k_%v\\n");
        Ok(self.run(&arguments)?.lines().map(|line| line.replace('_', " ")).collect())
    }

    fn await_count(&self, name: &str, count: usize) -> Result<Records> {
        eventually(WAIT, || {
            let records = self.read(name)?;
            ensure!(records.len() == count, "{name} has {} records, not {count}", records.len());
            Ok(records)
        })
    }

    /// Checks that the topics together have exactly the `expected` records.
    fn check_records(&self, names: &[&str], expected: &Records) -> Result<()> {
        let mut found = Records::new();
        for name in names {
            found.extend(self.read(name)?);
        }
        let differing: Vec<String> =
            found.symmetric_difference(expected).map(|it| it.chars().take(12).collect()).collect();
        ensure!(
            differing.is_empty(),
            "{names:?} differ in {differing:?}\n{}",
            self.run("trash list --entries")?
        );
        Ok(())
    }

    /// Waits until the brokers with entries of a topic, in any row, are `expected`.
    fn await_entries(&self, name: &str, expected: &[i64]) -> Result<()> {
        eventually(WAIT, || {
            let listing = self.json(&format!("trash list {name} --entries"))?;
            let entries = listing["entries"].as_array().context("the listing has entries")?;
            let brokers: BTreeSet<i64> = entries.iter().filter_map(|it| it["broker"].as_i64()).collect();
            ensure!(
                brokers.iter().eq(expected),
                "{name} has entries on {brokers:?}, not {expected:?}: {listing:#}"
            );
            Ok(())
        })
    }

    /// Waits until all brokers run and all replicas are in sync.
    fn await_healthy(&self) -> Result<()> {
        eventually(WAIT, || self.run("cluster check").map(drop))
    }

    fn kill_and_start_all(&mut self) -> Result<()> {
        self.cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
        self.cluster.spawn_all()?;
        self.await_healthy()
    }
}

/// Runs a command with `input`, checks its exit status, and returns its stdout and stderr.
fn kastle(servers: &str, arguments: &str, input: &str, status: i32) -> Result<(String, String)> {
    let mut command = Command::new(binary()?);
    command.args(arguments.split_whitespace()).args(["-b", servers]).env("KASTLE_PROFILE", "");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    child.stdin.take().context("stdin is piped")?.write_all(input.as_bytes())?;
    let output = child.wait_with_output()?;
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
    ensure!(output.status.code() == Some(status), "{arguments}: {}\n{stdout}{stderr}", output.status);
    Ok((stdout, stderr))
}
