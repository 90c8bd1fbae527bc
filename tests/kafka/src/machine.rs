//! One machine of a Kafka cluster: its file, its ports, and the Kafka or Kastle processes that run on it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use cluster::{Node, free_ports};

use crate::JavaServer;
use crate::spec::Role;

/// A machine of a cluster. Its processes are killed on drop.
pub struct Machine {
    /// The node ID.
    pub id: i32,
    /// Whether the node is a broker.
    pub is_broker: bool,
    /// Whether the node is a KRaft controller.
    pub is_controller: bool,
    /// Kafka's properties file.
    pub file: PathBuf,
    /// The port of the first client listener. The next seven ports are free as well.
    pub port: u16,
    /// The port of the controller listener.
    pub controller_port: u16,
    /// A port for another listener.
    pub spare_port: u16,
    /// Kafka's process.
    pub kafka: Option<JavaServer>,
    /// Kastle's process.
    pub kastle: Option<Node>,
    /// Kastle's controller, while a live migration runs it as a separate process.
    pub kastle_controller: Option<Node>,
}

impl Machine {
    pub(crate) fn new(id: i32, role: Role, file: PathBuf) -> Result<Self> {
        let [port, controller_port, spare_port] = free_ports()?;
        let machine = Self {
            id,
            is_broker: role != Role::Controller,
            is_controller: role != Role::Broker,
            file,
            port,
            controller_port,
            spare_port,
            kafka: None,
            kastle: None,
            kastle_controller: None,
        };
        fs::create_dir_all(machine.dir())?;
        Ok(machine)
    }

    /// Returns the directory of the properties file.
    pub fn dir(&self) -> &Path {
        self.file.parent().expect("the file is in a directory")
    }

    /// Returns a stopped Kastle node whose file is Kafka's with another extension.
    pub fn node(&self, extension: &str) -> Node {
        Node::from_config(self.id, self.file.with_extension(extension), self.port)
    }

    /// Stops Kafka with a controlled shutdown.
    pub fn stop_kafka(&mut self) -> Result<()> {
        self.kafka.take().context("Kafka is not running")?.stop()
    }

    /// Stops Kafka or Kastle with a controlled shutdown. Kastle must exit successfully.
    pub fn stop(&mut self) -> Result<()> {
        if let Some(mut node) = self.kastle.take() {
            let status = node.stop()?;
            ensure!(status.success(), "node {} exited with {status}:\n{}", self.id, node.log());
        }
        self.kafka.take().map_or(Ok(()), |mut server| server.stop())
    }

    /// Kills all processes with SIGKILL.
    pub fn kill(&mut self) {
        (self.kafka, self.kastle, self.kastle_controller) = (None, None, None);
    }

    /// Suspends or resumes Kafka or Kastle.
    pub fn set_paused(&self, is_paused: bool) -> Result<()> {
        match (&self.kafka, &self.kastle) {
            (Some(server), _) => server.signal(if is_paused { "STOP" } else { "CONT" }),
            (None, Some(node)) if is_paused => node.pause(),
            (None, Some(node)) => node.resume(),
            (None, None) => bail!("node {} is stopped", self.id),
        }
    }
}
