//! A Kafka cluster on this machine, in ZooKeeper or KRaft mode, whose nodes can be handed over to Kastle and back.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster::{Node, free_port, run};
use tempfile::TempDir;

use crate::machine::Machine;
use crate::spec::{KafkaSpec, Quorum};
use crate::{JavaServer, Kafka};

/// A cluster whose processes are killed on drop.
pub struct KafkaCluster {
    /// The machines, in the order of the spec. Declared first, so that they stop before their files are deleted.
    pub machines: Vec<Machine>,
    /// The release that the next start uses.
    pub kafka: Kafka,
    /// The directory of all files.
    pub dir: PathBuf,
    /// `zookeeper.connect`.
    pub connect: String,
    /// The nodes' `KAFKA_OPTS`: one flag, or none.
    pub java_flag: Option<String>,
    zookeeper: Option<JavaServer>,
    zookeeper_port: u16,
    spec: KafkaSpec,
    temporary: Option<TempDir>,
}

impl KafkaCluster {
    /// Writes the properties files, and starts ZooKeeper if the cluster has one. Formats and starts no node.
    pub fn prepare(kafka: Kafka, spec: KafkaSpec) -> Result<Self> {
        let (dir, temporary) = match &spec.dir {
            Some(dir) => (dir.clone(), None),
            None => tempfile::tempdir().map(|dir| (dir.path().to_owned(), Some(dir)))?,
        };
        let file = |id: i32| dir.join(spec.file.replace("{id}", &id.to_string()));
        let machines = spec.nodes.iter().map(|&(id, role)| Machine::new(id, role, file(id)));
        let (machines, zookeeper_port) = (machines.collect::<Result<_>>()?, free_port()?);
        let connect = format!("127.0.0.1:{zookeeper_port}{}", spec.chroot);
        let (java_flag, zookeeper) = (None, None);
        let mut cluster =
            Self { machines, kafka, dir, connect, java_flag, zookeeper, zookeeper_port, spec, temporary };
        for machine in &cluster.machines {
            fs::write(&machine.file, cluster.properties(machine))?;
        }
        if cluster.spec.quorum == Quorum::ZooKeeper {
            cluster.start_zookeeper()?;
        }
        Ok(cluster)
    }

    /// Formats the log directories of all nodes with Kafka's tool.
    pub fn format(&self, cluster_id: &str) -> Result<()> {
        self.machines.iter().try_for_each(|machine| self.kafka.format(&machine.file, cluster_id, &[]))
    }

    /// Keeps the directory when the cluster is dropped.
    pub fn keep_files(&mut self) {
        self.temporary.iter_mut().for_each(|dir| dir.disable_cleanup(true));
    }

    /// Returns the machine of node `id`.
    pub fn machine(&self, id: i32) -> &Machine {
        self.machines.iter().find(|machine| machine.id == id).expect("the cluster has the node")
    }

    /// Returns the machine of node `id` mutably.
    pub fn machine_mut(&mut self, id: i32) -> &mut Machine {
        self.machines.iter_mut().find(|machine| machine.id == id).expect("the cluster has the node")
    }

    /// Returns Kastle's process on node `id`.
    pub fn node(&mut self, id: i32) -> &mut Node {
        self.machine_mut(id).kastle.as_mut().expect("Kastle was started on the node")
    }

    /// Returns Kafka's properties file of node `id`.
    pub fn file(&self, id: i32) -> PathBuf {
        self.machine(id).file.clone()
    }

    /// Returns the first client port of node `id`.
    pub fn port(&self, id: i32) -> u16 {
        self.machine(id).port
    }

    /// Returns the IDs of the brokers.
    pub fn brokers(&self) -> Vec<i32> {
        self.machines.iter().filter(|it| it.is_broker).map(|it| it.id).collect()
    }

    /// Returns the IDs of the nodes that are only controllers.
    pub fn dedicated_controllers(&self) -> Vec<i32> {
        self.machines.iter().filter(|it| !it.is_broker).map(|it| it.id).collect()
    }

    /// Returns the IDs of all nodes, brokers first.
    pub fn ids(&self) -> Vec<i32> {
        [self.brokers(), self.dedicated_controllers()].concat()
    }

    /// Returns the value for a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        let addresses = self.brokers().into_iter().map(|id| format!("{}:{}", self.spec.host, self.port(id)));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Describes each controller with `entry`, which gets its ID and its address.
    pub fn voters(&self, entry: impl Fn(i32, String) -> String) -> String {
        let voters = self.machines.iter().filter(|it| it.is_controller);
        let entries = voters.map(|it| entry(it.id, format!("{}:{}", self.spec.host, it.controller_port)));
        entries.collect::<Vec<_>>().join(",")
    }

    /// Starts ZooKeeper, with the same port and data each time.
    pub fn start_zookeeper(&mut self) -> Result<()> {
        let (data, port, spec) = (self.dir.join("zoo"), self.zookeeper_port, &self.spec);
        let lines =
            [format!("clientPortAddress=127.0.0.1\nclientPort={port}\n{}", spec.zookeeper_properties)];
        let flag = spec.zookeeper_flag.as_deref();
        self.zookeeper = Some(self.kafka.zookeeper_with(&data, port, &lines, flag.as_slice())?);
        Ok(())
    }

    /// Kills ZooKeeper with SIGKILL.
    pub fn kill_zookeeper(&mut self) {
        self.zookeeper = None;
    }

    /// Starts Kafka on the nodes `ids`, and waits until they are ready.
    pub fn start_kafka(&mut self, ids: impl AsRef<[i32]>) -> Result<()> {
        self.start_kafka_with(ids, "properties")
    }

