//! Three Kafka 3 brokers on ZooKeeper that are migrated to Kastle nodes and back.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster::binary;
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};

use super::clients::{Clients, create};
use super::replicas::await_in_sync;

const PROPERTIES: &str = "log.dirs={dir}/{id}a,{dir}/{id}b
num.partitions=3
default.replication.factor=3
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
";

pub struct Machines {
    clients: Clients,
    cluster: KafkaCluster,
}

impl Machines {
    /// Starts brokers with the config files `b1.properties` to `b3.properties`, and runs the initial
    /// workload.
    pub fn start(tools: Kafka) -> Result<Self> {
        let spec = KafkaSpec { chroot: "/kafka", ..KafkaSpec::zookeeper(3, PROPERTIES) };
        let mut cluster = KafkaCluster::prepare(tools, spec)?;
        cluster.start_all_kafka()?;
        let mut clients = Clients::new(&cluster);
        clients.fill()?;
        Ok(Self { clients, cluster })
    }

    /// Adds a topic with `partitions` partitions and migrates the cluster. Returns the time from the last
    /// broker's shutdown until a record was produced and consumed.
    pub fn take_over(&mut self, partitions: usize) -> Result<Duration> {
        create(&self.clients.server, "many", partitions)?;
        await_in_sync(&self.clients.server, "many")?;
        self.clients.snapshot_with("many")?;
        // The brokers stop one at a time, so the last one has data that the others lack.
        self.cluster.stop_all()?;
        let start = Instant::now();
        self.run("kastle migrate --config b1.properties b2.properties b3.properties --yes")?;
        self.cluster.start_kastle([1, 2, 3])?;
        self.clients.produce("many")?;
        self.clients.kastle("consume many --from-beginning -n 1")?;
        let outage = start.elapsed();
        self.clients.check()?;
        self.cluster.verify_logs()?;
        Ok(outage)
    }

    fn start_kastle(&mut self) -> Result<()> {
        self.cluster.start_kastle([1, 2, 3])?;
        self.clients.check()?;
        self.cluster.verify_logs()?;
        // The first node to start initially leads all partitions.
        self.clients.await_preferred_leaders()
    }

    /// Runs a command of the page and returns its output. A command shown for one machine runs on all of
    /// them.
    pub fn run_command(&mut self, command: &str) -> Result<String> {
        let args: Vec<&str> = command.split(' ').collect();
        match args[..] {
            ["kafka-server-stop.sh"] => self.cluster.stop_all()?,
            // The first start command starts all brokers; those for the other machines are ignored.
            ["kafka-server-start.sh", "-daemon", "b1.properties"] => {
                self.cluster.start_all_kafka()?;
                self.clients.check()?;
                self.clients.check_user()?;
            }
            ["kastle", "start", "b1.kastle.properties"] => self.start_kastle()?,
            ["kastle", "features", ..] => {
                let output = self.run(&command.replace("HOST:PORT", &self.clients.server))?;
                self.clients.consume_with_new_protocol()?;
                return Ok(output);
            }
            ["kafka-server-start.sh", ..] | ["kastle", "start", ..] => {}
            ["kastle", "migrate", "rollback", "--config", _, "--to", _] => {
                self.cluster.stop_all()?;
                return self.run_on_each_machine(command);
            }
            ["kastle", "migrate", "rollback", "--config", _, "--from", ..] => {
                let output = self.run(command)?;
                for other in ["b2.properties", "b3.properties"] {
                    self.run(&command.replace("b1.properties", other))?;
                }
                self.cluster.start_all_kafka()?;
                self.clients.check()?;
                // The rest of the page needs a migrated cluster.
                self.cluster.stop_all()?;
                self.run("kastle migrate --config b1.properties b2.properties b3.properties --yes")?;
                self.start_kastle()?;
                return Ok(output);
            }
            ["kastle", "migrate", "rollback" | "import" | "--trial" | "--zookeeper", ..] => {
                self.cluster.stop_all()?;
                return self.run(command);
            }
            ["kastle", "migrate", "adopt", ..] => {
                let output = self.run_on_each_machine(command)?;
                self.start_kastle()?;
                return Ok(output);
            }
            ["kastle", "migrate", ..] => return self.run(command),
            _ => bail!("the page has a command that this test does not support"),
        }
        Ok(String::new())
    }

    /// Runs a command of the first machine on each, and returns the first one's output.
    fn run_on_each_machine(&self, command: &str) -> Result<String> {
        let output = self.run(command)?;
        for other in ["b2.", "b3."] {
            self.run(&command.replace("b1.", other))?;
        }
        Ok(output)
    }

    /// Runs a `kastle` command through a shell in the directory of the config files.
    fn run(&self, command: &str) -> Result<String> {
        let arguments = command.strip_prefix("kastle ").context("not a kastle command")?;
        let mut shell = Command::new("sh");
        shell
            .current_dir(&self.cluster.dir)
            .arg("-c")
            .arg(format!("exec \"$0\" {arguments} 2>&1"))
            .arg(binary()?);
        let output = shell.output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{text}");
        Ok(text)
    }
}
