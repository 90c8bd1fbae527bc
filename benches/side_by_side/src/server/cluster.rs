//! A cluster of one kind of server, with its own ports and directories.
//!
//! Both brokers get the same `server.properties`. It has Kafka's defaults, except for replication, the group
//! heartbeat interval, and short delays of file deletion, which keep one scenario's writeback out of the next.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::topics::{self, NewTopic};
use client::{ClusterClient, configs, produce, trash};
use model::{ErrorCode, ProducerEpoch, ProducerId};
use needs::ports::free_port;
use needs::wait::{Wait, block_on, eventually};
use private_rpc::diagnosis::TrashQuery;
use records::batch::BatchProducer;
use rustix::process::Signal;

use crate::load::stream::{LoadStream, dial};
use crate::server::admin::{client_for, total_end_offset};
use crate::server::cgroup::MemoryCgroup;
use crate::server::process::ServerProcess;
use crate::server::security::{BenchSecurity, ClientListener};
use crate::server::{ServerKind, Software, Tracer};

/// Time limit for a start, including metadata replay and log recovery.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// Time limit for a deleted topic's files to be removed.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);
const PURGE_INTERVAL: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The features that a cluster has in addition to the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterProfile {
    /// None.
    Plain,
    /// TLS, SASL, an authorizer and the audit log.
    Secure,
    /// Compaction that starts without delay, and for Kastle the same with tiered storage in a directory.
    Maintenance,
}

/// The result of one warm-up.
#[derive(Clone, Copy, Debug)]
pub struct WarmUpOutcome {
    /// Its duration.
    pub seconds: f64,
    /// Whether the server became steady before the time limit.
    pub is_steady: bool,
}

/// A node of a cluster.
pub struct BenchNode {
    /// `node.id`.
    pub id: i32,
    /// Port of the plaintext client listener.
    pub port: u16,
    /// Port of Kastle's metrics.
    pub http_port: u16,
    /// Its log directory.
    pub data: PathBuf,
    /// Ports of the additional listeners of a secure cluster.
    secure_ports: Vec<(ClientListener, u16)>,
    controller_port: u16,
    config: PathBuf,
    /// The file with its output.
    pub log: PathBuf,
    process: Option<ServerProcess>,
}

/// A cluster whose processes are killed on drop.
pub struct BenchCluster<'a> {
    /// The server that it runs.
    pub kind: ServerKind,
    /// The nodes, ordered by ID from 1.
    pub nodes: Vec<BenchNode>,
    /// The warm-ups that have not been reported yet.
    pub warm_ups: Vec<WarmUpOutcome>,
    profile: ClusterProfile,
    security: Option<BenchSecurity>,
    /// Dropped after `nodes`, because a cgroup with processes cannot be removed.
    cgroup: Option<MemoryCgroup>,
    software: &'a Software,
    dir: tempfile::TempDir,
}

impl BenchNode {
    fn new(id: i32, dir: &Path) -> Result<Self> {
        Ok(Self {
            id,
            port: free_port()?,
            secure_ports: ClientListener::SECURE
                .into_iter()
                .map(|listener| Ok((listener, free_port()?)))
                .collect::<Result<_>>()?,
            http_port: free_port()?,
            data: dir.join(format!("data{id}")),
            controller_port: free_port()?,
            config: dir.join(format!("node{id}.properties")),
            log: dir.join(format!("node{id}.log")),
            process: None,
        })
    }

    /// Returns its process.
    pub fn process(&mut self) -> Result<&mut ServerProcess> {
        self.process.as_mut().context("the node is not running")
    }

    /// Kills the node with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().context("the node is not running")?.kill()
    }

    /// Sends SIGTERM and waits for the node to exit.
    pub fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the node is not running")?;
        process.signal(Signal::TERM)?;
        process.await_exit()
    }
}

impl<'a> BenchCluster<'a> {
    /// Formats and starts a cluster in a new directory under `dir`, and waits until it is ready.
    pub fn start(
        software: &'a Software,
        kind: ServerKind,
        nodes: i32,
        profile: ClusterProfile,
        dir: &Path,
    ) -> Result<Self> {
        let dir = tempfile::tempdir_in(dir)?;
        let security =
            (profile == ClusterProfile::Secure).then(|| BenchSecurity::new(dir.path())).transpose()?;
        let nodes = (1..=nodes).map(|id| BenchNode::new(id, dir.path())).collect::<Result<Vec<_>>>()?;
        let mut cluster =
            Self { kind, nodes, warm_ups: Vec::new(), profile, security, cgroup: None, software, dir };
        fs::create_dir(cluster.remote_dir())?;
        for node in &cluster.nodes {
            fs::create_dir_all(&node.data)?;
            fs::write(&node.config, cluster.properties(node))?;
            software.format(kind, &node.config)?;
        }
        for id in 1..=cluster.nodes.len() {
            cluster.spawn(i32::try_from(id)?)?;
        }
        cluster.await_serving()?;
        Ok(cluster)
    }

