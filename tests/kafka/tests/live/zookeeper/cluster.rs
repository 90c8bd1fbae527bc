//! Three brokers on ZooKeeper, each of which runs Kafka or Kastle. A command gets only the file of one broker.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ::cluster::{Node, binary, free_ports};
use anyhow::{Context, Result, bail, ensure};
use kastle_kafka_tests::{JavaServer, Kafka};
use net::TcpNetwork;
use serde_json::Value;
use zookeeper::{ClientOptions, ZkClient};

pub const IDS: [i32; 3] = [1, 2, 3];
const TIMEOUT: Duration = Duration::from_secs(180);
const PAUSE: Duration = Duration::from_millis(250);
/// Leaders stay where they are, so that a test can tell which step moved them.
const SETTINGS: &str = "num.partitions=3
default.replication.factor=3
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
auto.leader.rebalance.enable=false
log.cleaner.dedupe.buffer.size=8388608
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:ANONYMOUS;User:admin;User:CN=node
";

enum Process {
    Stopped,
    Kafka(JavaServer),
    Kastle(Box<Node>),
}

pub struct ZooKeeperCluster {
    processes: [Process; 3],
    zookeeper: JavaServer,
    pub kafka: Kafka,
    pub dir: PathBuf,
    /// `zookeeper.connect`.
    pub connect: String,
    /// The first client port of each broker. The next seven ports are free as well.
    ports: [u16; 3],
    /// The brokers' `KAFKA_OPTS`: one flag, or none.
    pub java_flag: Option<String>,
    /// The client properties for `kastle` commands.
    pub command_config: Option<PathBuf>,
}

impl ZooKeeperCluster {
    /// Starts ZooKeeper and three Kafka brokers without security.
    pub fn start(kafka: Kafka, dir: &Path) -> Result<Self> {
        let (zookeeper, address) = kafka.zookeeper(&dir.join("zookeeper"))?;
        let listeners = |port| format!("listeners=PLAINTEXT://127.0.0.1:{port}\n");
        let mut cluster = Self::configure(kafka, dir, zookeeper, address, listeners)?;
        cluster.start_all_kafka()?;
        Ok(cluster)
    }

    /// Writes the brokers' files. `lines` returns the listeners and other settings for a broker's first port.
    pub fn configure(
        kafka: Kafka,
        dir: &Path,
        zookeeper: JavaServer,
        connect: String,
        lines: impl Fn(u16) -> String,
    ) -> Result<Self> {
        fs::write(dir.join("password"), "secret")?;
        let processes = IDS.map(|_| Process::Stopped);
        let (dir, ports) = (dir.to_owned(), free_ports()?);
        let cluster =
            Self { processes, zookeeper, kafka, dir, connect, ports, java_flag: None, command_config: None };
        for id in IDS {
            let (connect, data) = (&cluster.connect, cluster.data(id));
            let identity =
                format!("broker.id={id}\nzookeeper.connect={connect}\nlog.dirs={}\n", data.display());
            fs::write(cluster.file(id), identity + SETTINGS + &lines(cluster.port(id)))?;
        }
        Ok(cluster)
    }

    pub fn file(&self, id: i32) -> PathBuf {
        self.dir.join(format!("b{id}.properties"))
    }

    pub fn data(&self, id: i32) -> PathBuf {
        self.dir.join(format!("data-{id}"))
    }

    pub fn port(&self, id: i32) -> u16 {
        self.ports[id as usize - 1]
    }

    pub fn bootstrap(&self) -> String {
        IDS.map(|id| format!("127.0.0.1:{}", self.port(id))).join(",")
    }

    pub fn http_address(&self, id: i32) -> Result<String> {
        match &self.processes[id as usize - 1] {
            Process::Kastle(node) => ::cluster::http_address(node),
            _ => bail!("broker {id} does not run Kastle"),
        }
    }

    fn process(&mut self, id: i32) -> &mut Process {
        &mut self.processes[id as usize - 1]
    }

