//! Kafka's `ProducerPerformance` as a child process.
//!
//! A first process warms up the server. The measured process is a new JVM, so it has a warm-up of its own
//! (`--warmup-records`, KIP-1052). Throughput comes from the topic's end offsets, and latency from the tool,
//! which measures whole milliseconds.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::report::Measurement;
use crate::scenario::clients::{ClientRun, TOPIC, stored_records};
use crate::scenario::{Scale, warm_up};
use crate::server::{BenchCluster, ServerProcess};

/// Time limit for the tool to reach a number of records.
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The flags of `kafka-producer-perf-test.sh` that affect performance.
const JVM: [&str; 4] =
    ["-Xmx512M", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"];
/// The latencies in the tool's summary: the name of each, and the text after its value.
const LATENCIES: [(&str, &str); 5] = [
    ("mean ms", " ms avg latency"),
    ("p50 ms", " ms 50th"),
    ("p99 ms", " ms 99th"),
    ("p99.9 ms", " ms 99.9th."),
    ("max ms", " ms max latency"),
];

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

/// Warms up and measures one producer, at `rate` records per second if that is set.
pub fn measure(
    cluster: &mut BenchCluster<'_>,
    port: u16,
    rate: Option<u32>,
    scale: &Scale,
) -> Result<ClientRun> {
    let log = cluster.dir().join("producer-warm-up.log");
    let mut tool = ProducerTool::start(port, rate, 0, i64::MAX as u64, log, scale)?;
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
    let per_second = rate.map_or(per_second, f64::from);
    // At a fixed rate, the client's JIT compiler needs longer to see the same number of calls.
    let (warm_periods, measured_periods) = if rate.is_some() { (7, 4) } else { (3, 2) };
    let records_for = |periods: u32| (per_second * (periods * scale.min_duration()).as_secs_f64()) as u64;
    let (stored, warm, measured) =
        (stored_records(cluster)?, records_for(warm_periods), records_for(measured_periods));
    let log = cluster.dir().join("producer.log");
    let mut tool = ProducerTool::start(port, rate, warm, warm + measured, log, scale)?;
    let first = tool.await_records(cluster, stored + warm)?;
    let last = tool.await_records(cluster, stored + warm + measured)?;
    Ok(ClientRun {
        records: last.records - first.records,
        seconds: (last.time - first.time).as_secs_f64(),
        cpu_seconds: last.cpu_seconds - first.cpu_seconds,
        latencies: tool.finish()?,
    })
}

impl ProducerTool {
    fn start(
        port: u16,
        rate: Option<u32>,
        warm: u64,
        total: u64,
        log: PathBuf,
        scale: &Scale,
    ) -> Result<Self> {
        let libs = needs::jars::KAFKA.fetch()?;
        let mut java = Command::new("java");
        java.args(JVM).arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn").arg("-cp").arg(libs.join("*"));
        java.args(["org.apache.kafka.tools.ProducerPerformance", "--topic", TOPIC]);
        java.args(["--throughput", &rate.map_or(-1, i64::from).to_string()]);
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

    /// Waits for the tool to exit, and returns its latencies after its warm-up.
    fn finish(mut self) -> Result<Vec<Measurement>> {
        self.process.await_exit()?;
        steady_latencies(&fs::read_to_string(&self.log)?)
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

fn steady_latencies(output: &str) -> Option<Vec<Measurement>> {
    let summary = output.lines().rfind(|line| line.contains("steady state records sent"))?;
    let parse = |(figure, suffix): (&str, &str)| {
        let value = summary.split(", ").find_map(|part| part.strip_suffix(suffix))?;
        Some(Measurement::new(figure, value.parse().ok()?))
    };
    LATENCIES.into_iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::steady_latencies;

    #[test]
    fn the_latency_excludes_the_warm_up() {
        let total = "900 records sent, 450.0 records/sec (0.04 MB/sec), 9.10 ms avg latency, 400.00 ms max latency, \
                     3 ms 50th, 70 ms 95th, 300 ms 99th, 390 ms 99.9th.";
        let steady = "400 steady state records sent, 800.0 records/sec (0.08 MB/sec), 2.10 ms avg latency, \
                      30.00 ms max latency, 1 ms 50th, 7 ms 95th, 21 ms 99th, 29 ms 99.9th.";
        let latencies = steady_latencies(&format!("{total}\n{steady}\n")).expect("a summary");
        assert_eq!(latencies.iter().map(|it| it.value).collect::<Vec<_>>(), [2.1, 1.0, 21.0, 29.0, 30.0]);
        assert!(steady_latencies(total).is_none());
    }
}