    /// Starts an independent cluster of the same kind, on the same disk.
    pub fn start_another(&self) -> Result<Self> {
        Self::start(self.software, self.kind, i32::try_from(self.nodes.len())?, self.profile, self.dir())
    }

    fn properties(&self, node: &BenchNode) -> String {
        let voters: Vec<String> =
            self.nodes.iter().map(|node| format!("{}@127.0.0.1:{}", node.id, node.controller_port)).collect();
        let replicas = self.nodes.len().min(3);
        let min_isr = replicas.div_ceil(2);
        let (id, port, controller, data) = (node.id, node.port, node.controller_port, node.data.display());
        let secure_ports = node.secure_ports.iter().filter(|_| self.security.is_some());
        let secure_listeners: String =
            secure_ports.map(|(listener, port)| format!("{}://127.0.0.1:{port},", listener.name())).collect();
        let mut lines = vec![
            "process.roles=broker,controller".to_owned(),
            format!("node.id={id}"),
            format!("controller.quorum.voters={}", voters.join(",")),
            format!(
                "listeners=PLAINTEXT://127.0.0.1:{port},{secure_listeners}CONTROLLER://127.0.0.1:{controller}"
            ),
            "controller.listener.names=CONTROLLER".to_owned(),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\
             SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL"
                .to_owned(),
            format!("http.listener=127.0.0.1:{}", node.http_port),
            format!("log.dirs={data}"),
            format!("default.replication.factor={replicas}"),
            format!("min.insync.replicas={min_isr}"),
            format!("offsets.topic.replication.factor={replicas}"),
            format!("transaction.state.log.replication.factor={replicas}"),
            format!("transaction.state.log.min.isr={min_isr}"),
            "log.segment.delete.delay.ms=1000".to_owned(),
            // By default, Kafka deletes no topic's files in its first 30 s.
            "log.initial.task.delay.ms=1000".to_owned(),
            // A short heartbeat interval keeps the group scenarios from measuring mostly that interval.
            "group.consumer.min.heartbeat.interval.ms=500".to_owned(),
            "group.consumer.heartbeat.interval.ms=500".to_owned(),
        ];
        lines.extend(self.security.iter().flat_map(|security| security.properties(id)));
        if self.profile == ClusterProfile::Maintenance {
            lines.extend(self.maintenance_properties());
        }
        lines.join("\n") + "\n"
    }

    fn maintenance_properties(&self) -> Vec<String> {
        let mut lines = vec!["log.cleaner.backoff.ms=100".to_owned()];
        // Kafka has no remote storage without a plugin.
        if self.kind != ServerKind::Kafka {
            lines.extend([
                "remote.log.storage.system.enable=true".to_owned(),
                format!("remote.log.storage.location={}", self.remote_dir().display()),
                "remote.log.manager.task.interval.ms=100".to_owned(),
            ]);
        }
        lines
    }

    /// Returns the directory that holds all its files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the directory of its remote storage.
    pub fn remote_dir(&self) -> PathBuf {
        self.dir().join("remote")
    }

    /// Returns the node with the given ID.
    pub fn node(&mut self, id: i32) -> Result<&mut BenchNode> {
        self.nodes.iter_mut().find(|node| node.id == id).with_context(|| format!("there is no node {id}"))
    }

    /// Starts a stopped node without waiting.
    pub fn spawn(&mut self, id: i32) -> Result<()> {
        let (software, kind) = (self.software, self.kind);
        let node = self.node(id)?;
        let command = software.node(kind, &node.config, node.port, &node.data);
        node.process = Some(ServerProcess::spawn(command, node.log.clone())?);
        Ok(())
    }

    /// Restarts a node under `tracer`, waits until it is ready, and returns its process ID.
    pub fn restart_traced(&mut self, id: i32, tracer: &Tracer) -> Result<u32> {
        let (software, kind) = (self.software, self.kind);
        let node = self.node(id)?;
        node.stop()?;
        let command = tracer.wrap(&software.node(kind, &node.config, node.port, &node.data));
        let pid = node.process.insert(ServerProcess::spawn(command, node.log.clone())?).id();
        self.await_serving()?;
        Ok(pid)
    }