    fn kafka_broker(&self, id: i32) -> Result<JavaServer> {
        self.kafka.broker_with(self.java_flag.as_deref().as_slice(), &self.file(id))
    }

    pub fn start_all_kafka(&mut self) -> Result<()> {
        let this = &*self;
        let started = std::thread::scope(|scope| {
            IDS.map(|id| scope.spawn(move || this.kafka_broker(id))).map(|it| it.join().expect("no panic"))
        });
        for (id, broker) in IDS.into_iter().zip(started) {
            *self.process(id) = Process::Kafka(broker?);
        }
        Ok(())
    }

    pub fn start_kafka(&mut self, id: i32) -> Result<()> {
        *self.process(id) = Process::Kafka(self.kafka_broker(id)?);
        Ok(())
    }

    pub fn start_kastle(&mut self, id: i32) -> Result<()> {
        let node = Node::from_config(id, self.file(id).with_extension("kastle.properties"), self.port(id));
        let mut node = node.with_env("KAFKA_OPTS", self.java_flag.clone().unwrap_or_default().into());
        node.start()?;
        *self.process(id) = Process::Kastle(Box::new(node));
        Ok(())
    }

    /// Starts the program to which the broker belongs.
    pub fn start_again(&mut self, id: i32) -> Result<()> {
        if self.file(id).with_extension("kastle.properties").exists() {
            return self.start_kastle(id);
        }
        // Kafka does not start while the registration of a killed process exists.
        let path = format!("/brokers/ids/{id}");
        eventually("the registration expires", || self.has_znode(&path).map(|exists| !exists))?;
        self.start_kafka(id)
    }

    /// Stops a broker with a controlled shutdown.
    pub fn stop(&mut self, id: i32) -> Result<()> {
        match std::mem::replace(self.process(id), Process::Stopped) {
            Process::Stopped => Ok(()),
            Process::Kafka(mut broker) => broker.stop(),
            Process::Kastle(mut node) => match node.stop()? {
                status if status.success() => Ok(()),
                status => bail!("node {id} exited with {status}:\n{}", node.log()),
            },
        }
    }

    pub fn kill(&mut self, id: i32) {
        *self.process(id) = Process::Stopped;
    }

    pub fn set_paused(&mut self, id: i32, is_paused: bool) -> Result<()> {
        match (self.process(id), is_paused) {
            (Process::Stopped, _) => bail!("broker {id} is stopped"),
            (Process::Kafka(broker), _) => broker.signal(if is_paused { "STOP" } else { "CONT" }),
            (Process::Kastle(node), true) => node.pause(),
            (Process::Kastle(node), false) => node.resume(),
        }
    }

    pub fn stop_zookeeper(&mut self) -> Result<()> {
        self.zookeeper.kill()
    }

    /// Replaces a Kafka broker with Kastle, and gives it its share of the partitions to lead.
    pub fn join(&mut self, id: i32) -> Result<()> {
        self.stop(id)?;
        self.migrate(id, "join --yes")?;
        self.start_kastle(id)?;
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
        eventually(&format!("broker {id} knows {topic}"), || {
            self.kastle(id, &format!("topics describe {topic}")).map(|_| true)
        })
    }

    /// Waits until `kastle cluster check` finds no problem.
    pub fn await_in_sync(&self) -> Result<()> {
        IDS.into_iter().try_for_each(|id| {
            eventually("the cluster is healthy", || self.kastle(id, "cluster check").map(|_| true))
        })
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
        eventually(&format!("the logs of {partition} are identical"), || {
            let logs = ids.iter().map(|id| read(*id)).collect::<Result<Vec<_>>>()?;
            Ok(logs.iter().all(|log| !log.is_empty() && *log == logs[0]))
        })
    }
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout)
}

/// Retries until `condition` returns true. An error counts as false until the deadline.
pub fn eventually(description: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match condition() {
            Ok(true) => return Ok(()),
            outcome if Instant::now() > deadline => {
                bail!("timed out waiting until {description}: {outcome:?}")
            }
            _ => std::thread::sleep(PAUSE),
        }
    }
}

pub fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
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
