//! Three brokers on ZooKeeper, each of which runs Kafka or Kastle. A command gets only the file of one broker.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;

use ::cluster::binary;
use anyhow::{Context, Result, ensure};
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};
use needs::wait::{Wait, block_on, eventually, require};
use net::TcpNetwork;
use serde_json::Value;
use zookeeper::{ClientOptions, ZkClient};

pub const IDS: [i32; 3] = [1, 2, 3];
pub const WAIT: Wait = Wait::secs(180).every_ms(250);
/// Leaders stay where they are, so that a test can tell which step moved them.
const SETTINGS: &str = "log.dirs={dir}/data-{id}
num.partitions=3
default.replication.factor=3
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
auto.leader.rebalance.enable=false
log.cleaner.dedupe.buffer.size=8388608
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:ANONYMOUS;User:admin;User:CN=node
";

/// Returns the spec of three brokers in `dir`, with additional `properties`.
pub fn spec(dir: &Path, properties: &str) -> KafkaSpec {
    KafkaSpec { dir: Some(dir.to_owned()), ..KafkaSpec::zookeeper(3, &format!("{SETTINGS}{properties}")) }
}

/// The steps of a live migration on a [`KafkaCluster`].
pub struct LiveMigration {
    cluster: KafkaCluster,
    /// The client properties for `kastle` commands.
    pub command_config: Option<PathBuf>,
}

impl Deref for LiveMigration {
    type Target = KafkaCluster;

    fn deref(&self) -> &KafkaCluster {
        &self.cluster
    }
}

impl DerefMut for LiveMigration {
    fn deref_mut(&mut self) -> &mut KafkaCluster {
        &mut self.cluster
    }
}

impl LiveMigration {
    /// Starts ZooKeeper and three Kafka brokers without security.
    pub fn start(kafka: Kafka, dir: &Path) -> Result<Self> {
        let mut cluster = Self::prepare(kafka, spec(dir, ""))?;
        cluster.start_all_kafka()?;
        Ok(cluster)
    }

    /// Starts ZooKeeper and writes the brokers' files.
    pub fn prepare(kafka: Kafka, spec: KafkaSpec) -> Result<Self> {
        let cluster = KafkaCluster::prepare(kafka, spec)?;
        fs::write(cluster.dir.join("password"), "secret")?;
        Ok(Self { cluster, command_config: None })
    }

    pub fn data(&self, id: i32) -> PathBuf {
        self.dir.join(format!("data-{id}"))
    }

    pub fn http_address(&self, id: i32) -> Result<String> {
        ::cluster::http_address(self.machine(id).kastle.as_ref().context("the broker does not run Kastle")?)
    }

    /// Starts the program to which the broker belongs.
    pub fn start_again(&mut self, id: i32) -> Result<()> {
        if self.file(id).with_extension("kastle.properties").exists() {
            return self.start_kastle([id]);
        }
        // Kafka does not start while the registration of a killed process exists.
        let path = format!("/brokers/ids/{id}");
        eventually(WAIT, || require(!self.has_znode(&path)?, "the registration expires"))?;
        self.start_kafka([id])
    }

    /// Replaces a Kafka broker with Kastle, and gives it its share of the partitions to lead.
    pub fn join(&mut self, id: i32) -> Result<()> {
        self.stop(id)?;
        self.migrate(id, "join --yes")?;
        self.start_kastle([id])?;
        self.await_phase(id)?;
        self.elect_preferred_leaders()
    }

    fn elect_preferred_leaders(&self) -> Result<()> {
        match self.command_config {
            Some(_) => Ok(()),
            None => super::requests::elect_preferred_leaders(self),
        }
    }

    /// Waits until the next broker may be stopped, and returns the phase.
    pub fn await_phase(&self, id: i32) -> Result<String> {
        let output = self.command(&format!("migrate status --wait 180 --json --config b{id}.properties"))?;
        ensure!(output.status.success(), "{}", text(&output));
        let status: Value = serde_json::from_slice(&output.stdout)?;
        Ok(status[0]["cluster"]["phase"].as_str().context("a phase")?.to_owned())
    }

