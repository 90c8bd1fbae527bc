//! A cluster of `kastle` processes on this machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use client::{ClusterClient, Destination, quorum};
use wire::messages::{MetadataRequest, MetadataResponse};

use crate::binary::binary;
use crate::disk::Disk;
use crate::links::Links;
use crate::node::Node;

/// The topology and configuration of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    /// Number of brokers. Their IDs start at 1.
    pub nodes: i32,
    /// Number of dedicated controllers, with the IDs after the brokers. If 0, every broker is also a
    /// controller.
    pub controllers: i32,
    /// Without dedicated controllers, limits the controller role to this number of brokers.
    pub voters: Option<i32>,
    /// The host of the controller listeners.
    pub host: &'static str,
    /// The listeners of a broker in a [custom](Self::custom) cluster.
    pub listeners: Option<&'static str>,
    /// The cluster ID, instead of a random one.
    pub id: Option<&'static str>,
    /// Additional arguments for `kastle storage format`.
    pub format_options: Vec<String>,
    /// Whether traffic between nodes goes through relays that can simulate a network partition.
    pub has_links: bool,
    /// Whether each node has a second log directory, on a disk that can be made to fail.
    pub has_disks: bool,
    /// Additional lines for each `server.properties`.
    pub extra: Vec<String>,
}

impl ClusterSpec {
    /// Returns a cluster of combined nodes with Kafka's defaults, except for replication: the replication
    /// factor is up to 3, and `min.insync.replicas` is a majority of it.
    pub fn new(nodes: i32) -> Self {
        Self {
            nodes,
            controllers: 0,
            voters: None,
            host: "127.0.0.1",
            listeners: None,
            id: None,
            format_options: Vec::new(),
            has_links: false,
            has_disks: false,
            extra: Vec::new(),
        }
    }

    /// Returns a cluster with its own broker `listeners`, which can have the placeholders of [`Self::with`]. Its
    /// files have no protocol map and no replication settings.
    pub fn custom(nodes: i32, listeners: &'static str) -> Self {
        Self { listeners: Some(listeners), ..Self::new(nodes) }
    }

    /// Adds dedicated controllers.
    pub fn with_controllers(mut self, controllers: i32) -> Self {
        self.controllers = controllers;
        self
    }

    /// Routes traffic between nodes through relays that can simulate a network partition.
    pub fn with_links(mut self) -> Self {
        self.has_links = true;
        self
    }

    /// Gives each node a second log directory, on a disk that can be made to fail.
    pub fn with_disks(mut self) -> Self {
        self.has_disks = true;
        self
    }

    /// Adds lines to each `server.properties`. `{id}` is replaced by the node ID, `{dir}` by the cluster's directory,
    /// `{disk}` by the node's last log directory, `{port}` by its client port, `{port+1}` to `{port+3}` by the ports
    /// after it, and `{listeners}` by its listeners.
    pub fn with(mut self, line: &str) -> Self {
        self.extra.push(line.to_owned());
        self
    }

    /// Returns `process.roles` of node `id`.
    fn roles(&self, id: i32) -> &'static str {
        match (self.controllers, id > self.nodes) {
            (0, _) if self.voters.is_none_or(|voters| id <= voters) => "broker,controller",
            (_, true) => "controller",
            (_, false) => "broker",
        }
    }
}

/// A cluster whose processes are killed on drop.
pub struct Cluster {
    /// The nodes, ordered by ID from 1.
    pub nodes: Vec<Node>,
    /// The relays between the nodes, if enabled.
    pub links: Option<Links>,
    /// Each node's faulty disk, if enabled.
    pub disks: Vec<Disk>,
    spec: ClusterSpec,
    id: String,
    dir: tempfile::TempDir,
}

