//! A cluster of Kastle or Kafka nodes with two log directories each, and a shell in its directory.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::{Cluster, ClusterSpec, binary};
use kastle_kafka_tests::{JavaServer, Kafka, PLAINTEXT};
use needs::wait::{Wait, eventually};
use serde_json::Value;

pub const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
/// Brokers learn of a change at different times.
pub const WAIT: Wait = Wait::secs(120).every_ms(250);
const PROPERTIES: &str = "log.dirs={dir}/data{id}/a,{dir}/data{id}/b
auto.leader.rebalance.enable=false
broker.session.timeout.ms=60000
log.cleaner.dedupe.buffer.size=2097152
http.listener=";

/// A shell and its cluster. Node 1 is a broker and the only controller. The others are brokers.
pub struct AdminShell {
    /// Set if the nodes run Kafka.
    kafka: Option<(Kafka, BTreeMap<i32, JavaServer>)>,
    cluster: Cluster,
}

impl AdminShell {
    /// Starts Kastle nodes, or Kafka nodes if `KASTLE_ADMIN_ON_KAFKA` is set.
    pub fn start(count: i32, release: &str) -> Result<Self> {
        let kafka = std::env::var_os("KASTLE_ADMIN_ON_KAFKA").map(|_| Kafka::find()).transpose()?;
        let cluster = Cluster::prepare(ClusterSpec {
            voters: Some(1),
            id: Some(CLUSTER_ID),
            format_options: vec!["--release-version".to_owned(), release.to_owned()],
            ..ClusterSpec::custom(count, "PLAINTEXT://127.0.0.1:{port}").with(PLAINTEXT).with(PROPERTIES)
        })?;
        cluster.format()?;
        let mut shell = Self { kafka: kafka.map(|kafka| (kafka, BTreeMap::new())), cluster };
        (1..=count).try_for_each(|id| shell.start_node(id))?;
        shell.await_output("kastle brokers list | grep -c active", &count.to_string())?;
        Ok(shell)
    }

    pub fn start_node(&mut self, id: i32) -> Result<()> {
        let node = self.cluster.node(id);
        match &mut self.kafka {
            Some((kafka, servers)) => drop(servers.insert(id, kafka.broker(node.config())?)),
            None => drop(node.start()?),
        }
        Ok(())
    }

    pub fn stop_node(&mut self, id: i32) -> Result<()> {
        match &mut self.kafka {
            Some((_, servers)) => servers.remove(&id).context("Kafka is not running")?.stop(),
            None => self.cluster.node(id).stop().map(drop),
        }
    }

    pub fn server(&self) -> String {
        format!("127.0.0.1:{}", self.cluster.nodes[0].client_port)
    }

    pub fn controller(&self) -> String {
        format!("127.0.0.1:{}", self.cluster.nodes[0].controller_port)
    }

    pub fn path(&self, name: &str) -> String {
        self.cluster.dir().join(name).display().to_string()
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
            .current_dir(self.cluster.dir())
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
        eventually(WAIT, || contains(&self.sh(command)?, part))
    }

    /// Checks that a command fails with `status` and prints `part`.
    pub fn check_fails(&self, command: &str, status: i32, part: &str) -> Result<()> {
        let error = self.sh(command).err().with_context(|| format!("{command} succeeded"))?.to_string();
        let output =
            error.strip_prefix(&format!("{command}: exit status: {status}")).context(error.clone())?;
        contains(output, part).context(command.to_owned())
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