    /// Waits until broker `id` knows `topic`. A newly elected Kafka controller first sends only the brokers, so a
    /// broker that has just started can report that no topic exists.
    pub fn await_topic(&self, id: i32, topic: &str) -> Result<()> {
        eventually(WAIT, || self.kastle(id, &format!("topics describe {topic}"))).map(drop)
    }

    /// Waits until `kastle cluster check` finds no problem.
    pub fn await_in_sync(&self) -> Result<()> {
        IDS.into_iter().try_for_each(|id| eventually(WAIT, || self.kastle(id, "cluster check")).map(drop))
    }

    /// Runs a step of `kastle migrate` on the machine of one broker.
    pub fn migrate(&self, id: i32, step: &str) -> Result<String> {
        self.run(&format!("migrate {step} --config b{id}.properties"))
    }

    /// Runs a client command with broker `id` as the bootstrap server.
    pub fn kastle(&self, id: i32, arguments: &str) -> Result<String> {
        let config = self.command_config.as_ref().map(|file| format!(" --command-config {}", file.display()));
        self.run(&format!("{arguments} -b 127.0.0.1:{}{}", self.port(id), config.unwrap_or_default()))
    }

    /// Runs `kastle` and returns all its output.
    pub fn run(&self, arguments: &str) -> Result<String> {
        let output = self.command(arguments)?;
        ensure!(output.status.success(), "kastle {arguments}: {}: {}", output.status, text(&output));
        Ok(text(&output))
    }

    /// Runs `kastle` with a password on its standard input.
    fn command(&self, arguments: &str) -> Result<Output> {
        let mut command = Command::new(binary()?);
        command.stdin(fs::File::open(self.dir.join("password"))?);
        command.env("KAFKA_OPTS", self.java_flag.as_deref().unwrap_or_default());
        Ok(command.current_dir(&self.dir).args(arguments.split(' ')).output()?)
    }

    pub fn has_znode(&self, path: &str) -> Result<bool> {
        with_zookeeper(&self.connect, async |client| Ok(client.exists(path).await?))
    }

    /// Checks that all replicas of the workload's topics have the same bytes, and stops the brokers.
    pub fn stop_and_compare_logs(mut self) -> Result<()> {
        let names = fs::read_dir(self.data(1))?.flatten().filter_map(|it| it.file_name().into_string().ok());
        let names: Vec<String> = names.filter(|name| name.starts_with("live-")).collect();
        ensure!(!names.is_empty(), "the workload has no logs");
        names.iter().try_for_each(|name| self.await_same_logs(name, &IDS))?;
        IDS.into_iter().for_each(|id| self.kill(id));
        Ok(())
    }

    /// Waits until the logs of `partition` are identical on the brokers `ids`.
    pub fn await_same_logs(&self, partition: &str, ids: &[i32]) -> Result<()> {
        let read = |id: i32| -> Result<Vec<u8>> {
            let mut segments: Vec<PathBuf> =
                fs::read_dir(self.data(id).join(partition))?.flatten().map(|entry| entry.path()).collect();
            segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
            segments.sort();
            Ok(segments.iter().map(fs::read).collect::<Result<Vec<_>, _>>()?.concat())
        };
        eventually(WAIT, || {
            let logs = ids.iter().map(|id| read(*id)).collect::<Result<Vec<_>>>()?;
            let is_met = logs.iter().all(|log| !log.is_empty() && *log == logs[0]);
            require(is_met, format!("the logs of {partition} are identical"))
        })
    }
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout)
}

/// Runs `work` in an unauthenticated session.
pub fn with_zookeeper<T>(connect: &str, work: impl AsyncFnOnce(&ZkClient) -> Result<T>) -> Result<T> {
    block_on(async {
        let (client, _) = ZkClient::connect(Arc::new(TcpNetwork), connect, &ClientOptions::default()).await?;
        let result = work(&client).await;
        client.close().await;
        result
    })
}
