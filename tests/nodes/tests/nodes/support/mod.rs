//! An in-process cluster: nodes with in-memory networks and disks, on tokio's paused clock.

pub mod content;
pub mod groups;
mod hang;
pub mod mounted;
pub mod panics;
pub mod records;
pub mod transactions;
pub mod trash;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use auth::Authorizer;
use config::{NodeConfig, Properties};
use disk::{Crash, Disk, MemDisk, write_atomically};
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use model::{NodeId, Timestamp, Uuid};
use net::pipe::PipeNetwork;
use net::{ConnectOptions, Connection, Network, NetworkThreads, Stream, VirtualClock};
use private_rpc::call::{Outgoing, decode_reply};
use private_rpc::operations::{OperationResult, PrivateOperation};
use quorum::Blocking;
use server::{Node, NodeOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::LocalSet;
use wire::messages::{DescribeClusterRequest, RequestKind, ResponseKind};

use crate::support::hang::DiskHang;
use crate::support::mounted::{MOUNT, MountedDisk};
use crate::support::panics::{FaultyClock, InjectedPanics};

pub const CLUSTER: Uuid = Uuid::from_u128(0x4b41_5354_4c45);
/// Settings for an authorizer that allows everything on resources without ACLs.
pub const OPEN_AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    allow.everyone.if.no.acl.found=true\n";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a test on one thread, in virtual time.
pub fn run(test: impl Future<Output = ()>) {
    let _ = tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_test_writer()
        .try_init();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
    // On a paused clock, a polling loop that never succeeds would spin forever.
    let bounded = async { tokio::time::timeout(Duration::from_secs(600), test).await };
    let bounded = LocalSet::new().block_on(&runtime, bounded);
    bounded.expect("the test timed out in virtual time");
}

/// Nodes 1 to `size`, on hosts `n1`, `n2` and so on.
pub struct Cluster {
    pub network: PipeNetwork,
    /// The first letter of its hosts, which also determines its cluster ID.
    prefix: char,
    /// The number of voters. The other nodes are only brokers.
    voters: i32,
    size: i32,
    disks: BTreeMap<i32, MemDisk>,
    hangs: BTreeMap<i32, Arc<DiskHang>>,
    /// A disk that is mounted on every node.
    pub shared: MemDisk,
    /// See [`MountedDisk::is_mounted`].
    mounts: BTreeMap<i32, Arc<AtomicBool>>,
    /// Replaces the configured remote storage of the nodes that start from now on.
    pub store: Option<Arc<dyn remote_storage::RemoteStorage>>,
    /// The panics injected into all nodes.
    pub panics: InjectedPanics,
    nodes: BTreeMap<i32, Node>,
    dead: Vec<Node>,
    starts: u64,
    /// The number of power losses per node.
    power_losses: BTreeMap<i32, u32>,
    /// The error of each node's wall clock, in milliseconds.
    clock_errors: BTreeMap<i32, Arc<AtomicI64>>,
    /// The time at which the cluster started.
    started_at: tokio::time::Instant,
    /// Overrides the configured authorizer.
    authorizer: Option<Arc<dyn Authorizer>>,
    /// Lines added to every node's configuration. `{id}` expands to the node id.
    pub extra: &'static str,
}

impl Cluster {
    /// Starts `size` nodes that are both controllers and brokers.
    pub async fn start(size: i32) -> Self {
        Self::start_with(size, size).await
    }

    /// Formats the disks and starts every node. The first `voters` nodes are also controllers.
    pub async fn start_with(voters: i32, size: i32) -> Self {
        Self::start_configured(voters, size, "").await
    }

    /// Like `start_with`, with extra configuration lines for every node.
    pub async fn start_configured(voters: i32, size: i32, extra: &'static str) -> Self {
        Self::start_with_authorizer(voters, size, extra, None).await
    }

    /// Like `start_configured`, with a custom authorizer.
    pub async fn start_with_authorizer(
        voters: i32,
        size: i32,
        extra: &'static str,
        authorizer: Option<Arc<dyn Authorizer>>,
    ) -> Self {
        Self::start_on((PipeNetwork::new(), 'n'), (voters, size), extra, authorizer).await
    }

    /// Starts another cluster of `size` combined nodes on the same network, on hosts `s1`, `s2` and so on.
    pub async fn start_beside(&self, size: i32, extra: &'static str) -> Self {
        Self::start_on((self.network.clone(), 's'), (size, size), extra, None).await
    }

    /// Starts a `backup` of this single node on another network, with the same shared disk.
    pub async fn start_copy(&self, backup: MemDisk) -> Self {
        let mut copy = Self::start_configured(1, 1, self.extra).await;
        copy.stop(1).await;
        copy.disks.insert(1, backup);
        (copy.shared, copy.started_at) = (self.shared.clone(), self.started_at);
        // The number of starts seeds the incarnation ID.
        copy.starts = self.starts + 100;
        copy.boot(1).await;
        copy.ready(1).await;
        copy
    }

    async fn start_on(
        (network, prefix): (PipeNetwork, char),
        (voters, size): (i32, i32),
        extra: &'static str,
        authorizer: Option<Arc<dyn Authorizer>>,
    ) -> Self {
        let mut cluster = Self {
            network,
            prefix,
            voters,
            size,
            disks: BTreeMap::new(),
            hangs: BTreeMap::new(),
            shared: MemDisk::new(),
            mounts: BTreeMap::new(),
            store: None,
            panics: InjectedPanics::default(),
            nodes: BTreeMap::new(),
            dead: Vec::new(),
            starts: 0,
            power_losses: BTreeMap::new(),
            clock_errors: BTreeMap::new(),
            started_at: tokio::time::Instant::now(),
            authorizer,
            extra,
        };
        cluster.shared.create_dir_all(Path::new(MOUNT)).expect("the directory is created");
        for id in 1..=size {
            cluster.network.host(&cluster.host(id));
            let disk = formatted(id);
            if prefix != 'n' {
                let directory = Uuid::from_u128(2_000 + u128::from(id.unsigned_abs()));
                write_identity(
                    &disk,
                    (Uuid::from_u128(u128::from(prefix) << 64), id),
                    Path::new("/data"),
                    directory,
                );
            }
            cluster.disks.insert(id, disk);
        }
        for id in 1..=size {
            cluster.boot(id).await;
        }
        for id in 1..=size {
            cluster.ready(id).await;
        }
        cluster
    }

    /// Returns the host of node `id`.
    pub fn host(&self, id: i32) -> String {
        format!("{}{id}", self.prefix)
    }

    /// Starts node `id` on its disk.
    pub async fn boot(&mut self, id: i32) {
        self.try_boot(id).await.unwrap_or_else(|error| panic!("node {id}: {error}"));
    }

    /// Like `boot`, but returns the startup error.
    pub async fn try_boot(&mut self, id: i32) -> Result<(), String> {
        self.starts += 1;
        let error_ms = self.clock_errors.entry(id).or_default().clone();
        let (panics, clock) = (self.panics.clone(), VirtualClock::starting_at(self.wall_time()));
        let (local, shared) = (self.disks[&id].clone(), self.shared.clone());
        let is_mounted = Arc::new(AtomicBool::new(true));
        if let Some(earlier) = self.mounts.insert(id, is_mounted.clone()) {
            earlier.store(false, Ordering::Relaxed);
        }
        let options = NodeOptions {
            config: self.config(id),
            disk: Arc::new(MountedDisk { local, shared, is_mounted, panics: panics.clone() }),
            network: Arc::new(self.network.host(&self.host(id))),
            clock: Arc::new(FaultyClock { clock, error_ms, panics }),
            seed: self.starts,
            boot: Some(format!(
                "after {} power cuts",
                self.power_losses.get(&id).copied().unwrap_or_default()
            )),
            blocking: Blocking::Timed(self.hangs.entry(id).or_default().clone()),
            authorizer: self.authorizer.clone(),
            store: self.store.clone(),
            threads: NetworkThreads::none(),
        };
        let node = Node::start(options).await.map_err(|error| error.to_string())?;
        self.nodes.insert(id, node);
        Ok(())
    }

    /// Sets the wall clock of node `id` ahead, or behind if `error_ms` is negative. The error outlasts restarts.
    pub fn set_clock_error(&mut self, id: i32, error_ms: i64) {
        self.clock_errors.entry(id).or_default().store(error_ms, Ordering::Relaxed);
    }

    /// Returns the simulated wall-clock time.
    pub fn wall_time(&self) -> Timestamp {
        let elapsed_ms = i64::try_from(self.started_at.elapsed().as_millis()).expect("in range");
        Timestamp::new(1_700_000_000_000 + elapsed_ms)
    }

    pub async fn ready(&self, id: i32) {
        let ready = tokio::time::timeout(TIMEOUT, self.nodes[&id].ready()).await;
        ready
            .unwrap_or_else(|_| panic!("node {id} did not become ready"))
            .unwrap_or_else(|error| panic!("{error}"));
    }

    /// Makes the next sync on the disk of node `id` fail. Returns the reason with which the node stops.
    pub async fn fail_next_sync(&self, id: i32) -> String {
        self.disks[&id].fail_next_sync();
        let failed = tokio::time::timeout(TIMEOUT, self.nodes[&id].failed()).await;
        failed.unwrap_or_else(|_| panic!("node {id} did not stop")).to_string()
    }

    /// Makes the blocking work of node `id` wait until `duration` has passed.
    pub fn hang_disk(&self, id: i32, duration: Duration) {
        self.hangs[&id].start(duration);
    }

    /// Makes each blocking operation of node `id` take `latency`.
    pub fn slow_down_disk(&self, id: i32, latency: Duration) {
        self.hangs[&id].set_latency(latency);
    }

    /// The disk of node `id`.
    pub fn disk(&self, id: i32) -> &MemDisk {
        &self.disks[&id]
    }

    /// Shuts node `id` down cleanly.
    pub async fn stop(&mut self, id: i32) {
        let node = self.nodes.remove(&id).expect("the node is running");
        node.stop().await;
    }

    /// Stops node `id` cleanly, starts it again, and waits until it is ready.
    pub async fn restart(&mut self, id: i32) {
        self.stop(id).await;
        self.boot(id).await;
        self.ready(id).await;
    }

    /// Like [`Self::restart`], with these lines in the config file of this and all later starts.
    pub async fn restart_with(&mut self, id: i32, extra: &'static str) {
        self.extra = extra;
        self.restart(id).await;
    }

    /// Simulates a crash of node `id`. Its tasks keep running, but without a network.
    pub fn kill(&mut self, id: i32) {
        self.network.kill(&self.host(id));
        self.dead.push(self.nodes.remove(&id).expect("the node is running"));
    }

    /// Kills node `id` if it is running, and prepares a restart. The next start gets a snapshot of the disk,
    /// which the killed node's tasks cannot modify.
    pub fn kill_for_restart(&mut self, id: i32) {
        if self.nodes.contains_key(&id) {
            self.kill(id);
        }
        self.replace_disk(id, self.disks[&id].deep_copy());
    }

    /// Simulates a power loss on node `id`, which discards all unsynced writes.
    pub fn lose_power(&mut self, id: i32) {
        self.kill(id);
        self.disks[&id].crash(Crash::Power);
        *self.power_losses.entry(id).or_default() += 1;
        self.kill_for_restart(id);
    }

    /// Replaces the disk of node `id`, which must not be running.
    pub fn replace_disk(&mut self, id: i32, disk: MemDisk) {
        assert!(!self.nodes.contains_key(&id), "the disk is in use");
        self.disks.insert(id, disk);
    }

    /// Returns the id of the active controller.
    pub async fn controller(&self) -> i32 {
        let network = self.network.host("client");
        let connection = Connection::connect(&network, &self.host(1), 9093, &ConnectOptions::default()).await;
        let connection = connection.unwrap_or_else(|error| panic!("{error}"));
        match connection.send(1, DescribeClusterRequest::default().with_endpoint_type(2), TIMEOUT).await {
            Ok(ResponseKind::DescribeCluster(response)) => response.controller_id.0,
            other => panic!("{other:?}"),
        }
    }

    /// Sends raw `bytes` to a port of node `id`. Returns the number of bytes received before the connection
    /// closes.
    pub async fn send_until_closed(&self, id: i32, port: u16, bytes: &[u8]) -> usize {
        let stream = self.network.host("client").connect(&self.host(id), port).await;
        let (mut read, mut write) = stream.and_then(Stream::split).unwrap_or_else(|error| panic!("{error}"));
        // The node may close the connection before the write completes.
        let _ = write.write_all(bytes).await;
        let mut received = Vec::new();
        let _ = tokio::time::timeout(TIMEOUT, read.read_to_end(&mut received))
            .await
            .expect("the node closes the connection");
        received.len()
    }

    /// Sends raw `bytes` to a port of node `id`, waits briefly for any response, and disconnects.
    pub async fn send_and_disconnect(&self, id: i32, port: u16, bytes: &[u8]) {
        let stream = self.network.host("client").connect(&self.host(id), port).await;
        let (mut read, mut write) = stream.and_then(Stream::split).unwrap_or_else(|error| panic!("{error}"));
        let _ = write.write_all(bytes).await;
        let mut received = [0; 4096];
        let _ = tokio::time::timeout(Duration::from_millis(2), read.read(&mut received)).await;
    }

    /// A running node.
    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[&id]
    }

    pub async fn stop_all(mut self) {
        for id in 1..=self.size {
            if self.nodes.contains_key(&id) {
                self.stop(id).await;
            }
        }
    }

    fn config(&self, id: i32) -> NodeConfig {
        let voters: Vec<String> =
            (1..=self.voters).map(|id| format!("{id}@{}:9093", self.host(id))).collect();
        let host = self.host(id);
        let (roles, listeners) = if id <= self.voters {
            ("broker,controller", format!("PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093"))
        } else {
            ("broker", format!("PLAINTEXT://{host}:9092"))
        };
        let text = format!(
            "process.roles={roles}\nnode.id={id}\nlog.dirs=/data\nlisteners={listeners}\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             controller.quorum.voters={}\n{}",
            voters.join(","),
            self.extra.replace("{id}", &id.to_string())
        );
        let properties = Properties::parse("test.properties", text.as_bytes()).expect("well-formed");
        NodeConfig::from_properties(&properties).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Connects a client to the broker listener of node `id`.
    pub async fn client(&self, id: i32) -> Client {
        self.client_at(id, 9092).await
    }

    /// Connects a client to the given port. The controller listener is on 9093.
    pub async fn client_at(&self, id: i32, port: u16) -> Client {
        let network = self.network.host("client");
        let options = ConnectOptions::default();
        let connection = Connection::connect(&network, &self.host(id), port, &options).await;
        Client { connection: connection.unwrap_or_else(|error| panic!("{error}")) }
    }

    /// Like `client`, but returns `None` if the node is unreachable.
    pub async fn try_client(&self, id: i32) -> Option<Client> {
        let network = self.network.host("client");
        let options = ConnectOptions::default();
        let connection = Connection::connect(&network, &self.host(id), 9092, &options).await.ok()?;
        Some(Client { connection })
    }
}

pub struct Client {
    connection: Connection,
}

impl Client {
    /// Wraps an existing connection.
    pub fn new(connection: Connection) -> Self {
        Self { connection }
    }

    /// Sends a private operation.
    pub async fn invoke<O: PrivateOperation>(&self, request: O) -> OperationResult<O::Response> {
        let Outgoing { version, message } = Outgoing::new(request);
        decode_reply::<O>(&self.send(version, message).await).result
    }

    pub async fn send(&self, version: i16, request: impl Into<RequestKind>) -> ResponseKind {
        let response = self.connection.send(version, request, TIMEOUT).await;
        response.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Like `send`, but returns `None` if the connection fails.
    pub async fn try_send(&self, version: i16, request: impl Into<RequestKind>) -> Option<ResponseKind> {
        self.connection.send(version, request, TIMEOUT).await.ok()
    }
}

/// Returns an empty, formatted disk for node `id`.
pub fn formatted(id: i32) -> MemDisk {
    let disk = MemDisk::new();
    format(&disk, id, Uuid::from_u128(1_000 + u128::from(id.unsigned_abs())));
    disk
}

/// Formats `disk` for node `id` with the directory id `directory`.
pub fn format(disk: &MemDisk, id: i32, directory: Uuid) {
    write_identity(disk, (CLUSTER, id), Path::new("/data"), directory);
}

/// Formats another directory of node `id`. Each needs its own `number`, from 10 on.
pub fn format_dir(disk: &MemDisk, id: i32, dir: &str, number: u128) {
    write_identity(
        disk,
        (CLUSTER, id),
        Path::new(dir),
        Uuid::from_u128(number * 1_000 + u128::from(id.unsigned_abs())),
    );
}

fn write_identity(disk: &MemDisk, (cluster, id): (Uuid, i32), dir: &Path, directory: Uuid) {
    disk.create_dir_all(dir).expect("the directory is created");
    let meta = MetaProperties { cluster: cluster.into(), node: NodeId::new(id), directory };
    let text = meta.to_text();
    write_atomically(disk, &dir.join(META_PROPERTIES), text.as_bytes()).expect("writable");
}