    /// Restarts a node with a limit on its memory, which includes the page cache that it fills from then on.
    pub fn restart_limited(&mut self, id: i32, limit_bytes: u64) -> Result<()> {
        self.node(id)?.stop()?;
        let cgroup = MemoryCgroup::create(limit_bytes)?;
        self.spawn(id)?;
        let pid = self.node(id)?.process()?.id();
        self.cgroup.insert(cgroup).add(pid)?;
        self.await_serving()
    }

    /// Runs `action` while all nodes are paused with SIGSTOP.
    pub fn while_paused<T>(&self, action: impl FnOnce() -> Result<T>) -> Result<T> {
        self.processes().try_for_each(|process| process.signal(Signal::STOP))?;
        let result = action();
        self.processes().try_for_each(|process| process.signal(Signal::CONT))?;
        result
    }

    /// Waits until every running node has all running nodes in its metadata.
    pub fn await_serving(&mut self) -> Result<()> {
        let kind = self.kind;
        let brokers = self.nodes.iter().filter(|node| node.process.is_some()).count();
        let deadline = Instant::now() + START_TIMEOUT;
        for node in self.nodes.iter_mut().filter(|node| node.process.is_some()) {
            let (id, port) = (node.id, node.port);
            let process = node.process()?;
            while !serves(kind, port, brokers) {
                process.check()?;
                let is_in_time = Instant::now() < deadline;
                ensure!(
                    is_in_time,
                    "node {id} is not ready after {START_TIMEOUT:?}:\n{}",
                    process.log_tail()
                );
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Opens a load connection, with the TLS and the authentication that the listener at `port` needs.
    pub fn dial(&self, port: u16) -> Result<LoadStream> {
        let mut secure_ports = self.nodes.iter().flat_map(|node| &node.secure_ports);
        match (&self.security, secure_ports.find(|&&(_, secure)| secure == port)) {
            (Some(security), Some(&(listener, _))) => security.dial(port, listener),
            _ => Ok(LoadStream::Plain(dial(port)?)),
        }
    }

    /// Returns the port of `listener` on the node whose plaintext port is `port`.
    pub fn listener_port(&self, port: u16, listener: ClientListener) -> Result<u16> {
        let node = self.nodes.iter().find(|node| node.port == port);
        let mut secure_ports = node.with_context(|| format!("no node has port {port}"))?.secure_ports.iter();
        Ok(secure_ports.find(|&&(other, _)| other == listener).map_or(port, |&(_, secure)| secure))
    }

    /// Returns a new idempotent producer. The floor has no producer state, and accepts any ID.
    pub fn new_producer(&self) -> Result<BatchProducer> {
        if self.kind == ServerKind::Floor {
            return Ok(BatchProducer {
                id: ProducerId::new(0),
                epoch: ProducerEpoch::new(0),
                base_sequence: 0,
            });
        }
        Ok(block_on(produce::init_producer(&mut self.client()?))?)
    }

    /// Returns a client that prefers the first running node.
    pub fn client(&self) -> Result<ClusterClient> {
        let node = self.nodes.iter().find(|node| node.process.is_some()).context("no node is running")?;
        client_for(node.port)
    }

    /// Creates a topic and waits until its leaders serve it. Returns the port of each partition's leader.
    pub fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        configs: &[(&'static str, &'static str)],
    ) -> Result<Vec<u16>> {
        if self.kind == ServerKind::Floor {
            return Ok(vec![self.nodes[0].port; usize::try_from(partitions)?]);
        }
        let mut client = self.client()?;
        let configs = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        let topic =
            NewTopic { name: name.to_owned(), partitions: Some(partitions), configs, ..NewTopic::default() };
        block_on(topics::create(&mut client, &[topic], false))?.single()?;
        // The metadata can name a leader before it is ready.
        eventually(Wait::from(START_TIMEOUT).every_ms(5), || {
            total_end_offset(&mut client, name, partitions)
        })?;
        if self.kind == ServerKind::Nisshi {
            // Its node ID cannot be configured.
            return Ok(vec![self.nodes[0].port; usize::try_from(partitions)?]);
        }
        let port = |id| Ok(self.nodes.iter().find(|node| node.id == id).context("unknown leader")?.port);
        block_on(client.partitions(name, false))?.leaders.into_values().map(port).collect()
    }

    /// Sets one config of a topic.
    pub fn set_topic_config(&self, name: &str, key: &str, value: &str) -> Result<()> {
        let edits = [(name.to_owned(), vec![configs::change(key, Some(value))])].into();
        Ok(block_on(configs::alter_topics(&mut self.client()?, edits, "configure"))?.single()?)
    }

    /// Deletes a topic, purges the trash, and waits until its files are removed.
    pub fn delete_topic(&mut self, name: &str) -> Result<()> {
        if matches!(self.kind, ServerKind::Floor | ServerKind::Nisshi) {
            return self.restart_empty();
        }
        let mut client = self.client()?;
        block_on(topics::delete(&mut client, &[name.to_owned()]))?.single()?;
        // Kafka has no trash.
        let mut purge = || {
            let purged = block_on(trash::purge(&mut client, TrashQuery::default()));
            purged.map(drop).or_else(|error| error.ignore(ErrorCode::UnsupportedVersion))
        };
        purge()?;
        let (start_time, mut purged_at) = (Instant::now(), Instant::now());
        let belongs_to_topic =
            |file: &str| file.starts_with(&format!("{name}-")) || file.starts_with(&format!("{name}."));
        for node in &self.nodes {
            while fs::read_dir(&node.data)?
                .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
                .any(|file| belongs_to_topic(&file) || is_used_trash(&node.data, &file))
            {
                ensure!(
                    start_time.elapsed() < DELETE_TIMEOUT,
                    "{name} is still on disk {DELETE_TIMEOUT:?} after it was deleted"
                );
                std::thread::sleep(POLL_INTERVAL);
                // The compaction of another topic may have added entries since.
                if purged_at.elapsed() > PURGE_INTERVAL {
                    purge()?;
                    purged_at = Instant::now();
                }
            }
        }
        Ok(())
    }

    /// Restarts the only node with an empty directory. The floor cannot delete topics, and Nisshi's database
    /// does not shrink.
    fn restart_empty(&mut self) -> Result<()> {
        self.node(1)?.kill()?;
        let data = self.node(1)?.data.clone();
        fs::remove_dir_all(&data)?;
        fs::create_dir_all(&data)?;
        self.spawn(1)?;
        self.await_serving()
    }

    /// Returns the total CPU time of all running nodes.
    pub fn cpu_seconds(&self) -> Result<f64> {
        self.processes().map(ServerProcess::cpu_seconds).sum()
    }

    /// Returns the total resident memory of all running nodes.
    pub fn resident_bytes(&self) -> Result<u64> {
        self.processes().map(|process| process.memory_bytes("VmRSS:")).sum()
    }

    /// Returns the part of the resident memory that is not mapped from files, which the kernel cannot reclaim.
    pub fn anonymous_bytes(&self) -> Result<u64> {
        self.processes().map(|process| process.memory_bytes("RssAnon:")).sum()
    }

    /// Returns the total bytes that all running nodes have read from disk.
    pub fn disk_read_bytes(&self) -> u64 {
        self.processes().map(ServerProcess::disk_read_bytes).sum()
    }

    /// Returns the total bytes that all running nodes have read, including from the page cache.
    pub fn file_read_bytes(&self) -> u64 {
        self.processes().map(ServerProcess::file_read_bytes).sum()
    }

    /// Returns the total CPU time of the JIT compilers of all running nodes.
    pub fn compiler_cpu_seconds(&self) -> f64 {
        self.processes().map(ServerProcess::compiler_cpu_seconds).sum()
    }

    fn processes(&self) -> impl Iterator<Item = &ServerProcess> {
        self.nodes.iter().filter_map(|node| node.process.as_ref())
    }
}

/// Whether the directory `name` in a log directory is the trash, and has an entry.
fn is_used_trash(data: &Path, name: &str) -> bool {
    name.starts_with("__kastle_trash-")
        && fs::read_dir(data.join(name)).into_iter().flatten().flatten().any(|entry| entry.path().is_dir())
}

fn serves(kind: ServerKind, port: u16, brokers: usize) -> bool {
    if kind == ServerKind::Floor {
        return TcpStream::connect(("127.0.0.1", port)).is_ok();
    }
    let metadata = client_for(port)
        .and_then(|mut client| Ok(block_on(client.metadata(Some(&["nothing".to_owned()]), true))?));
    metadata.is_ok_and(|metadata| metadata.brokers.len() == brokers)
}