    /// Like [`Self::start_kafka`], with the files that have another extension.
    pub fn start_kafka_with(&mut self, ids: impl AsRef<[i32]>, extension: &str) -> Result<()> {
        let files: Vec<_> = ids.as_ref().iter().map(|&id| self.file(id).with_extension(extension)).collect();
        let servers = self.kafka.brokers(self.java_flag.as_deref().as_slice(), &files)?;
        for (&id, server) in ids.as_ref().iter().zip(servers) {
            self.machine_mut(id).kafka = Some(server);
        }
        Ok(())
    }

    /// Starts Kastle on the nodes `ids` with the files that `kastle migrate` wrote, and waits until they are ready.
    pub fn start_kastle(&mut self, ids: impl AsRef<[i32]>) -> Result<()> {
        self.start_kastle_with(ids, "kastle.properties")
    }

    /// Like [`Self::start_kastle`], with the files that have another extension.
    pub fn start_kastle_with(&mut self, ids: impl AsRef<[i32]>, extension: &str) -> Result<()> {
        for &id in ids.as_ref() {
            let mut node = self.machine(id).node(extension);
            if let Some(flag) = &self.java_flag {
                node = node.with_env("KAFKA_OPTS", flag.into());
            }
            self.machine_mut(id).kastle.insert(node).spawn()?;
        }
        ids.as_ref().iter().try_for_each(|&id| self.node(id).await_serving())
    }

    /// Stops node `id`, as [`Machine::stop`] does.
    pub fn stop(&mut self, id: i32) -> Result<()> {
        self.machine_mut(id).stop()
    }

    /// Stops the nodes one at a time, whatever their exit status. The brokers stop first, because their controlled
    /// shutdown needs the controllers.
    pub fn stop_all(&mut self) -> Result<()> {
        self.ids().into_iter().try_for_each(|id| match self.machine_mut(id).kastle.take() {
            Some(mut node) => node.stop().map(drop),
            None => self.stop(id),
        })
    }

    /// Kills node `id` with SIGKILL.
    pub fn kill(&mut self, id: i32) {
        self.machine_mut(id).kill();
    }

    /// Runs `kastle migrate` with the files of all nodes. Spaces separate the `arguments`.
    pub fn migrate_all(&self, arguments: &str) -> Result<String> {
        let mut words = vec!["migrate"];
        words.extend(arguments.split_whitespace().chain(["--config"]));
        for machine in &self.machines {
            words.push(machine.file.to_str().context("a UTF-8 path")?);
        }
        run(&words)
    }

    /// Runs a `kastle` command against the brokers. Spaces separate the `arguments`.
    pub fn client(&self, arguments: &str) -> Result<String> {
        run(&arguments.split(' ').chain(["-b", &self.bootstrap()]).collect::<Vec<_>>())
    }

    /// Applies [`cluster::verify_logs`] to each broker that runs Kastle.
    pub fn verify_logs(&self) -> Result<()> {
        let brokers = self.machines.iter().filter(|it| it.is_broker);
        brokers.filter_map(|it| it.kastle.as_ref()).try_for_each(cluster::verify_logs)
    }

    /// Stops Kafka, migrates the cluster offline, and starts Kastle.
    pub fn hand_over(&mut self) -> Result<()> {
        self.stop_all()?;
        self.migrate_all("--yes")?;
        self.start_kastle(self.ids())
    }

    /// Stops Kastle, rolls the migration back, and starts Kafka.
    pub fn roll_back(&mut self) -> Result<()> {
        self.stop_all()?;
        self.migrate_all("rollback")?;
        self.start_all_kafka()
    }

    /// Starts Kafka on the dedicated controllers, and then on the brokers.
    pub fn start_all_kafka(&mut self) -> Result<()> {
        self.start_kafka(self.dedicated_controllers())?;
        self.start_kafka(self.brokers())
    }

    fn properties(&self, machine: &Machine) -> String {
        let KafkaSpec { quorum, host, listeners, properties, .. } = &self.spec;
        let controller = format!("CONTROLLER://{host}:{}", machine.controller_port);
        let (roles, listeners) = match (machine.is_broker, machine.is_controller) {
            (true, true) => ("broker,controller", format!("{listeners},{controller}")),
            (true, false) => ("broker", (*listeners).to_owned()),
            (false, _) => ("controller", controller),
        };
        let kraft = |key: &str, value: &str| {
            format!(
                "node.id={{id}}\nprocess.roles={roles}\ncontroller.quorum.{key}={value}\n\
                 controller.listener.names=CONTROLLER"
            )
        };
        let identity = match quorum {
            Quorum::ZooKeeper => format!("broker.id={{id}}\nzookeeper.connect={}", self.connect),
            Quorum::Static => kraft("voters", &self.voters(|id, address| format!("{id}@{address}"))),
            Quorum::Dynamic => kraft("bootstrap.servers", &self.voters(|_, address| address)),
            Quorum::External(voters) => kraft("voters", voters),
        };
        format!("{identity}\nlisteners={listeners}\n{properties}")
            .replace("{id}", &machine.id.to_string())
            .replace("{port}", &machine.port.to_string())
            .replace("{port+1}", &(machine.port + 1).to_string())
            .replace("{port+2}", &(machine.port + 2).to_string())
            .replace("{spare_port}", &machine.spare_port.to_string())
            .replace("{dir}", &self.dir.to_string_lossy())
    }
}

/// Returns the cluster ID in the `meta.properties` of a log directory.
pub fn cluster_id(log_dir: &Path) -> Result<String> {
    let meta = fs::read_to_string(log_dir.join("meta.properties"))?;
    Ok(meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).context("no cluster.id")?.to_owned())
}
