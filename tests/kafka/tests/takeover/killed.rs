//! `kastle migrate` can be killed between any two ZooKeeper writes. Running it again gives the same result.

use std::process::{Child, Command, ExitStatus, Stdio};
use std::{fs, iter};

use anyhow::{Context, Result, bail, ensure};
use cluster::binary;
use kastle_kafka_tests::snapshot::ClusterSnapshot;
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};

use super::clients::await_same;
use super::proxy::ZkProxy;

/// More runs than any step needs.
const RUNS_MAX: usize = 200;

/// A ZooKeeper-mode broker. `kastle migrate` reaches its ZooKeeper through a proxy that can block writes.
struct Interruptions {
    cluster: KafkaCluster,
    proxy: ZkProxy,
}

impl Interruptions {
    fn new(kafka: Kafka) -> Result<Self> {
        let spec = KafkaSpec::zookeeper(1, "log.dirs={dir}/log\noffsets.topic.replication.factor=1\n");
        let cluster = KafkaCluster::prepare(kafka, spec)?;
        Ok(Self { proxy: ZkProxy::start(cluster.connect.clone())?, cluster })
    }

    fn produce(&self, topic: &str) -> Result<()> {
        let lines = self.cluster.dir.join("lines");
        fs::write(&lines, "a\nb\nc\n")?;
        self.cluster.client(&format!("produce {topic} -f {}", lines.display())).map(drop)
    }

    fn snapshot(&self) -> Result<ClusterSnapshot> {
        ClusterSnapshot::capture(&self.cluster.bootstrap(), &["kept", "new"], &[])
    }

    fn migrate(&self, arguments: &str) -> Result<Child> {
        let mut kastle = Command::new(binary()?);
        kastle.arg("migrate").args(arguments.split(' ')).arg("--config").arg(self.cluster.file(1));
        Ok(kastle.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?)
    }

    /// Reruns the command until it completes, killing it before its first write and then after each further
    /// one. Returns the total number of writes.
    fn run_with_kills(&self, arguments: &str) -> Result<usize> {
        let mut writes = 0;
        for count in iter::once(0).chain(iter::repeat_n(1, RUNS_MAX)) {
            self.proxy.allow(count);
            let mut process = self.migrate(arguments)?;
            let exit_status = self.wait_or_kill(&mut process)?;
            writes += self.proxy.writes();
            if let Some(status) = exit_status {
                let stderr = std::io::read_to_string(process.stderr.take().context("stderr is not piped")?)?;
                ensure!(status.success(), "after {writes} changes: {stderr}");
                return Ok(writes);
            }
        }
        bail!("{arguments}: not finished after {writes} changes")
    }

    /// Returns the exit status, or `None` if the process was blocked by the proxy and killed.
    fn wait_or_kill(&self, process: &mut Child) -> Result<Option<ExitStatus>> {
        loop {
            if self.proxy.is_blocking() {
                process.kill()?;
                process.wait()?;
                return Ok(None);
            }
            if let Some(status) = process.try_wait()? {
                return Ok(Some(status));
            }
        }
    }

    /// Runs Kastle to create, delete and reconfigure a topic. Returns a snapshot of the result.
    fn run_kastle(&mut self) -> Result<ClusterSnapshot> {
        self.cluster.start_kastle([1])?;
        self.cluster.client("topics create new -p 2 -c retention.ms=86400000")?;
        self.cluster.client("topics delete gone")?;
        self.cluster.client("topics alter kept --set max.message.bytes=200000")?;
        self.produce("new")?;
        self.produce("kept")?;
        let expected = self.snapshot()?;
        self.cluster.stop_all()?;
        Ok(expected)
    }

    /// Returns the number of ZooKeeper writes that a rollback would make.
    fn pending_writes(&self) -> Result<usize> {
        let output = self.migrate("rollback --dry-run")?.wait_with_output()?;
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let count =
            stderr.lines().find_map(|line| line.strip_prefix("ZooKeeper: would update ")?.split(' ').next());
        count.and_then(|count| count.parse().ok()).with_context(|| format!("no count in {stderr}"))
    }
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn migration_resumes_after_a_kill_between_any_two_zookeeper_writes() -> Result<()> {
    let kafka = Kafka::find_3()?;
    let mut test = Interruptions::new(kafka)?;
    test.cluster.start_all_kafka()?;
    test.cluster.client("topics create kept gone -p 2")?;
    test.produce("kept")?;
    test.cluster.stop_all()?;

    let take_over = format!("--yes --zookeeper {}", test.proxy.address);
    assert_eq!(test.run_with_kills(&take_over)?, 1, "fencing takes one write");
    assert_eq!(test.run_with_kills(&take_over)?, 0, "the fence already exists");
    let expected = test.run_kastle()?;
    let pending = test.pending_writes()?;
    ensure!(pending > 10, "{pending} changes are too few for this test");
    assert_eq!(test.run_with_kills("rollback")?, pending + 1, "each change once, plus removing the fence");

    test.cluster.start_all_kafka()?;
    await_same(&expected, || test.snapshot())
}