const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Formats and starts a cluster, and waits until every node is ready.
    pub fn start(spec: ClusterSpec) -> Result<Self> {
        Self::start_release(spec, None)
    }

    /// Like [`Self::start`], with the binary `release` instead of this build's.
    pub fn start_release(spec: ClusterSpec, release: Option<&Path>) -> Result<Self> {
        let mut cluster = Self::prepare(spec)?;
        cluster.nodes.iter_mut().for_each(|node| node.release = release.map(Path::to_owned));
        cluster.format()?;
        cluster.spawn_all()?;
        Ok(cluster)
    }

    /// Writes the configuration files, without formatting or starting the nodes.
    pub fn prepare(spec: ClusterSpec) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let ids = 1..=spec.nodes + spec.controllers;
        let nodes = ids.map(|id| Node::new(id, dir.path())).collect::<Result<Vec<_>>>()?;
        let ports =
            nodes.iter().flat_map(|node| [(node.id, node.peer_port), (node.id, node.controller_port)]);
        let links = if spec.has_links { Some(Links::start(ports)?) } else { None };
        let with_disks = nodes.iter().filter(|_| spec.has_disks);
        let disks = with_disks.map(|node| Disk::new(&disk_dir(&dir, node))).collect::<Result<_>>()?;
        let id = match spec.id {
            Some(id) => id.to_owned(),
            None => run(&["storage", "random-uuid"])?.trim().to_owned(),
        };
        let cluster = Self { nodes, links, disks, spec, id, dir };
        for node in &cluster.nodes {
            fs::write(node.config(), cluster.properties(node))?;
        }
        Ok(cluster)
    }

    /// Formats every node's storage.
    pub fn format(&self) -> Result<()> {
        self.nodes.iter().try_for_each(|node| self.format_node(node))
    }

    /// Formats a node's directories, skipping those that are already formatted.
    fn format_node(&self, node: &Node) -> Result<()> {
        let config = node.config().to_str().context("the path is not UTF-8")?;
        let mut arguments =
            vec!["storage", "format", "--ignore-formatted", "--cluster-id", &self.id, "--config", config];
        arguments.extend(self.spec.format_options.iter().map(String::as_str));
        run_binary(node.binary()?, &arguments).map(drop)
    }

    /// Replaces the disk of a stopped node with an empty one. `index` is its position in `nodes`.
    pub fn replace_disk(&mut self, index: usize) -> Result<()> {
        drop(self.disks.remove(index));
        self.disks.insert(index, Disk::new(&disk_dir(&self.dir, &self.nodes[index]))?);
        self.format_node(&self.nodes[index])
    }

    /// Starts all stopped nodes in parallel and waits until they are ready.
    pub fn spawn_all(&mut self) -> Result<()> {
        let mut stopped: Vec<&mut Node> = self.nodes.iter_mut().filter(|node| node.pid().is_none()).collect();
        stopped.iter_mut().try_for_each(|node| node.spawn())?;
        stopped.iter_mut().try_for_each(|node| node.await_serving())
    }

    /// Returns the value for a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> =
            self.brokers().iter().map(|node| format!("127.0.0.1:{}", node.client_port)).collect();
        addresses.join(",")
    }

    /// Returns the nodes that have the broker role.
    pub fn brokers(&self) -> &[Node] {
        &self.nodes[..self.spec.nodes as usize]
    }

    /// Returns the node with the given ID.
    pub fn node(&mut self, id: i32) -> &mut Node {
        self.nodes
            .iter_mut()
            .find(|node| node.id == id)
            .expect("node IDs range from 1 to the number of nodes")
    }

    /// Returns the cluster ID.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the directory of the nodes' files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the first log directory of node `id`.
    pub fn data_dir(&self, id: i32) -> PathBuf {
        self.dir.path().join(format!("data{id}"))
    }

    /// Returns a client that prefers the first broker that is reachable.
    pub fn client(&self) -> Result<ClusterClient> {
        Ok(ClusterClient::new(&self.bootstrap(), &Default::default())?)
    }

    /// Returns a client that is connected to node `id`.
    pub async fn client_of(&self, id: i32) -> Result<ClusterClient> {
        let node = self.nodes.iter().find(|node| node.id == id).context("no such node")?;
        let client = ClusterClient::new(&format!("127.0.0.1:{}", node.client_port), &Default::default())?;
        let mut client = client.with_request_timeout(METADATA_TIMEOUT);
        client.api_versions().await?;
        Ok(client)
    }

    /// Requests the metadata of all topics from node `id`.
    pub async fn metadata_of(&self, id: i32) -> Result<MetadataResponse> {
        metadata(&mut self.client_of(id).await?).await
    }

    /// Returns the ID of the active controller according to node 1. Uses DescribeQuorum, because in Metadata
    /// every broker names itself as the controller.
    pub async fn controller(&self) -> Result<i32> {
        let leader = quorum::describe(&mut self.client_of(1).await?).await?.partition.leader_id.0;
        ensure!(leader > 0, "the quorum has no leader");
        Ok(leader)
    }

    fn properties(&self, node: &Node) -> String {
        let replicas = self.spec.nodes.min(3);
        let mut log_dirs = vec![self.data_dir(node.id).display().to_string()];
        let disks = self.nodes.iter().zip(&self.disks).filter(|(owner, _)| owner.id == node.id);
        log_dirs.extend(disks.map(|(_, disk)| disk.dir().display().to_string()));
        let listeners = self.listeners(node, |port| port);
        let mut lines = vec![
            format!("process.roles={}", self.spec.roles(node.id)),
            format!("node.id={}", node.id),
            format!("controller.quorum.voters={}", self.voters()),
            format!("listeners={listeners}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("log.dirs={}", log_dirs.join(",")),
        ];
        if self.spec.listeners.is_none() {
            lines.extend([
                "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT"
                    .to_owned(),
                format!("default.replication.factor={replicas}"),
                format!("min.insync.replicas={}", (replicas + 1) / 2),
            ]);
        }
        if let Some(links) = &self.links {
            lines.push(format!(
                "advertised.listeners={}",
                self.listeners(node, |port| links.advertised_port(port))
            ));
            lines.push("inter.broker.listener.name=PEERS".to_owned());
        }
        lines.extend(self.spec.extra.iter().cloned());
        (lines.join("\n") + "\n")
            .replace("{listeners}", &listeners)
            .replace("{id}", &node.id.to_string())
            .replace("{port}", &node.client_port.to_string())
            .replace("{port+1}", &(node.client_port + 1).to_string())
            .replace("{port+2}", &(node.client_port + 2).to_string())
            .replace("{port+3}", &(node.client_port + 3).to_string())
            .replace("{disk}", log_dirs.last().expect("each node has one"))
            .replace("{dir}", &self.dir().to_string_lossy())
    }

    /// Returns the value of `controller.quorum.voters`.
    pub fn voters(&self) -> String {
        let voters = self.nodes.iter().filter(|node| self.spec.roles(node.id).contains("controller"));
        let advertised_port = |port| self.links.as_ref().map_or(port, |links| links.advertised_port(port));
        let voters = voters
            .map(|node| format!("{}@{}:{}", node.id, self.spec.host, advertised_port(node.controller_port)));
        voters.collect::<Vec<_>>().join(",")
    }

    /// Returns a node's listeners, with each port translated by `map_port`.
    fn listeners(&self, node: &Node, map_port: impl Fn(u16) -> u16) -> String {
        let roles = self.spec.roles(node.id);
        let listener = |name: &str, port: u16| format!("{name}://{}:{}", self.spec.host, map_port(port));
        let mut listeners = Vec::new();
        if roles.contains("broker") {
            listeners.push(
                self.spec.listeners.map_or_else(|| listener("PLAINTEXT", node.client_port), str::to_owned),
            );
            listeners.extend(self.links.as_ref().map(|_| listener("PEERS", node.peer_port)));
        }
        if roles.contains("controller") {
            listeners.push(listener("CONTROLLER", node.controller_port));
        }
        listeners.join(",")
    }
}

fn disk_dir(cluster: &tempfile::TempDir, node: &Node) -> PathBuf {
    cluster.path().join(format!("disk{}", node.id))
}

/// Requests the metadata of all topics. Unlike with [`ClusterClient::metadata`], the client learns no other node to
/// fail over to.
pub async fn metadata(client: &mut ClusterClient) -> Result<MetadataResponse> {
    Ok(client.call(Destination::Any, MetadataRequest::default().with_topics(None)).await?)
}

/// Runs the binary with `arguments` and returns its standard output.
pub fn run(arguments: &[&str]) -> Result<String> {
    run_binary(binary()?, arguments)
}

/// Like [`run`], with another binary.
pub(crate) fn run_binary(binary: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new(binary).args(arguments).output()?;
    if !output.status.success() {
        bail!("kastle {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8(output.stdout)?)
}
