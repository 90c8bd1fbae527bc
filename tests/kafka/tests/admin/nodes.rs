//! A cluster of Kastle or Kafka nodes with two log directories each, and a shell in its directory.

use std::fmt::Debug;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster::{Node, binary};
use kastle_kafka_tests::{JavaServer, Kafka};
use serde_json::Value;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(120);
pub const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// Node 1 is a broker and the only controller. The others are brokers.
pub struct AdminCluster {
    nodes: Vec<(Node, Option<JavaServer>)>,
    /// Set if the nodes run Kafka.
    kafka: Option<Kafka>,
    dir: TempDir,
}

impl AdminCluster {
    /// Starts Kastle nodes, or Kafka nodes if `KASTLE_ADMIN_ON_KAFKA` is set.
    pub fn start(count: i32, release: &str) -> Result<Self> {
        let kafka = std::env::var_os("KASTLE_ADMIN_ON_KAFKA").map(|_| Kafka::find()).transpose()?;
        let mut cluster = Self { nodes: Vec::new(), kafka, dir: tempfile::tempdir()? };
        for id in 1..=count {
            cluster.nodes.push((Node::new(id, cluster.dir.path())?, None));
            fs::write(cluster.nodes[id as usize - 1].0.config(), cluster.properties(id))?;
            cluster.sh(&format!(
                "kastle storage format -t {CLUSTER_ID} -c node{id}.properties --release-version {release}"
            ))?;
            cluster.start_node(id)?;
        }
        cluster.await_output("kastle brokers list | grep -c active", &count.to_string())?;
        Ok(cluster)
    }

    fn properties(&self, id: i32) -> String {
        let (client, controller) = (self.nodes[id as usize - 1].0.client_port, self.controller());
        let (roles, listener) = match id {
            1 => ("broker,controller", format!(",CONTROLLER://{controller}")),
            _ => ("broker", String::new()),
        };
        let data = self.path(&format!("data{id}"));
        format!(
            "process.roles={roles}\nnode.id={id}\ncontroller.quorum.voters=1@{controller}\n\
             listeners=PLAINTEXT://127.0.0.1:{client}{listener}\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\nlog.dirs={data}/a,{data}/b\n\
             auto.leader.rebalance.enable=false\nbroker.session.timeout.ms=60000\n\
             log.cleaner.dedupe.buffer.size=2097152\nhttp.listener=\n"
        )
    }

    pub fn start_node(&mut self, id: i32) -> Result<()> {
        let (node, server) = &mut self.nodes[id as usize - 1];
        match &self.kafka {
            Some(kafka) => *server = Some(kafka.broker(node.config())?),
            None => drop(node.start()?),
        }
        Ok(())
    }

    pub fn stop_node(&mut self, id: i32) -> Result<()> {
        match &mut self.nodes[id as usize - 1] {
            (_, Some(server)) => server.stop(),
            (node, None) => node.stop().map(drop),
        }
    }

    pub fn server(&self) -> String {
        format!("127.0.0.1:{}", self.nodes[0].0.client_port)
    }

    pub fn controller(&self) -> String {
        format!("127.0.0.1:{}", self.nodes[0].0.controller_port)
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Writes a file, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> Result<String> {
        fs::write(self.path(name), text)?;
        Ok(self.path(name))
    }

    /// Runs a shell command, and returns its standard output. An error has its exit status and all its output.
    pub fn sh(&self, command: &str) -> Result<String> {
        let tools = binary()?.parent().context("a directory")?.display().to_string();
        let output = Command::new("sh")
            .current_dir(self.dir.path())
            .args(["-c", command])
            .env("PATH", format!("{tools}:{}", std::env::var("PATH").unwrap_or_default()))
            .env("KASTLE_PROFILE", "")
            .env("KASTLE_BOOTSTRAP_SERVER", self.server())
            .output()?;
        let (text, errors) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
        ensure!(output.status.success(), "{command}: {}\n{text}{errors}", output.status);
        Ok(text)
    }

    pub fn json(&self, command: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.sh(&format!("{command} --json"))?)?)
    }

    /// Repeats a command until it succeeds and prints `part`.
    pub fn await_output(&self, command: &str, part: &str) -> Result<()> {
        eventually(|| contains(&self.sh(command)?, part))
    }

    /// Checks that a command fails with `status` and prints `part`.
    pub fn check_fails(&self, command: &str, status: i32, part: &str) -> Result<()> {
        let error = self.sh(command).err().with_context(|| format!("{command} succeeded"))?.to_string();
        let output =
            error.strip_prefix(&format!("{command}: exit status: {status}")).context(error.clone())?;
        contains(output, part).context(command.to_owned())
    }
}

/// Repeats an attempt until it succeeds, because brokers learn of a change at different times.
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(250)),
            outcome => return outcome,
        }
    }
}

pub fn contains(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "no '{part}' in:\n{text}");
    Ok(())
}

pub fn same<T: PartialEq + Debug>(kastle: T, kafka: T) -> Result<()> {
    ensure!(kastle == kafka, "with Kastle's tool: {kastle:#?}\nwith Kafka's tool: {kafka:#?}");
    Ok(())
}
