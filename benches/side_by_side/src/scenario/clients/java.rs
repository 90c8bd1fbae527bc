//! Kafka's `ProducerPerformance` as a child process.
//!
//! A first process warms up the server. The measured process is a new JVM, so it has a warm-up of its own
//! (`--warmup-records`, KIP-1052). Throughput comes from the topic's end offsets, and latency from the tool.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::scenario::clients::{ClientRun, TOPIC, stored_records};
use crate::scenario::{Scale, warm_up};
use crate::server::{BenchCluster, ServerProcess};

/// Time limit for the tool to reach a number of records.
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The flags of `kafka-producer-perf-test.sh` that affect performance.
const JVM: [&str; 4] =
    ["-Xmx512M", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"];

/// A running `ProducerPerformance`.
struct ProducerTool {
    process: ServerProcess,
    log: PathBuf,
}

/// The server's state at one time.
struct ServerSample {
    time: Instant,
    records: u64,
    cpu_seconds: f64,
}

/// Warms up and measures one producer.
pub fn measure(cluster: &mut BenchCluster<'_>, port: u16, scale: &Scale) -> Result<ClientRun> {
    let libs = needs::jars::KAFKA.fetch()?;
    let log = cluster.dir().join("producer-warm-up.log");
    let mut tool = ProducerTool::start(&libs, port, 0, i64::MAX as u64, log, scale)?;
    tool.await_records(cluster, 1)?;
    let per_second = warm_up::until_steady(cluster, scale, |cluster, window| {
        let before = ServerSample::take(cluster)?;
        std::thread::sleep(window);
        tool.process.check()?;
        let after = ServerSample::take(cluster)?;
        Ok((after.records - before.records) as f64 / (after.time - before.time).as_secs_f64())
    })?;
    drop(tool);
    rustix::fs::sync();
    let records_for = |periods: u32| (per_second * (periods * scale.min_duration()).as_secs_f64()) as u64;
    let (stored, warm, measured) = (stored_records(cluster)?, records_for(3), records_for(2));
    let log = cluster.dir().join("producer.log");
    let mut tool = ProducerTool::start(&libs, port, warm, warm + measured, log, scale)?;
    let first = tool.await_records(cluster, stored + warm)?;
    let last = tool.await_records(cluster, stored + warm + measured)?;
    Ok(ClientRun {
        records: last.records - first.records,
        seconds: (last.time - first.time).as_secs_f64(),
        cpu_seconds: last.cpu_seconds - first.cpu_seconds,
        p99_ms: tool.finish()?,
    })
}

impl ProducerTool {
    fn start(libs: &Path, port: u16, warm: u64, total: u64, log: PathBuf, scale: &Scale) -> Result<Self> {
        let mut java = Command::new("java");
        java.args(JVM).arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn").arg("-cp").arg(libs.join("*"));
        java.args(["org.apache.kafka.tools.ProducerPerformance", "--topic", TOPIC, "--throughput", "-1"]);
        java.args(["--bootstrap-server", &format!("127.0.0.1:{port}")]);
        java.args(["--record-size", &scale.value_bytes.to_string()]);
        java.args(["--warmup-records", &warm.to_string(), "--num-records", &total.to_string()]);
        Ok(Self { process: ServerProcess::spawn(java, log.clone())?, log })
    }

    /// Waits until the topic has `records` records.
    fn await_records(&mut self, cluster: &BenchCluster<'_>, records: u64) -> Result<ServerSample> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            // Checked first, because the tool exits after its last record.
            let status = self.process.check();
            let sample = ServerSample::take(cluster)?;
            if sample.records >= records {
                return Ok(sample);
            }
            status.context("ProducerPerformance did not write all records")?;
            ensure!(sample.time < deadline, "ProducerPerformance is not finished after {TIMEOUT:?}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for the tool to exit, and returns its p99 latency after its warm-up.
    fn finish(mut self) -> Result<f64> {
        self.process.await_exit()?;
        steady_p99_ms(&fs::read_to_string(&self.log)?)
            .with_context(|| format!("ProducerPerformance printed no summary:\n{}", self.process.log_tail()))
    }
}

impl ServerSample {
    fn take(cluster: &BenchCluster<'_>) -> Result<Self> {
        Ok(Self {
            records: stored_records(cluster)?,
            time: Instant::now(),
            cpu_seconds: cluster.cpu_seconds()?,
        })
    }
}

fn steady_p99_ms(output: &str) -> Option<f64> {
    let summary = output.lines().rfind(|line| line.contains("steady state records sent"))?;
    summary.split(", ").find_map(|part| part.strip_suffix(" ms 99th"))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::steady_p99_ms;

    #[test]
    fn the_latency_excludes_the_warm_up() {
        let total = "900 records sent, 450.0 records/sec (0.04 MB/sec), 9.10 ms avg latency, 400.00 ms max latency, \
                     3 ms 50th, 70 ms 95th, 300 ms 99th, 390 ms 99.9th.";
        let steady = "400 steady state records sent, 800.0 records/sec (0.08 MB/sec), 2.10 ms avg latency, \
                      30.00 ms max latency, 1 ms 50th, 7 ms 95th, 21 ms 99th, 29 ms 99.9th.";
        assert_eq!(steady_p99_ms(&format!("{total}\n{steady}\n")), Some(21.0));
        assert_eq!(steady_p99_ms(total), None);
    }
}
